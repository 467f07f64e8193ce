"""Limit concurrent Kubernetes API requests, without making a failover wait behind other clusters.

Requests are served in order of arrival, and all requests of a pass share the pass's start as their arrival. Passes
therefore finish one after another, and few hold their objects in memory at the same time.

If other clusters' requests hang, the wait can take minutes. Urgent requests therefore have a second queue, and a
waiting request moves there when its cluster loses its writer.
"""

import asyncio
import heapq
import itertools
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import Final

# Completes when the current task's requests become urgent; None if they never will
HASTE: Final[ContextVar[asyncio.Future[None] | None]] = ContextVar("haste", default=None)
_PLACE: Final[ContextVar[int | None]] = ContextVar("place", default=None)  # set inside `keep_place`
_ARRIVALS: Final = itertools.count(1)


@contextmanager
def keep_place() -> Iterator[None]:
    """Queue all Kubernetes API requests made inside the block as if they had arrived at the start of the block."""
    token = _PLACE.set(next(_ARRIVALS))
    try:
        yield
    finally:
        _PLACE.reset(token)


def hasten_task() -> None:
    """Mark all further API requests of the current task as urgent."""
    haste: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    haste.set_result(None)
    HASTE.set(haste)


class Turns:
    """Limits concurrent Kubernetes API requests to `limit`.

    Urgent requests, such as those of a failover, may use another `limit` slots that are reserved for them.
    """

    def __init__(self, limit: int) -> None:
        self._free = limit  # above 0 only while no request waits
        # A heap ordered by queue position and arrival. A future completes when its request is admitted, and is
        # cancelled if the request stops waiting.
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._hasty = asyncio.Semaphore(limit)

    @asynccontextmanager
    async def take(self) -> AsyncIterator[None]:
        """Wait for a request slot, and hold it for the duration of the block."""
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        arrival = next(_ARRIVALS)
        heapq.heappush(self._waiting, (_PLACE.get() or arrival, arrival, turn))
        self._hand_out()
        try:
            if not turn.done():
                await asyncio.wait([turn, HASTE.get() or turn], return_when=asyncio.FIRST_COMPLETED)
            async with nullcontext() if turn.done() else self._hasty:
                yield
        finally:
            if not turn.cancel():
                self._free += 1
                self._hand_out()

    def _hand_out(self) -> None:
        while self._free and self._waiting:
            if not (turn := heapq.heappop(self._waiting)[-1]).cancelled():
                turn.set_result(None)
                self._free -= 1
