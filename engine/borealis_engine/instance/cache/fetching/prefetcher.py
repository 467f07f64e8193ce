"""Gathers the pages that a server is going to read into batches, and fetches several batches at once.

See docs/design/cache.md#fetches-for-replay.
"""

import asyncio
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable
from typing import Final

from borealis_engine.instance.cache.fetching.tracked_files import Extent, TrackedFile, Wanted
from borealis_engine.volume.proto.pages import EXTENT_PAGES

HINTS: Final = 4096  # pages that wait for their fetch; more hints are ignored
BATCH: Final = 128  # pages
BATCHES: Final = 4  # concurrent batches. Replay announces 512 pages ahead


class Prefetcher:
    """Collects one server's prefetch hints into batches, and fetches them.

    To limit the number of requests, a batch starts while another one is running only if it is full.
    """

    def __init__(self, fetch: Callable[[Wanted], Awaitable[None]]) -> None:
        self._fetch = fetch
        self._hints = deque[tuple[TrackedFile, int]]()
        self._running = 0
        self._changed = asyncio.Event()

    def expect(self, file: TrackedFile, first: int, count: int) -> None:
        """Queue pages that the server is going to read."""
        for page in range(first, first + min(count, HINTS - len(self._hints))):
            self._hints.append((file, page))
        if self._may_begin():
            self._changed.set()

    async def run(self) -> None:
        """Fetch the pages that the server has asked to prefetch, in the order of its requests, until cancelled."""
        async with asyncio.TaskGroup() as batches:
            while await self._changed.wait():
                self._changed.clear()
                while self._may_begin():
                    self._running += 1
                    batches.create_task(self._fetch_batch(self._take_batch()))

    def _may_begin(self) -> bool:
        return self._running < BATCHES and len(self._hints) >= (BATCH if self._running else 1)

    def _take_batch(self) -> Wanted:
        wanted = defaultdict[Extent, int](int)
        for _ in range(min(len(self._hints), BATCH)):
            file, page = self._hints.popleft()
            wanted[file, page // EXTENT_PAGES] |= 1 << page % EXTENT_PAGES
        return wanted

    async def _fetch_batch(self, wanted: Wanted) -> None:
        await self._fetch(wanted)
        self._running -= 1
        self._changed.set()
