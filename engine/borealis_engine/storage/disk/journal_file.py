"""One file of the journal.

One thread appends to it, a second one writes zeros ahead, a third one repairs it, and any thread may read. The zeros
allocate the file's blocks and set its length, so that the sync of an append costs one device flush and no metadata.
Ahead of a bulk load the blocks are only allocated (`bulk_load`).

Invariants:
- Zeros never overwrite appended bytes: `filled` is the offset of the next zeros to write, and the lock guards it.
- Each syncing thread has an open file description of its own. Linux reports a failed write-back once to each
  description (errseq_t). With a shared one the thread that fills ahead could consume the error, and the appender would
  acknowledge lost bytes.
"""

import threading
from collections.abc import Sequence

from borealis_engine.storage.disk.disk import Buffer, Disk, File, Unopened
from borealis_engine.storage.disk.errors import NO_SPACE_ERRNOS, DiskCorrupt, disk_errors
from borealis_engine.storage.disk.frames import FILE_HEADER, FileHeader, parse_header, render_header

FOLDER = "journal"
SUFFIX = ".log"
# Bytes of one write of zeros. Linux caches a write in folios of up to its size, and the write and the sync of each
# append walk over all blocks of their folio.
ZEROS = 16 * 1024


class JournalFile:
    """An open journal file. `end` is the byte offset after its last complete batch of records."""

    def __init__(self, disk: Disk, file: File, header: FileHeader, end: int) -> None:
        """Wrap an open journal file. Appends, reads and the C fast path all share the descriptor of `file`."""
        self._disk = disk
        self._file = file
        self._ahead: File | None = None  # the filling thread's own description; opened by the first `fill`
        # True while `fill` syncs without the lock. Then `_ahead` must not be closed.
        self._filling = False
        self._lock = threading.Lock()
        self.filled = file.size()  # zeros stand between `end` and here
        # Offsets among which blocks are allocated but not written. `unfill` leaves an empty range at the file's length,
        # and `seal` and `cut` one at 0.
        self._allocated = range(0)
        # True once nothing is appended or filled any more. Never reset.
        self._sealed = False
        self.bare = file  # the file without the mapping of errors, for the scrubber
        self.header = header
        self.end = end

    @property
    def length(self) -> int:
        """Return the length of the file in bytes."""
        return max(self.filled, self._allocated.stop)

    def append(self, buffers: Sequence[Buffer], size: int) -> int:
        """Write and sync buffers of `size` bytes together, and return the offset of the first one.

        After an OSError the file must not be used any more.
        """
        offset = self.end
        if offset + size > self.filled:
            with self._lock:
                self._file.write_through(buffers, offset)
                self.filled = max(self.filled, offset + size)
        else:
            self._file.write_through(buffers, offset)
        self.end = offset + size
        return offset

    def fill(self, size: int, *, bulk: bool = False) -> bool:
        """Preallocate `size` more bytes by writing and syncing zeros, unless the file is finished (sealed).

        With `bulk`, allocate the blocks without writing them. Return False if no file descriptor or disk space is
        available. Such a failure loses no data, because nothing has been appended to that part of the file yet.
        """
        with self._lock:
            if self._sealed:
                return True
            try:
                ahead = self._ahead = self._ahead or self.reopen()
            except Unopened:
                return False
            try:
                self._lengthen(ahead, size, bulk=bulk)
            except OSError as error:
                if error.errno in NO_SPACE_ERRNOS:
                    return False
                raise
            self.filled += size
            self._filling = True
        try:
            ahead.sync()
        finally:
            with self._lock:
                self._filling = False
                self._let_go()
        return True

    def _lengthen(self, ahead: File, size: int, *, bulk: bool) -> None:
        """Extend the file's preallocated space by `size` zero bytes. The caller holds the lock.

        `ahead` is the preallocating thread's own handle on the file. With `bulk`, the blocks are allocated but not
        written.
        """
        if bulk and size:
            ahead.allocate(size, self.filled)
            first = self._allocated.start if self._allocated else self.filled
            self._allocated = range(first, max(self.length, self.filled + size))
        else:
            for at in range(0, size, ZEROS):
                ahead.write((bytes(min(ZEROS, size - at)),), self.filled + at)

    def unfill(self) -> None:
        """After a bulk load, mark the file's unused preallocated space as still having to be filled with zeros.

        During a bulk load, blocks are allocated but not written, which would slow the syncs of later small commits.
        Only the appending thread may call this, between two appends. An append into preallocated space takes no lock,
        so the zeros could otherwise overwrite the appended data.
        """
        if self._allocated:
            with self._lock:
                allocated, self._allocated = self._allocated, range(self.length, self.length)
                if allocated.stop > self.end:
                    self.filled = max(self.end, allocated.start)

    def _let_go(self) -> None:
        """Close the preallocation thread's file descriptor once it is no longer needed. The caller holds the lock."""
        if self._sealed and not self._filling and self._ahead is not None:
            self._ahead.close()

    def reopen(self) -> File:
        """Open the file again, with a separate open file description. Raise OSError if that fails."""
        return self._disk.open(file_name(self.header.number))

    def seal(self) -> None:
        """Truncate the preallocated space and sync the file. Nothing is appended afterwards."""
        with self._lock:
            self._sealed = True
            self._file.truncate(self.end)
            self.filled = self.end
            self._allocated = range(0)
            self._let_go()
        self._file.sync()

    def cut(self) -> None:
        """Truncate the file after its last complete batch of records, at offset `end`, and sync it."""
        with self._lock:
            self._file.truncate(self.end)
            self.filled = self.end
            self._allocated = range(0)
        self._file.sync()

    def sync(self) -> None:
        """Sync the file. Recovery calls this so that the node never reports data that is only in the page cache."""
        self._file.sync()

    def fileno(self) -> int:
        """Return the descriptor, or -1 if there is none."""
        return self._file.fileno()

    def affirm(self, offset: int) -> None:
        """Write the bytes from `offset` to `end` again and sync them.

        After a failed sync Linux keeps the pages but marks them clean, and a later sync does not write them. Only bytes
        that are written again are synced for certain.
        """
        self._file.write_through((self._file.read(self.end - offset, offset),), offset)

    def read(self, size: int, offset: int) -> bytes:
        """Read up to `size` bytes at `offset`. Raise StoreError on failure."""
        with disk_errors(f"read of journal file {self.header.number}"):
            return self._file.read(size, offset)

    def close(self) -> None:
        """Close the file. A running `fill` closes its own file descriptor when it finishes."""
        with self._lock:
            self._sealed = True
            self._file.close()
            self._let_go()


