"""The format of the volume's log for MySQL: records in pages, so that parsing can start at any page boundary.

A plain binlog can only be parsed from its beginning.

    page header      8 bytes: PAGE_MARK in the top byte, and below it the remaining length of a continued record
    record header    8 bytes: the kind in the top byte, and below it the size of the body, which is never empty

Numbers are little-endian. Records follow each other without gaps, and a page header can interrupt them at any byte.
"""

from collections.abc import Iterator
from enum import IntEnum
from typing import Final, NamedTuple

from borealis_engine.contract.volume import Lsn, format_lsn

PAGE: Final = 32 << 10
HEAD: Final = 8  # size of a page header and of a record header
PAGE_MARK: Final = 0xB1
_SIZE_BITS: Final = 56


class Kind(IntEnum):
    """The type of a record in a MySQL volume's log.

    Types numbered SKIPPABLE or higher are optional: an older Borealis release that does not know one ignores it.
    """

    TRANSACTION = 1  # the binlog events of one transaction, starting with the GTID event
    ORIGIN = 2  # the first record of a volume or of a backtrack; replay never crosses it
    PADDING = 0x80
    CHECK = 0x81  # the writer has taken a snapshot here; see `log.comparison`
    CHECKSUMS = 0x82  # the table checksums that the writer computed in that snapshot
    PROOF = 0x83  # digests of the definitions that tables have here; see `log.proofs`


SKIPPABLE: Final = 0x80
UNKNOWN: Final = 0  # the kind of a record that begins before the parser's start position


class LogMalformed(ValueError):
    """The bytes are not a valid log of a MySQL volume."""


class RecordPart(NamedTuple):
    """A fragment of the body of one log record."""

    kind: int
    first: bool  # this is the first fragment of the body
    data: memoryview
    end: Lsn | None  # the record's end LSN if this is the last fragment, otherwise None


class Framer:
    """Frames records into log pages. A record may be added in fragments. The caller consumes the output from `out`."""

    def __init__(self, start: Lsn) -> None:
        self.end = start  # the end of the output so far
        self.out = bytearray()
        self.left = 0  # remaining bytes of the current record
        self._begun_at = start  # the start of the current record

    @property
    def whole(self) -> Lsn:
        """Return the end of the last complete record."""
        return self._begun_at if self.left else self.end

    def begin(self, kind: Kind, size: int) -> None:
        """Begin a record whose body has `size` bytes. The previous record must be complete."""
        assert not self.left
        assert size > 0
        self._begun_at = self.end
        self._enter_page()
        self.left = HEAD + size
        self.add((kind << _SIZE_BITS | size).to_bytes(HEAD, "little"))

    def add(self, data: bytes | memoryview) -> None:
        """Add the next bytes of the record."""
        at = 0
        while at < len(data):
            self._enter_page()
            part = data[at : at + PAGE - self.end % PAGE]
            self.out += part
            at += len(part)
            self.left -= len(part)
            self.end = Lsn(self.end + len(part))

    def add_record(self, kind: Kind, body: bytes) -> None:
        """Add a whole record."""
        self.begin(kind, len(body))
        self.add(body)

    def _enter_page(self) -> None:
        if self.end % PAGE == 0:
            self.out += (PAGE_MARK << _SIZE_BITS | self.left).to_bytes(HEAD, "little")
            self.end = Lsn(self.end + HEAD)


class RecordParser:
    """Splits a contiguous stream of log into records. `start` must be a page boundary or the end of a record."""

    def __init__(self, start: Lsn) -> None:
        self.fed = self._start = start
        self.end: Lsn | None = start if start % PAGE else None  # the last record boundary; None until one is known
        # The parts of the current page header and record header received so far
        self._page_head = b""
        self._record_head = b""
        # The state of the current record
        self._kind = UNKNOWN
        self._first = False
        self._left = 0

    def receive_data(self, data: bytes) -> Lsn:
        """Scan the next bytes. Return the end of the last complete record, or `start` if there is none yet."""
        for _ in self.parse(data):
            pass
        return self._start if self.end is None else self.end

    def parse(self, data: bytes) -> Iterator[RecordPart]:
        """Yield the fragments of record bodies in `data`. Raise LogMalformed for an invalid page or record header."""
        view = memoryview(data)
        at = 0
        while at < len(view):
            in_page = self.fed % PAGE
            wanted = HEAD - in_page if in_page < HEAD else self._left or HEAD - len(self._record_head)
            part = view[at : at + min(wanted, PAGE - in_page)]
            at = at + len(part)
            self.fed = Lsn(self.fed + len(part))
            if in_page < HEAD:
                self._read_page_head(part)
            elif not self._left:
                self._read_record_head(part)
            else:
                first, self._first = self._first, False
                self._left -= len(part)
                self.end = self.end if self._left else self.fed
                yield RecordPart(self._kind, first, part, None if self._left else self.fed)

    def _read_page_head(self, part: memoryview) -> None:
        self._page_head += part
        if len(self._page_head) < HEAD:
            return
        mark, left = _split(self._page_head)
        self._page_head = b""
        is_first = self.fed == self._start + HEAD
        if mark != PAGE_MARK or not (is_first or self._record_head or left == self._left):
            raise LogMalformed(f"the page at {format_lsn(Lsn(self.fed - HEAD))} does not continue the log")
        if is_first:
            self._left = left
            self.end = None if left else self._start

    def _read_record_head(self, part: memoryview) -> None:
        self._record_head += part
        if len(self._record_head) < HEAD:
            return
        self._kind, self._left = _split(self._record_head)
        self._record_head = b""
        self._first = True
        if not self._kind or not self._left:
            raise LogMalformed(f"no record begins before {format_lsn(self.fed)}")


def _split(head: bytes) -> tuple[int, int]:
    return divmod(int.from_bytes(head, "little"), 1 << _SIZE_BITS)
