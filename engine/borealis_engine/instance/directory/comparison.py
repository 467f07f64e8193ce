"""Compares a page image with the data directory that it was captured from."""

import asyncio
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from operator import itemgetter
from pathlib import Path
from typing import Final

from borealis_engine.instance.cache.fetching.lazy_files import COMPLETE, LazyFiles
from borealis_engine.instance.directory.file_listing import ImageFiles, find_files
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.image_reader import Stretch, read_tree, visit_pages
from borealis_engine.instance.images.piece_reader import Read
from borealis_engine.instance.images.tree.file_tree import ExtentKey
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.manifest import Manifest
from borealis_engine.volume.proto.pages import EXTENT, EXTENT_PAGES, PAGE
from borealis_engine.volume.proto.tree import count_extents

COMPARED_AT_ONCE: Final = 2  # layers; each occupies a thread of the event loop while it waits for spilled pages


async def compare(
    manifest: Manifest,
    data: Path,
    rules: FileRules,
    read: Read,
    choose: Callable[[str, range], range] = lambda path, extents: extents,
    lazy: LazyFiles = COMPLETE,
    keys: KeyRing | None = None,
) -> tuple[str, ...]:
    """Compare a page image with a data directory that is not being written. Return a line for each differing file.

    `choose` selects the extents (8 MiB ranges) of each file whose content is compared. Pages that were never fetched to
    the directory are skipped. Raise ManifestMalformed if the image is malformed.
    """
    tree = await read_tree(manifest, read, keys)
    deleted = lazy.list_deleted()
    seen = await asyncio.to_thread(find_files, data, rules)
    if deleted is None:
        sizes = await tree.read_sizes()
    else:  # all other files are deferred
        sizes = await tree.nodes.load_large(tree.find_sizes({*seen.files, *deleted, *tree.startup_files}))
    differences = await asyncio.to_thread(_compare_listings, tree.directories, sizes, seen)

    def compare_pages(path: str, stretches: Iterable[Stretch]) -> None:
        if (offset := _find_difference(list(stretches), data / path, lazy)) is not None:
            differences.setdefault(path, f"pages from {offset // PAGE} on differ")

    def find_unchanged(path: str, extent: int) -> int:
        return lazy.find_unchanged(seen.files[path].inode, extent)

    def list_compared() -> Iterator[ExtentKey]:
        for path in sorted(sizes.keys() - differences.keys()):
            yield from ((path, number) for number in choose(path, range(count_extents(sizes[path]))))

    compared = list_compared()
    await visit_pages(
        tree,
        read,
        compare_pages,
        lambda pages: None,
        extents=compared,
        without=find_unchanged,
        parallel=COMPARED_AT_ONCE,
    )
    return tuple(f"{path}: {differences[path]}" for path in sorted(differences))


def _find_difference(stretches: Sequence[Stretch], path: Path, lazy: LazyFiles) -> int | None:
    """Return the offset of the first byte range that differs from the file, or None. All ranges lie in one extent."""
    extent = stretches[0][0] // EXTENT
    pages = sum(((1 << len(content) // PAGE) - 1) << offset // PAGE % EXTENT_PAGES for offset, content in stretches)
    runs = lazy.read(path, extent, pages)
    for offset, content in stretches:
        start, run = runs[bisect_right(runs, offset, key=itemgetter(0)) - 1]
        here = run[offset - start : offset - start + len(content)]
        if content[: len(here)] != here:
            return offset
    return None


def _compare_listings(directories: Set[str], sizes: Mapping[str, int], seen: ImageFiles) -> dict[str, str]:
    """Return by path how the names and sizes in an image differ from those in a directory."""
    alone = (directories ^ seen.directories) | (sizes.keys() ^ seen.files.keys())
    differences = dict.fromkeys(alone, "only the image or only the directory has it")
    for path in sizes.keys() & seen.files.keys():
        there = sizes[path]
        here = seen.files[path].size
        if there != here:
            differences[path] = f"{there} bytes in the image, {here} in the directory"
    return differences
