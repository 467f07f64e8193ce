"""Test support for private blobs, which hold the pages that an instance spills to storage nodes."""

import hashlib
from pathlib import Path

from crc32c import crc32c

from borealis_engine.storage.disk.disk import ReadOnlyDisk
from borealis_engine.storage.disk.spill import list_private_blobs
from borealis_engine.volume.proto.manifest import Piece


def cut_piece(blob: bytes, offset: int = 0, size: int = 8192) -> Piece:
    """Return the `Piece` that references a byte range of a blob, with its checksum."""
    part = blob[offset : offset + size]
    return Piece(blob=hashlib.sha256(blob).hexdigest(), offset=offset, size=len(part), crc=crc32c(part))


def find_private_files(data: Path) -> dict[str, Path]:
    """Return the files that hold instances' spilled pages in a storage node's data directory, by blob name."""
    return {blob.name: data / blob.file for blob in list_private_blobs(ReadOnlyDisk(data))}
