"""PostgreSQL's implementation of `client.log.log_format.LogFormat`, which finds records and commits in the WAL.

The format's `alignment`, the unit in which the volume discards old log, is the size of a WAL segment.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.formats import timelines, wal
from borealis_engine.engines.postgres.formats.commits import CommitScanner
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.core.tail import LogEnd

SEGMENT_MIB: Final = 4  # of a new volume


@dataclass(frozen=True, slots=True)
class WalFormat:
    """The WAL format of one volume. The default segment size is that of a new volume."""

    alignment: int = SEGMENT_MIB << 20

    @property
    def page(self) -> int:
        """The size of a WAL page, whose header says where the next record begins."""
        return wal.PAGE

    def with_alignment(self, alignment: int) -> WalFormat:
        """Return the format of WAL with segments of this size."""
        return WalFormat(alignment)

    def find_end(self, start: Lsn, tail: bytes, *, may_pad: bool = True) -> LogEnd | None:
        """Return the end of the last complete record in `tail`, the WAL from `start` on; None if `tail` is too short.

        With `may_pad`, a segment switch record counts as complete even if the zeros that fill its segment are missing.
        """
        return wal.find_end(start, tail, self.alignment, may_pad=may_pad)

    def scan_records(self, start: Lsn) -> wal.RecordScanner:
        """Return a scanner that finds record boundaries, beginning at the page boundary `start`."""
        return wal.RecordScanner(start, self.alignment)

    def scan_commits(self, start: Lsn, until: datetime) -> CommitScanner:
        """Return a scanner that reads the WAL from `start`, and finds the last transaction that ended by `until`."""
        return CommitScanner(start, self.alignment, until=until)

    def begun_epochs(self, history: History, durable: Lsn) -> History:
        """Return the epochs that may be exposed to PostgreSQL as timelines.

        The newest epoch is left out until the first WAL record of its timeline is below the durable LSN, `durable`.
        """
        return timelines.named_entries(history, durable)
