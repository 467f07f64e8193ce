"""The format of a *layer*: the pages that one page image stores for one extent (8 MiB) of a database file.

A layer has either all pages of the extent, or only those that changed since the earlier layers. The image's file tree
(`proto.tree`) records which pages those are. They are stored in order, in separately compressed chunks of `chunk_pages`
pages, preceded by a table of the chunks. Reading one page thus needs only the table, which can be cached, and one
chunk. The table and each chunk have their own checksums, so each can be read alone as a `Piece`.

In an encrypted image, each chunk is encrypted after compression, and the table describes the encrypted chunks.
"""

import struct
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, islice, pairwise
from typing import Final

import zstandard
from crc32c import crc32c

from borealis_engine.volume.proto.manifest import ManifestMalformed, Piece, unpack

PAGE: Final = 8192  # bytes
CHUNK_PAGES: Final = 8  # at most, and always in format 1
LEAST_CHUNK_PAGES: Final = 2  # that a writer chooses: a page of MySQL
CHUNK_BYTES: Final = 4096  # that a compressed chunk should reach. A smaller one is read no faster, and takes more space
SAMPLE_EVERY: Final = 256  # pages of a layer, for `choose_chunk_pages`
EXTENT_PAGES: Final = 1024  # of a file: 8 MiB
EXTENT: Final = EXTENT_PAGES * PAGE
GROUP_PAGES: Final = 64  # that one call decompresses when a whole layer is read, so that threads rarely need the GIL
LEVEL: Final = 1  # of zstd: three times as fast as level 3, for a tenth more bytes
NONCE_BYTES: Final = 12
OVERHEAD: Final = NONCE_BYTES + 16  # bytes by which encryption lengthens a chunk: its nonce and its tag
_ENTRY: Final = struct.Struct("<II")  # size and CRC-32C of a compressed chunk
_CHUNK: Final = CHUNK_PAGES * PAGE
# Seals or opens a compressed chunk of one layer. It gets the chunk's number in the layer, and its bytes.
type ChunkCipher = Callable[[int, bytes | memoryview], bytes | memoryview]


def keep_plain(number: int, chunk: bytes | memoryview) -> bytes | memoryview:
    """Return the chunk unchanged. This is the no-op `ChunkCipher` for page images that are not encrypted."""
    return chunk


@dataclass(frozen=True, slots=True, kw_only=True)
class Layer:
    """The pages that one page image stored for one extent (8 MiB) of a file, and their location in a blob.

    Bit n of `pages` means that page n of the extent is among them.
    """

    piece: Piece
    table_crc: int  # CRC-32C of the table alone
    pages: int
    chunk_pages: int = CHUNK_PAGES

    @property
    def table(self) -> Piece:
        """Return the byte range of the blob that holds this layer's table of compressed chunks."""
        piece = self.piece
        size = _table_size(self.pages, self.chunk_pages)
        return Piece(blob=piece.blob, offset=piece.offset, size=size, crc=self.table_crc)


@dataclass(frozen=True, slots=True, kw_only=True)
class PackedLayer:
    """The compressed pages of one extent (8 MiB) of a file, before they are written to a blob."""

    data: bytes
    table_crc: int
    chunk_pages: int

    def placed(self, piece: Piece, pages: int) -> Layer:
        """Return the `Layer` for these pages, once their data has been written to a blob at `piece`."""
        return Layer(piece=piece, table_crc=self.table_crc, pages=pages, chunk_pages=self.chunk_pages)


def pack_layer(content: bytes, seal: ChunkCipher, image_format: int) -> PackedLayer:
    """Compress the pages that a page image stores for one extent, and encrypt them with `seal`.

    The number of pages that are compressed together depends on their content and on the image format.
    """
    chunk_pages = CHUNK_PAGES if image_format == 1 else choose_chunk_pages(content)
    data, table_crc = pack_pages(content, seal, chunk_pages)
    return PackedLayer(data=data, table_crc=table_crc, chunk_pages=chunk_pages)


