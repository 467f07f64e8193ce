"""The interface to an SQL engine's log format: where its records end, and when they were committed.

Each SQL engine implements `LogFormat` without I/O, and passes it to the volume's client library. It is used by
elections, readers, backups and restores, but never on the writer's commit path.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import Protocol

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.core.tail import LogEnd


class RecordScan(Protocol):
    """Finds record ends in log that is passed in piece by piece, without a gap."""

    @property
    def fed(self) -> Lsn:
        """The end of the log that was passed in."""

    def receive_data(self, data: bytes) -> Lsn:
        """Add the next bytes. Return the end of the last complete record, or the scan's start before the first one."""


class CommitScan(Protocol):
    """Scans the log for the LSN that corresponds to a point in time.

    The log must be passed in contiguous parts, each of which ends at a record boundary or a log page boundary.
    """

    @property
    def end(self) -> Lsn:
        """The end LSN of the last transaction that ended by the target time, or the scan's start LSN if none did."""

    @property
    def found(self) -> bool:
        """Whether the scan has seen a transaction that ended after the target time, so that `end` is final."""

    def receive_data(self, data: bytes) -> None:
        """Scan the next part of the transaction log for commit timestamps."""


class LogFormat(Protocol):
    """The format of one volume's log. A record is the unit that a replica gets whole or not at all."""

    @property
    def alignment(self) -> int:
        """The log's alignment in bytes.

        Replay of a page image starts reading at a multiple of it, so the volume drops log only at multiples.
        """

    @property
    def page(self) -> int:
        """The log's page size in bytes.

        A scan for records can begin at each multiple of it. It divides `alignment` and `core.tail.ALIGN`.
        """

    def with_alignment(self, alignment: int) -> LogFormat:
        """Return this log format with a segment size of `alignment` bytes, as an existing volume's images record it."""

    def find_end(self, start: Lsn, tail: bytes, *, may_pad: bool = True) -> LogEnd | None:
        """Return the last LSN in `tail`, the log from `start` on, at which a new writer can continue the log.

        With `may_pad`, the result may lie beyond `tail`, and the storage nodes fill the difference with zeros. See
        `core.tail.Scan` for the full contract.
        """

    def scan_records(self, start: Lsn) -> RecordScan:
        """Begin a scan for record boundaries at the LSN `start`, which must be a multiple of the log's page size."""

    def scan_commits(self, start: Lsn, until: datetime) -> CommitScan:
        """Begin a scan for the last commit at or before the time `until`. `start` must be a record boundary."""

    def begun_epochs(self, history: History, durable: Lsn) -> History:
        """Return the epochs that a replica can switch to. The last is omitted if too little of its log is durable."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Relocation:
    """The result of moving a cleanly shut down data directory to a new log position, for a backtrack or a clone.

    It holds the generated log that a server must replay to start at that position.
    """

    log: bytes  # from that position up to `end`
    redo: Lsn  # replay begins here
    end: Lsn  # the database is consistent here
    changed: tuple[str, ...]  # the files that were rewritten, relative to the data directory
