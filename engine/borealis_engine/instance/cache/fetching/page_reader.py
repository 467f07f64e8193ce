"""Reads individual pages from blobs on the storage nodes.

Pages are stored in small chunks. Reading a page takes one read of its chunk, and one read of the table that locates the
chunk. Those tables are cached.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final

from borealis_engine.instance.images.image_reader import Stretch, find_neighbours
from borealis_engine.instance.images.piece_reader import Read, read_pieces
from borealis_engine.instance.images.tree.file_tree import ExtentKey, FileTree
from borealis_engine.volume.core.messages import MAX_RANGES
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.proto.pages import EXTENT, PAGE, ChunkCipher, Layer, find_chunks, unpack_chunk
from borealis_engine.volume.proto.tree import Extent, find_live

type LiveLayers = list[tuple[Layer, int]]  # the layers of an extent that have live pages, and those as bits
TABLES: Final = 4096  # chunk tables that are cached, of 1 KiB each


@dataclass(frozen=True, slots=True, kw_only=True)
class LayerPart[File]:
    """A request for some pages of one layer, which holds the pages of an extent that one page image has written.

    `wanted` and `shown` are bitmaps of pages.
    """

    file: File
    extent: int
    layer: Layer
    unseal: ChunkCipher
    wanted: int
    shown: int  # these are returned if they share a chunk with a wanted one


# A chunk's layer, its number there, its piece and its pages
type _Chunk[File] = tuple[LayerPart[File], int, Piece, Sequence[int]]


def list_live(extent: Extent, pages: int) -> LiveLayers:
    """Return an extent's layers that hold the newest version of any page, each with a bitmap of those pages.

    `pages` is the extent's current length.
    """
    return [(layer, live) for layer, live in find_live(extent, pages) if live]


def locate_pages[File](
    tree: FileTree, file: File, key: ExtentKey, layers: LiveLayers, *, wanted: int = -1, shown: int = -1
) -> Iterator[LayerPart[File]]:
    """Yield the locations of an extent's `wanted` pages, one for each stored group of pages (layer) that has any.

    `wanted` is a bitmap, and selects all pages by default. A few adjacent pages are stored and read as a unit. The
    bitmap `shown` selects the pages that are returned too if they share such a unit with a wanted page.
    """
    for layer, live in layers:
        if pages := live & wanted:
            unseal = tree.chunk_cipher(*key, layer)
            yield LayerPart(file=file, extent=key[1], layer=layer, unseal=unseal, wanted=pages, shown=live & shown)


class PageReader:
    """Reads pages from the blobs of one page image, or from the spilled blobs of one data directory."""

    def __init__(self, read: Read) -> None:
        self._read = read
        self._tables: dict[Piece, bytes] = {}  # the oldest first

    async def _read_tables[File](self, parts: Iterable[LayerPart[File]]) -> dict[Piece, bytes]:
        """Return the lookup tables that say where in their blobs the pages in `parts` are stored.

        There is one table for each stored group of pages (layer). Tables are fetched on first use, and cached.
        """
        tables = {part.layer.table for part in parts}
        known = {table: self._tables[table] for table in tables if table in self._tables}
        fresh = await read_pieces(tables - known.keys(), self._read, MAX_RANGES)
        self._tables |= fresh
        for table in list(islice(self._tables, max(0, len(self._tables) - TABLES))):
            del self._tables[table]
        return known | fresh

    async def read[File](self, parts: Sequence[LayerPart[File]]) -> dict[File, Iterator[Stretch]]:
        """Fetch the pages in `parts`, and return an iterator over them for each file, which unpacks them lazily.

        This call or an iterator raises ManifestMalformed if a blob is malformed. Errors from reading a blob propagate.
        """
        tables = await self._read_tables(parts)
        chunks = defaultdict[File, list[_Chunk[File]]](list)
        for part in parts:
            found = find_chunks(tables[part.layer.table], part.layer, part.wanted)
            chunks[part.file] += ((part, *each) for each in found)
        pieces = (piece for each in chunks.values() for _, _, piece, _ in each)
        texts = await read_pieces(pieces, self._read, MAX_RANGES)
        return {file: _unpack(each, texts) for file, each in chunks.items()}


def _unpack[File](chunks: Sequence[_Chunk[File]], texts: Mapping[Piece, bytes]) -> Iterator[Stretch]:
    for part, number, piece, numbers in chunks:
        content = memoryview(unpack_chunk(part.unseal(number, texts[piece]), len(numbers)))
        for begin, end in find_neighbours(numbers, part.shown):
            yield part.extent * EXTENT + numbers[begin] * PAGE, content[begin * PAGE : end * PAGE]
