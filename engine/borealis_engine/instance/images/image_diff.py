"""Compares two images: which tables differ, and in how many pages.

Groups of pages (layers) that both images reference at the same place in the same blob are identical, and are skipped.
All other pages are read and compared, because an image may rewrite pages that did not change.
"""

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.piece_reader import Read, each_in_parallel
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.volume.proto.pages import PAGE, ChunkCipher, Layer, unpack_pages
from borealis_engine.volume.proto.tree import count_pages, find_live

type Live = Mapping[Layer, int]  # for each layer, the bitmap of the pages that no newer layer replaces


@dataclass(slots=True, kw_only=True)
class Change:
    """How a table, or another file, differs between two images. Sizes are in bytes, and 0 if it is absent."""

    table: str  # what `FileRules.table_of` returns, or the path of the file
    pages: int = 0  # that differ, or that only one of the two images has
    old_size: int = 0
    new_size: int = 0


async def compare_images(old: FileTree, new: FileTree, rules: FileRules, read: Read) -> list[Change]:
    """Return the tables and files that differ between two page images, those with the most pages first."""
    changes: dict[str, Change] = {}
    old_sizes = await old.read_sizes()
    new_sizes = await new.read_sizes()

    async def compare(path: str) -> None:
        pages = await _count_changes(old, new, path, read)
        table = rules.table_of(path) or path
        change = changes.setdefault(table, Change(table=table))
        change.pages += pages
        change.old_size += old_sizes.get(path, 0)
        change.new_size += new_sizes.get(path, 0)

    await each_in_parallel(sorted(old_sizes.keys() | new_sizes.keys()), compare)
    found = [change for change in changes.values() if change.pages or change.old_size != change.new_size]
    return sorted(found, key=lambda change: (-change.pages, change.table))


async def _count_changes(old: FileTree, new: FileTree, path: str, read: Read) -> int:
    """Return how many pages of a file differ."""
    changed = 0
    extents = [await _live_layers(tree, path) for tree in (old, new)]
    for number in range(max(map(len, extents))):
        before, after = (each[number] if number < len(each) else {} for each in extents)
        same = _union(before[layer] & after[layer] for layer in before.keys() & after.keys())
        left, right = (_union(each.values()) & ~same for each in (before, after))
        changed += (left ^ right).bit_count()
        if common := left & right:
            sides = (old, before), (new, after)
            contents = [await _read_pages(tree, path, number, live, common, read) for tree, live in sides]
            changed += sum(contents[0][page] != contents[1][page] for page in contents[0])
    return changed


async def _live_layers(tree: FileTree, path: str) -> list[Live]:
    """Return, for each extent of a file, its stored layers of pages and which of their pages are still current."""
    size = (await tree.nodes.load(tree.find_sizes([path]))).get(path, 0)
    extents = await tree.read_extents(path)
    return [dict(find_live(extent, count_pages(size, number))) for number, extent in enumerate(extents)]


def _union(masks: Iterable[int]) -> int:
    found = 0
    for mask in masks:
        found |= mask
    return found


async def _read_pages(
    tree: FileTree, path: str, extent: int, layers: Live, wanted: int, read: Read
) -> dict[int, bytes]:
    """Return the `wanted` pages of an extent by their number."""
    found: dict[int, bytes] = {}
    for layer, live in layers.items():
        if live & wanted:
            unseal = tree.chunk_cipher(path, extent, layer)
            found |= await asyncio.to_thread(_unpack, layer, live & wanted, await read(layer.piece), unseal)
    return found


def _unpack(layer: Layer, wanted: int, data: bytes, unseal: ChunkCipher) -> dict[int, bytes]:
    found = {}
    numbers = [number for number in range(layer.pages.bit_length()) if layer.pages >> number & 1]
    for first, content in unpack_pages(data, layer.pages, unseal, layer.chunk_pages):
        for place, number in enumerate(numbers[first : first + len(content) // PAGE]):
            if wanted >> number & 1:
                found[number] = content[place * PAGE : (place + 1) * PAGE]
    return found
