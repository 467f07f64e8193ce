"""Polling for tests: `eventually` in a coroutine, and `eventually_sync` elsewhere.

A timeout raises `DeadlinePassed`, which lets CI distinguish a late result from a wrong one.
BOREALIS_DEADLINE_SCALE multiplies all of these deadlines, for a slow machine or a run under sanitizers.
"""

import asyncio
import inspect
import os
import time
from collections.abc import Awaitable, Callable
from typing import Final

SCALE: Final = float(os.environ.get("BOREALIS_DEADLINE_SCALE", "1"))
DEADLINE_S: Final = 30.0
SHORTEST_PAUSE_S: Final = 0.002
SLOWDOWN: Final = 5  # of the checks in a long wait


class DeadlinePassed(AssertionError, TimeoutError):
    """The state that a test waited for did not come in time."""


async def eventually[T](
    check: Callable[[], Awaitable[T | None] | T | None],
    what: str | Callable[[], object] = "",
    *,
    seconds: float = DEADLINE_S,
    every: float = SHORTEST_PAUSE_S,
) -> T:
    """Return the first true result of `check`, which may be a coroutine function. Its errors end the wait.

    `what` describes the state for the error. If it is a function, it is called once the deadline has passed.
    `every` is the shortest pause between two checks.
    """
    began = time.monotonic()
    try:
        async with asyncio.timeout(seconds * SCALE) as deadline:
            while True:
                result = check()
                found: T | None = await result if inspect.isawaitable(result) else result
                if found:
                    return found
                await asyncio.sleep(_choose_pause(every, time.monotonic() - began))
    except TimeoutError as error:
        if not deadline.expired():
            raise
        raise _describe(what, seconds) from error


def eventually_sync[T](
    check: Callable[[], T | None],
    what: str | Callable[[], object] = "",
    *,
    seconds: float = DEADLINE_S,
    every: float = SHORTEST_PAUSE_S,
) -> T:
    """Block until `check` has a true result, and return it. The arguments are those of `eventually`."""
    began = time.monotonic()
    while not (found := check()):
        waited = time.monotonic() - began
        if waited >= seconds * SCALE:
            raise _describe(what, seconds)
        time.sleep(_choose_pause(every, waited))
    return found


def _choose_pause(every: float, waited: float) -> float:
    """Return the polling interval.

    It grows with the time waited, so that polling leaves CPU time to other processes.
    """
    return max(every, min(waited / 20, SLOWDOWN * every))


def _describe(what: str | Callable[[], object], seconds: float) -> DeadlinePassed:
    return DeadlinePassed(f"not within {seconds * SCALE:g} s: {what() if callable(what) else what}")
