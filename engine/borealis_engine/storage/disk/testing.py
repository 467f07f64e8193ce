"""A disk in memory that fails as real disks do: it tears unsynced writes, runs full, and fails to sync.

It is part of the product, so that simulations and tests of other packages can use it. Its rules:
- A power cut keeps, loses or tears each write per sector of 512 bytes, unless `File.sync` has returned after it.
- A power cut keeps or loses each change of a name (create, rename, remove), in order, unless `sync_directory` has
  returned after it.
- After a failed sync the bytes look written but are not durable, and the next sync succeeds (as on Linux).
- Each open file reports lost bytes once, at its next sync. A file that is opened later reports them only if no other
  has done so (errseq_t of Linux).
"""

import errno
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from borealis_engine.storage.disk.disk import Buffer, Unopened, parent

SECTOR = 512


class PowerCut(Exception):
    """The power failed during an operation. Every later operation fails too."""


@dataclass(slots=True)
class _Inode:
    durable: bytearray = field(default_factory=bytearray)
    cached: bytearray = field(default_factory=bytearray)
    pending: list[tuple[int, bytes | None]] = field(default_factory=list)  # (offset, None) is a truncation
    unreadable: set[int] = field(default_factory=set)  # numbers of the sectors that cannot be read
    errors: int = 0  # how often written bytes were lost
    reported: bool = True  # whether any open file has reported the latest loss
    written_at: float = 0.0

    def lose(self) -> None:
        """Drop the unsynced writes, as the kernel does when the device refuses them."""
        self.pending.clear()
        self.errors = self.errors + 1
        self.reported = False

    def apply(self, target: bytearray, offset: int, data: bytes | None) -> None:
        if data is None:
            del target[offset:]
            return
        if len(target) < offset:
            target.extend(bytes(offset - len(target)))
        target[offset : offset + len(data)] = data

    def write(self, offset: int, data: bytes | None) -> None:
        self.pending.append((offset, data))
        if data is not None:
            self.unreadable -= set(range(offset // SECTOR, (offset + len(data) - 1) // SECTOR + 1))
        self.apply(self.cached, offset, data)

    def survive(self, chance: random.Random) -> _Inode:
        """Return the file after a power cut: each pending sector is kept or lost at random."""
        left = bytearray(self.durable)
        for offset, data in self.pending:
            for at, piece in _sectors(offset, data):
                if chance.random() < 0.5:
                    self.apply(left, at, piece)
        return _Inode(durable=left, cached=bytearray(left), unreadable=set(self.unreadable), written_at=self.written_at)


class _NameChange(NamedTuple):
    """A change to a directory entry: `name` now refers to `inode`, or is removed if `inode` is None.

    For a rename within one directory, `gone` is the file's previous name.
    """

    name: str
    inode: _Inode | None
    gone: str = ""

    def apply(self, names: dict[str, _Inode]) -> None:
        names.pop(self.gone, None)
        if self.inode is None:
            names.pop(self.name, None)
        else:
            names[self.name] = self.inode


def _sectors(offset: int, data: bytes | None) -> Iterator[tuple[int, bytes | None]]:
    """Split a write at sector boundaries. A power cut keeps or loses a sector as a whole."""
    if data is None:
        yield offset, None
        return
    at = 0
    while at < len(data):
        step = SECTOR - (offset + at) % SECTOR
        yield offset + at, data[at : at + step]
        at += step


class FakeDisk:
    """An in-memory `Disk` into which tests inject faults.

    If the attribute `cut_after` is set, a power failure is simulated after that many operations that modify the disk.
    """

    def __init__(self, *, capacity: int = 1 << 40) -> None:
        self.capacity = capacity
        self.cut_after: int | None = None
        self.fail_syncs = False
        self.fail_writes = False
        self.exhausted = False  # no descriptor is left to open a file
        self.operations = 0
        self.now = 0.0  # seconds since 1970, for the times of files
        # Called once, between the next write and its sync.
        self.before_sync: Callable[[], None] | None = None
        self._names: dict[str, _Inode] = {}
        self._durable: dict[str, _Inode] = {}
        self._pending: list[_NameChange] = []  # since the last sync of their folders

    def crash(self, chance: random.Random) -> FakeDisk:
        """Return the disk as found after a power cut at this moment. This one must not be used any more."""
        after = FakeDisk(capacity=self.capacity)
        after.now = self.now
        names = dict(self._durable)
        for change in self._pending[: chance.randint(0, len(self._pending))]:
            change.apply(names)
        survivors = {id(inode): inode.survive(chance) for inode in names.values()}
        after._names = {name: survivors[id(inode)] for name, inode in names.items()}
        after._durable = dict(after._names)
        return after

    def step(self) -> None:
        """Count one operation that modifies the disk. Raise PowerCut if the simulated power failure is due."""
        self.operations += 1
        if self.cut_after is not None and self.operations > self.cut_after:
            raise PowerCut

    def fail_writeback(self, name: str) -> None:
        """Simulate a failed background writeback, which loses the file's unsynced writes."""
        self._names[name].lose()

    def used(self) -> int:
        """Return the bytes in all files."""
        return sum(len(inode.cached) for inode in self._names.values())

    def create(self, name: str) -> FakeFile:
        """Create an empty file."""
        self._want_descriptor()
        inode = _Inode()
        self._change(_NameChange(name, inode))
        return FakeFile(self, inode)

    def open(self, name: str) -> FakeFile:
        """Open an existing file, or raise FileNotFoundError."""
        self._want_descriptor()
        if name not in self._names:
            raise FileNotFoundError(errno.ENOENT, "no such file", name)
        return FakeFile(self, self._names[name])

    def list(self, folder: str) -> list[str]:
        """Return the sorted names in a folder."""
        prefix = f"{folder}/" if folder else ""
        names = (name.removeprefix(prefix) for name in self._names if name.startswith(prefix))
        return sorted(name for name in names if "/" not in name)

    def written_at(self, name: str) -> float:
        """Return a file's modification time on the fake disk's clock. Raise FileNotFoundError if it is missing."""
        if name not in self._names:
            raise FileNotFoundError(errno.ENOENT, "no such file", name)
        return self._names[name].written_at

    def make_folder(self, folder: str) -> None:
        """Do nothing: folders need not exist."""

    def rename(self, old: str, new: str) -> None:
        """Rename a file. It replaces a file named `new`."""
        if parent(old) == parent(new):
            self._change(_NameChange(new, self._names[old], gone=old))
        else:  # a power cut may leave both names
            self._change(_NameChange(new, self._names[old]), _NameChange(old, None))

    def remove(self, name: str) -> None:
        """Remove a file by name, or raise FileNotFoundError."""
        if name not in self._names:
            raise FileNotFoundError(errno.ENOENT, "no such file", name)
        self._change(_NameChange(name, None))

    def sync_directory(self, folder: str) -> None:
        """Make every name in the folder durable."""
        self.step()
        for change in self._pending:
            if parent(change.name) == folder:
                change.apply(self._durable)
        self._pending = [change for change in self._pending if parent(change.name) != folder]

    def free(self) -> int:
        """Return the capacity that is left."""
        return max(0, self.capacity - self.used())

    def damage(self, name: str, offset: int, flip: int = 0x40) -> None:
        """Flip bits of a durable byte, as a rotting disk does."""
        inode = self._names[name]
        inode.durable[offset] ^= flip
        inode.cached[offset] ^= flip

    def spoil(self, name: str, offset: int) -> None:
        """Make the sector at `offset` unreadable until it is written again."""
        self._names[name].unreadable.add(offset // SECTOR)

    def _want_descriptor(self) -> None:
        if self.exhausted:
            raise Unopened(errno.EMFILE, "too many open files")

    def _change(self, *changes: _NameChange) -> None:
        self.step()
        for change in changes:
            change.apply(self._names)
        self._pending += changes


class FakeFile:
    """An open file of a `FakeDisk`."""

    def __init__(self, disk: FakeDisk, inode: _Inode) -> None:
        self._disk = disk
        self._inode = inode
        self._errors = inode.errors if inode.reported else inode.errors - 1  # the losses that this file has reported

    def write_through(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write and sync. If a test has set the disk's `before_sync` hook, call it in between and clear it."""
        self.write(buffers, offset)
        happens, self._disk.before_sync = self._disk.before_sync, None
        if happens is not None:
            happens()
        self.sync()

    def write_bulk(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write to the cache, because this fake disk has no direct I/O."""
        self.write(buffers, offset)

    def allocate(self, size: int, offset: int) -> None:
        """Write zeros, because this fake disk has no fallocate."""
        self.write((bytes(size),), offset)

    def write(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write into the cache. A power cut during the write may keep a part of it."""
        data = b"".join(buffers)
        growth = max(0, offset + len(data) - len(self._inode.cached))
        inside = [at for at in (offset, offset + len(data)) if at % SECTOR and at < len(self._inode.cached)]
        sectors = {at // SECTOR for at in inside}
        # The disk reads a sector before it writes a part of it
        if self._disk.fail_writes or self._inode.unreadable & sectors:
            raise OSError(errno.EIO, "input/output error")
        if growth > self._disk.free():
            raise OSError(errno.ENOSPC, "no space left on device")
        try:
            self._disk.step()
        except PowerCut:
            self._inode.write(offset, data)
            raise
        self._inode.write(offset, data)
        self._inode.written_at = self._disk.now

    def read(self, size: int, offset: int) -> bytes:
        """Read from the cache. Raise OSError with EIO for an unreadable sector."""
        end = min(offset + size, len(self._inode.cached))
        if self._inode.unreadable & set(range(offset // SECTOR, -(-end // SECTOR))):
            raise OSError(errno.EIO, "input/output error")
        return bytes(self._inode.cached[offset : offset + size])

    def prefetch(self, size: int, offset: int) -> None:
        """Do nothing: this disk has no device behind it."""

    def read_through(self, size: int, offset: int) -> bytes:
        """Read from the cache: this disk has no device behind it."""
        return self.read(size, offset)

    def size(self) -> int:
        """Return the length in bytes."""
        return len(self._inode.cached)

    def truncate(self, size: int) -> None:
        """Cut the file to `size` bytes."""
        self._disk.step()
        self._inode.write(size, None)

    def sync(self) -> None:
        """Simulate fsync(2): make the file's pending writes durable.

        Raise OSError with EIO if this sync or an earlier writeback lost data. As on Linux, each open file reports a
        given loss only once.
        """
        self._disk.step()
        if self._disk.fail_syncs:
            self._inode.lose()
        if self._errors != self._inode.errors:
            self._errors = self._inode.errors
            self._inode.reported = True
            raise OSError(errno.EIO, "input/output error")
        for offset, data in self._inode.pending:  # a failed sync has already removed its writes from this list
            self._inode.apply(self._inode.durable, offset, data)
        self._inode.pending.clear()

    def fileno(self) -> int:
        """Return -1: there is no descriptor."""
        return -1

    def close(self) -> None:
        """Do nothing: there is no descriptor."""
