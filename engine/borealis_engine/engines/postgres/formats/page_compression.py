"""Decompresses full-page images in the WAL, for each method of `wal_compression`.

Only the few images of system catalog pages are ever decompressed.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Final

import zstandard

from borealis_engine.engines.postgres.formats.wal import PAGE, WalMalformed

_PGLZ = 0x04
_LZ4 = 0x08
_ZSTD = 0x10
COMPRESSED: Final = _PGLZ | _LZ4 | _ZSTD


def decompress_page(image: bytes, flags: int) -> bytes:
    """Decompress a full-page image from the WAL. The page's unused middle part (its "hole") is not restored.

    `flags` is `bimg_info` of access/xlogrecord.h, and names the compression method.
    """
    try:
        if flags & _ZSTD:
            return zstandard.decompress(image, PAGE)
        if flags & _LZ4:
            return _decompress_lz4(iter(image))
        return _decompress_pglz(iter(image)) if flags & _PGLZ else image
    except (StopIteration, zstandard.ZstdError) as error:
        raise WalMalformed("a compressed page is malformed") from error


def _decompress_lz4(source: Iterator[int]) -> bytes:
    """Read LZ4's block format: literals and a match in turn, with both lengths in the first byte."""
    page = bytearray()
    for token in source:
        page.extend(islice(source, _read_length(token >> 4, source)))
        if distance := bytes(islice(source, 2)):
            _repeat(page, int.from_bytes(distance, "little"), _read_length(token & 15, source) + 4)
    return bytes(page)


def _read_length(length: int, source: Iterator[int]) -> int:
    if length < 15:
        return length
    while (more := next(source)) == 255:
        length += more
    return length + more


def _decompress_pglz(source: Iterator[int]) -> bytes:
    """Read the format of common/pg_lzcompress.c: one byte says which of the next eight items are matches."""
    page = bytearray()
    for control in source:
        for bit, first in enumerate(islice(source, 8)):
            if not control >> bit & 1:
                page.append(first)
                continue
            distance = first >> 4 << 8 | next(source)
            length = (first & 15) + 3
            _repeat(page, distance, length + next(source) if length == 18 else length)
    return bytes(page)


def _repeat(page: bytearray, distance: int, length: int) -> None:
    if not 0 < distance <= len(page) <= PAGE - length:
        raise WalMalformed("a compressed page is malformed")
    start = len(page) - distance
    page += (page[start : start + length] * (length // distance + 1))[:length]