def choose_chunk_pages(content: bytes) -> int:
    """Return how many pages to compress together: the fewest of 2, 4 or 8 that reach the target compressed size.

    The target is about CHUNK_BYTES (docs/design/cache.md#native-fetches).
    """
    count = len(content) // PAGE
    if count <= CHUNK_PAGES:  # a sample would add much to the cost of scattered changes
        return CHUNK_PAGES
    compressor = zstandard.ZstdCompressor(level=LEVEL)
    samples = range(min(count, SAMPLE_EVERY) // 2, count, SAMPLE_EVERY)
    size = sum(len(compressor.compress(content[page * PAGE : (page + 1) * PAGE])) for page in samples) / len(samples)
    chunk_pages = LEAST_CHUNK_PAGES
    while chunk_pages < CHUNK_PAGES and chunk_pages * size < CHUNK_BYTES:
        chunk_pages *= 2
    return chunk_pages


def pack_pages(
    content: bytes | memoryview, seal: ChunkCipher = keep_plain, chunk_pages: int = CHUNK_PAGES
) -> tuple[bytes, int]:
    """Compress `content` in chunks of `chunk_pages` pages, and encrypt each chunk with `seal`.

    Return a table of the chunks' sizes and checksums followed by the chunks, and the table's CRC-32C.
    """
    assert len(content) % PAGE == 0
    compressor = zstandard.ZstdCompressor(level=LEVEL)
    view = memoryview(content)
    size = chunk_pages * PAGE
    starts = range(0, len(view), size)
    chunks = [seal(number, compressor.compress(view[start : start + size])) for number, start in enumerate(starts)]
    table = b"".join(_ENTRY.pack(len(chunk), crc32c(chunk)) for chunk in chunks)
    return b"".join((table, *chunks)), crc32c(table)


def unpack_pages(
    data: bytes | memoryview, pages: int, unseal: ChunkCipher = keep_plain, chunk_pages: int = CHUNK_PAGES
) -> Iterator[tuple[int, bytes]]:
    """Decompress a verified layer. Yield for each group of chunks the index of its first page, and its content.

    `pages` and `chunk_pages` are the values recorded in the `Layer`. Raise ManifestMalformed if `data` does not match
    them.
    """
    view = memoryview(data)
    count = pages.bit_count()
    at = _table_size(pages, chunk_pages)
    if len(view) < at:
        raise ManifestMalformed(f"a piece of {len(view)} bytes is too short for {count} pages")
    ends = list(accumulate((size for size, _ in _ENTRY.iter_unpack(view[:at])), initial=at))
    if ends[-1] != len(view):
        raise ManifestMalformed(f"a piece has {len(view)} bytes, and its table describes {ends[-1]}")
    chunks = (unseal(number, view[start:end]) for number, (start, end) in enumerate(pairwise(ends)))
    decompressor = zstandard.ZstdDecompressor(max_window_size=_CHUNK)
    group = GROUP_PAGES // chunk_pages
    for first in range(0, count, group * chunk_pages):
        pages_left = count - first
        sizes = [min(chunk_pages, pages_left - page) * PAGE for page in range(0, pages_left, chunk_pages)[:group]]
        yield first, _unpack_group(decompressor, list(islice(chunks, group)), sizes)


def _unpack_group(
    decompressor: zstandard.ZstdDecompressor, chunks: Sequence[bytes | memoryview], sizes: Sequence[int]
) -> bytes:
    """Decompress consecutive chunks together. Raise ManifestMalformed unless their contents have these sizes."""
    try:
        if list(map(zstandard.frame_content_size, chunks)) != sizes:
            raise ManifestMalformed("a chunk has another number of pages than its layer says")
        content = decompressor.stream_reader(b"".join(chunks), read_across_frames=True).read(sum(sizes) + 1)
    except zstandard.ZstdError as error:
        raise ManifestMalformed(f"a chunk of pages cannot be unpacked: {error}") from error
    if len(content) != sum(sizes):
        raise ManifestMalformed(f"chunks of pages have {len(content)} bytes instead of {sum(sizes)}")
    return content


def find_chunks(table: bytes, layer: Layer, pages: int) -> Iterator[tuple[int, Piece, Sequence[int]]]:
    """Yield the compressed chunks of `layer` that contain any of the pages in the bit mask `pages`.

    Each result is the chunk's number, its byte range in the blob, and the numbers of all pages in it. `table` is the
    layer's table of chunks, as read from `layer.table`.
    """
    numbers = list_pages(layer.pages)
    entries = struct.unpack(f"<{len(table) // 4}I", table)
    step = layer.chunk_pages
    for chunk in dict.fromkeys(bisect_left(numbers, page) // step for page in list_pages(pages & layer.pages)):
        offset = layer.piece.offset + len(table) + sum(entries[: 2 * chunk : 2])
        piece = Piece(blob=layer.piece.blob, offset=offset, size=entries[2 * chunk], crc=entries[2 * chunk + 1])
        yield chunk, piece, numbers[chunk * step : (chunk + 1) * step]


def list_pages(pages: int) -> Sequence[int]:
    """Return the page numbers whose bits are set in the mask `pages`, in ascending order."""
    lowest = pages & -pages
    if not pages & pages + lowest:  # one run, as in most layers and in the reads of a scan
        return range(pages.bit_length() - pages.bit_count(), pages.bit_length())
    numbers = []
    while pages:
        numbers.append(pages.bit_length() - 1)
        pages ^= 1 << numbers[-1]
    return numbers[::-1]


def unpack_chunk(data: bytes | memoryview, pages: int) -> bytes:
    """Decompress a chunk. Raise ManifestMalformed unless it contains exactly `pages` pages."""
    try:
        content = unpack(data, _CHUNK)
    except zstandard.ZstdError as error:
        raise ManifestMalformed(f"a chunk of pages cannot be unpacked: {error}") from error
    if len(content) != pages * PAGE:
        raise ManifestMalformed(f"a chunk has {len(content)} bytes instead of {pages} pages")
    return content


def _table_size(pages: int, chunk_pages: int) -> int:
    return _ENTRY.size * -(-pages.bit_count() // chunk_pages)
