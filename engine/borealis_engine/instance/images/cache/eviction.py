"""Frees disk space by evicting pages that were not used recently. Changed pages are spilled to storage nodes first.

This is a clock sweep over the extents that have pages on the disk. A page is evicted if it has not been used since the
hand last passed it.

Invariant: a page is evicted only if it has a copy with the bytes that the server last wrote (`lazy.page_sources`). The
server's LD_PRELOAD library marks each written page in shared memory. `collect` moves these marks to the set of dirty
pages, `unsaved`, from which only a completed upload removes a page. A write during the upload marks the page again,
which prevents its eviction.

The caller of each method holds `TrackedFiles.lock`.
"""

import asyncio
import os
from collections import OrderedDict
from collections.abc import Callable, Iterator
from typing import Final, TypeAlias

from borealis_engine.instance.images.cache.spilled_pages import BLOB_PAGES, SpilledPages
from borealis_engine.instance.images.lazy.missing_pages import COLLECTED
from borealis_engine.instance.images.lazy.page_faults import PageFaults
from borealis_engine.instance.images.lazy.page_runs import find_below, find_runs
from borealis_engine.instance.images.lazy.tracked_files import Extent, Wanted
from borealis_engine.volume.proto.pages import EXTENT, PAGE

MOST_EXTENTS: Final = 256  # the most extents that one round evicts from; each needs a file descriptor
# Return the only bytes of a file that may be evicted, or None for all. The path is empty for a file without a name
FindEvictable: TypeAlias = Callable[[str], range | None]


class Eviction:
    """Evicts the pages of one data directory."""

    def __init__(self, faults: PageFaults, spilled: SpilledPages) -> None:
        self.evicted = 0  # total number of pages
        self.resident = 0  # pages of tracked files that are on the disk, as last seen
        self.find_evictable: FindEvictable = lambda path: None
        self._faults = faults
        self._files = faults.files
        self._spilled = spilled
        self._hand = OrderedDict[Extent, int]()  # the number of pages on the disk; the next extent comes first

    async def collect(self) -> None:
        """Update the eviction state from the shared memory bitmaps that record which pages were written or fetched."""
        while True:
            touched = self._files.map.collect()
            for inode, number, written in touched:
                file = self._files.by_inode[inode]
                if written:
                    mark_unsaved((file, number), written)
                    file.recent[number] = file.recent.get(number, 0) | written
                    self._spilled.drop((file, number), written)
                self._find_resident((file, number))
            if len(touched) < COLLECTED:
                return
            await asyncio.sleep(0)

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
                    cold &= ~file.unsaved.get(number, 0)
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
        uploads = await asyncio.gather(*map(self._spill, _split_unsaved(chosen)), return_exceptions=True)
        await self.evict(chosen)
        for error in filter(None, uploads):
            raise error

    async def evict(self, chosen: Wanted) -> None:
        """Evict those `chosen` pages that have a copy on storage nodes, unless they were used after being chosen."""
        saved = {(file, number): pages & ~file.unsaved.get(number, 0) for (file, number), pages in chosen.items()}
        self.evicted += await self._faults.evict(saved)
        for extent in chosen:
            self._find_resident(extent)

    async def _spill(self, wanted: Wanted) -> None:
        await self._spilled.write(wanted, _read_pages)
        for (file, number), pages in wanted.items():
            mark_saved((file, number), pages)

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


def mark_unsaved(extent: Extent, pages: int) -> None:
    """Mark an extent's pages in the bitmap `pages` as dirty, so that they must be spilled before eviction."""
    file, number = extent
    file.unsaved[number] = file.unsaved.get(number, 0) | pages


def mark_saved(extent: Extent, pages: int) -> None:
    """Mark an extent's pages in the bitmap `pages` as clean: storage nodes have a copy, so they may be evicted."""
    file, number = extent
    if left := file.unsaved.get(number, 0) & ~pages:
        file.unsaved[number] = left
    else:
        file.unsaved.pop(number, None)


def _split_unsaved(chosen: Wanted) -> Iterator[Wanted]:
    """Yield the dirty pages among `chosen`, in batches that fill about one blob each."""
    blob = dict[Extent, int]()
    for (file, number), pages in chosen.items():
        if unsaved := pages & file.unsaved.get(number, 0):
            blob[file, number] = unsaved
            if sum(each.bit_count() for each in blob.values()) >= BLOB_PAGES:
                yield blob
                blob = {}
    if blob:
        yield blob


def _read_pages(extent: Extent, pages: int) -> bytes:
    """Read the pages of an extent that the bitmap `pages` selects from the local file.

    Pages that a concurrent truncation has removed are returned as zeros.
    """
    file, number = extent
    with file.opened() as descriptor:
        assert descriptor is not None
        runs = find_runs(pages)
        return b"".join(os.pread(descriptor, size, number * EXTENT + start).ljust(size, b"\0") for start, size in runs)
