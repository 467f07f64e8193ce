"""Keeps room on an instance's disk that is smaller than the database: pages that nobody reads go, and come back later.

Invariant: only pages go that PostgreSQL has never written. They come back from the image as they were. Once the disk is
full of written ones, PostgreSQL stops, and the instance begins anew from a newer image, which has them.
"""

import asyncio
import errno
import logging
import time
from itertools import cycle
from typing import Final

from borealis_engine.postgres.attached import Attached
from borealis_engine.postgres.counters import Counters
from borealis_engine.postgres.disk_room import DiskRoom
from borealis_engine.postgres.page_faults import PageFaults

log = logging.getLogger(__name__)
LOOK_S: Final = 0.1  # seconds between two looks at the disk
PATIENCE_S: Final = 1.0  # seconds for which a fetch waits for room, and for which extents are searched at once
ENOUGH: Final = 5 / 4  # of the reserve is free after an eviction
FOR_PAGES: Final = 1 / 2  # of the reserve has to be free to fetch more; the rest is for the log and for checkpoints


class PageEviction:
    """Evicts pages of one attachment."""

    def __init__(self, attached: Attached, faults: PageFaults, counters: Counters) -> None:
        """`faults` has the missing pages of `attached`."""
        self._attached, self._faults, self._counters = attached, faults, counters
        self._extents = tuple(faults.extents)
        self._hand = cycle(self._extents)
        self._database = faults.size
        self._vain = 0  # extents in a row that had nothing to evict
        self._evicting = asyncio.Lock()
        faults.await_room = self.await_room

    async def run(self) -> None:
        """Keep room until cancelled, or until PostgreSQL has written so much that it has to stop."""
        while self._find_room() >= FOR_PAGES or self._vain <= 2 * len(self._extents):  # the first round clears marks
            if self._find_room() < 1:
                await self._make_room()
            await asyncio.sleep(LOOK_S)
        log.error("the disk is full of changed pages; the instance begins anew from a newer image")
        await self._attached.halt()

    async def await_room(self) -> None:
        """Return once there is room for more pages. Raise OSError if there is none for a while."""
        until = time.monotonic() + PATIENCE_S
        while self._find_room() < FOR_PAGES:
            if time.monotonic() > until:
                raise OSError(errno.ENOSPC, "the disk is full of changed pages", str(self._attached.data))
            await self._make_room()

    async def _make_room(self) -> None:
        """Evict pages until there is enough room, or for a while."""
        until = time.monotonic() + PATIENCE_S
        async with self._evicting:
            while self._find_room() < ENOUGH and time.monotonic() < until:
                try:
                    evicted = await self._faults.evict(*next(self._hand))
                except OSError as error:
                    if error.errno != errno.EBUSY:
                        raise
                    return  # a process is slow, and the next attempt would wait for it as well
                self._counters.evicted_pages += evicted
                self._vain = 0 if evicted else self._vain + 1

    def _find_room(self) -> float:
        """Return how much of the reserve is free: 1 if there is just enough room."""
        disk = DiskRoom.of(self._attached.data)
        return disk.free / disk.reserve(self._database, self._attached.configuration)
