"""Tells the native library where a page image stores its pages, so that it can fetch missing ones.

The locations are loaded per 1 GiB section of a file, and per blob. The library reads only from the image that currently
backs the disk cache.

Invariants: the library serves no request for an extent between the calls `take_back` and `lend`, nor while any of the
extent's missing pages is spilled. Pages become missing only between those calls, and `lend` checks for spilled ones.

See docs/design/cache.md#native-fetches.
"""

import ctypes
import os
from collections.abc import Collection, Iterable, Sequence
from functools import partial
from typing import Final

from borealis_engine.instance.cache.fetching.page_sources import ImagePages, PageSources
from borealis_engine.instance.cache.fetching.page_workers import BlobSources
from borealis_engine.instance.cache.fetching.threads import in_thread
from borealis_engine.instance.cache.fetching.tracked_files import Extent, TrackedFile
from borealis_engine.volume.fastpath import page_layout as layout
from borealis_engine.volume.proto.pages import PAGE
from borealis_engine.volume.proto.tree_nodes import SECTION_EXTENTS, join_items

SECTION_BYTES: Final = 48 << 20  # of the library's records: from 9 KiB for a GiB, and up to 30 KiB more for each layer
EXTENT_BYTES: Final = 32 << 20  # of its parsed extents, whose tables have up to 4 KiB for a layer
LEAST: Final = 1 << 20  # bytes of a file; describing a smaller one costs more than it saves


class PageIndex:
    """The native library's index of page locations for one data directory."""

    def __init__(self, library: ctypes.CDLL, pages: PageSources) -> None:
        self._library = library
        self._pages = pages
        self._held = set[Extent]()  # taken back
        self._sections = dict[TrackedFile, int]()  # of each file, the library has at most the first so many
        self.address = library.index_new(SECTION_BYTES, EXTENT_BYTES)
        if not self.address:
            raise OSError("no memory is left for the page requests")
        self.sources = BlobSources(partial(library.index_add_source, self.address))

    def __del__(self) -> None:
        if self.address:
            self._library.index_free(self.address)

    @property
    def is_empty(self) -> bool:
        """Return whether no file's page locations have been loaded into the native page fetcher's index."""
        return not self._sections

    async def describe(self, extents: Iterable[Extent]) -> list[Extent]:
        """Tell the native page fetcher where the pages of `extents` are stored. Return the extents it may fetch.

        Raise BlobUnavailable or ManifestMalformed if the file tree cannot be read.
        """
        if (image := self._pages.image) is None:
            return []
        allowed = [extent for extent in extents if self._may_fetch(extent, image)]
        if lacking := [extent for extent in allowed if self._check(extent) != layout.PAGES_DONE]:
            await self._add_sections(image, [each for each in lacking if self._check(each) == layout.PAGES_NO_SECTION])
            await self._choose_sources(image, [each for each in lacking if self._check(each) == layout.PAGES_NO_SOURCE])
            allowed = [extent for extent in allowed if self._may_fetch(extent, image)]
        self._lend_unless_withheld(allowed)  # their spilled pages may be gone
        return allowed

    async def take_back(self, extents: Sequence[Extent]) -> None:
        """Stop the native page fetcher from writing into these extents, and wait for its writes in progress.

        The caller must always call `lend` afterwards, to let the fetcher resume.
        """
        self._held.update(extents)
        take_back = partial(self._library.index_take_back, self.address)
        if used := [(file.inode, number) for file, number in extents if not take_back(file.inode, number, 0)]:
            await in_thread(lambda: [take_back(*each, 1) for each in used])

    def lend(self, extents: Sequence[Extent]) -> None:
        """Let the native page fetcher serve requests for these extents again, after `take_back` has stopped it."""
        self._held.difference_update(extents)
        self._lend_unless_withheld(extents)

    async def forget_files(self, files: Iterable[TrackedFile]) -> None:
        """Remove these files from the native page fetcher's index, and wait until no thread uses their entries."""
        for file in files:
            if sections := self._sections.pop(file, 0):
                self._library.index_drop_file(self.address, file.inode, sections)
        await self._await_dropped()

    async def forget_image(self) -> None:
        """Clear the whole index and wait until no thread uses it, after a switch to another page image."""
        self._library.index_drop_all(self.address)
        self._sections.clear()
        self.sources.retire()
        await self._await_dropped()

    async def _await_dropped(self) -> None:
        if not self._library.index_await_dropped(self.address, 0):
            await in_thread(self._library.index_await_dropped, self.address, 1)

    def _check(self, extent: Extent) -> int:
        return int(self._library.index_check(self.address, extent[0].inode, extent[1]))

    def _may_fetch(self, extent: Extent, image: ImagePages) -> bool:
        if image is not self._pages.image or image.image.locate is None:
            return False
        return image.size_of(extent[0]) >= LEAST and not self._pages.spilled.pages_of(extent)

    def _is_withheld(self, extent: Extent) -> bool:
        return extent in self._held or self._pages.spilled.pages_of(extent) != 0

    def _lend_unless_withheld(self, extents: Iterable[Extent]) -> None:
        for file, number in extents:
            if file in self._sections and not self._is_withheld((file, number)):  # else its inode may be another's
                self._library.index_lend(self.address, file.inode, number)

    async def _add_sections(self, image: ImagePages, extents: Collection[Extent]) -> None:
        files = {(image.paths[file], number // SECTION_EXTENTS): file for file, number in extents}
        found = await image.tree.nodes.load(image.tree.find_records(files)) if files else {}
        for (path, number), records in found.items():
            file = files[path, number]
            if image is self._pages.image and file in image.paths:
                self._add_section(image, file, number, records)

    def _add_section(self, image: ImagePages, file: TrackedFile, number: int, records: Sequence[bytes]) -> None:
        place = os.fsencode(file.place)
        path = image.paths[file].encode()
        body = join_items(records)
        section = layout.PageSection(
            inode=file.inode,
            number=number,
            file_pages=-(-image.size_of(file) // PAGE),
            file=_point_to(place),
            path=_point_to(path),
            records=_point_to(body),
            size=len(body),
        )
        first = number * SECTION_EXTENTS
        section.withheld[: len(records)] = [self._is_withheld((file, first + item)) for item in range(len(records))]
        self._sections[file] = max(self._sections.get(file, 0), number + 1)
        self._library.index_add_section(self.address, section)

    async def _choose_sources(self, image: ImagePages, extents: Collection[Extent]) -> None:
        found = await image.find_layers(extents) if extents else {}
        if image is self._pages.image:
            for blob in {layer.piece.blob for _, layers in found.values() for layer, _ in layers}:
                self.sources.choose(blob, image)


def _point_to(data: bytes) -> int | None:
    """Return the address of the NUL-terminated buffer of `data`. The caller must keep `data` alive."""
    return ctypes.c_void_p.from_buffer_copy(ctypes.c_char_p(data)).value
