"""Long work estimates its end, and advances only while it gets further."""

import asyncio
from unittest.mock import Mock

from borealis_engine.contract.progress import Work
from borealis_engine.service.progress import IDLE_S, Meter, count_progress, describe_progress, track_work


def test_the_estimate_leaves_out_what_was_done_before_a_restart() -> None:
    clock = Mock(return_value=0.0)
    meter = Meter(Work.SCRUB, clock)
    meter.note_progress("reading", 50, 100)
    assert not meter.describe().advancing
    clock.return_value = 20.0
    meter.note_progress("reading", 60, 100)
    progress = meter.describe()
    assert (progress.ratio, progress.remaining_s, progress.advancing) == (0.6, 80, True)


def test_work_that_repeats_itself_does_not_advance() -> None:
    clock = Mock(return_value=0.0)
    meter = Meter(Work.RESTORE, clock)
    for _ in range(2):
        clock.return_value += IDLE_S
        meter.note_progress("replaying", 0, 100)
        meter.note_progress("replaying", 10, 100)
    assert (meter.describe().advancing, meter.describe().remaining_s) == (False, None)


async def test_each_task_reports_to_its_own_work() -> None:
    together = asyncio.Barrier(3)

    async def run(work: Work, done: int) -> None:
        with track_work(work):
            await asyncio.to_thread(count_progress("copying", 10), done)
            await together.wait()
            await together.wait()

    running = asyncio.gather(run(Work.BACKUP, 1), run(Work.VERIFICATION, 2))
    await together.wait()
    assert {each.work: each.ratio for each in describe_progress()} == {"backup": 0.1, "verification": 0.2}
    await together.wait()
    await running
    assert describe_progress() == ()
