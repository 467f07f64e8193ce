"""Large writes that bypass the page cache (O_DIRECT, open(2)).

A member that catches up writes much log that nobody reads soon. In the page cache it would evict pages that are read,
and allocating cache pages costs more than the write itself. Only whole pages of 4096 bytes go past the cache. The bytes
before and after them share a page with other bytes and go through it. A file system without O_DIRECT is written
through the cache. Nothing is durable before a sync.
"""

import errno
import mmap
import os
import threading
from collections.abc import Sequence
from typing import Final

type Buffer = bytes | bytearray | memoryview

PAGE: Final = 4096
# open(2) failed for lack of a descriptor or of memory; the disk is sound
EXHAUSTED: Final = (errno.EMFILE, errno.ENFILE, errno.ENOMEM)
AREA: Final = 4 << 20  # size in bytes of the aligned buffer that O_DIRECT needs


class Direct:
    """Writes with O_DIRECT for all files of one disk. Threads may share it: a lock admits one write at a time."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        # mmap aligns it to a page; memory that is never touched costs nothing
        self._area = memoryview(mmap.mmap(-1, AREA))
        # True once the file system has refused O_DIRECT. Never reset: the answer does not change while it is mounted.
        self._refused = False

    def write(self, fd: int, buffers: Sequence[Buffer], offset: int) -> None:
        """Write all of `buffers` one after another at byte `offset` of an open file.

        The total length of the buffers must exceed one page of 4096 bytes.
        """
        with self._lock:
            uncached_fd = self._reopened(fd)
            try:
                self._write(fd, uncached_fd, buffers, offset)
            finally:
                if uncached_fd >= 0:
                    os.close(uncached_fd)

    def _write(self, fd: int, uncached_fd: int, buffers: Sequence[Buffer], offset: int) -> None:
        """Write the buffers to the file through a page-aligned staging area, as O_DIRECT requires.

        The area is written out whenever it is full. Its start corresponds to a page boundary in the file, so bytes at
        an aligned file offset are aligned in memory as well.
        """
        first = used = offset % PAGE
        base = offset - first
        for buffer in buffers:
            rest = memoryview(buffer).cast("B")
            while rest:
                size = min(len(rest), AREA - used)
                self._area[used : used + size] = rest[:size]
                used = used + size
                rest = rest[size:]
                if used == AREA:
                    self._empty(fd, uncached_fd, base, first, used)
                    base = base + used
                    first = 0
                    used = 0
        if used > first:
            self._empty(fd, uncached_fd, base, first, used)

    def _empty(self, fd: int, uncached_fd: int, base: int, first: int, used: int) -> None:
        start = min(-(-first // PAGE) * PAGE, used)
        stop = max(used - used % PAGE, first)
        write_all(fd, self._area[first:start], base + first)
        if start < stop:
            self._pages(fd, uncached_fd, self._area[start:stop], base + start)
        write_all(fd, self._area[max(start, stop) : used], base + max(start, stop))

    def _pages(self, fd: int, uncached_fd: int, pages: memoryview, offset: int) -> None:
        done = 0
        if uncached_fd >= 0:
            try:
                done = os.pwrite(uncached_fd, pages, offset)
            except OSError as error:
                if error.errno != errno.EINVAL:
                    raise
                self._refused = True
        write_all(fd, pages[done:], offset + done)

    def _reopened(self, fd: int) -> int:
        """Open the file `fd` again with O_DIRECT, and return the new descriptor.

        Return -1 if that is not possible, in which case the caller writes through the page cache.
        """
        try:
            return -1 if self._refused else os.open(f"/proc/self/fd/{fd}", os.O_WRONLY | os.O_DIRECT | os.O_CLOEXEC)
        except OSError as error:
            if error.errno in EXHAUSTED:
                return -1  # a transient shortage: the next write tries again
            if error.errno not in (errno.EINVAL, errno.ENOENT):  # ENOENT: /proc is not mounted
                raise
            self._refused = True
            return -1


def write_all(fd: int, data: memoryview, offset: int) -> None:
    """Write `data` at byte `offset` through the page cache, and continue after short writes."""
    while data:
        done = os.pwrite(fd, data, offset)
        data = data[done:]
        offset = offset + done
