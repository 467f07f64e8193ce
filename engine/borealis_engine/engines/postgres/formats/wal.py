"""Finds record boundaries in WAL: to send readers only complete records, and to find the WAL's end after an election.

Only page headers and record lengths are read (access/xlog_internal.h, access/xlogrecord.h, PostgreSQL 15 to 19). The
storage nodes record how many bytes of log they store; that is never derived here. Invariant: a returned end is the end
of a record whose bytes were all passed in, as PostgreSQL counts it. It is 8-byte aligned. If the record fills its page,
it is the page boundary. For a segment switch, it is the end of the segment.

The zeros after a segment switch count as its bytes. So a reader never replays a switch that an election may cut off.
"""

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.engines.postgres.formats.majors import LAYOUTS
from borealis_engine.volume.core.tail import LogEnd

PAGE: Final = 8192
MAGICS: Final = frozenset(layout.wal_magic for layout in LAYOUTS.values())
SHORT_HEADER: Final = 24  # SizeOfXLogShortPHD
LONG_HEADER: Final = 40  # SizeOfXLogLongPHD, at the start of each segment
RECORD_HEADER: Final = 24  # SizeOfXLogRecord
FIRST_IS_CONTRECORD: Final = 0x0001
RM_XLOG: Final = 0
XLOG_SWITCH: Final = 0x40
INFO_MASK: Final = 0xF0  # the part of xl_info that belongs to the resource manager

_PAGE_HEADER: Final = struct.Struct("=HHIQI")  # magic, info, tli, pageaddr, rem_len
_LENGTH: Final = struct.Struct("=I")


class WalMalformed(ValueError):
    """The bytes are not WAL that belongs at this LSN."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """A complete WAL record: its LSN range [start, end), its resource manager, and that manager's bits of xl_info."""

    start: Lsn
    end: Lsn
    rmgr: int
    info: int


class RecordScanner:
    """Tracks the end of the last complete record in a WAL stream that begins at a page boundary.

    Only the last two WAL pages and the newly received bytes are buffered. If many pages arrive together, the scan skips
    ahead to the last of them.
    """

    def __init__(self, start: Lsn, segment_size: int) -> None:
        if start % PAGE:
            raise ValueError(f"a scan begins at the start of a page, not at {format_lsn(start)}")
        self.end: Lsn = start  # end of the last complete record; before the first one, the start
        self.fed: Lsn = start  # end of the WAL that was passed in
        self._window = _ScanWindow(base=start, segment_size=segment_size)
        self._void_until = start  # end of the last segment switch that was seen; it may lie beyond `fed`

    def receive_data(self, data: bytes | memoryview) -> Lsn:
        """Add the next bytes, and return the end of the last complete record."""
        self._window.data += data
        self.fed = self._window.upto
        if self.fed >= self._void_until:
            self._advance()
        self._window.forget()
        return self.end

    def _advance(self) -> None:
        window = self._window
        boundary = max(self.end, self._void_until)
        if found := window.last_boundary(above=boundary, long=boundary < window.base):
            boundary = found
        elif boundary < window.base:
            self.end = boundary
            return  # inside a record that is longer than the bytes kept
        for record in window.records(boundary):
            if record.end > self.fed:
                self._void_until = record.end
            else:
                boundary = record.end
        self.end = boundary


def find_end(start: Lsn, tail: bytes | memoryview, segment_size: int, *, may_pad: bool = True) -> LogEnd | None:
    """Find the end of the last complete record, given the last bytes of the WAL.

    `tail` begins at `start`, which must be a page boundary.

    A segment switch may lack some of its zero padding. With `may_pad` it counts as complete, because readers of earlier
    releases may have replayed it, and `padding` is the number of missing zeros. Otherwise the end lies before it.

    Return None if `tail` is inconclusive: no record ends in it, or the only one that does may be a segment
    switch. Then call again with a `tail` that begins earlier.
    """
    if start % PAGE:
        raise ValueError(f"a tail begins at the start of a page, not at {format_lsn(start)}")
    upto = Lsn(start + len(tail))
    window = _ScanWindow(base=start, segment_size=segment_size, data=bytearray(tail))
    boundary = window.last_boundary(above=Lsn(start - 1), long=False, may_pad=may_pad)
    if boundary is None:
        return None
    for record in window.records(boundary):
        if may_pad or record.end <= upto:
            boundary = record.end
    return LogEnd(end=boundary, padding=max(0, boundary - upto))


def records(data: bytes | memoryview, start: Lsn, boundary: Lsn, segment_size: int) -> Iterator[Record]:
    """Yield the complete records of `data` from `boundary` on. `data` begins at the page boundary `start`."""
    return _ScanWindow(base=start, segment_size=segment_size, data=bytearray(data)).records(boundary)


def header_size(page: int, segment_size: int) -> int:
    """Return the size of the header of the page that begins at `page`."""
    return SHORT_HEADER if page % segment_size else LONG_HEADER


