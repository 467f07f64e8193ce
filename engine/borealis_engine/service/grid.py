"""Coalesces the timers of a process's periodic jobs, to reduce wake-ups.

A wake-up with cold CPU caches costs more than most jobs do. So each job runs at multiples of its period on the
monotonic clock, and the periods are multiples of each other. Jobs that are due together share one timer, since separate
timers would fire a millisecond apart.

Invariant: no sleep is longer than its period plus EARLY_MS.
"""

import asyncio
import threading
import time
from collections.abc import Iterable
from typing import Final

EARLY_MS: Final = 2  # a timer may fire this much early; the job must not run twice then


def until_next(period: float) -> float:
    """Return the seconds until the next multiple of `period`, at the millisecond resolution of timers."""
    now_ms = time.monotonic_ns() // 1_000_000
    return (_find_point(now_ms, period) - now_ms) / 1000


def _find_point(now_ms: int, period: float) -> int:
    step = max(1, int(period * 1000))
    return ((now_ms + EARLY_MS) // step + 1) * step


class _Points(threading.local):
    """Groups a thread's sleeping periodic tasks by wake-up time in milliseconds, so that each group shares a timer."""

    loop: asyncio.AbstractEventLoop | None = None
    waiting: dict[int, list[asyncio.Future[None]]]


_points: Final = _Points()


def next_on_grid(period: float) -> asyncio.Future[None]:
    """Return a future that is done at the next multiple of `period`. The caller may complete or cancel it earlier."""
    loop = asyncio.get_running_loop()
    if _points.loop is not loop:
        _points.loop = loop
        _points.waiting = {}
    waiting = _points.waiting
    point = _find_point(int(loop.time() * 1000), period)
    if point not in waiting:
        waiting[point] = []
        loop.call_at(point / 1000, lambda: complete_all(waiting.pop(point)))
    future: asyncio.Future[None] = loop.create_future()
    waiting[point].append(future)
    return future


def complete_all(futures: Iterable[asyncio.Future[None]]) -> None:
    """Complete the futures that are not done yet."""
    for future in futures:
        if not future.done():
            future.set_result(None)


async def sleep_on_grid(period: float) -> None:
    """Sleep until the next multiple of `period`."""
    await next_on_grid(period)


class Nap:
    """An interruptible sleep for one task. It is much cheaper than an event with a timeout."""

    def __init__(self) -> None:
        self._end: asyncio.Future[None] | None = None

    async def sleep(self, seconds: float) -> None:
        """Sleep for `seconds`, or until `wake` is called."""
        loop = asyncio.get_running_loop()
        self._end = loop.create_future()
        timer = loop.call_later(seconds, self.wake)
        try:
            await self._end
        finally:
            timer.cancel()

    async def sleep_on_grid(self, period: float) -> None:
        """Sleep until the next multiple of `period`, or until `wake`."""
        self._end = next_on_grid(period)
        await self._end

    def wake(self) -> None:
        """Interrupt the current sleep, if any. Must be called from the event loop."""
        if self._end is not None and not self._end.done():
            self._end.set_result(None)
