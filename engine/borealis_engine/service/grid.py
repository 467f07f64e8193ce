"""Lets the periodic jobs of a process wake it together.

A wake-up finds the CPU's caches cold, which costs more than most jobs do. So each job runs at the multiples of its
period on the monotonic clock, and the periods are multiples of each other.

Invariant: no pause is longer than its period and EARLY_MS.
"""

import asyncio
import time
from typing import Final

EARLY_MS: Final = 2  # by which a timer may ring before its time; the job must not run twice then


def until_next(period: float) -> float:
    """Return the seconds until the next multiple of `period`, in the whole milliseconds that timers count."""
    step = max(1, int(period * 1000))
    return (step + EARLY_MS - (time.monotonic_ns() // 1_000_000 + EARLY_MS) % step) / 1000


async def sleep_on_grid(period: float) -> None:
    """Sleep until the next multiple of `period`."""
    await asyncio.sleep(until_next(period))


class Nap:
    """A sleep of one task that others may end. It costs a fraction of an event with a timeout."""

    def __init__(self) -> None:
        self._end: asyncio.Future[None] | None = None

    async def sleep(self, seconds: float) -> None:
        """Sleep for so long, or until `wake`."""
        loop = asyncio.get_running_loop()
        self._end, timer = loop.create_future(), loop.call_later(seconds, self.wake)
        try:
            await self._end
        finally:
            timer.cancel()

    def wake(self) -> None:
        """End the sleep, if there is one; in the event loop."""
        if self._end is not None and not self._end.done():
            self._end.set_result(None)
