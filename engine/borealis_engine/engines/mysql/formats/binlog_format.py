"""MySQL's implementation of `client.log.log_format.LogFormat`, for log records that wrap binlog transactions."""

import struct
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.mysql.formats.binlog import GTID_BYTES, parse_gtid
from borealis_engine.engines.mysql.formats.records import PAGE, Framer, Kind, RecordParser
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.core.tail import LogEnd

_1970: Final = datetime.fromtimestamp(0, UTC)


class TransactionScanner:
    """Finds the end of the last transaction that was committed at or before a time."""

    def __init__(self, start: Lsn, until: datetime) -> None:
        self.end = start
        self.found = False
        self._parser = RecordParser(start)
        self._until_us = (until - _1970) // timedelta(microseconds=1)
        self._head = b""  # the first bytes of the current transaction

    def receive_data(self, data: bytes) -> None:
        """Scan the next bytes of the volume's log for commits, up to the first one after the target time."""
        for part in self._parser.parse(data):
            if part.kind != Kind.TRANSACTION or self.found:
                continue
            self._head = ((b"" if part.first else self._head) + part.data[:GTID_BYTES])[:GTID_BYTES]
            if part.end is not None:
                self.found = parse_gtid(self._head).committed_us > self._until_us
                self.end = self.end if self.found else part.end


@dataclass(frozen=True, slots=True)
class BinlogFormat:
    """The log format of a MySQL volume.

    `alignment` is the unit, in bytes, in which the volume discards old log. New volumes use the default.
    """

    alignment: int = 4 << 20

    @property
    def page(self) -> int:
        """The size of a log page in bytes. Each page header locates the next record boundary."""
        return PAGE

    def with_alignment(self, alignment: int) -> BinlogFormat:
        """Return the format for a volume that discards old log in multiples of `alignment` bytes."""
        return BinlogFormat(alignment)

    def find_end(self, start: Lsn, tail: bytes, *, may_pad: bool = True) -> LogEnd | None:
        """Return the end of the last complete record, or None if `tail` contains no record boundary.

        `tail` is the log from the LSN `start` on. `may_pad` concerns PostgreSQL's segment switches, and is ignored.
        """
        parser = RecordParser(start)
        parser.receive_data(tail)
        return None if parser.end is None else LogEnd(end=parser.end)

    def scan_records(self, start: Lsn) -> RecordParser:
        """Return a scanner that finds record boundaries, beginning at the page boundary `start`."""
        return RecordParser(start)

    def scan_commits(self, start: Lsn, until: datetime) -> TransactionScanner:
        """Return a scanner that reads the log from `start`, and finds the last commit at or before `until`.

        It relies on the binlog's commit timestamps, which database users are not allowed to override.
        """
        return TransactionScanner(start, until)

    def begun_epochs(self, history: History, durable: Lsn) -> History:
        """Return the epochs whose log may be replayed, which for MySQL is all of `history`.

        PostgreSQL sees epochs as timelines, so its newest epoch may have to be withheld. mysqld never sees epochs.
        """
        return history


def render_origin(start: Lsn, epoch: Epoch, system_identifier: int) -> bytes:
    """Return the first log record (kind ORIGIN) of a new volume or after a backtrack, to be written at `start`."""
    framer = Framer(start)
    framer.add_record(Kind.ORIGIN, struct.pack("<QQ", system_identifier, epoch))
    return bytes(framer.out)
