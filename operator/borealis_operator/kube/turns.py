"""Limit the requests that are under way at once, without making a failover wait behind other clusters.

Requests take turns in the order of their arrival, and those of a pass count as arrived when the pass began. So passes
end one after another, and few hold their objects in memory at once.

While the requests of other clusters hang, the wait takes minutes. So a request in haste has a second queue, and one
that waits already moves there when its cluster loses the writer.
"""

import asyncio
import heapq
import itertools
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import Final

# Done once the requests of the running task are in haste; None: they never are
HASTE: Final[ContextVar[asyncio.Future[None] | None]] = ContextVar("haste", default=None)
_PLACE: Final[ContextVar[int | None]] = ContextVar("place", default=None)  # set inside `keep_place`
_ARRIVALS: Final = itertools.count(1)


@contextmanager
def keep_place() -> Iterator[None]:
    """Let all requests of the block wait as if they had arrived at its start."""
    token = _PLACE.set(next(_ARRIVALS))
    try:
        yield
    finally:
        _PLACE.reset(token)


def hasten_task() -> None:
    """Put all further requests of the running task in haste."""
    haste: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    haste.set_result(None)
    HASTE.set(haste)


class Turns:
    """Admits `limit` requests at once, and as many more that are in haste."""

    def __init__(self, limit: int) -> None:
        self._free = limit  # above 0 only while no request waits
        # A heap by place and arrival. A future is done: it has a turn; cancelled: it needs none any more
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._hasty = asyncio.Semaphore(limit)

    @asynccontextmanager
    async def take(self) -> AsyncIterator[None]:
        """Wait for a turn, and keep it during the block."""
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
