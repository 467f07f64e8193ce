"""Stores private blobs, which hold the pages that an instance has spilled from its full disk to this storage node.

Each blob has an owner ID (`lease`), which identifies one data directory of an instance. The blobs have a separate
folder, which the code for page images and earlier releases ignore. They are never synced, so they survive a restart of
the process, but a power loss may corrupt them. The instance detects that with the checksums that it keeps.
"""

import itertools
import re
import threading
from collections import Counter
from collections.abc import Container, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from borealis_engine.storage.disk.blobs import UNFINISHED
from borealis_engine.storage.disk.disk import Disk
from borealis_engine.storage.disk.errors import BlobUnknown, DiskCorrupt, disk_errors, reading
from borealis_engine.volume.core.spill import LEASE_NAME

FOLDER: Final = "spill"
_FILE: Final = re.compile(rf"({LEASE_NAME.pattern})\.([0-9a-f]{{64}})\.([0-9]+)")


@dataclass(frozen=True, slots=True, kw_only=True)
class PrivateBlob:
    """A blob of pages that one instance has spilled. `name` is its SHA-256, and `size` its length in bytes."""

    lease: str
    name: str
    size: int

    @property
    def file(self) -> str:
        """The blob's file, relative to the disk's root."""
        return f"{FOLDER}/{self.lease}.{self.name}.{self.size}"


class PrivateBlobs:
    """The blobs of pages that instances have spilled to this storage node's disk. All methods are thread-safe."""

    def __init__(self, disk: Disk) -> None:
        """Load the list of spilled blobs from the disk, and delete unfinished uploads.

        Which blobs have a copy on another node is not stored. Each blob is therefore treated as the only copy until its
        instance reports otherwise.
        """
        self._disk = disk
        self._numbers = itertools.count()
        self._lock = threading.Lock()  # guards every change of a name, on the disk and below
        self._leases: dict[str, dict[str, PrivateBlob]] = {}  # by lease and name; no lease is empty
        self._spare = set[PrivateBlob]()
        self._sizes = Counter[str]()  # bytes of the stored blobs, by lease
        self._used = 0  # bytes of all blobs, and the final size of the uploads in progress
        self._has_folder = False  # it is made for the first blob: a full disk has to open too
        with disk_errors("opening the spilled pages"):
            for name in disk.list(FOLDER):
                if name.endswith(UNFINISHED):
                    disk.remove(f"{FOLDER}/{name}")
            for blob in list_private_blobs(disk):
                self._leases.setdefault(blob.lease, {})[blob.name] = blob
                self._sizes[blob.lease] += blob.size
                self._used += blob.size

    @property
    def bytes_used(self) -> int:
        """The disk space in bytes that spilled pages use, counting uploads in progress at their final size."""
        return self._used

    def list_leases(self) -> list[str]:
        """Return the lease IDs that own spilled blobs here. Each identifies one data directory of an instance."""
        return list(self._leases)

    def measure_leases(self) -> dict[str, int]:
        """Return the bytes of each lease that has blobs here. This does not wait for the disk."""
        return dict(self._sizes)

    def list_blobs(self, lease: str) -> list[PrivateBlob]:
        """Return the spilled blobs that belong to `lease`, the ID of one instance's data directory."""
        with self._lock:
            return list(self._leases.get(lease, {}).values())

    def find(self, lease: str, name: str) -> PrivateBlob | None:
        """Return the spilled blob `name` of the instance data directory with the ID `lease`, or None if absent."""
        return self._leases.get(lease, {}).get(name)

    def find_spare(self) -> PrivateBlob | None:
        """Return a spilled blob that can be evicted safely because another node has a copy, or None."""
        with self._lock:
            return next(iter(self._spare), None)

    def mark(self, lease: str, name: str, *, spare: bool) -> None:
        """Record whether a spilled blob is redundant (`spare`), because another storage node has a copy.

        `lease` is the ID of the instance data directory that owns the blob. Nothing happens if the blob is not here.
        """
        with self._lock:
            if (blob := self.find(lease, name)) is None:
                return
            if spare:
                self._spare.add(blob)
            else:
                self._spare.discard(blob)

    def begin(self, blob: PrivateBlob) -> PrivateUpload:
        """Start the upload of a spilled blob. Raise BlobUnknown if its name or its owner's lease ID is malformed."""
        if not _FILE.fullmatch(blob.file.removeprefix(f"{FOLDER}/")) or not blob.size:
            raise BlobUnknown(f"{blob.file[:200]!r} is not the name of a private blob")
        with self._lock, disk_errors(f"private blob {blob.name}"):
            if not self._has_folder:
                self._disk.make_folder(FOLDER)
                self._has_folder = True
            upload = PrivateUpload(self, self._disk, f"{blob.file}.{next(self._numbers)}{UNFINISHED}", blob)
            self._used += blob.size
            return upload

    def adopt(self, blob: PrivateBlob, temporary: str) -> None:
        """Move a finished upload's temporary file to the blob's final path. `PrivateUpload.add` calls this."""
        with self._lock:
            self._remove(blob.lease, blob.name)
            self._disk.rename(temporary, blob.file)
            self._leases.setdefault(blob.lease, {})[blob.name] = blob
            self._sizes[blob.lease] += blob.size

    def discard(self, blob: PrivateBlob, temporary: str) -> None:
        """Remove an unfinished upload. `PrivateUpload.abandon` calls this."""
        with self._lock:
            self._used -= blob.size
            with suppress(FileNotFoundError):
                self._disk.remove(temporary)

    def read_ranges(self, blob: PrivateBlob, ranges: Sequence[tuple[int, int]]) -> bytes:
        """Return the bytes at several offsets and sizes, joined and not verified.

        Raise BlobUnknown if the blob has no such range, and DiskCorrupt if its file is gone, torn or unreadable.
        """
        if any(offset + size > blob.size for offset, size in ranges):
            raise BlobUnknown(f"private blob {blob.name} has only {blob.size} bytes")
        with reading(f"private blob {blob.name}"):
            file = self._disk.open(blob.file)
            try:
                for offset, size in ranges[1:]:
                    file.prefetch(size, offset)
                data = b"".join([file.read(size, offset) for offset, size in ranges])
            finally:
                file.close()
        if len(data) < sum(size for _, size in ranges):
            raise DiskCorrupt(f"private blob {blob.name} is cut short")
        return data

    def drop(self, lease: str, name: str) -> int:
        """Delete a spilled blob and return its size, or 0 if it is not here.

        `lease` is the ID of the instance data directory that owns the blob.
        """
        with self._lock, disk_errors(f"private blob {name[:64]}"):
            return self._remove(lease, name)

    def _remove(self, lease: str, name: str) -> int:
        if (blob := self.find(lease, name)) is None:
            return 0
        del self._leases[lease][name]
        self._sizes[lease] -= blob.size
        if not self._leases[lease]:
            del self._leases[lease]
            del self._sizes[lease]
        self._spare.discard(blob)
        self._used -= blob.size
        with suppress(FileNotFoundError):
            self._disk.remove(blob.file)
        return blob.size


