"""Verifies a new page image against the data directory that it was captured from, before it is published.

Replay is paused meanwhile, so in production each comparison covers only one part of the files. The parts rotate, so
that all files are eventually compared.
"""

import os
import random
import time
import zlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from crc32c import crc32c

from borealis_engine.instance.directory.capture import Captured
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.directory.data_directory import DataDirectory
from borealis_engine.service.host.errors import CaptureFailed
from borealis_engine.volume.proto.manifest import Piece, parse_manifest


class PieceReader(Protocol):
    """Reads pieces of the volume's blobs. `client.images` has the implementation."""

    async def read(self, piece: Piece) -> bytes:
        """Return the content of `piece`, a byte range of a blob."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ComparisonPolicy:
    """How often new page images are verified against their data directory, and what share of the files is checked."""

    every: float  # seconds between two comparisons
    size: int  # about so many bytes of files in each comparison


EVERYTHING: Final = ComparisonPolicy(every=0.0, size=1 << 62)
IN_PARTS: Final = ComparisonPolicy(every=600.0, size=512 << 20)


class ImageComparison:
    """Periodically compares one data directory with the page images captured from it."""

    def __init__(self, directory: DataDirectory, images: PieceReader, policy: ComparisonPolicy) -> None:
        self._directory = directory
        self._images = images
        self._policy = policy
        self._compared_at = time.monotonic()  # when the last comparison ended
        self._part = random.getrandbits(32)  # number of the next part; a directory may not last for a whole round

    @property
    def due(self) -> bool:
        """Return whether the next page image should be verified against the data directory."""
        return time.monotonic() - self._compared_at >= self._policy.every

    @property
    def is_overdue(self) -> bool:
        """Return whether the verification of a page image against the data directory is late by a full interval."""
        return time.monotonic() - self._compared_at >= 2 * self._policy.every

    async def find_differences(self, captured: Captured, *, whole: bool = False) -> tuple[str, ...]:
        """Compare the new page image `captured` with the data directory. Return a message for each file that differs.

        Unless `whole` is set, each call compares only a share of the extents, and successive calls rotate through them.
        """
        manifest = parse_manifest(captured.manifest)
        parts = 1 if whole else max(1, -(-manifest.point.size // self._policy.size))
        part = self._part % parts
        self._part += 1
        found = await compare(
            manifest,
            self._directory.path,
            self._directory.rules,
            SpoolReader(captured.blobs, self._images).read,
            lambda path, extents: extents[(part - zlib.crc32(path.encode())) % parts :: parts],
            self._directory.lazy_files(),
            self._directory.image.keys,
        )
        self._compared_at = time.monotonic()
        return found


class SpoolReader:
    """Reads an unpublished page image: new blobs from the local spool, and the others from storage nodes."""

    def __init__(self, blobs: Mapping[str, Path], images: PieceReader) -> None:
        self._blobs = blobs
        self._images = images

    async def read(self, piece: Piece) -> bytes:
        """Return a byte range of a blob, from the local file if the blob is new, otherwise from a storage node."""
        path = self._blobs.get(piece.blob)
        if path is None:
            return await self._images.read(piece)
        with path.open("rb") as file:
            data = os.pread(file.fileno(), piece.size, piece.offset)
        if crc32c(data) != piece.crc:
            raise CaptureFailed(f"a new blob is damaged on this disk: {path}")
        return data
