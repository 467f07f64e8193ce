"""Builds a binlog file from the transactions in the volume's log. No I/O.

A file begins with its *head*: a format description, and the GTIDs of all earlier files. mysqld needs only the heads to
choose the file from which a consumer reads.
"""

import struct
import zlib
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.formats.binlog import (
    CHECKSUM,
    EVENT_HEAD,
    FIRST_EVENT,
    GTID_BYTES,
    MAGIC,
    PREVIOUS_GTIDS,
    Gtid,
    parse_gtid,
    render_event,
)
from borealis_engine.engines.mysql.formats.gtid_set import GtidSet
from borealis_engine.engines.mysql.formats.records import Kind, LogMalformed, RecordParser

_IGNORABLE: Final = 0x80  # a flag of the Previous_gtids event
_CLOCK: Final = struct.Struct("<QQ")  # in a GTID event: last_committed and sequence_number
_CLOCK_AT: Final = 45
_POSITION: Final = struct.Struct("<I")
_POSITION_AT: Final = 13


def render_head(description: bytes, previous: GtidSet) -> bytes:
    """Return the header of a binlog file: magic number, format description event and Previous_gtids event."""
    writer = _EventWriter(MAGIC)
    writer.add(description + render_event(PREVIOUS_GTIDS, previous.encode(), _IGNORABLE))
    return bytes(writer.out)


def measure_head(beginning: bytes) -> int:
    """Return the size of a binlog file's header, up to the end of Previous_gtids, given the file's first kilobyte."""
    second = FIRST_EVENT + EVENT_HEAD.unpack_from(beginning, FIRST_EVENT)[3]
    return int(second + EVENT_HEAD.unpack_from(beginning, second)[3])


def parse_previous(head: bytes) -> GtidSet:
    """Return the Previous_gtids set from the header of a binlog file: the GTIDs of all earlier files."""
    second = FIRST_EVENT + EVENT_HEAD.unpack_from(head, FIRST_EVENT)[3]
    return GtidSet.decode(head[second + EVENT_HEAD.size : -CHECKSUM])


class _EventWriter:
    """Copies events to a new file, rewriting their positions and checksums. The input may be split anywhere."""

    def __init__(self, head: bytes) -> None:
        self.out = bytearray(head)
        self._position = len(head)  # file offset of the end of the current event
        self._head = bytearray()  # the part of the next event's header received so far
        self._left = 0  # remaining bytes of the current event, including its checksum
        self._crc = 0

    def add(self, data: bytes | memoryview) -> None:
        view = memoryview(data)
        at = 0
        while at < len(view):
            if self._left:
                part = view[at : at + self._left]
                body = part[: max(0, self._left - CHECKSUM)]
                self.out += body
                self._crc = zlib.crc32(body, self._crc)
                self._left -= len(part)
                self.out += b"" if self._left else self._crc.to_bytes(CHECKSUM, "little")
            else:
                part = view[at : at + EVENT_HEAD.size - len(self._head)]
                self._head += part
                self._begin_event()
            at += len(part)

    def _begin_event(self) -> None:
        if len(head := self._head) == EVENT_HEAD.size:
            size = EVENT_HEAD.unpack(head)[3]
            self._position = self._position + size
            self._left = size - len(head)
            self._head = bytearray()
            _POSITION.pack_into(head, _POSITION_AT, self._position % (1 << 32))
            self.out += head
            self._crc = zlib.crc32(head)


class FileBuilder:
    """Builds one binlog file from the volume's log, given its header and the header of the next file.

    Invariant: a complete file contains exactly the difference between the Previous_gtids sets of the two headers.
    """

    def __init__(self, head: bytes, next_head: bytes, start: Lsn) -> None:
        """Start rebuilding the binlog file that has the header `head`, and precedes the file with `next_head`.

        The volume's log is read from `start`, a record boundary at or before the file's first transaction.
        """
        self._before = parse_previous(head)
        self._after = parse_previous(next_head)
        self._missing = len(self._after) - len(self._before)
        self._parser = RecordParser(start)
        self._writer = _EventWriter(head)
        self._first: bytearray | None = None  # the start of a transaction, buffered until its GTID can be parsed
        self._belongs = False
        self._last: Gtid | None = None
        self._count = self._shift = self._barrier = 0  # see `_renumber`

    @property
    def is_complete(self) -> bool:
        """Whether the binlog file that is being rebuilt has received all of its transactions."""
        return self._missing <= 0

    def receive_data(self, data: bytes) -> None:
        """Add the next bytes of the log. Raise LogMalformed if it lacks a transaction of the file."""
        if self.is_complete:  # the parser has stopped in the middle of earlier bytes
            return
        for part in self._parser.parse(data):
            if self.is_complete:
                return
            if part.kind != Kind.TRANSACTION:
                continue
            if part.first:
                self._first = bytearray()
            if self._first is not None:
                self._first += part.data
                if len(self._first) >= GTID_BYTES or part.end is not None:
                    self._begin(self._first)
            elif self._belongs:
                self._writer.add(part.data)
            self._missing -= self._belongs and part.end is not None

    def data_to_write(self) -> bytearray:
        """Return the bytes of the file that were built since the last call."""
        data, self._writer.out = self._writer.out, bytearray()
        return data

    def _begin(self, events: bytearray) -> None:
        gtid = parse_gtid(bytes(events[:GTID_BYTES]))
        self._first = None
        self._belongs = gtid not in self._before
        if not self._belongs:
            return
        if gtid not in self._after:
            raise LogMalformed(f"{self._missing} transactions are missing before {gtid}")
        self._renumber(gtid, events)
        self._writer.add(memoryview(events))

    def _renumber(self, gtid: Gtid, events: bytearray) -> None:
        """Rewrite a GTID event's `sequence_number` and `last_committed` to count from 1 in the rebuilt binlog file.

        Replicas that apply transactions in parallel require that numbering. The original numbers do not fit, because
        they restart in each of the writer's own binlog files.
        """
        last, self._last = self._last, gtid
        self._count += 1
        if last is None or (gtid.server, gtid.sequence) != (last.server, last.sequence + 1):
            self._shift = self._count - gtid.sequence
            self._barrier = self._count - 1
        depends_on, _ = _CLOCK.unpack_from(events, _CLOCK_AT)
        _CLOCK.pack_into(events, _CLOCK_AT, max(depends_on + self._shift, self._barrier), self._count)