class PrivateUpload:
    """An upload of a blob of spilled pages that is in progress. Only one thread at a time may use it."""

    def __init__(self, blobs: PrivateBlobs, disk: Disk, temporary: str, blob: PrivateBlob) -> None:
        self.blob = blob
        self._blobs = blobs
        self._temporary = temporary
        self._file = disk.create(temporary)
        self._written = 0  # bytes
        self._is_open = True  # until the blob has its name, or the upload is abandoned

    def add(self, data: bytes) -> bool:
        """Write the next bytes, and return whether the blob is stored. Raise BlobUnknown if they exceed its size."""
        if self._written + len(data) > self.blob.size:
            raise BlobUnknown(f"private blob {self.blob.name} has only {self.blob.size} bytes")
        with disk_errors(f"private blob {self.blob.name}"):
            self._file.write_bulk([data], self._written)
            self._written += len(data)
            if self._written < self.blob.size:
                return False
            self._file.close()
            self._blobs.adopt(self.blob, self._temporary)
        self._is_open = False
        return True

    def abandon(self) -> None:
        """Remove what was written, unless the blob is stored."""
        if self._is_open:
            self._is_open = False
            self._file.close()
            with disk_errors(f"private blob {self.blob.name}"):
                self._blobs.discard(self.blob, self._temporary)


def remove_private_blobs(disk: Disk, *, protected: Container[str]) -> int:
    """Delete the blobs of all leases but the `protected` ones from a disk that is not open. Return their number."""
    names = [name for name in disk.list(FOLDER) if name.partition(".")[0] not in protected]
    with disk_errors("removing the spilled pages"):
        for name in names:
            disk.remove(f"{FOLDER}/{name}")
    return len(names)


def list_private_blobs(disk: Disk) -> Iterator[PrivateBlob]:
    """Yield the blobs of spilled pages on a disk. Files whose names do not have that form are skipped."""
    for name in disk.list(FOLDER):
        if found := _FILE.fullmatch(name):
            yield PrivateBlob(lease=found[1], name=found[2], size=int(found[3]))
