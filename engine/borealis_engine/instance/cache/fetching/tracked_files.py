"""Registers data files in the shared memory map that tells the server which pages are missing from its disk.

Invariant: a file's inode number is not reused while the file is in the map. The agent ensures that by holding a hard
link to the file, or a descriptor if it is unlinked. So the server may freely rename, replace or delete the file: its
pages are never written into another file, and a process that still has it open can read them.
"""

import asyncio
import fcntl
import os
import secrets
import signal
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass

from borealis_engine.instance.cache.fetching.missing_pages import FOLDER, MissingPages
from borealis_engine.volume.proto.pages import PAGE
from borealis_engine.volume.proto.tree import count_extents


@dataclass(eq=False, slots=True, kw_only=True)
class TrackedFile:
    """A file that the cache tracks by its inode."""

    inode: int
    place: str  # the path by which the agent opens it
    path: str = ""  # in the directory, when its tracking began; empty if it had no name
    is_temporary: bool = False  # its pages are freed when a statement or a session ends
    holder: int | None = None  # the descriptor that keeps a file without a name
    extents: int = 0  # that are tracked
    is_forgotten: bool = False

    @contextmanager
    def opened(self) -> Iterator[int | None]:
        """Open the file for reading and writing during the block. Yield None if it is no longer tracked."""
        try:
            descriptor = os.open(self.place, os.O_RDWR)
        except OSError:
            if not self.is_forgotten:
                raise
            yield None
            return
        try:
            yield None if self.is_forgotten else descriptor  # the number of `holder` may be another file's by now
        finally:
            os.close(descriptor)

    @property
    def has_name(self) -> bool:
        """Return whether the file still has a path in the data directory, besides the agent's hard link."""
        return self.holder is None and os.stat(self.place).st_nlink > 1

    @property
    def is_open(self) -> bool:
        """Return whether a process may have this deleted file open, which is assumed if F_SETLEASE fails."""
        with self.opened() as descriptor:
            assert descriptor is not None
            try:
                if os.fstat(descriptor).st_uid != os.geteuid():  # root in a container lacks CAP_LEASE
                    os.fchown(descriptor, os.geteuid(), -1)
                fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)  # SIGIO would end this process
                fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            except OSError:
                return True
            fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
            return False


type Extent = tuple[TrackedFile, int]  # a file, and the number of the extent
type Wanted = Mapping[Extent, int]  # pages as bits


class TrackedFiles:
    """The files of one data directory whose pages the disk cache may fetch and evict.

    Methods that modify the set do blocking I/O, and their caller must hold `lock`.
    """

    def __init__(self, missing: MissingPages, files: Iterable[TrackedFile] = ()) -> None:
        self.map = missing
        self.lock = asyncio.Lock()  # also guards `PageStates`, the spilled pages, and each eviction
        self.evictions = 0  # a seqlock: incremented before and after each eviction, so it is odd during one
        self.by_inode = {file.inode: file for file in files}

    def __iter__(self) -> Iterator[TrackedFile]:
        return iter(list(self.by_inode.values()))

    def missing(self, file: TrackedFile, extent: int) -> int:
        """Return the bitmap of an extent's pages that are neither on the disk nor being written. Thread-safe."""
        return 0 if file.is_forgotten else self.map.unclaimed(file.inode, extent)

    def track(self, path: str, *, is_absent: bool = False) -> TrackedFile:
        """Register the file at `path` with the disk cache. With `is_absent`, it is new and all its pages are missing.

        Raise FileNotFoundError if the file does not exist.
        """
        link = f"{self.map.data}/{FOLDER}/{secrets.token_hex(8)}"
        os.link(f"{self.map.data}/{path}", link)
        info = os.stat(link)
        if file := self.by_inode.get(info.st_ino):
            os.unlink(link)
        else:
            file = self.by_inode[info.st_ino] = TrackedFile(inode=info.st_ino, place=link, path=path)
        self.extend(file, info.st_size, absent=info.st_size // PAGE if is_absent else 0)
        return file

    def create(self, path: str, size: int) -> TrackedFile:
        """Create a sparse file of `size` bytes, owned by the server's user, and mark all its pages as missing.

        The server may be running, so the file is linked at `path` only after its pages are marked. This runs on the
        event loop without `lock`, so a directory scan cannot see it in between and mistake it for a deleted file.
        """
        link = f"{self.map.data}/{FOLDER}/{secrets.token_hex(8)}"
        owner = os.stat(self.map.data)
        with ExitStack() as undo:
            descriptor = os.open(link, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
            undo.callback(os.unlink, link)
            try:
                os.ftruncate(descriptor, size)
                if owner.st_uid != os.geteuid():
                    os.fchown(descriptor, owner.st_uid, owner.st_gid)
                inode = os.fstat(descriptor).st_ino
            finally:
                os.close(descriptor)
            file = self.by_inode[inode] = TrackedFile(inode=inode, place=link, path=path, extents=count_extents(size))
            undo.callback(self.by_inode.pop, inode)
            undo.callback(self.map.remove, inode)
            if size:
                self.map.add(inode, file.extents, absent=size // PAGE)
            os.link(link, f"{self.map.data}/{path}")
            undo.pop_all()
        return file

    def track_nameless(self, descriptor: int) -> TrackedFile:
        """Track an unlinked file by an open descriptor, which the caller still owns."""
        info = os.fstat(descriptor)
        if (file := self.by_inode.get(info.st_ino)) is None:
            holder = os.open(f"/proc/self/fd/{descriptor}", os.O_PATH)  # which a lease does not count as open
            file = TrackedFile(inode=info.st_ino, place=f"/proc/self/fd/{holder}", is_temporary=True, holder=holder)
            self.by_inode[file.inode] = file
        self.extend(file, info.st_size)
        return file

    def extend(self, file: TrackedFile, size: int, *, absent: int = 0) -> None:
        """Extend a file's entries in the shared map of missing pages, so that they cover `size` bytes.

        The first `absent` pages are marked as not on the disk.
        """
        extents = count_extents(size)
        if extents > file.extents:
            file.extents = extents  # also if only some find space: pages of those may be spilled
            self.map.add(file.inode, extents, absent=absent)

    def evict(self, wanted: Wanted) -> int:
        """Evict the `wanted` pages from the local disk, and return how many were evicted (`MissingPages.evict`)."""
        with ExitStack() as stack:
            descriptors = {file: stack.enter_context(file.opened()) for file in {file for file, _ in wanted}}
            extents = ((file.inode, descriptors[file], number, pages) for (file, number), pages in wanted.items())
            opened = [(inode, fd, number, pages) for inode, fd, number, pages in extents if fd is not None]
            self.evictions += 1
            try:
                evicted = self.map.evict(opened)
            finally:
                self.evictions += 1
        self.map.recycle()
        return evicted

    def forget(self, files: Iterable[TrackedFile]) -> None:
        """Stop tracking the missing pages of `files`. Each must have no missing pages, or be deleted and closed."""
        for file in files:
            file.is_forgotten = True
            self.map.remove(file.inode)
            del self.by_inode[file.inode]
            if file.holder is not None:
                os.close(file.holder)
            else:
                with suppress(FileNotFoundError):  # the whole directory is being deleted
                    os.unlink(file.place)
        self.map.recycle()
