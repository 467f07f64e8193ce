"""The states of a page, and the transitions between them.

    state     on the disk   its current bytes are also
    missing   no            in the page image
    spilled   no            in a private blob
    clean     yes           in either of them
    dirty     yes           nowhere else

    missing, spilled  ->  clean              a fetch, by `fetching` or the native library
    any               ->  dirty              `collect` after the server's write; `claim`; `recall`
    dirty             ->  clean              `spill`; `adopt`
    spilled           ->  missing            `adopt`
    clean             ->  missing, spilled   `evict`

Invariant: a page is evicted only if it has a copy with the bytes that the server last wrote. The server marks each page
that it writes in shared memory, and the mark prevents its eviction until `collect` has made the page dirty. So a write
during an upload is not lost.

The caller of each method holds `TrackedFiles.lock`. Sets of pages are bitmaps within one extent.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Iterable

from borealis_engine.instance.cache.fetching.missing_pages import COLLECTED
from borealis_engine.instance.cache.fetching.page_faults import PageFaults
from borealis_engine.instance.cache.fetching.page_runs import find_runs
from borealis_engine.instance.cache.fetching.tracked_files import Extent, TrackedFile, Wanted
from borealis_engine.instance.cache.spilled_pages import SpilledPages
from borealis_engine.volume.proto.pages import EXTENT


class PageStates:
    """Knows where the current bytes of each page of one data directory are."""

    def __init__(self, faults: PageFaults, spilled: SpilledPages) -> None:
        self._faults = faults
        self._files = faults.files
        self._spilled = spilled
        self._dirty = dict[Extent, int]()
        self._since_cut = dict[Extent, int]()  # the pages that the server has written since `cut`

    def dirty(self, extent: Extent) -> int:
        """Return the pages that must be spilled before they can be evicted."""
        return self._dirty.get(extent, 0)

    @property
    def changed_extents(self) -> set[Extent]:
        """The extents with pages that the page image cannot supply."""
        return self._dirty.keys() | self._spilled.extents

    async def collect(self) -> AsyncIterator[Extent]:
        """Make the pages dirty that the server has written, and yield each extent that was written or fetched into."""
        while True:
            touched = self._files.map.collect()
            for inode, number, written in touched:
                extent = self._files.by_inode[inode], number
                if written:
                    self._make_dirty(extent, written)
                    self._since_cut[extent] = self._since_cut.get(extent, 0) | written
            for inode, number, _ in touched:
                yield self._files.by_inode[inode], number
            if len(touched) < COLLECTED:
                return
            await asyncio.sleep(0)

    async def spill(self, wanted: Wanted) -> None:
        """Upload dirty pages as one blob. After an error of `SpillStore.put`, they are still dirty."""
        await self._spilled.write(wanted, _read_pages)
        for extent, pages in wanted.items():
            self._make_clean(extent, pages)

    async def evict(self, wanted: Wanted) -> int:
        """Evict the clean ones of these pages, unless they were just used. Return their number."""
        return await self._faults.evict({extent: pages & ~self.dirty(extent) for extent, pages in wanted.items()})

    def claim(self, extent: Extent, pages: int) -> int:
        """Stop relying on the page image for these pages. Return those that the caller must now fetch from it."""
        pages &= ~self._spilled.pages_of(extent)
        self._make_dirty(extent, pages)
        return pages

    def recall(self, extent: Extent) -> None:
        """Release the spilled copies of the pages that are on the disk."""
        file, number = extent
        self._make_dirty(extent, self._spilled.pages_of(extent) & self._files.map.present(file.inode, number))

    def cut(self) -> None:
        """Declare that the next page image will have all writes that are collected so far."""
        self._since_cut.clear()
        self._dirty = {extent: pages for extent, pages in self._dirty.items() if not extent[0].is_forgotten}

    def adopt(self, extent: Extent, pages: int) -> None:
        """Take these pages from the new page image, except for those that were written since the cut."""
        pages &= ~self._since_cut.get(extent, 0)
        self._make_clean(extent, pages)
        self._spilled.drop(extent, pages)

    def forget(self, files: Iterable[TrackedFile]) -> None:
        """Drop the states and the spilled copies of deleted files."""
        for file in files:
            self._spilled.drop_file(file)
            for number in range(file.extents):
                self._dirty.pop((file, number), None)
                self._since_cut.pop((file, number), None)

    def _make_dirty(self, extent: Extent, pages: int) -> None:
        if pages and not extent[0].is_forgotten:
            self._dirty[extent] = self.dirty(extent) | pages
            self._spilled.drop(extent, pages)

    def _make_clean(self, extent: Extent, pages: int) -> None:
        if left := self.dirty(extent) & ~pages:
            self._dirty[extent] = left
        else:
            self._dirty.pop(extent, None)


def _read_pages(extent: Extent, pages: int) -> bytes:
    """Read the pages of an extent that the bitmap `pages` selects from the local file.

    Pages that a concurrent truncation has removed are returned as zeros.
    """
    file, number = extent
    with file.opened() as descriptor:
        assert descriptor is not None
        runs = find_runs(pages)
        return b"".join(os.pread(descriptor, size, number * EXTENT + start).ljust(size, b"\0") for start, size in runs)
