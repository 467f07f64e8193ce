"""Converts between page bitmaps, held as integers, and contiguous byte ranges of a file."""

import os
from collections.abc import Iterable, Iterator

from borealis_engine.instance.images.image_reader import Stretch
from borealis_engine.volume.proto.pages import EXTENT, EXTENT_PAGES, PAGE


def find_runs(pages: int) -> Iterator[tuple[int, int]]:
    """Yield the byte offset and length of each contiguous run in a page bitmap."""
    at = 0
    while pages:
        gap = (pages & -pages).bit_length() - 1
        pages >>= gap
        run = (~pages & (pages + 1)).bit_length() - 1
        yield (at + gap) * PAGE, run * PAGE
        pages >>= run
        at += gap + run


def split_range(first: int, count: int) -> dict[int, int]:
    """Convert the range of `count` pages starting at page `first` into page bitmaps, keyed by extent number."""
    extents = range(first // EXTENT_PAGES, (first + count - 1) // EXTENT_PAGES + 1)
    return {extent: find_below(first + count, extent) & ~find_below(first, extent) for extent in extents}


def find_below(page: int, extent: int) -> int:
    """Return the bitmap of an extent's pages whose number in the file is below `page`."""
    return (1 << max(0, min(page - extent * EXTENT_PAGES, EXTENT_PAGES))) - 1


def read_runs(descriptor: int, extent: int, pages: int) -> list[tuple[int, bytes]]:
    """Read pages of an extent from a file. Return the offset and the bytes of each stretch, up to the file's end."""
    places = ((extent * EXTENT + start, size) for start, size in find_runs(pages))
    return [(offset, os.pread(descriptor, size, offset)) for offset, size in places]


def join_runs(extent: int, pages: int, stretches: Iterable[Stretch | tuple[int, bytes]]) -> list[tuple[int, bytes]]:
    """Assemble unordered (offset, bytes) pieces that cover `pages` into contiguous runs, as `read_runs` returns."""
    content = bytearray(pages.bit_length() * PAGE)
    end = 0
    for offset, part in stretches:
        start = offset - extent * EXTENT
        content[start : start + len(part)] = part
        end = max(end, start + len(part)) if part else end
    view = memoryview(content)[:end]
    return [(extent * EXTENT + start, bytes(view[start : start + size])) for start, size in find_runs(pages)]