def file_name(number: int) -> str:
    """Return the name of journal file `number`, relative to the disk's root."""
    return f"{FOLDER}/{number:016d}{SUFFIX}"


def list_files(disk: Disk) -> list[str]:
    """Return the sorted names of the journal files, omitting any that precede a gap in the numbering.

    Files before a gap are normally left over from an interrupted deletion of old files. If the gap is instead due to a
    lost file, the caller detects the missing log after reading the remaining files.
    """
    names = [name for name in disk.list(FOLDER) if name.endswith(SUFFIX)]
    for at in range(len(names) - 1, 0, -1):
        if number_of(names[at]) != number_of(names[at - 1]) + 1:
            return names[at:]
    return names


def number_of(name: str) -> int:
    """Return the sequence number in a journal file's base name, or 0 if `name` is not that of a journal file."""
    number = name.removesuffix(SUFFIX)
    return int(number) if number.isdecimal() and number != name else 0


def remove_below(disk: Disk, number: int) -> None:
    """Delete the journal files numbered below `number`. If a crash interrupts this, any subset of them may remain."""
    for name in disk.list(FOLDER):
        if 0 < number_of(name) < number:
            disk.remove(f"{FOLDER}/{name}")
    disk.sync_directory(FOLDER)


def begin_file(disk: Disk, header: FileHeader) -> File:
    """Create an empty journal file under a temporary name, for `create_file` to initialize and rename.

    Raise Unopened if the process has run out of file descriptors.
    """
    return disk.create(f"{file_name(header.number)}.new")


def create_file(disk: Disk, file: File, header: FileHeader, first: Sequence[Buffer]) -> JournalFile:
    """Write the header and the first batch to an empty file. The file gets its name only once they are durable."""
    name = file_name(header.number)
    head = render_header(header)
    file.write((head, *first), 0)
    file.sync()
    disk.rename(f"{name}.new", name)
    disk.sync_directory(FOLDER)
    return JournalFile(disk, file, header, FILE_HEADER + sum(map(len, first)))


def open_file(disk: Disk, name: str) -> JournalFile:
    """Open a journal file by its name below FOLDER.

    Its end is still to be found by a scan. Raise DiskCorrupt if its header is damaged.
    """
    with disk_errors(f"open of journal file {name}"):
        file = disk.open(f"{FOLDER}/{name}")
        header = parse_header(file.read(FILE_HEADER, 0))
    if f"{header.number:016d}{SUFFIX}" != name:
        raise DiskCorrupt(f"journal file {name} says that it is number {header.number}")
    return JournalFile(disk, file, header, FILE_HEADER)
