"""Tracks which pages the server has written since the last page image, through a library preloaded into the server.

The library (preload/write_notes.c) marks pages in a table in shared memory: one bit for each page of an extent. A
needless mark only costs a copy. A missing mark would lose a change, so a page counts as written whenever the table is
in doubt.

The agent does not map the table. Its file is sparse, and on a full disk a write to a hole through a map raises SIGBUS.
On a tmpfs, even a read does.
"""

import os
import struct
import weakref
import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from borealis_engine.instance.preload import LIBRARY
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.path_aliases import name_library
from borealis_engine.service.paths import exists
from borealis_engine.volume.proto.pages import EXTENT_PAGES

VARIABLE: Final = "BOREALIS_WRITE_NOTES"  # names the table's file to the library
SLOTS: Final = 1 << 18  # extents that can be marked: 2 TiB of them. The file is sparse
MAGIC: Final = b"borealis-notes-2"
_HEAD: Final = struct.Struct("=16sQQQ")  # magic, slots, full, users
_FULL: Final = 24  # offset of that field of the head
_KEYS: Final = 4096  # offset of the keys, 8 bytes for each slot. The pages' bits follow
_WORD: Final = EXTENT_PAGES // 8  # bytes for each slot
_AMPLE: Final = 32  # a small table is preallocated if the disk has free space for this many of it
_RUN: Final = 64  # slots that are scanned together
_FREE: Final = bytes(8 * _RUN)
_EXTENT_BITS: Final = 24  # of a key. The inode stands above them, and the highest bit is set
_WHOLE: Final = (1 << _EXTENT_BITS) - 1  # in place of an extent's number: all of the file


class WrittenPages:
    """A snapshot of which pages of which files the database server has written since the last page image."""

    def __init__(self, marks: Mapping[int, int], *, full: bool) -> None:
        self.full = full
        self.inodes = defaultdict[int, dict[int, int]](dict)  # the marks by `reduce_inode`, and by extent
        for key, pages in marks.items():
            self.inodes[reduce_inode(key >> _EXTENT_BITS)][key & _WHOLE] = pages

    def knows(self, inode: int) -> bool:
        """Return whether write tracking can tell exactly which pages of the file `inode` were written.

        That requires at least one recorded write to the file, and that the tracking table has not overflowed.
        """
        return not self.full and reduce_inode(inode) in self.inodes

    def count(self) -> int:
        """Return how many pages are marked as written, including pages of deleted files and of log files."""
        return sum(pages.bit_count() for file in self.inodes.values() for at, pages in file.items() if at != _WHOLE)

    def differs(self, other: WrittenPages, inodes: Iterable[int]) -> bool:
        """Return whether this snapshot and `other` list different written pages for any of the files `inodes`."""
        return any(self.inodes.get(inode) != other.inodes.get(inode) for inode in map(reduce_inode, inodes))

    def of(self, inode: int) -> Mapping[int, int] | None:
        """Return a bit mask of a file's written pages for each extent number; None if all pages count as written."""
        marks = self.inodes.get(reduce_inode(inode), {})
        return None if _WHOLE in marks else marks


class WriteNotes:
    """The shared memory table in which one server marks the pages that it writes."""

    def __init__(self, file: Path, slots: int = SLOTS) -> None:
        """Create the shared memory table of written pages in `file`, whose folder the server must be able to access."""
        self._slots = slots
        self._bits = _KEYS + 8 * slots
        self._size = self._bits + _WORD * slots
        file.unlink(missing_ok=True)
        with file.open("xb+") as created:
            created.write(_HEAD.pack(MAGIC, slots, 0, 0))
            created.truncate(self._size)
            if slots < SLOTS and DiskSpace.of(file.parent).spare > _AMPLE * self._size:
                # On a full disk, a mark in a hole would end the server
                os.posix_fallocate(created.fileno(), 0, self._size)
            self._table = os.dup(created.fileno())
        weakref.finalize(self, os.close, self._table)
        file.chmod(0o666)
        self._file = file

    @property
    def environment(self) -> Mapping[str, str]:
        """Return the environment variables that enable write tracking; empty if the preloaded library is not built."""
        if not exists(LIBRARY) or MAGIC not in LIBRARY.read_bytes():
            return {}
        return {"LD_PRELOAD": name_library(LIBRARY), VARIABLE: str(self._file)}

    @property
    def used(self) -> bool:
        """Return whether any server process has mapped the table of written pages.

        If none has, every page of a file with a new mtime must be assumed to have changed.
        """
        return bool(self._read_head()[3])

    def read(self) -> WrittenPages:
        """Return a snapshot of which pages the server has written since the last `clear`."""
        marks = {key: pages for _, key, pages in self._marked()}
        return WrittenPages(marks, full=bool(self._read_head()[2]))

    def clear(self) -> None:
        """Reset the record of written pages. Meanwhile the server may write its log, but no data files."""
        for slot, _, pages in self._marked():
            if pages:  # or they may lie in a hole
                os.pwrite(self._table, bytes(_WORD), self._bits + _WORD * slot)
            os.pwrite(self._table, bytes(8), _KEYS + 8 * slot)
        os.pwrite(self._table, bytes(8), _FULL)

    def dump(self) -> bytes:
        """Return a compressed copy of the shared memory table of written pages, which `load` can restore."""
        return zlib.compress(os.pread(self._table, self._size, 0), 1)

    def load(self, dumped: bytes) -> None:
        """Restore the table of written pages from the `dump` of an equally sized table. No server may be running."""
        with self._file.open("r+b") as file:
            file.write(zlib.decompress(dumped))

    def _read_head(self) -> tuple[bytes, int, int, int]:
        return _HEAD.unpack(os.pread(self._table, _HEAD.size, 0))

    def _marked(self) -> Iterator[tuple[int, int, int]]:
        """Yield the number, the key and the pages' bits of each occupied slot, skipping empty runs in bulk."""
        all_keys = os.pread(self._table, 8 * self._slots, _KEYS)
        for run in range(0, self._slots, _RUN):
            keys = all_keys[8 * run : 8 * (run + _RUN)]
            if keys == _FREE:
                continue
            bits = os.pread(self._table, _WORD * _RUN, self._bits + _WORD * run)
            for at, (key,) in enumerate(struct.iter_unpack("=Q", keys)):
                if key:
                    yield run + at, key, int.from_bytes(bits[_WORD * at : _WORD * (at + 1)], "little")


def reduce_inode(inode: int) -> int:
    """Truncate an inode number to the bits that fit into a key of the table of written pages.

    If two files collide, a write to either counts for both. That only causes some pages to be copied needlessly.
    """
    return inode % (1 << 63 - _EXTENT_BITS)
