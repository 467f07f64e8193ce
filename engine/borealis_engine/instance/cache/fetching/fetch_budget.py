"""Limits the total size of concurrent page fetches.

A fetch checks the free space long before it writes. Without a limit, many scans would all find the same space free,
and together fill the disk.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

SMALL: Final = 1 << 20  # bytes of a fetch that does not wait behind those of scans
SMALL_SHARE: Final = 1 / 4  # the fraction of the budget that is reserved for small fetches


class FetchBudget:
    """Limits the bytes of one data directory's concurrent fetches, with separate queues for small and large ones."""

    def __init__(self) -> None:
        self.size = 1 << 62  # bytes
        self._small = _Queue()
        self._large = _Queue()

    @asynccontextmanager
    async def take(self, size: int) -> AsyncIterator[None]:
        """Wait until `size` bytes fit into the budget, and hold them during the block."""
        is_small = size <= SMALL
        queue = self._small if is_small else self._large
        share = SMALL_SHARE if is_small else 1 - SMALL_SHARE
        await queue.enter(size, most=int(self.size * share))
        try:
            yield
        finally:
            queue.leave(size)


class _Queue:
    """Admits fetches in the order of their arrival. One that exceeds the limit by itself runs alone."""

    def __init__(self) -> None:
        self._taken = 0  # bytes
        self._turn = asyncio.Lock()
        self._has_left = asyncio.Event()

    async def enter(self, size: int, *, most: int) -> None:
        async with self._turn:
            while self._taken and self._taken + size > most:
                self._has_left.clear()
                await self._has_left.wait()
            self._taken += size

    def leave(self, size: int) -> None:
        self._taken -= size
        self._has_left.set()
