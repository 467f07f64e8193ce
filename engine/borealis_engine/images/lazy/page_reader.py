"""Reads single pages of an image. A page costs one chunk of a blob, and once the table of the layer that has it."""

from collections import defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import islice
from operator import itemgetter
from typing import Final, TypeAlias

from borealis_engine.core.messages import MAX_RANGES
from borealis_engine.images.image_reader import Placement, Read, Stretch, find_neighbours, read_pieces
from borealis_engine.proto.manifest import Piece
from borealis_engine.proto.pages import EXTENT, EXTENT_PAGES, PAGE, Layer, find_chunks, unpack_chunk
from borealis_engine.proto.tree import FileTree, count_pages, find_live

Wanted: TypeAlias = Mapping[tuple[str, int], int]  # pages as bits, by file and number of the extent
_Chunk: TypeAlias = tuple[Placement, int, Piece, Sequence[int]]  # its layer, its number there, its piece and its pages
FILES: Final = 64  # files whose list of extents is cached
TABLES: Final = 4096  # chunk tables that are cached, of 1 KiB each


class PageReader:
    """The pages of one image."""

    def __init__(self, tree: FileTree, read: Read) -> None:
        self._tree, self._files, self._read = tree, tree.files, read
        self._extents = lru_cache(maxsize=FILES)(tree.extents)
        self._tables: dict[Piece, bytes] = {}  # the oldest first

    def find_layers(self, path: str, extent: int) -> list[tuple[Layer, int]]:
        """Return the layers of an extent that have live pages, and those pages as bits."""
        pages = count_pages(self._files[path].size, extent)
        return [each for each in find_live(self._extents(path)[extent], pages) if each[1]] if pages else []

    def find_table(self, layer: Layer) -> bytes | None:
        """Return the table of a layer's chunks, or None if it is not cached."""
        return self._tables.get(layer.table)

    async def read_tables(self, wanted: Wanted) -> None:
        """Cache the tables that `read` would need."""
        layers = ((layer, live & pages) for each, pages in wanted.items() for layer, live in self.find_layers(*each))
        await self._read_tables({layer.table for layer, pages in layers if pages})

    async def read(self, wanted: Wanted, *, exactly: Container[tuple[str, int]] = ()) -> dict[str, Iterator[Stretch]]:
        """Return for each file the content of the wanted pages: whole chunks, but in the extents `exactly`.

        The iterators unpack one chunk at a time. This call or an iterator raises ManifestMalformed if the image is
        malformed. `read` raises its own errors.
        """
        layers = [
            (Placement(path=path, extent=extent, layer=layer, live=live & shown), live & pages)
            for (path, extent), pages in sorted(wanted.items())
            for shown in [pages if (path, extent) in exactly else -1]
            for layer, live in self.find_layers(path, extent)
            if live & pages
        ]
        tables = await self._read_tables({placement.layer.table for placement, _ in layers})
        chunks = defaultdict[str, list[_Chunk]](list)
        for placement, pages in layers:
            chunks[placement.path] += (
                (placement, *each) for each in find_chunks(tables[placement.layer.table], placement.layer, pages)
            )
        pieces = (piece for each in chunks.values() for _, _, piece, _ in each)
        texts = await read_pieces(pieces, self._read, MAX_RANGES)
        return {path: _unpack(self._tree, each, texts) for path, each in chunks.items()}

    async def read_content(self, path: str, first: int, count: int) -> bytes:
        """Return a few pages of a file that follow each other. The errors are those of `read`."""
        wanted = defaultdict[tuple[str, int], int](int)
        for page in range(first, first + count):
            wanted[path, page // EXTENT_PAGES] |= 1 << page % EXTENT_PAGES
        stretches = (await self.read(wanted, exactly=wanted))[path]
        content = b"".join(part for _, part in sorted(stretches, key=itemgetter(0)))
        assert len(content) == count * PAGE
        return content

    async def _read_tables(self, tables: set[Piece]) -> dict[Piece, bytes]:
        known = {table: self._tables[table] for table in tables if table in self._tables}
        fresh = await read_pieces(tables - known.keys(), self._read, MAX_RANGES)
        self._tables |= fresh
        for table in list(islice(self._tables, max(0, len(self._tables) - TABLES))):
            del self._tables[table]
        return known | fresh


def _unpack(tree: FileTree, chunks: Sequence[_Chunk], texts: Mapping[Piece, bytes]) -> Iterator[Stretch]:
    for placement, number, piece, numbers in chunks:
        unseal = tree.chunk_cipher(placement.path, placement.extent, placement.layer)
        content = memoryview(unpack_chunk(unseal(number, texts[piece]), len(numbers)))
        for begin, end in find_neighbours(numbers, placement.live):
            yield placement.extent * EXTENT + numbers[begin] * PAGE, content[begin * PAGE : end * PAGE]
