"""Splits the volume's log at record boundaries for one consumer, such as a replica. This module does no I/O.

Invariant: the consumer gets only whole records at or below the durable LSN, so it never has to be rewound. The records
are contiguous, even if they come from different storage nodes. A record can be 1 GB long, so for very long records only
the positions are kept in memory.
"""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.volume.client.errors import FeedBroken
from borealis_engine.volume.client.log.log_format import LogFormat
from borealis_engine.volume.core.messages import Feed

HELD: Final = 4 << 20  # bytes kept of an incomplete record; a longer one is read twice instead
NOTHING: Final = Lsn(0)


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordPiece:
    """A contiguous range of transaction log, starting at `lsn`, that is ready to be delivered to a consumer."""

    lsn: Lsn
    data: bytes

    @property
    def end(self) -> Lsn:
        """Return the LSN after the last byte."""
        return Lsn(self.lsn + len(self.data))

    def clipped(self, end: Lsn) -> RecordPiece:
        """Return the part below `end`."""
        return self if self.end <= end else RecordPiece(lsn=self.lsn, data=self.data[: max(0, end - self.lsn)])


class Cutter:
    """Splits a stream of log into complete records. `passed` is the LSN up to which they have been delivered.

    An incomplete record is buffered up to a size limit (HELD). The bytes of a longer record are scanned and discarded.
    Once that record is complete and durable, `again` becomes True, and the caller uses `resume` to read it a second
    time. The caller also uses `resume` after a reconnect.
    """

    def __init__(self, *, passed: Lsn, log: LogFormat, whole: Lsn = NOTHING) -> None:
        self.passed = passed  # end of what the reader has got; only grows
        # End of the last record known to be whole at or below the durable LSN; such bytes never change
        self.whole = whole
        # Where the log has to be read from: the beginning of the page that contains `passed`
        self.start = Lsn(passed - passed % log.page)
        self._log = log
        self._scanner = log.scan_records(self.start)
        self._held = bytearray()  # bytes of the log from `start` or `passed` on, whichever is higher
        self._dropped = False  # bytes after `passed` were dropped; only `resume` ends this state

    def resume(self) -> Cutter:
        """Return a new `Cutter` that continues this one's output after a reconnect.

        The caller must supply it with the log from its `start` LSN on.
        """
        return Cutter(passed=self.passed, log=self._log, whole=self.whole)

    @property
    def scanned(self) -> Lsn:
        """Return the LSN up to which the log has been received and scanned for record boundaries."""
        return self._scanner.fed

    @property
    def held(self) -> int:
        """Return the number of buffered log bytes, which stays within the limit HELD between calls of `receive`."""
        return len(self._held)

    @property
    def again(self) -> bool:
        """Return whether a record too long to buffer is now complete, and must be read again with `resume`."""
        return self._dropped and self.whole > self.passed

    @property
    def begun_record(self) -> bytes | None:
        """Return the bytes received so far of the next, still incomplete log record.

        Return None if complete records have yet to be delivered, or if the record was too long to be buffered.
        """
        return bytes(self._held) if self.passed == self.whole == self.scanned - len(self._held) else None

    def skip(self, passed: Lsn, lsn: Lsn, data: bytes) -> None:
        """Skip to the LSN `passed`, a record boundary up to which the C library has delivered the log by itself.

        `data` is the log that the library still had buffered. It starts at `lsn`, and has no complete record after
        `passed`. If `lsn` lies beyond the log scanned so far, it must be a page boundary, because scanning restarts
        there.
        """
        if lsn > self.scanned:
            self.start = lsn
            self._scanner = self._log.scan_records(lsn)
        self._scanner.receive_data(data[self.scanned - lsn :])
        self.passed = self.whole = passed
        self._held = bytearray(data[passed - lsn :])

    def receive(self, feed: Feed) -> RecordPiece:
        """Consume log from a storage node, and return its complete records. Raise FeedBroken if bytes are missing."""
        if not feed.data:
            return RecordPiece(lsn=self.passed, data=b"")
        if feed.lsn != self._scanner.fed:
            raise FeedBroken(f"log at {format_lsn(feed.lsn)} instead of {format_lsn(self._scanner.fed)}")
        if not self._dropped:
            # After `resume`, the reader already has the first ones
            self._held += feed.data[max(0, self.passed - feed.lsn) :]
        end = self._scanner.receive_data(feed.data)
        if end > self.start:
            self.whole = max(self.whole, end)
        return self._release()

    def _release(self) -> RecordPiece:
        """Remove from the buffer, and return, the bytes that belong to records known to be complete.

        A very long record is returned in several pieces. Those end at page boundaries, because a replica may read a
        whole log page as soon as it has received any part of it.
        """
        end = min(self.whole, Lsn(self.passed + len(self._held)))
        if end < self.whole:
            end = Lsn(end - end % self._log.page)
        count = max(0, end - self.passed)
        piece = RecordPiece(lsn=self.passed, data=bytes(memoryview(self._held)[:count]))
        del self._held[:count]
        self.passed = piece.end
        if len(self._held) > HELD:
            self._held.clear()
            self._dropped = True
        return piece
