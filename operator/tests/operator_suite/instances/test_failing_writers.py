"""Promotions that keep failing leave the other readers alone, show the server's error, and do not block a Backtrack."""

from dataclasses import replace

import pytest
from borealis_engine.contract.failures import YIELD_EVERY, WriterFailure
from borealis_engine.contract.status import BacktrackStage, BacktrackStatus, Role
from borealis_operator.plan.instances.next_attempt import FORMER_S, RETURN_S

from ..stage import KEY, Stage, start_cluster, told

ERROR = "PostgreSQL refuses: no"


class Outage:
    """A cluster whose writer has ended. Its agents do only what the test says."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        self.epoch = stage.status["epoch"]
        self.former = stage.status["writer"]
        self.asked = stage.world.asked
        self.report(self.former, role=Role.ATTACHING, ready=False)

    def report(self, pod: str, **changes: object) -> None:
        uid = self.stage.pod(pod)["metadata"]["uid"]
        self.stage.world.statuses[uid] = replace(self.stage.world.statuses[uid], **changes)

    def fail(self, pod: str, count: int, *, served: bool = False) -> None:
        self.epoch += 1
        failure = WriterFailure(count=count, epoch=self.epoch, at=self.stage.now, error=ERROR, served=served)
        self.report(pod, role=Role.ATTACHING, ready=False, failure=failure)

    def come_back(self, *pods: str) -> None:
        for pod in pods:
            self.report(pod, role=Role.READER, ready=True)

    async def ask_after(self, seconds: float) -> str | None:
        """Return the pod that a pass asks so many seconds later."""
        self.asked.clear()
        self.stage.now += seconds
        self.stage.restart_operator()
        await self.stage.reconciler.once(KEY)
        return self.asked[0] if self.asked else None


@pytest.fixture
async def outage(stage: Stage) -> Outage:
    await start_cluster(stage, {"readers": 2, "backtrackWindow": 1})
    return Outage(stage)


async def test_the_attempts_stay_with_the_first_candidate_and_the_former_writer(outage: Outage) -> None:
    first = await outage.ask_after(0)
    outage.fail(first, 1)
    assert await outage.ask_after(3) is None
    assert len(outage.stage.addresses(f"{KEY.name}-ro")) == 1
    for kind in ("Ready", "WriterAvailable"):
        assert told(outage.stage)[kind]["reason"] == "PromotionFails"
        assert ERROR in told(outage.stage)[kind]["message"]
    outage.come_back(first, outage.former)
    for count in range(1, YIELD_EVERY + 1):
        assert await outage.ask_after(2 ** (count - 1)) == outage.former
        outage.fail(outage.former, count)
        assert await outage.ask_after(0) is None
        outage.come_back(outage.former)
        assert await outage.ask_after(1) is None, "the pause was skipped"
    assert await outage.ask_after(2**YIELD_EVERY) == first


async def test_nothing_waits_for_a_reader_that_has_declined_because_it_has_diverged(outage: Outage) -> None:
    first = await outage.ask_after(0)
    outage.fail(first, 1)
    outage.report(first, role=Role.READER, ready=True, differing=("app.menu",))
    assert await outage.ask_after(0) not in (None, first, outage.former)


async def test_another_reader_is_tried_if_the_former_writer_stays_away_but_never_the_last_one(outage: Outage) -> None:
    first = await outage.ask_after(0)
    outage.fail(first, 1)
    assert await outage.ask_after(FORMER_S) is None
    outage.come_back(first)
    assert await outage.ask_after(0) not in (None, first, outage.former)


async def test_an_instance_that_does_not_come_back_is_given_up(outage: Outage) -> None:
    first = await outage.ask_after(0)
    outage.fail(first, 2)
    assert await outage.ask_after(RETURN_S) is None
    assert await outage.ask_after(5) not in (None, first)


async def test_one_short_lived_writer_is_an_ordinary_failover_and_two_are_not(outage: Outage) -> None:
    outage.fail(outage.former, 1, served=True)
    other = await outage.ask_after(0)
    assert other not in (None, outage.former)
    outage.come_back(other)
    outage.fail(outage.former, 2, served=True)
    assert await outage.ask_after(0) is None
    outage.come_back(outage.former)
    assert await outage.ask_after(0) == outage.former


async def test_a_backtrack_goes_to_the_instance_that_has_failed_and_ends_even_if_it_does_not_help(
    outage: Outage,
) -> None:
    stage = outage.stage
    first = await outage.ask_after(0)
    outage.fail(first, 2)
    outage.come_back(first)
    metadata = {"namespace": KEY.namespace, "name": "it"}
    stage.kube.put({"kind": "Backtrack", "metadata": metadata, "spec": {"clusterName": KEY.name, "lsn": "0/100"}})
    await outage.ask_after(0)
    assert await outage.ask_after(10) is None
    [request] = stage.world.backtracks
    assert request.epoch == outage.epoch
    outage.report(
        first, backtrack=BacktrackStatus(uid=request.uid, stage=BacktrackStage.DONE, left_lsn=1, at=stage.now)
    )
    await outage.ask_after(0)
    assert stage.kube.objects["Backtrack", KEY.namespace, "it"]["status"]["status"] == "completed"
    assert await outage.ask_after(0) == first


async def test_suspended_tasks_show_with_the_error(running: Stage) -> None:
    uid = running.writer_pod()["metadata"]["uid"]
    failure = WriterFailure(count=2, epoch=1, at=running.now, error=ERROR, served=True)
    running.world.statuses[uid] = replace(running.world.statuses[uid], suspended=True, failure=failure)
    await running.settle()
    assert (told(running)["Ready"]["status"], told(running)["TasksRunning"]["reason"]) == ("True", "Suspended")
    assert ERROR in told(running)["TasksRunning"]["message"]
