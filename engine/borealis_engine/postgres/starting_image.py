"""What an attachment starts from: image 0, which contains the beginning of the log, or a later image without any log.

Invariant: an image writes only the files of the database. `directory.complete` adds everything that makes them the
directory of a standby on this machine.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Final, Protocol, TypeAlias

from borealis_engine.contract.volume import Lsn
from borealis_engine.postgres.disk_room import DiskRoom
from borealis_engine.postgres.image import segment_name, unpack
from borealis_engine.postgres.restore import restore
from borealis_engine.postgres.settings import ServerConfiguration
from borealis_engine.proto.image import Image
from borealis_engine.proto.manifest import Manifest, Piece
from borealis_engine.proto.pages import PAGE
from borealis_engine.proto.tree import FileEntry, FileTree

LARGE: Final = 1 << 20  # bytes of a file
_RELATION: Final = re.compile(r"base/\d+/\d+(_fsm|_vm)?(\.\d+)?")

OnProgress: TypeAlias = Callable[[int, int], None]  # gets the bytes that are written, and those of the whole image


class StartingImage(Protocol):
    """An image as an attachment needs it."""

    @property
    def name(self) -> str:
        """The image's name: the digest of its blob or manifest."""

    @property
    def system_identifier(self) -> int:
        """The number that PostgreSQL drew when it made the database."""

    @property
    def major(self) -> int:
        """The major version of PostgreSQL that can read the files."""

    @property
    def segment_size(self) -> int:
        """The size of a segment of the log in bytes."""

    @property
    def log_start(self) -> Lsn:
        """The first byte of log that replay needs."""

    @property
    def end(self) -> Lsn:
        """The database is consistent once the log up to here is replayed."""

    async def write_files(self, data: Path, progress: OnProgress, configuration: ServerConfiguration) -> None:
        """Write the files into `data`, an existing empty directory. Raise AttachFailed if that is impossible."""


class InitialImage:
    """Image 0. Its log goes into `pg_wal`, so PostgreSQL asks for log only from the end of the image on."""

    def __init__(self, image: Image) -> None:
        description = image.head.description
        self.image = image
        self.name = image.digest
        self.system_identifier, self.major = description.system_identifier, description.major
        self.segment_size = description.segment_size
        self.log_start, self.end = description.wal_start, description.wal_end

    async def write_files(self, data: Path, progress: OnProgress, configuration: ServerConfiguration) -> None:
        """Unpack the archive and write the log as whole segments."""
        await asyncio.to_thread(self._write, data)

    def _write(self, data: Path) -> None:
        unpack(self.image, data)
        write_wal(data, self.image)


class LaterImage:
    """An image that a materializer has made. PostgreSQL streams all log, from `log_start` on."""

    def __init__(
        self, name: str, manifest: Manifest, read: Callable[[Piece], Awaitable[bytes]], *, lazily: bool = False
    ) -> None:
        """`read` returns the bytes of a piece, and raises VolumeError if no storage node gives them.

        If `lazily`, large files are created without content.
        """
        point = manifest.point
        self.name, self.manifest = name, manifest
        self.system_identifier, self.major = point.system_identifier, point.major
        self.segment_size, self.log_start, self.end = point.segment_size, point.log_start, point.end
        self.tree: FileTree | None = None  # all files; None before `write_files` has written them
        self.later: FileTree | None = None  # those that have no content yet; None as above, and if there are none
        self.outgrows_disk = False  # not all pages can be on the instance's disk; `write_files` sets it
        self.stays_sparse = False  # few pages will be fetched, so no room is reserved; set it before `write_files`
        self.read, self._lazily = read, lazily

    async def write_files(self, data: Path, progress: OnProgress, configuration: ServerConfiguration) -> None:
        """Read all blobs from the storage nodes, several at once."""
        wanted = _is_needed_at_once if self._lazily else _is_any
        self.outgrows_disk = self._lazily and not self.fits(data, configuration)
        reserve = not (self.outgrows_disk or self.stays_sparse)
        self.tree = await restore(self.manifest, data, self.read, progress, wanted, reserve=reserve)
        later = {path: file for path, file in self.tree.files.items() if not wanted(file)}
        self.later = replace(self.tree, files=later) if later else None

    def fits(self, folder: Path, configuration: ServerConfiguration) -> bool:
        """Return whether the disk of a folder has room for all pages now."""
        disk, size = DiskRoom.of(folder), self.manifest.point.size
        return disk.free >= size + disk.reserve(size, configuration)


def _is_any(file: FileEntry) -> bool:
    return True


def _is_needed_at_once(file: FileEntry) -> bool:
    """Return whether a file is read before PostgreSQL starts. Large relations are not, and small ones are cheap."""
    return file.size < LARGE or file.size % PAGE != 0 or not _RELATION.fullmatch(file.path)


def write_wal(data: Path, image: Image) -> None:
    """Write the log that image 0 contains into `pg_wal`, as whole segments."""
    description = image.head.description
    size = description.segment_size
    for start in range(description.wal_start, description.wal_end, size):
        piece = image.wal[start - description.wal_start :][:size]
        (data / "pg_wal" / segment_name(1, start, size)).write_bytes(piece.ljust(size, b"\0"))
