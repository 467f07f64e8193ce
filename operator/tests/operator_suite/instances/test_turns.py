"""The operator tells readers when they may campaign unasked, and adopts the writer that they have elected."""

from dataclasses import replace

import pytest
from borealis_engine.contract.status import BacktrackStage, InstanceStatus, Role, Turn, Vacancy
from borealis_operator.observe.testing import PROMOTION, FakeWorld
from borealis_operator.render.objects import rfc3339

from ..cluster import test_encryption as encryption
from ..cluster.test_backtracks import answer, ask
from ..cluster.test_final_backup import backup, handle, metadata
from ..stage import KEY, Stage, add, change, pods_of
from .test_switchover import assert_one_writer, readers, report


def turns(stage: Stage) -> dict[str, Turn | None]:
    told = (s for s in stage.world.statuses.values() if isinstance(s, InstanceStatus))
    return {s.name: s.turn for s in told if "-materializer-" not in s.name}


def order(stage: Stage) -> list[str]:
    return [name for _, name in sorted((t.place, name) for name, t in turns(stage).items() if t and t.allowed)]


async def test_turns_follow_the_tiers_without_a_restart_and_the_writer_is_last(running: Stage) -> None:
    before = [*readers(running), running.status["writer"]]
    assert order(running) == before
    assert turns(running)[before[0]] == Turn(allowed=True, tier=1, place=0, last_of_tier=1, places=3)
    add(running, "orders-heir", promotionTier=0)
    await running.settle()
    heir = pods_of(running, "orders-heir")[0]["metadata"]["name"]
    assert order(running) == [heir, *before]
    running.kube.objects["DBInstance", KEY.namespace, "orders-heir"]["spec"]["promotionTier"] = 9
    await running.settle()
    assert order(running) == [*before[:-1], heir, before[-1]]


async def test_a_former_writer_gets_its_confirmation_only_after_a_pass_has_seen_the_endpoint_moved(
    running: Stage,
) -> None:
    old = running.status["writer"]
    before = turns(running)[old]
    report(running, old, role=Role.ATTACHING, ready=False, former_epoch=7, holds_clients=True)
    await running.reconciler.once(KEY)
    report(running, old, holds_clients=False)
    await running.reconciler.once(KEY)
    assert (running.addresses(KEY.name), turns(running)[old]) == ([], before)
    await running.reconciler.once(KEY)
    assert (running.status["writer"], turns(running)[old]) == ("", replace(before, endpoint_moved=7))


async def test_an_agent_of_the_last_release_gets_no_turn_and_holds_none_up(running: Stage) -> None:
    old, new = readers(running)
    report(running, old, turn=None)
    await running.settle()
    assert (turns(running)[old], order(running)) == (None, [new, running.status["writer"]])


async def test_no_reader_may_stand_once_the_writer_is_asked_for_a_backtrack(
    running: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    allowed = []
    backtrack = FakeWorld.backtrack

    async def noting(world: FakeWorld, *arguments) -> None:
        allowed.append(order(running))
        await backtrack(world, *arguments)

    monkeypatch.setattr(FakeWorld, "backtrack", noting)
    change(running, backtrackWindow=1)
    await running.settle()
    await ask(running, "oops", lsn="0/100")
    assert allowed == [[]]
    await answer(running, BacktrackStage.DONE, epoch=9)
    assert len(order(running)) == 3


async def test_no_reader_may_stand_once_a_stop_ends_the_pods(running: Stage) -> None:
    change(running, stopped=True)
    for _ in range(2):  # no kubelet runs meanwhile, so the agents are still there
        await running.reconciler.once(KEY)
    assert not [name for name in running.named("Pod") if "-instance-" in name]
    assert list(turns(running).values()) == [Turn()] * 3


async def test_no_reader_may_stand_once_a_final_backup_ends_the_pods(stage: Stage, monkeypatch) -> None:
    stage.declare({"readers": 1, "backup": {"url": "s3://bucket/shop"}})
    await stage.settle()
    backup(stage)
    await stage.settle()
    assert len(order(stage)) == 2
    metadata(stage)["deletionTimestamp"] = rfc3339(stage.now)
    monkeypatch.setattr(FakeWorld, "run", lambda _: None)  # no kubelet runs, so the agents are still there
    assert not await handle(stage)
    assert ([name for name in stage.named("Pod") if "-instance-" in name], order(stage)) == ([], [])


async def test_no_reader_may_stand_while_the_key_is_refused(stage: Stage) -> None:
    await encryption.serve(stage)
    assert len(order(stage)) == 2
    encryption.report(stage, encryption.REFUSED, role=Role.STARTING, ready=False)
    await stage.settle()
    assert order(stage) == []
    encryption.report(stage, encryption.WORKS)
    await stage.settle()
    assert len(order(stage)) == 2


@pytest.mark.parametrize("meanwhile", [False, True], ids=["afterwards", "during the campaign"])
async def test_an_operator_that_returns_adopts_the_readers_choice(running: Stage, meanwhile: bool) -> None:
    old = running.status["writer"]
    new = readers(running)[1]
    pods = running.named("Pod")
    asked = [*running.world.asked]
    running.world.die(running.writer_pod()["metadata"]["uid"])
    running.world.epoch += 1
    report(running, new, role=Role.PROMOTING, ready=False, epoch=running.world.epoch)
    running.restart_operator()
    if meanwhile:
        await running.reconciler.once(KEY)
    running.world.run()
    vacancy = Vacancy(seen_at=1_800_000_000.0, silent_s=4.0, waited_s=0.5, choice="its turn")
    report(running, new, promoted=replace(PROMOTION, vacancy=vacancy))
    await running.settle()
    assert_one_writer(running)
    assert (running.named("Pod"), running.world.asked, order(running)[-1]) == (pods, asked, new)
    last = running.status["lastFailover"]
    assert (last["oldWriter"], last["newWriter"], last["chosenBy"], last["choice"]) == (old, new, "readers", "its turn")
    assert (last["startTime"], last["completionTime"]) == ("2027-01-15T08:00:00.000Z", "2027-01-15T08:00:00.820Z")
    steps = {"detection": 4.0, "choice": 0.5, "election": 0.1, "replay": 0.02, "promotion": 0.2, "total": 0.82}
    assert last["seconds"] == steps
    running.world.die(running.writer_pod()["metadata"]["uid"])
    await running.settle()
    assert "chosenBy" not in running.status["lastFailover"]
