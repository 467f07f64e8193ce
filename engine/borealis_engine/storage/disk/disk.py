"""The file operations that a storage node needs from its disk.

They are defined as `Protocol` classes, so that tests can simulate torn writes, a full disk and I/O errors.

Invariant: the bytes of a file are durable once `File.sync` has returned, its name once `Disk.sync_directory` has. Names
are relative to the disk's root. Operations raise OSError; the callers map it (`errors.disk_errors`).
"""

import errno
import os
from collections import defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from borealis_engine.storage.disk import direct as past_cache
from borealis_engine.storage.disk.direct import EXHAUSTED, PAGE, Direct, write_all

type Buffer = past_cache.Buffer

_IOV_MAX = 512
_DSYNC = getattr(os, "RWF_DSYNC", 0)  # missing in a Python that was built for an old C library, as conda's is
_JOIN_BELOW = 64 * 1024
# bytes; a bulk write or write_through of this size or more goes past the page cache (a commit is far smaller)
DIRECT_FROM = 512 * 1024


class Unopened(OSError):
    """A file could not be opened for lack of descriptors or memory. Nothing was written and the disk is sound."""


class File(Protocol):
    """An open file of a `Disk`. Offsets and sizes are bytes."""

    def write(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write all of `buffers` one after another at `offset`."""

    def write_through(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write as `write` does, then make the written bytes and a changed length durable."""

    def write_bulk(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write as `write` does, but bypass the page cache where possible."""

    def allocate(self, size: int, offset: int) -> None:
        """Preallocate `size` bytes at `offset`, where the file holds no data yet. They then read as zeros."""

    def read(self, size: int, offset: int) -> bytes:
        """Read up to `size` bytes at `offset`. The result is shorter only at the end of the file."""

    def prefetch(self, size: int, offset: int) -> None:
        """Begin to read into the page cache, and do not wait for it."""

    def read_through(self, size: int, offset: int) -> bytes:
        """Read as `read` does, but from the device where possible, and leave no page in the page cache."""

    def size(self) -> int:
        """Return the length in bytes."""

    def truncate(self, size: int) -> None:
        """Cut the file to `size` bytes."""

    def sync(self) -> None:
        """Make all written bytes durable, and the length if it changed."""

    def close(self) -> None:
        """Close the file. A second call does nothing."""

    def fileno(self) -> int:
        """Return the file descriptor through which the C fast path writes directly, or -1 if there is none."""


class Disk(Protocol):
    """The file operations on a storage node's data directory.

    Every method that opens a file raises `Unopened` if the process has run out of file descriptors.
    """

    def create(self, name: str) -> File:
        """Create an empty file for reading and writing. It replaces a file of the same name."""

    def open(self, name: str) -> File:
        """Open an existing file for reading and writing, or raise FileNotFoundError."""

    def list(self, folder: str) -> list[str]:
        """Return the sorted names of the files in `folder`, without the folder; an empty list if it does not exist."""

    def written_at(self, name: str) -> float:
        """Return when a file was last written, in seconds since 1970. Raise FileNotFoundError if there is none."""

    def make_folder(self, folder: str) -> None:
        """Create a folder and make its name durable. An existing folder is left as it is."""

    def rename(self, old: str, new: str) -> None:
        """Rename a file. It replaces a file named `new`."""

    def remove(self, name: str) -> None:
        """Remove a file by name."""

    def sync_directory(self, folder: str) -> None:
        """Make the names in `folder` durable; "" is the root."""

    def free(self) -> int:
        """Return the bytes that this process can still write."""


class RealFile:
    """A file of the operating system. With `direct`, large writes bypass the page cache."""

    def __init__(self, fd: int, direct: Direct | None = None) -> None:
        self._fd = fd
        self._direct = direct

    def __del__(self) -> None:
        # A journal file may be removed while others read it: the last of them closes it
        self.close()

    def write_through(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write and flush, by one pwritev2(2) with RWF_DSYNC where possible.

        From DIRECT_FROM bytes on the write goes past the page cache.
        """
        if self._direct is not None and sum(map(len, buffers)) >= DIRECT_FROM:
            self._direct.write(self._fd, buffers, offset)
            self.sync()
            return
        if len(buffers) > 1 and sum(map(len, buffers)) < _JOIN_BELOW:
            buffers = (b"".join(buffers),)
        if len(buffers) > 1 or not self._try_synchronous_write(buffers[0], offset):
            self.write(buffers, offset)
            self.sync()

    def _try_synchronous_write(self, data: Buffer, offset: int) -> bool:
        """Try to write and sync `data` with a single system call, and return whether that succeeded.

        Return False if the write was partial, or if Python, the kernel or the file system lacks RWF_DSYNC.
        """
        if not _DSYNC:
            return False
        try:
            return os.pwritev(self._fd, [data], offset, _DSYNC) == len(data)
        except OSError as error:
            if error.errno != errno.EOPNOTSUPP:
                raise
            return False

    def write_bulk(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write the buffers, bypassing the page cache if they have at least DIRECT_FROM bytes."""
        if self._direct is not None and sum(map(len, buffers)) >= DIRECT_FROM:
            self._direct.write(self._fd, buffers, offset)
        else:
            self.write(buffers, offset)

    def write(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write all buffers at `offset`, in as few system calls as possible."""
        if len(buffers) > 1 and sum(map(len, buffers)) < _JOIN_BELOW:
            buffers = (b"".join(buffers),)
        for first in range(0, len(buffers), _IOV_MAX):
            offset = self._write_some(buffers[first : first + _IOV_MAX], offset)

    def allocate(self, size: int, offset: int) -> None:
        """Preallocate space with posix_fallocate(3), or by writing zeros if the file system does not support it."""
        try:
            os.posix_fallocate(self._fd, offset, size)
        except OSError as error:
            if error.errno not in (errno.EOPNOTSUPP, errno.EINVAL):
                raise
            self.write((bytes(size),), offset)

    def _write_some(self, buffers: Sequence[Buffer], offset: int) -> int:
        """Write up to IOV_MAX buffers, continue after a short write, and return the offset after them."""
        total = sum(map(len, buffers))
        done = os.pwritev(self._fd, buffers, offset)
        if done < total:
            write_all(self._fd, memoryview(b"".join(buffers))[done:], offset + done)
        return offset + total

    def read(self, size: int, offset: int) -> bytes:
        """Read `size` bytes, or fewer if the file ends before."""
        data = os.pread(self._fd, size, offset)
        while data and len(data) < size:
            more = os.pread(self._fd, size - len(data), offset + len(data))
            if not more:
                break
            data += more
        return data

    def prefetch(self, size: int, offset: int) -> None:
        """Begin to read into the page cache."""
        if size:  # 0 would stand for the rest of the file
            os.posix_fadvise(self._fd, offset, size, os.POSIX_FADV_WILLNEED)

    def read_through(self, size: int, offset: int) -> bytes:
        """Read from the device. Clean pages are evicted from the page cache before and after (POSIX_FADV_DONTNEED)."""
        start = offset - offset % PAGE
        length = size + offset % PAGE
        os.posix_fadvise(self._fd, start, length, os.POSIX_FADV_DONTNEED)
        data = self.read(size, offset)
        os.posix_fadvise(self._fd, start, length, os.POSIX_FADV_DONTNEED)
        return data

    def size(self) -> int:
        """Return the length in bytes."""
        return os.fstat(self._fd).st_size

    def truncate(self, size: int) -> None:
        """Cut the file to `size` bytes."""
        os.ftruncate(self._fd, size)

    def sync(self) -> None:
        """Flush with fdatasync(2), which also flushes a changed length."""
        os.fdatasync(self._fd)

    def fileno(self) -> int:
        """Return the descriptor, or -1 once the file is closed."""
        return self._fd

    def close(self) -> None:
        """Close the descriptor once."""
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)


class RealDisk:
    """A `Disk` backed by a directory of the local file system."""

    def __init__(self, root: Path) -> None:
        self.root = root
        # By folder, because writes of one `Direct` wait for each other, and the journal must not wait for blobs.
        self._direct = defaultdict[str, Direct](Direct)
        # Descriptors of the folders in the root. They stay open, so that a new name can be made durable when no
        # descriptor is left.
        self._folders: dict[str, int] = {}

    def __del__(self) -> None:
        for fd in self._folders.values():
            os.close(fd)

    def create(self, name: str) -> RealFile:
        """Create an empty file that only this user can read and write."""
        flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
        return RealFile(_open(self.root / name, flags), self._direct[_top(name)])

    def open(self, name: str) -> RealFile:
        """Open an existing file for reading and writing."""
        return RealFile(_open(self.root / name, os.O_RDWR | os.O_CLOEXEC), self._direct[_top(name)])

    def list(self, folder: str) -> list[str]:
        """Return the sorted names of the files in `folder`; an empty list if it does not exist."""
        try:
            with os.scandir(self.root / folder) as entries:
                return sorted(entry.name for entry in entries if entry.is_file())
        except FileNotFoundError:
            return []

    def written_at(self, name: str) -> float:
        """Return when a file was last written, in seconds since 1970."""
        return (self.root / name).stat().st_mtime

    def make_folder(self, folder: str) -> None:
        """Create a folder and make its name durable."""
        (self.root / folder).mkdir(mode=0o700, parents=True, exist_ok=True)
        self.sync_directory(parent(folder))

    def rename(self, old: str, new: str) -> None:
        """Rename a file. It replaces a file named `new`."""
        os.rename(self.root / old, self.root / new)

    def remove(self, name: str) -> None:
        """Remove a file by name."""
        os.unlink(self.root / name)

    def sync_directory(self, folder: str) -> None:
        """Make the names in `folder` durable with fsync(2) on the folder itself."""
        flags = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
        if parent(folder):
            fd = _open(self.root / folder, flags)
            try:
                os.fsync(fd)
            finally:
                os.close(fd)
            return
        if folder not in self._folders:
            self._folders[folder] = _open(self.root / folder, flags)
        os.fsync(self._folders[folder])

    def free(self) -> int:
        """Return the bytes available to an unprivileged process (statvfs(3), f_bavail)."""
        stat = os.statvfs(self.root)
        return stat.f_bavail * stat.f_frsize


def parent(name: str) -> str:
    """Return the folder of a file or folder; "" is the root."""
    return name.rpartition("/")[0]


def _top(name: str) -> str:
    return name.partition("/")[0]


def _open(path: Path, flags: int) -> int:
    """Open a file, or create it readable by this user alone. EMFILE, ENFILE and ENOMEM become `Unopened`."""
    try:
        return os.open(path, flags, 0o600)
    except OSError as error:
        if error.errno in EXHAUSTED:
            raise Unopened(error.errno, error.strerror, str(path)) from error
        raise


class ReadOnlyFile(RealFile):
    """A file that was opened for reading only. The system refuses writes."""

    def __init__(self, fd: int, reading: Callable[[int], None]) -> None:
        super().__init__(fd)
        self._reading = reading

    def read(self, size: int, offset: int) -> bytes:
        """Read up to `size` bytes, and call the progress callback with the offset after the last byte read."""
        data = super().read(size, offset)
        self._reading(offset + len(data))
        return data


class ReadOnlyDisk(RealDisk):
    """A folder that is only read. Every change raises OSError with EROFS.

    `reading` is called after each read with the file's name and the offset after the last byte read.
    """

    def __init__(self, root: Path, reading: Callable[[str, int], None] = lambda name, upto: None) -> None:
        super().__init__(root)
        self._reading = reading

    def open(self, name: str) -> ReadOnlyFile:
        """Open an existing file for reading only."""
        fd = _open(self.root / name, os.O_RDONLY | os.O_CLOEXEC)
        return ReadOnlyFile(fd, lambda upto: self._reading(name, upto))

    def create(self, name: str) -> RealFile:
        """Raise OSError with EROFS."""
        raise _read_only(name)

    def make_folder(self, folder: str) -> None:
        """Raise OSError with EROFS."""
        raise _read_only(folder)

    def rename(self, old: str, new: str) -> None:
        """Raise OSError with EROFS."""
        raise _read_only(old)

    def remove(self, name: str) -> None:
        """Raise OSError with EROFS."""
        raise _read_only(name)

    def sync_directory(self, folder: str) -> None:
        """Raise OSError with EROFS."""
        raise _read_only(folder)


def _read_only(name: str) -> OSError:
    return OSError(errno.EROFS, os.strerror(errno.EROFS), name)
