"""Reads single pages from blobs. A page costs one chunk, and once the table of the layer that has it."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice
from typing import Final, Generic, TypeAlias, TypeVar

from borealis_engine.core.messages import MAX_RANGES
from borealis_engine.images.image_reader import Read, Stretch, find_neighbours, read_pieces
from borealis_engine.proto.manifest import Piece
from borealis_engine.proto.pages import EXTENT, PAGE, ChunkCipher, Layer, find_chunks, unpack_chunk
from borealis_engine.proto.tree import FileTree, count_pages, find_live

File = TypeVar("File")  # by which the caller knows a file
FILES: Final = 64  # files whose list of extents is cached
TABLES: Final = 4096  # chunk tables that are cached, of 1 KiB each


@dataclass(frozen=True, slots=True, kw_only=True)
class LayerPart(Generic[File]):
    """The pages that are read from one layer, as bits."""

    file: File
    extent: int
    layer: Layer
    unseal: ChunkCipher
    wanted: int
    shown: int  # these are returned if they share a chunk with a wanted one


# A chunk's layer, its number there, its piece and its pages
_Chunk: TypeAlias = tuple[LayerPart[File], int, Piece, Sequence[int]]


class TreeLayers:
    """Where the pages of an image are."""

    def __init__(self, tree: FileTree) -> None:
        self._tree = tree
        self._extents = lru_cache(maxsize=FILES)(tree.extents)

    def find(self, path: str, extent: int) -> list[tuple[Layer, int]]:
        """Return the layers of an extent that have live pages, and those pages as bits."""
        pages = count_pages(self._tree.files[path].size, extent)
        return [each for each in find_live(self._extents(path)[extent], pages) if each[1]] if pages else []

    def locate(
        self, file: File, path: str, extent: int, *, wanted: int = -1, shown: int = -1
    ) -> Iterator[LayerPart[File]]:
        """Yield the parts with the wanted pages of an extent, by default with all."""
        for layer, live in self.find(path, extent):
            if pages := live & wanted:
                unseal = self._tree.chunk_cipher(path, extent, layer)
                yield LayerPart(file=file, extent=extent, layer=layer, unseal=unseal, wanted=pages, shown=live & shown)


class PageReader:
    """The pages of one image, or the spilled pages of one directory."""

    def __init__(self, read: Read) -> None:
        self._read = read
        self._tables: dict[Piece, bytes] = {}  # the oldest first

    def find_table(self, layer: Layer) -> bytes | None:
        """Return the table of a layer's chunks, or None if it is not cached."""
        return self._tables.get(layer.table)

    async def read_tables(self, parts: Iterable[LayerPart[File]]) -> dict[Piece, bytes]:
        """Return the tables that `read` would need, and cache them."""
        tables = {part.layer.table for part in parts}
        known = {table: self._tables[table] for table in tables if table in self._tables}
        fresh = await read_pieces(tables - known.keys(), self._read, MAX_RANGES)
        self._tables |= fresh
        for table in list(islice(self._tables, max(0, len(self._tables) - TABLES))):
            del self._tables[table]
        return known | fresh

    async def read(self, parts: Sequence[LayerPart[File]]) -> dict[File, Iterator[Stretch]]:
        """Return the pages for each file. The iterators unpack one chunk at a time.

        This call or an iterator raises ManifestMalformed if a blob is malformed. `read` raises its own errors.
        """
        tables = await self.read_tables(parts)
        chunks = defaultdict[File, list[_Chunk[File]]](list)
        for part in parts:
            found = find_chunks(tables[part.layer.table], part.layer, part.wanted)
            chunks[part.file] += ((part, *each) for each in found)
        pieces = (piece for each in chunks.values() for _, _, piece, _ in each)
        texts = await read_pieces(pieces, self._read, MAX_RANGES)
        return {file: _unpack(each, texts) for file, each in chunks.items()}


def _unpack(chunks: Sequence[_Chunk[File]], texts: Mapping[Piece, bytes]) -> Iterator[Stretch]:
    for part, number, piece, numbers in chunks:
        content = memoryview(unpack_chunk(part.unseal(number, texts[piece]), len(numbers)))
        for begin, end in find_neighbours(numbers, part.shown):
            yield part.extent * EXTENT + numbers[begin] * PAGE, content[begin * PAGE : end * PAGE]
