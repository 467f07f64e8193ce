"""Serializes the nodes of a page image's file tree in format 2, and the records in them (docs/reference/formats.md).

A tree node is a compressed list of byte strings. Each record contains the full names of the blobs to which it refers,
so it can be copied into another node without being parsed. Compression removes the repeated names.

A blob's name is known only when the blob is complete. A node therefore refers to its own blob by a random provisional
name. That name is stored at the start of the node, and the parser replaces it with the real one.
"""

import struct
from bisect import bisect_right
from collections.abc import Iterable, Iterator, MutableMapping, Sequence
from itertools import accumulate
from typing import Final

from borealis_engine.volume.proto.manifest import MAX_TEXT, KeyName, Piece, pack, unpack
from borealis_engine.volume.proto.pages import CHUNK_PAGES, EXTENT_PAGES, Layer
from borealis_engine.volume.proto.tree import Extent, refusing

MAGIC: Final = b"BRT2"
NAME_BYTES: Final = 32
SECTION_EXTENTS: Final = 128  # that share a list: 1 GiB of a file
_HEAD: Final = struct.Struct("<32sI")  # the provisional name, and the number of items. Their bounds follow
_BOUNDS: Final = struct.Struct("<II")
_PIECE: Final = struct.Struct("<32sQIIBB")  # blob, offset, size, CRC-32C, and the lengths of its key's id and salt
_LAYER: Final = struct.Struct("<IBBB")  # CRC-32C of the table, pages in a chunk, first byte and length of the bitmap
_ALL: Final = (1 << EXTENT_PAGES) - 1  # has no bitmap


class TreeNode:
    """A parsed node of a page image's file tree. Its items are copied only on access."""

    __slots__ = ("_count", "_start", "_text")

    def __init__(self, data: bytes, home: str) -> None:
        """Parse a serialized node of a page image's file tree. Raise ManifestMalformed if `data` is invalid.

        `home` is the name of the blob from which `data` was read.
        """
        with refusing("node of the file tree"):
            if not data.startswith(MAGIC):
                raise ValueError(f"it begins with {data[: len(MAGIC)]!r}")
            text = unpack(data[len(MAGIC) :], MAX_TEXT)
            provisional, count = _HEAD.unpack_from(text)
            self._count: int = count
            self._start = _HEAD.size + 4 * (count + 1)
            self._text = text.replace(provisional, bytes.fromhex(home))
            if self._start + int.from_bytes(text[self._start - 4 : self._start], "little") != len(text):
                raise ValueError("its items do not fill it")

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[bytes]:
        bounds = struct.unpack_from(f"<{self._count + 1}I", self._text, _HEAD.size)
        return map(self._text[self._start :].__getitem__, map(slice, bounds, bounds[1:], strict=False))

    def search(self, name: bytes) -> Iterator[int]:
        """Yield the index of each item that contains `name`, a blob's binary digest."""
        if (at := self._text.find(name, self._start)) < 0:
            return
        bounds = struct.unpack_from(f"<{self._count + 1}I", self._text, _HEAD.size)
        while at >= 0:
            yield bisect_right(bounds, at - self._start) - 1
            at = self._text.find(name, at + len(name))

    def get(self, number: int) -> bytes:
        """Return the item at index `number`, or empty bytes if the index is past the end."""
        if number >= self._count:
            return b""
        begin, end = _BOUNDS.unpack_from(self._text, _HEAD.size + 4 * number)
        return self._text[self._start + begin : self._start + end]


def join_items(items: Sequence[bytes]) -> bytes:
    """Serialize `items` as the body of a tree node: their count, their offsets and their bytes."""
    bounds = struct.pack(f"<{len(items) + 2}I", len(items), *accumulate(map(len, items), initial=0))
    return b"".join((bounds, *items))


def render_node(body: bytes, home: str) -> bytes:
    """Serialize a node of a page image's file tree, to be written into the blob with the provisional name `home`."""
    return MAGIC + pack(bytes.fromhex(home) + body, MAX_TEXT, level=1)


class RecordCodec:
    """Serializes and parses references to byte ranges of blobs, with each blob's key name if it is encrypted."""

    def __init__(self, keys: MutableMapping[str, KeyName]) -> None:
        """Create a codec. `keys` maps encrypted blobs to their key names, and parsing adds the ones that it finds."""
        self.keys = keys

    def render_pieces(self, pieces: Iterable[Piece]) -> bytes:
        """Serialize references to `pieces` as one record."""
        return b"".join(map(self._render_piece, pieces))

    def parse_pieces(self, record: bytes) -> tuple[Piece, ...]:
        """Parse the output of `render_pieces`. Raise ManifestMalformed for anything else."""
        pieces = list[Piece]()
        at = 0
        with refusing("reference to a node"):
            while at < len(record):
                piece, at = self._parse_piece(record, at)
                pieces.append(piece)
        return tuple(pieces)

    def render_extent(self, extent: Extent) -> bytes:
        """Serialize the locations of an extent's stored pages (its layers) as one record of the file tree."""
        parts = list[bytes]()
        for layer in extent:
            bitmap = b"" if layer.pages == _ALL else layer.pages.to_bytes(EXTENT_PAGES // 8, "little").rstrip(b"\0")
            trimmed = bitmap.lstrip(b"\0")
            head = _LAYER.pack(layer.table_crc, layer.chunk_pages, len(bitmap) - len(trimmed), len(trimmed))
            parts += (self._render_piece(layer.piece), head, trimmed)
        return b"".join(parts)

    def parse_extent(self, record: bytes) -> Extent:
        """Parse the output of `render_extent`. Raise ManifestMalformed for anything else."""
        layers = list[Layer]()
        at = 0
        with refusing("extent"):
            while at < len(record):
                piece, at = self._parse_piece(record, at)
                table_crc, chunk_pages, first, length = _LAYER.unpack_from(record, at)
                at += _LAYER.size + length
                pages = int.from_bytes(record[at - length : at], "little") << 8 * first if length else _ALL
                if at > len(record) or not 0 < pages <= _ALL or not 0 < chunk_pages <= CHUNK_PAGES:
                    raise ValueError("a layer has impossible pages")
                layers.append(Layer(piece=piece, table_crc=table_crc, pages=pages, chunk_pages=chunk_pages))
        return tuple(layers)

    def _render_piece(self, piece: Piece) -> bytes:
        place = (bytes.fromhex(piece.blob), piece.offset, piece.size, piece.crc)
        if (key := self.keys.get(piece.blob)) is None:
            return _PIECE.pack(*place, 0, 0)
        return _PIECE.pack(*place, len(key.key_id), len(key.salt)) + key.key_id + key.salt

    def _parse_piece(self, record: bytes, at: int) -> tuple[Piece, int]:
        name, offset, size, crc, id_length, salt_length = _PIECE.unpack_from(record, at)
        blob = name.hex()
        salt_at = at + _PIECE.size + id_length
        end = salt_at + salt_length
        if end > len(record):
            raise ValueError("the name of a key is incomplete")
        if salt_length and blob not in self.keys:
            self.keys[blob] = KeyName(key_id=record[at + _PIECE.size : salt_at], salt=record[salt_at:end])
        return Piece(blob=blob, offset=offset, size=size, crc=crc), end
