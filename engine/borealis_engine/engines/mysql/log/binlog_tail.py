"""Reads new transactions from the writer's binlog, and wraps each in a record of the volume's log.

Invariants:
- After a sync, a transaction is copied into a record only when the file contains all of it. The file size at a sync may
  fall inside the next commit group. The exception is a transaction so large that mysqld asks the agent to begin reading
  it before the sync.
- All transactions have the same UUID and consecutive numbers. A replica would silently skip a repeated number, and
  silently accept a gap.
"""

import os
from pathlib import Path
from typing import Final

from borealis_engine.engines.mysql.formats import binlog
from borealis_engine.engines.mysql.formats.records import Framer, Kind
from borealis_engine.engines.mysql.settings import BINLOG
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.volume.fastpath import layout

STEP: Final = layout.BINLOG_STEP


class BinlogTail:
    """Reads the writer's binlog during one leadership, starting at a transaction boundary. Errors raise ServerDied."""

    def __init__(self, data: Path, number: int, offset: int) -> None:
        self.number = number  # the file being read; earlier files may be purged
        self.last: binlog.Gtid | None = None  # the transaction whose framing began most recently
        self.statements = 0  # count of transactions that contain statements, such as DDL
        self._data = data
        self._offset = offset
        self._synced = (number, offset)  # file and size of the last sync
        self._is_early = False  # the last request was an early one: mysqld is in the middle of a large write
        self._file = self._open()

    @property
    def position(self) -> tuple[int, int]:
        """Return the file number and offset of the first unread byte of the binlog."""
        return self.number, self._offset

    @property
    def unread(self) -> int:
        """Return the approximate number of binlog bytes that have not been read yet."""
        return max(0, self._find_size() - self._offset)

    def extend(self, number: int, size: int, *, is_early: bool = False) -> None:
        """Record that mysqld has synced file `number` up to `size`.

        With `is_early`, mysqld is still writing a large transaction, and is certain to finish it.
        """
        self._synced = max(self._synced, (number, size))
        self._is_early = is_early

    def read(self, framer: Framer) -> bool:
        """Convert the next chunk of binlog into log records. Return True if no more can be read until it grows."""
        size = self._find_size()
        data = self._read(min(size - self._offset, STEP, framer.left or STEP))
        if framer.left:
            framer.add(data)
            taken = len(data)
        else:
            taken = self._frame(memoryview(data), size - self._offset, framer)
        self._offset += taken
        if taken and self._offset < size:
            return False
        if self.number == self._synced[0]:
            return True
        if framer.left or self._offset < size:
            raise ServerDied(f"file {self.number} of MySQL's binlog ends within a transaction")
        self.close()
        self.number = self.number + 1
        self._offset = binlog.FIRST_EVENT
        self._file = self._open()
        return False

    @property
    def lendable(self) -> bool:
        """Return whether native code can take over reading the binlog.

        That requires that at least one transaction has been read, and that no earlier binlog file has unread data.
        """
        return self.last is not None and self.number == self._synced[0]

    def describe(self, place: layout.BinlogPlace) -> None:
        """Copy the read position into `place`, for the native fast path."""
        assert self.last is not None
        place.file, place.synced = self._synced
        place.offset = self._offset
        place.fd = self._file
        place.statements = self.statements
        place.number = self.last.number
        place.server[:] = self.last.server

    def take_back(self, place: layout.BinlogPlace) -> None:
        """Resume from the read position that the native fast path has reached."""
        if place.offset != self._offset:
            self.last = binlog.parse_gtid(bytes(place.last))
        self._offset = place.offset
        self._synced = (place.file, place.synced)
        self.statements = place.statements

    def close(self) -> None:
        """Close the file. A second call does nothing."""
        if self._file >= 0:
            os.close(self._file)
        self._file = -1

    def _frame(self, data: memoryview, available: int, framer: Framer) -> int:
        """Wrap each binlog transaction that begins in `data` in a log record, and return the bytes consumed.

        Stop at a transaction that is not completely written yet, that is, one that ends beyond `available` bytes.
        """
        at = 0
        while at + binlog.EVENT_HEAD.size <= len(data):
            _, kind, _, size, _, _ = binlog.EVENT_HEAD.unpack_from(data, at)
            if kind in binlog.BETWEEN_TRANSACTIONS and at + size <= available:
                at += size
                continue
            if kind != binlog.GTID and kind not in binlog.BETWEEN_TRANSACTIONS:
                raise ServerDied(f"MySQL's binlog has an event of type {kind} where a transaction should begin")
            if at + size > len(data):
                break
            gtid = binlog.parse_gtid(data[at:])
            if at + gtid.size > available and not self._is_early:
                break
            self._follow(gtid)
            events = data[at : at + gtid.size]
            framer.begin(Kind.TRANSACTION, gtid.size)
            framer.add(events)
            at += len(events)
        return at

    def _follow(self, gtid: binlog.Gtid) -> None:
        last, self.last = self.last, gtid
        self.statements += gtid.has_statement
        if last is not None and (gtid.server, gtid.number) != (last.server, last.number + 1):
            raise ServerDied(f"transaction {gtid} follows on {last} in MySQL's binlog, which replicas could not follow")

    def _find_size(self) -> int:
        number, size = self._synced
        return size if number == self.number else os.fstat(self._file).st_size

    def _open(self) -> int:
        try:
            return os.open(self._data / f"{BINLOG}.{self.number:06}", os.O_RDONLY)
        except OSError as error:
            raise ServerDied(f"MySQL's binlog cannot be read: {error}") from error

    def _read(self, size: int) -> bytes:
        try:
            data = os.pread(self._file, max(0, size), self._offset)
        except OSError as error:
            raise ServerDied(f"MySQL's binlog cannot be read: {error}") from error
        if len(data) < size:
            raise ServerDied(f"file {self.number} of MySQL's binlog is shorter than at its sync")
        return data
