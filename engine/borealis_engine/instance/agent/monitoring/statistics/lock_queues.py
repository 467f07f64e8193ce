"""Groups the sessions that wait for locks by their root blocker, with a bounded number of queries."""

from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.instance.sql_engine.statistics import Culprit, StatisticsSource

FOLLOWED: Final = 8  # waiters whose blockers are looked up; each stands for those that began to wait just after it


@dataclass(frozen=True, slots=True, kw_only=True)
class LockQueue:
    """The sessions that wait behind one blocker, directly or through other waiters."""

    blocker: Culprit | None  # None: it is not known
    waiters: int
    longest_wait_s: float
    is_estimate: bool = False  # whether `waiters` is extrapolated


async def list_lock_queues(source: StatisticsSource) -> list[LockQueue]:
    """Return the present queues, the one with the most waiters first."""
    waits = await source.list_lock_waits()
    step = len(waits) // FOLLOWED + 1
    queues: dict[str | None, LockQueue] = {}
    for first in range(0, len(waits), step):
        blocker = await source.find_blocker(waits[first].session)
        name = blocker.name if blocker else None
        known = queues.get(name) or LockQueue(blocker=blocker, waiters=0, longest_wait_s=waits[first].seconds)
        queues[name] = replace(known, waiters=known.waiters + len(waits[first : first + step]))
    is_estimate = step > 1 and len(queues) > 1
    found = (replace(queue, is_estimate=is_estimate) for queue in queues.values())
    return sorted(found, key=lambda queue: -queue.waiters)
