"""Finds the WAL position for a point in time, using the timestamps of commit, abort and prepare records.

The position is the end of the last such record that precedes the first record with a timestamp after the target.
PostgreSQL's own `recovery_target_time` replays further, to just before the record with the later timestamp. The same
rows are visible at both positions, but a DROP DATABASE between them would already have removed its files.

Sources: access/xlogrecord.h and access/xact.h of PostgreSQL 15 to 19.
"""

import struct
from datetime import UTC, datetime, timedelta
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.formats.wal import PAGE, RECORD_HEADER, header_size

RM_XACT: Final = 1
# Offsets in a record
_INFO_AT = 16
_RMGR_AT = 17
_OPERATION: Final = 0x70  # XLOG_XACT_OPMASK
# Offset of the time in the main data of COMMIT, PREPARE, ABORT, COMMIT PREPARED and ROLLBACK PREPARED
_TIME_AT: Final = {0x00: 0, 0x10: 16, 0x20: 0, 0x30: 0, 0x40: 0}
# Sizes of the headers between a record's own and its main data, by their first byte. Such records name no blocks.
_OPTIONAL_HEADERS: Final = {252: 5, 253: 3}
_DATA_HEADERS: Final = {254: 5, 255: 2}
_HEAD: Final = 64  # bytes of a record within which its time lies
_LENGTH: Final = struct.Struct("=I")
_TIME: Final = struct.Struct("=q")  # microseconds since _ZERO
_ZERO: Final = datetime(2000, 1, 1, tzinfo=UTC)


class CommitScanner:
    """Finds the last transaction that ended at or before `until`.

    The WAL must begin at a record boundary, and arrive in chunks that end at record or page boundaries.
    """

    def __init__(self, start: Lsn, segment_size: int, *, until: datetime) -> None:
        self.end = start  # of the last transaction that ended at or before the time, so far
        self.found = False  # a transaction has ended after the time, so `end` is final
        self._at = int(start)
        self._segment_size = segment_size
        self._until = (until - _ZERO) // timedelta(microseconds=1)
        # For a record that continues on the next page: its first bytes, and its remaining length
        self._head = b""
        self._left = 0

    def receive_data(self, data: bytes) -> None:
        """Scan the next bytes of WAL for the ends of transactions, stopping at the first one after the target time."""
        start = self._at
        end = self._at + len(data)
        while self._at < end and not self.found:
            page = self._at - self._at % PAGE
            first = max(self._at, page + header_size(page, self._segment_size))
            self._at = min(page + PAGE, end)
            self._scan(data[first - start : self._at - start], first)

    def _scan(self, data: bytes, start: int) -> None:
        """Look for commit, abort and prepare records in `data`, a part of one WAL page without the page header.

        The loop runs for every WAL record, so it does as little as possible.
        """
        at = self._left
        size = len(data)
        unpack = _LENGTH.unpack_from
        if at:
            self._head = (self._head + data[:_HEAD])[:_HEAD]
            if at <= size:
                self._note(self._head, start + at)
        while at + _LENGTH.size <= size:
            end = at + (unpack(data, at)[0] + 7 & ~7)
            if end == at:  # zeros after a segment switch
                break
            if end > size:
                self._head = data[at : at + _HEAD]
            elif data[at + _RMGR_AT] == RM_XACT:
                self._note(data[at : at + _HEAD], start + end)
            at = end
        self._left = max(0, at - size)

    def _note(self, head: bytes, end: int) -> None:
        offset = _TIME_AT.get(head[_INFO_AT] & _OPERATION)
        if self.found or head[_RMGR_AT] != RM_XACT or offset is None:
            return
        at = RECORD_HEADER
        while head[at] in _OPTIONAL_HEADERS:
            at += _OPTIONAL_HEADERS[head[at]]
        if _TIME.unpack_from(head, at + _DATA_HEADERS[head[at]] + offset)[0] > self._until:
            self.found = True
        else:
            self.end = Lsn(end)
