"""Keeps a replica from enforcing foreign keys again, where the binlog already has the rows that a cascade has changed.

MySQL 9.7 enforces foreign keys in its SQL layer, and marks such row events. Its applier repeats the enforcement, not
always with the source's result: a REPLACE that keeps a referenced key leaves the child rows alone, but is logged as a
DELETE and an INSERT. The applier would delete those rows, or stop.

Invariant: only the flags and checksums of marked events change. The cascades of InnoDB itself, as in 8.4, are not
logged, so their events stay as they are.
"""

import zlib
from typing import Final

from borealis_engine.engines.mysql.formats.binlog import CHECKSUM, EVENT_HEAD
from borealis_engine.engines.mysql.formats.row_events import FLAGS_AT, RowChange

NO_FOREIGN_KEY_CHECKS: Final = 2
CASCADES_LOGGED: Final = 16  # USE_SQL_FOREIGN_KEY_F (rows_event.h)
_ROW_EVENTS: Final = frozenset(RowChange)


class CascadeSuppressor:
    """Transforms a stream of events of any size, and holds back at most the head or the checksum of one."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._left = 0  # bytes of the current event that have yet to be passed on
        self._checksum: int | None = None  # of those that were, if the event is changed

    def transform(self, data: bytes | memoryview) -> bytes:
        """Return what to send in place of the stream's next bytes."""
        buffer = self._buffer
        buffer += data
        out = bytearray()
        while buffer and (self._left or self._begin_event()):
            size = min(self._left, len(buffer))
            if self._checksum is None:
                out += buffer[:size]
            elif self._left > CHECKSUM:
                size = min(size, self._left - CHECKSUM)
                self._checksum = zlib.crc32(buffer[:size], self._checksum)
                out += buffer[:size]
            elif size == CHECKSUM:
                out += self._checksum.to_bytes(CHECKSUM, "little")
            else:
                break
            self._left -= size
            del buffer[:size]
        return bytes(out)

    def _begin_event(self) -> bool:
        """Read and adjust the head of the next event. Return False if it has not arrived yet."""
        buffer = self._buffer
        if len(buffer) < EVENT_HEAD.size:
            return False
        _, kind, _, size, _, _ = EVENT_HEAD.unpack_from(buffer)
        self._checksum = None
        if kind in _ROW_EVENTS:
            if len(buffer) <= FLAGS_AT:
                return False
            if buffer[FLAGS_AT] & CASCADES_LOGGED:
                buffer[FLAGS_AT] |= NO_FOREIGN_KEY_CHECKS
                self._checksum = 0
        self._left = size
        return True
