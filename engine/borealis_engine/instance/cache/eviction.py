"""Frees disk space by evicting pages that were not used recently. Changed pages are spilled to storage nodes first.

This is a clock sweep over the extents that have pages on the disk. A page is evicted if it has not been used since the
hand last passed it.

The caller of each method holds `TrackedFiles.lock`.
"""

import asyncio
import os
from collections import OrderedDict
from collections.abc import Callable, Iterator
from typing import Final

from borealis_engine.instance.cache.fetching.missing_pages import COLLECTED
from borealis_engine.instance.cache.fetching.page_runs import find_below
from borealis_engine.instance.cache.fetching.tracked_files import Extent, TrackedFiles, Wanted
from borealis_engine.instance.cache.page_states import PageStates
from borealis_engine.instance.cache.spilled_pages import BLOB_PAGES
from borealis_engine.volume.proto.pages import PAGE

MOST_EXTENTS: Final = 256  # the most extents that one round evicts from; each needs a file descriptor
# Return the only bytes of a file that may be evicted, or None for all. The path is empty for a file without a name
type FindEvictable = Callable[[str], range | None]


class Eviction:
    """Evicts the pages of one data directory."""

    def __init__(self, files: TrackedFiles, states: PageStates) -> None:
        self.evicted = 0  # total number of pages
        self.resident = 0  # pages of tracked files that are on the disk, as last seen
        self.find_evictable: FindEvictable = lambda path: None
        self._files = files
        self._states = states
        self._hand = OrderedDict[Extent, int]()  # the number of pages on the disk; the next extent comes first

    async def collect(self) -> None:
        """Update the eviction state from the shared memory bitmaps that record which pages were written or fetched."""
        async for extent in self._states.collect():
            self._find_resident(extent)

    async def choose(self, count: int, *, may_spill: bool) -> Wanted:
        """Return about `count` pages to evict, or fewer if two clock sweeps find no more.

        Dirty pages, which must first be uploaded to storage nodes, are chosen only if `may_spill` is set.
        """
        await self.collect()
        chosen = dict[Extent, int]()
        for visits in range(2 * len(self._hand)):
            if count <= 0 or len(chosen) >= MOST_EXTENTS or not self._hand:
                break
            extent = file, number = next(iter(self._hand))
            self._hand.move_to_end(extent)
            if resident := self._find_resident(extent):
                cold = resident & ~self._files.map.take_used(file.inode, number) & ~chosen.get(extent, 0)
                if (allowed := self.find_evictable(file.path)) is not None:
                    first = -(-allowed.start // PAGE)
                    cold &= find_below(allowed.stop // PAGE, number) & ~find_below(first, number)
                if not may_spill:
                    cold &= ~self._states.dirty(extent)
                if cold:
                    chosen[extent] = chosen.get(extent, 0) | cold
                    count -= cold.bit_count()
            if visits % COLLECTED == COLLECTED - 1:
                await asyncio.sleep(0)
        return chosen

    async def free(self, chosen: Wanted) -> None:
        """Spill the dirty pages among `chosen`, and evict all that now have a remote copy.

        Errors of `SpillStore.put` or `MissingPages.evict` are raised only after the remaining work is done.
        """
        dirty = {extent: pages & self._states.dirty(extent) for extent, pages in chosen.items()}
        uploads = await asyncio.gather(*map(self._states.spill, _split_into_blobs(dirty)), return_exceptions=True)
        await self.evict(chosen)
        for error in filter(None, uploads):
            raise error

    async def evict(self, chosen: Wanted) -> None:
        """Evict those `chosen` pages that have a copy on storage nodes, unless they were used after being chosen."""
        self.evicted += await self._states.evict(chosen)
        for extent in chosen:
            self._find_resident(extent)

    def _find_resident(self, extent: Extent) -> int:
        """Return a bitmap of the pages of an extent (8 MiB of a file) that are on the local disk.

        The extent is added to the eviction clock if any of its pages are on the disk, and removed from it otherwise.
        """
        file, number = extent
        pages = 0
        if not file.is_forgotten:
            inside = find_below(os.stat(file.place).st_size // PAGE, number)
            pages = inside & self._files.map.present(file.inode, number)
        self.resident += pages.bit_count() - self._hand.get(extent, 0)
        if pages:
            self._hand[extent] = pages.bit_count()
        else:
            self._hand.pop(extent, None)
        return pages


def _split_into_blobs(wanted: Wanted) -> Iterator[Wanted]:
    """Yield the pages in batches that fill about one blob each."""
    blob = dict[Extent, int]()
    for extent, pages in wanted.items():
        if pages:
            blob[extent] = pages
            if sum(each.bit_count() for each in blob.values()) >= BLOB_PAGES:
                yield blob
                blob = {}
    if blob:
        yield blob
