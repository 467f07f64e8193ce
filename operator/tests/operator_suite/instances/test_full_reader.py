"""A reader with a full disk is promoted only if no other instance becomes a reader in time."""

from dataclasses import replace

import pytest
from borealis_engine.contract.status import WRITING, InstanceStatus, Role

from ..stage import KEY, Stage


def crash_writer(stage: Stage, *full: Role) -> str:
    """Fill the disks of the instances that have these roles, and restart the writer. Return the name of its pod."""
    for uid, status in stage.world.statuses.items():
        if isinstance(status, InstanceStatus) and status.role in full:
            stage.world.statuses[uid] = replace(status, faults={WRITING: "would fail"})
    stage.world.asked.clear()
    stage.world.die(stage.writer_pod()["metadata"]["uid"])
    return str(stage.status["writer"])


async def test_the_old_writer_takes_over_again(running: Stage) -> None:
    old = crash_writer(running, Role.READER)
    await running.settle()
    assert running.world.asked == running.world.writers() == [old]


@pytest.mark.parametrize(("full", "seconds"), [([Role.READER], 15), ([Role.READER, Role.WRITER], 0)])
async def test_a_full_reader_is_the_last_resort(running: Stage, full: list[Role], seconds: int) -> None:
    crash_writer(running, *full)
    for _ in range(0, seconds + 1, 5):
        assert not running.world.asked
        running.restart_operator()
        await running.reconciler.once(KEY)
        running.now += 5
    assert len(running.world.asked) == 1
