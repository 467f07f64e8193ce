"""Each unplanned end of a writer is counted and explained, and from the second one on the last reader is spared."""

import pytest
from borealis_engine.contract.failures import RECENT_S, SPARING_S, YIELD_EVERY, WriterLoss
from borealis_engine.contract.load import HIDDEN
from borealis_engine.contract.status import Role
from borealis_operator.render.objects import rfc3339

from ..stage import KEY, Stage, add, pods_of, told
from .test_failing_writers import Outage
from .test_switchover import readers, report
from .test_turns import order


def describe_loss(stage: Stage, epoch: int, reason: str = "server-died", **more) -> WriterLoss:
    return WriterLoss(epoch=epoch, promoted_at=stage.now - 50, at=stage.now, reason=reason, error="it ended", **more)


def lose(outage: Outage, pod: str, **more) -> None:
    outage.report(pod, role=Role.STOPPED, ready=False, losses=(describe_loss(outage.stage, outage.epoch, **more),))
    outage.epoch += 1


def list_reasons(stage: Stage) -> list[str]:
    return [loss["reason"] for loss in stage.status.get("writerLosses") or ()]


def end_container(stage: Stage, pod: str, *, started_ago: float, ended_ago: float, name: str = "instance") -> None:
    times = {"startedAt": rfc3339(stage.now - started_ago), "finishedAt": rfc3339(stage.now - ended_ago)}
    ended = {"terminated": {"reason": "OOMKilled", "exitCode": 137, **times}}
    stage.pod(pod)["status"]["containerStatuses"] = [{"name": name, "restartCount": 1, "lastState": ended}]


async def lose_two(stage: Stage, **more) -> tuple[Outage, str]:
    outage = Outage(stage)
    lose(outage, outage.former)
    second = await outage.ask_after(0)
    assert second not in (None, outage.former)
    assert "WriterStable" not in told(stage)
    lose(outage, second, **more)
    return outage, second


@pytest.mark.parametrize("which", [0, 1], ids=["the first", "the second"])
async def test_the_lost_writer_that_is_back_first_is_promoted_although_it_refuses_clients(running, which):
    outage, second = await lose_two(running)
    assert await outage.ask_after(1) is None
    assert len(running.addresses(f"{KEY.name}-ro")) == 1
    back = (outage.former, second)[which]
    outage.report(back, role=Role.READER, former_epoch=1)
    assert await outage.ask_after(0) == back


async def test_the_last_reader_is_promoted_if_no_lost_writer_is_back_in_time(running):
    outage, second = await lose_two(running)
    assert await outage.ask_after(SPARING_S) not in (None, outage.former, second)


async def test_nothing_waits_for_writers_whose_nodes_are_silent(running):
    outage, second = await lose_two(running)
    await outage.ask_after(0)
    for pod in (outage.former, second):
        running.world.unplug(running.pod(pod)["metadata"]["uid"], silent_for=1)
    assert await outage.ask_after(0) not in (None, outage.former, second)


async def test_a_better_tier_wins_while_a_further_reader_serves(running):
    for name in ("orders-heir", "orders-next"):
        add(running, name, promotionTier=0)
    await running.settle()
    outage, _ = await lose_two(running)
    outage.come_back(outage.former)
    assert await outage.ask_after(0) == pods_of(running, "orders-next")[0]["metadata"]["name"]


async def test_an_instance_that_is_the_only_one_to_be_lost_yields_at_last(running):
    outage = Outage(running)
    others = readers(running)
    for count in range(1, YIELD_EVERY + 1):
        outage.come_back(*others)
        lose(outage, outage.former)
        outage.report(outage.former, role=Role.READER, former_epoch=1)
        assert (await outage.ask_after(1) == outage.former) == (1 < count < YIELD_EVERY)


@pytest.mark.parametrize(
    ("statement", "shown"), [("select eat(?)", "select eat(?)"), (HIDDEN, "spec.publicStatements")]
)
async def test_the_condition_names_cause_and_statement_until_the_losses_are_old(running, statement, shown):
    outage, second = await lose_two(running, statements=(statement,))
    await outage.ask_after(0)
    stable = told(running)["WriterStable"]
    assert (stable["status"], stable["reason"]) == ("False", "WritersLost")
    assert all(part in stable["message"] for part in (second, "loss 2 within", "it ended", shown))
    await outage.ask_after(RECENT_S)
    assert ("WriterStable" in told(running), list_reasons(running)) == (False, [])


@pytest.mark.parametrize(
    ("container", "ended_ago", "reason"),
    [("instance", 20, "out-of-memory"), ("instance", 80, "agent-lost"), ("sidecar", 20, "agent-lost")],
    ids=["the writer's container", "an earlier one", "a sidecar"],
)
async def test_the_pod_says_why_a_restarted_agent_was_lost(running, container, ended_ago, reason):
    outage = Outage(running)
    lose(outage, outage.former, reason="agent-lost")
    end_container(running, outage.former, started_ago=100, ended_ago=ended_ago, name=container)
    await running.settle()
    assert list_reasons(running) == [reason]


async def test_a_writer_whose_container_stays_down_is_counted_and_its_cause_outlives_the_pod(running):
    writer = running.status["writer"]
    running.world.unplug(running.pod(writer)["metadata"]["uid"], silent_for=1)
    await running.reconciler.once(KEY)
    assert list_reasons(running) == ["agent-lost"]
    end_container(running, writer, started_ago=100, ended_ago=0)
    await running.reconciler.once(KEY)
    del running.kube.objects["Pod", KEY.namespace, writer]
    await running.settle()
    assert (told(running)["Ready"]["status"], told(running)["WriterStable"]["reason"]) == ("True", "WriterOutOfMemory")


async def test_an_eviction_by_the_kubelet_is_a_loss(running):
    pod = running.writer_pod()
    pod["status"] |= {"phase": "Failed", "reason": "Evicted", "message": "The node was low on resource: memory"}
    await running.reconciler.once(KEY)
    assert "low on resource: memory" in running.status["writerLosses"][0]["message"]


async def test_a_writer_that_was_only_unreachable_is_no_loss(running):
    running.world.unplug(running.writer_pod()["metadata"]["uid"], silent_for=1)
    await running.reconciler.once(KEY)
    running.world.unplugged.clear()
    await running.reconciler.once(KEY)
    assert list_reasons(running) == []


async def test_a_lost_writer_gets_the_first_turn_for_a_failover_without_the_operator(running):
    first, second, writer = order(running)
    report(running, second, losses=(describe_loss(running, running.status["epoch"] - 1),))
    await running.settle()
    assert order(running) == [second, first, writer]