class _ScanWindow:
    """A buffer of contiguous WAL that begins at a page boundary."""

    __slots__ = ("base", "data", "segment_size")

    def __init__(self, *, base: Lsn, segment_size: int, data: bytearray | None = None) -> None:
        self.base = base
        self.segment_size = segment_size
        self.data = bytearray() if data is None else data

    @property
    def upto(self) -> Lsn:
        return Lsn(self.base + len(self.data))

    def forget(self) -> None:
        """Discard all buffered WAL pages except the last two.

        Two are kept because a segment switch record (XLOG_SWITCH) may span a page boundary.
        """
        keep = ((len(self.data) - 1) // PAGE - 1) * PAGE
        if keep > 0:
            del self.data[:keep]
            self.base = Lsn(self.base + keep)

    def last_boundary(self, *, above: Lsn, long: bool, may_pad: bool = False) -> Lsn | None:
        """Return a record boundary after the LSN `above`, from the newest buffered WAL page that has one, or None.

        `long` means that the record in progress at `above` began before the buffer, and so is too long to be a segment
        switch. With `may_pad`, the result may lie beyond the buffered data, since a switch extends to its segment's
        end.
        """
        page = Lsn(self.base + max(0, len(self.data) - 1) // PAGE * PAGE)
        while page >= self.base and page + PAGE > above:
            boundary = self._boundary_in(page, long=long and page == self.base)
            if boundary is not None and above < boundary and (may_pad or boundary <= self.upto):
                return boundary
            page = Lsn(page - PAGE)
        return None

    def records(self, boundary: Lsn) -> Iterator[Record]:
        """Yield the complete records that follow the record boundary `boundary`.

        The end of a segment switch may lie beyond the data.
        """
        while boundary < self.upto:
            record = self._record_after(boundary)
            if record is None:
                return
            yield record
            boundary = record.end

    def _boundary_in(self, page: Lsn, *, long: bool) -> Lsn | None:
        """Return the first record end at or after the start of `page`, or None if the data do not show it.

        If the page begins with the last few bytes of a record, that record may be a segment switch, which is considered
        to end at the end of its WAL segment.
        """
        header = self._header(page)
        if header is None:
            return None
        size, remaining = header
        if not size:
            return self._segment_end(page)
        if not remaining:
            return page
        end = self._skip(Lsn(page + size), remaining)
        if end > self.upto:
            return None
        return end if long or remaining >= RECORD_HEADER else self._after_short(end)

    def _after_short(self, end: Lsn) -> Lsn | None:
        """Return the true end of a WAL record that is short enough to be a segment switch.

        The record's bytes stop at `end`. If zeros follow, it was a switch, and extends to the end of its segment.
        Return None if too few of the following bytes are buffered to decide.
        """
        follows = bytes(self.data[end - self.base :][: _LENGTH.size])
        if len(follows) < _LENGTH.size:
            return None
        return end if any(follows) else self._segment_end(end)

    def _header(self, page: Lsn) -> tuple[int, int] | None:
        """Return a page's header size and the remaining length of a continued record; None if the header is cut off.

        The size is 0 for a page of zeros.
        """
        size = header_size(page, self.segment_size)
        at = page - self.base
        if at + size > len(self.data):
            return None
        magic, info, _tli, address, remaining = _PAGE_HEADER.unpack_from(self.data, at)
        if magic == 0 and address == 0 and page % self.segment_size:
            return 0, 0
        if magic not in MAGICS or address != page:
            raise WalMalformed(f"no page header at {format_lsn(page)}: magic {magic:#06x}, {format_lsn(address)}")
        return size, remaining if info & FIRST_IS_CONTRECORD else 0

    def _record_after(self, boundary: Lsn) -> Record | None:
        start = boundary
        if boundary % PAGE == 0:
            header = self._header(boundary)
            if header is None:
                return None
            if not header[0] and boundary == self.base:
                return None  # no boundary: the scan began among the zeros after a segment switch
            if not header[0]:
                raise WalMalformed(f"zeros at {format_lsn(boundary)}, where a record should begin")
            if header[1]:
                return None  # no boundary: the scan began inside a record
            start = Lsn(boundary + header[0])
        at = start - self.base
        if at + _LENGTH.size > len(self.data):
            return None
        (length,) = _LENGTH.unpack_from(self.data, at)
        if length < RECORD_HEADER:
            raise WalMalformed(f"a record of {length} bytes at {format_lsn(start)}")
        end = self._skip(start, length)
        if end > self.upto:
            return None
        kind = self._skip(start, 16, align=1)
        at = kind - self.base
        if kind % PAGE == 0:
            at += header_size(kind, self.segment_size)
        info = self.data[at] & INFO_MASK
        rmgr = self.data[at + 1]
        if rmgr == RM_XLOG and info == XLOG_SWITCH:
            end = self._segment_end(end)
        return Record(start=start, end=end, rmgr=rmgr, info=info)

    def _skip(self, start: Lsn, length: int, align: int = 8) -> Lsn:
        """Return the LSN `length` record bytes after `start`, skipping page headers. It may lie beyond the data.

        It is computed without a loop over pages, because a record may have 131,000 of them (XLogRecPtrToBytePos,
        XLogBytePosToEndRecPtr in xlog.c).
        """
        pages = self.segment_size // PAGE
        first = PAGE - LONG_HEADER
        in_segment = first + (pages - 1) * (PAGE - SHORT_HEADER)
        segment = start // self.segment_size
        page = start % self.segment_size // PAGE
        at = start % PAGE
        before = first + (page - 1) * (PAGE - SHORT_HEADER) if page else 0
        place = segment * in_segment + before + at - (SHORT_HEADER if page else LONG_HEADER) + length
        segment, place = divmod(place, in_segment)
        if place < first:
            end = place + LONG_HEADER if place else 0
        else:
            page, place = divmod(place - first, PAGE - SHORT_HEADER)
            end = PAGE + page * PAGE + (place + SHORT_HEADER if place else 0)
        return Lsn(-(-(segment * self.segment_size + end) // align) * align)

    def _segment_end(self, lsn: Lsn) -> Lsn:
        """Return the end of the segment in which the byte before `lsn` lies."""
        return Lsn(-(-lsn // self.segment_size) * self.segment_size)
