"""The file tree of a page image, which lists the database files and records where their pages are stored.

This module has the structure that both image formats share, and the serialization of format 1. `proto.tree_nodes`
serializes format 2.

A file is divided into extents of `EXTENT` bytes. An extent's pages are stored in *layers*, oldest first, and the newest
layer that contains a page has its current version. Invariant: each page of a file is in some layer. The parser rejects
a tree that lacks a page, because an SQL engine would accept a page of zeros as valid.

Files are assigned to buckets by a hash of their paths, and the manifest references one piece of a blob for each bucket.
The layers of a file with one extent are listed in its bucket. A larger file's extents are listed in a separate piece.
So an image in which one page changed has one new layer, one new extent list, one new bucket and a new manifest.

A blob's name is known only once the blob is complete, so data inside a blob refers to that blob by an empty string.
"""

import json
import struct
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any, Final

import zstandard
from crc32c import crc32c

from borealis_engine.contract.formats import find_unknown
from borealis_engine.volume.proto.manifest import MAX_TEXT, ManifestMalformed, Piece, pack, unpack
from borealis_engine.volume.proto.pages import CHUNK_PAGES, EXTENT, EXTENT_PAGES, PAGE, Layer

BUCKET_FILES: Final = 32  # what a new number of buckets aims at
type Extent = tuple[Layer, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SmallFile:
    """A page image's entry for a file of at most one extent (8 MiB), with the locations of its pages, if it has any."""

    path: str
    size: int
    extent: Extent


@dataclass(frozen=True, slots=True, kw_only=True)
class LargeFile:
    """A page image's entry for a file of several extents (8 MiB each). `extents` locates their list in a blob."""

    path: str
    size: int
    extents: Piece


type FileEntry = SmallFile | LargeFile


@dataclass(frozen=True, slots=True, kw_only=True)
class Bucket:
    """One hash bucket of a page image's directories and files. Paths are relative to the data directory."""

    directories: tuple[str, ...]
    files: tuple[FileEntry, ...]


def choose_buckets(files: int, before: int) -> int:
    """Return the number of hash buckets for listing `files` files in a page image.

    The previous image's number, `before`, is kept unless the buckets would be too full or too empty.
    """
    if before and (before == 1 or BUCKET_FILES // 4 * before <= files) and files <= BUCKET_FILES * 4 * before:
        return before
    return 1 << (files // BUCKET_FILES).bit_length()


def find_bucket(path: str, buckets: int) -> int:
    """Return the number of the hash bucket that holds `path` in a page image's file listing with `buckets` buckets."""
    return crc32c(path.encode()) % buckets


def count_pages(size: int, extent: int = 0) -> int:
    """Return how many pages a file of `size` bytes has in its extent number `extent`."""
    return max(0, min(-(-size // PAGE) - extent * EXTENT_PAGES, EXTENT_PAGES))


def count_extents(size: int) -> int:
    """Return how many extents a file of `size` bytes has."""
    return -(-size // EXTENT)


def find_live(extent: Extent, pages: int) -> Iterator[tuple[Layer, int]]:
    """Yield each stored set of an extent's pages (layer), newest first, with a bit mask of its current pages.

    A page is current unless a newer layer contains it too. `pages` is the number of pages in the extent.
    """
    missing = (1 << pages) - 1
    for layer in reversed(extent):
        yield layer, layer.pages & missing
        missing &= ~layer.pages


def name_blob(piece: Piece, names: Mapping[str, str]) -> Piece:
    """Return `piece` with its provisional blob name replaced by the final one in `names`, if there is one."""
    return replace(piece, blob=names[piece.blob]) if piece.blob in names else piece


def name_layers(extent: Extent, names: Mapping[str, str]) -> Extent:
    """Return `extent` with its provisional blob names replaced by the final ones in `names`."""
    return tuple(
        replace(layer, piece=name_blob(layer.piece, names)) if layer.piece.blob in names else layer for layer in extent
    )


def name_entry(file: FileEntry, names: Mapping[str, str]) -> FileEntry:
    """Return `file` with its provisional blob names replaced by the final ones in `names`."""
    pieces = [file.extents] if isinstance(file, LargeFile) else [layer.piece for layer in file.extent]
    if not any(piece.blob in names for piece in pieces):
        return file
    if isinstance(file, SmallFile):
        return replace(file, extent=name_layers(file.extent, names))
    return replace(file, extents=name_blob(file.extents, names))


def render_bucket(bucket: Bucket, home: str) -> bytes:
    """Serialize one hash bucket of a page image's file listing. `home` names the blob that will store the result."""
    blobs = _Blobs([home])
    return _pack(
        {
            "directories": bucket.directories,
            "small": [
                [file.path, file.size, [_render_layer(layer, blobs) for layer in file.extent]]
                for file in bucket.files
                if isinstance(file, SmallFile)
            ],
            "large": [
                [file.path, file.size, _render_piece(file.extents, blobs)]
                for file in bucket.files
                if isinstance(file, LargeFile)
            ],
            "blobs": blobs.others,
        }
    )


def parse_bucket(data: bytes, home: str) -> Bucket:
    """Parse one hash bucket of a page image's file listing. `home` names the blob from which `data` was read.

    Raise ManifestMalformed if the data is malformed, or has a path outside the data directory.
    """
    with refusing("bucket"):
        raw = _unpack(data, "directories", "small", "large", "blobs")
        blobs = [home, *raw["blobs"]]
        small = [
            SmallFile(path=path, size=size, extent=tuple(_parse_layer(layer, blobs) for layer in layers))
            for path, size, layers in raw["small"]
        ]
        large = [LargeFile(path=path, size=size, extents=_parse_piece(raw, blobs)) for path, size, raw in raw["large"]]
        bucket = Bucket(directories=tuple(raw["directories"]), files=(*small, *large))
        for path in (*bucket.directories, *(file.path for file in bucket.files)):
            require_inside(path)
        for file in small:
            require_pages(file.extent, count_pages(file.size), file.path)
        return bucket


def render_extents(extents: Iterable[Extent], home: str) -> bytes:
    """Serialize the page locations of a large file, extent by extent. `home` names the blob that will store them."""
    blobs = _Blobs([home])
    listed = [[_render_layer(layer, blobs) for layer in extent] for extent in extents]
    return _pack({"extents": listed, "blobs": blobs.others})


def parse_extents(data: bytes, file: LargeFile) -> tuple[Extent, ...]:
    """Parse a large file's list of extents, as written by `render_extents`. Raise ManifestMalformed if invalid."""
    with refusing(f"list of extents of {file.path}"):
        raw = _unpack(data, "extents", "blobs")
        blobs = [file.extents.blob, *raw["blobs"]]
        extents = tuple(tuple(_parse_layer(layer, blobs) for layer in layers) for layers in raw["extents"])
        if len(extents) != count_extents(file.size):
            raise ManifestMalformed(f"{file.path} of {file.size} bytes has {len(extents)} extents")
        for number, extent in enumerate(extents):
            require_pages(extent, count_pages(file.size, number), file.path)
        return extents


class _Blobs(list[str]):
    """The blob names that a serialized bucket or extent list refers to by index."""

    def place(self, blob: str) -> int:
        if blob not in self:
            self.append(blob)
        return self.index(blob)

    @property
    def others(self) -> list[str]:
        return self[1:]


def _render_piece(piece: Piece, blobs: _Blobs) -> list[int]:
    return [blobs.place(piece.blob), piece.offset, piece.size, piece.crc]


def _parse_piece(raw: list[int], blobs: list[str]) -> Piece:
    place, offset, size, crc = raw
    return Piece(blob=blobs[place], offset=offset, size=size, crc=crc)


def _render_layer(layer: Layer, blobs: _Blobs) -> list[Any]:
    """Serialize the location and page numbers of a layer: the pages of an extent that one page image has written.

    Page numbers that are contiguous from 0 are stored as a count, and others as a hexadecimal bitmap.
    """
    assert layer.chunk_pages == CHUNK_PAGES
    pages = layer.pages
    count = layer.pages.bit_count()
    return [*_render_piece(layer.piece, blobs), layer.table_crc, count if pages == (1 << count) - 1 else f"{pages:x}"]


def _parse_layer(raw: list[Any], blobs: list[str]) -> Layer:
    *piece, table_crc, pages = raw
    bits = int(pages, 16) if isinstance(pages, str) else (1 << pages) - 1
    if not 0 < bits < 1 << EXTENT_PAGES:
        raise ValueError(f"a layer has the pages {pages!r}")
    return Layer(piece=_parse_piece(piece, blobs), table_crc=table_crc, pages=bits)


def require_pages(extent: Extent, pages: int, path: str) -> None:
    """Raise ManifestMalformed unless each of the first `pages` pages of `extent` is stored in one of its layers."""
    found = 0
    for layer in extent:
        found |= layer.pages
    if ~found & ((1 << pages) - 1):
        raise ManifestMalformed(f"{path} lacks pages")


def require_inside(path: str) -> None:
    """Raise ManifestMalformed for a path that could lead out of a data directory."""
    if "\0" in path or not {"", ".", ".."}.isdisjoint(path.split("/")):
        raise ManifestMalformed(f"{path!r} is not a path in a data directory")


def _pack(raw: Mapping[str, Any]) -> bytes:
    return pack(json.dumps(raw, separators=(",", ":")).encode(), MAX_TEXT, level=3)


def _unpack(data: bytes, *known: str) -> dict[str, Any]:
    raw: dict[str, Any] = json.loads(unpack(data, MAX_TEXT))
    find_unknown(raw, known)
    return raw


@contextmanager
def refusing(what: str) -> Iterator[None]:
    """Translate any parsing error in the block to ManifestMalformed. `what` names the parsed object in the message."""
    try:
        yield
    except ManifestMalformed:
        raise
    except (IndexError, KeyError, TypeError, ValueError, struct.error, zstandard.ZstdError) as error:
        raise ManifestMalformed(f"unreadable {what}: {error!r}") from error
