"""Measures how long a coroutine blocks the event loop. In an agent, that delays lease renewals and status reports."""

import asyncio
import gc
import time
from collections.abc import Awaitable
from typing import Final

from borealis_engine.contract.names import DEFAULT_LEASE_S

TICK_S: Final = 0.002
LONGEST_S: Final = DEFAULT_LEASE_S / 20  # so that the lease holds with a tenth of a CPU


async def measure_stall[T](work: Awaitable[T]) -> tuple[T, float]:
    """Return the result of `work`, and the longest stall of the event loop meanwhile, in seconds.

    Each stall is capped at the CPU time that this process used during it, so load from other processes does not inflate
    the result.
    """
    running = asyncio.ensure_future(work)
    longest_s = 0.0
    gc.freeze()  # the objects of other tests would prolong each collection
    try:
        while not running.done():
            began = time.monotonic()
            used = time.process_time()
            await asyncio.sleep(TICK_S)
            longest_s = max(longest_s, min(time.monotonic() - began, time.process_time() - used))
    finally:
        gc.unfreeze()
    return running.result(), longest_s


async def without_stall[T](work: Awaitable[T]) -> T:
    """Return the result of `work`. Raise AssertionError if it has stalled the event loop for more than LONGEST_S."""
    result, longest_s = await measure_stall(work)
    if longest_s > LONGEST_S:
        raise AssertionError(f"the event loop has stalled for {longest_s:.2f} s")
    return result
