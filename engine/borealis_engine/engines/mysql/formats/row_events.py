"""Splits a binlog transaction into events, and its row events into single rows. Column values are not decoded."""

import struct
import zlib
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final, NamedTuple, Self

from borealis_engine.engines.mysql.formats.binlog import CHECKSUM, EVENT_HEAD, read_packed

QUERY = 2
XID = 16
TABLE_MAP = 19
ROWS_QUERY = 29
XA_PREPARE = 38
REORDERING: Final = b"SAVEPOINT `borealis reordering`"  # ends a transaction that has inserted all that it has deleted
_QUERY: Final = struct.Struct("<19x8xBxxH")  # sizes of the database's name and of the status variables
_XA_PREPARE: Final = struct.Struct("<19x?iII")  # one phase, format, sizes of the two parts of the id
_ROWS: Final = struct.Struct("<19x6sHH")  # table ID, flags, size of the extra data including this size field
FLAGS_AT: Final = EVENT_HEAD.size + 6  # the offset of a row event's flags
_ENDS_STATEMENT: Final = 1
# Column type (field_types.h) -> size of a value in bytes; for temporal types, without the fractional seconds
_FIXED: Final = {1: 1, 2: 2, 3: 4, 8: 8, 9: 3, 10: 3, 13: 1, 14: 3}
_TEMPORAL: Final = {17: 4, 18: 5, 19: 3}
_FLOATS = (4, 5)
_JSON = 245
_BLOBS = (242, _JSON, 252, 255)
_VARCHAR = 15
_BIT = 16
_DECIMAL = 246
_ENUM = 247
_SET = 248
_STRING = 254
_DIGITS: Final = (0, 1, 1, 2, 2, 3, 3, 4, 4)  # bytes for the decimal digits left over after the groups of nine


class RowChange(IntEnum):
    """The type of a row event."""

    INSERT = 30
    UPDATE = 31
    DELETE = 32


class RowsUnreadable(ValueError):
    """A row event cannot be split into rows: a column has an unknown type, or a row exceeds the event."""


class ValueSize(NamedTuple):
    """The storage size of a column value: `size` bytes, or a length prefix of `size` bytes followed by the data."""

    size: int
    is_prefix: bool = False
    is_blob: bool = False  # also TEXT, JSON, a geometry or a vector
    is_json: bool = False

    def measure(self, images: bytes, at: int) -> int:
        """Return the number of bytes of the value that begins at offset `at`."""
        return self.size + (int.from_bytes(images[at : at + self.size], "little") if self.is_prefix else 0)


@dataclass(frozen=True, slots=True)
class TableMap:
    """The event that describes a table to the row events of one statement."""

    event: bytes

    @property
    def id(self) -> bytes:
        """The table ID, by which row events refer to the table."""
        return self.event[EVENT_HEAD.size : EVENT_HEAD.size + 6]

    @property
    def name(self) -> tuple[str, str]:
        """The database name and the table name."""
        return self._read_names()[:2]

    def read_columns(self) -> list[ValueSize]:
        """Return the storage size of each column. Raise RowsUnreadable for an unknown column type."""
        count, at = read_packed(self.event, self._read_names()[2])
        details = iter(self.event[read_packed(self.event, at + count)[1] :])
        return [_read_column(kind, details) for kind in self.event[at : at + count]]

    def _read_names(self) -> tuple[str, str, int]:
        event = self.event
        first = EVENT_HEAD.size + 8
        second = first + event[first] + 2
        end = second + event[second] + 2
        return event[first + 1 : second - 1].decode(), event[second + 1 : end - 1].decode(), end


@dataclass(frozen=True, slots=True, kw_only=True)
class Rows:
    """A row event. An UPDATE has two bitmaps of columns, and two images of each row: before and after."""

    change: RowChange
    head: bytes  # the event up to and including the column count
    bitmaps: tuple[bytes, ...]
    images: bytes

    @classmethod
    def parse(cls, event: bytes) -> Self:
        """Parse an event whose type is a `RowChange`."""
        change = RowChange(event[4])
        count, at = read_packed(event, _ROWS.size + _ROWS.unpack_from(event)[2] - 2)
        size = (count + 7) // 8
        bitmaps = tuple(event[at + n * size : at + (n + 1) * size] for n in range(1 + (change is RowChange.UPDATE)))
        return cls(change=change, head=event[:at], bitmaps=bitmaps, images=event[at + size * len(bitmaps) : -CHECKSUM])

    @property
    def table_id(self) -> bytes:
        """The `TableMap.id` of the table that this event changes."""
        return bytes(_ROWS.unpack_from(self.head)[0])

    @property
    def ends_statement(self) -> bool:
        """Whether this is the last row event of its statement."""
        return bool(self.head[FLAGS_AT] & _ENDS_STATEMENT)

    def list_images(self, columns: Sequence[ValueSize]) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield the offset of each row of an UPDATE or a DELETE, its before image, and its after image, if any."""
        at = 0
        while at < len(self.images):
            start = at
            at = middle = _skip_image(self.images, at, self.bitmaps[0], columns)
            for bitmap in self.bitmaps[1:]:
                at = _skip_image(self.images, at, bitmap, columns)
            yield start, self.images[start:middle], self.images[middle:at]

    def split(self, columns: Sequence[ValueSize]) -> Iterator[Self]:
        """Yield an event for each row."""
        at = 0
        while at < len(self.images):
            start = at
            for bitmap in self.bitmaps:
                at = _skip_image(self.images, at, bitmap, columns)
            yield replace(self, images=self.images[start:at])

    def as_counterpart(self, columns: Sequence[ValueSize]) -> Self:
        """Convert a single-row UPDATE into an INSERT of the resulting row, or a single-row INSERT into an UPDATE.

        The UPDATE has the inserted row as both its before image and its after image.
        """
        if self.change is RowChange.INSERT:
            return replace(self, change=RowChange.UPDATE, bitmaps=self.bitmaps * 2, images=self.images * 2)
        after = self.images[_skip_image(self.images, 0, self.bitmaps[0], columns) :]
        return replace(self, change=RowChange.INSERT, bitmaps=self.bitmaps[1:], images=after)

    def matching_without(self, columns: Sequence[ValueSize], omitted: Collection[int]) -> Self:
        """Return a single-row UPDATE or DELETE whose before image lacks the columns with the indexes `omitted`."""
        bitmap = self.bitmaps[0]
        at = _skip_image(self.images, 0, bitmap, columns)
        kept = {number: value for number, value in list_values(self.images, bitmap, columns) if number not in omitted}
        nulls = sum(1 << place for place, value in enumerate(kept.values()) if value is None)
        before = nulls.to_bytes((len(kept) + 7) // 8, "little") + b"".join(filter(None, kept.values()))
        bitmap = sum(1 << number for number in kept).to_bytes(len(bitmap), "little")
        return replace(self, bitmaps=(bitmap, *self.bitmaps[1:]), images=before + self.images[at:])

    def render(self, *, ends_statement: bool = True) -> bytes:
        """Serialize the event."""
        event = bytearray(self.head + b"".join(self.bitmaps) + self.images)
        time, _, server, _, position, flags = EVENT_HEAD.unpack_from(event)
        EVENT_HEAD.pack_into(event, 0, time, self.change, server, len(event) + CHECKSUM, position, flags)
        event[FLAGS_AT] = event[FLAGS_AT] & ~_ENDS_STATEMENT | ends_statement
        return bytes(event) + zlib.crc32(event).to_bytes(CHECKSUM, "little")


class EventSplitter:
    """Splits a stream of transaction bytes into binlog events."""

    def __init__(self) -> None:
        self._rest = bytearray()

    def receive_data(self, data: bytes | memoryview) -> Iterator[bytes]:
        """Buffer `data`, and yield the events that are now complete."""
        rest = self._rest
        rest += data
        while len(rest) >= EVENT_HEAD.size and len(rest) >= (size := EVENT_HEAD.unpack_from(rest)[3]):
            event = bytes(rest[:size])
            del rest[:size]
            yield event


def read_statement(event: bytes) -> bytes:
    """Return the text of a QUERY event, or the statement that has the effect of an XID or XA_PREPARE event."""
    if event[4] == XID:
        return b"COMMIT"
    if event[4] == XA_PREPARE:
        is_final, form, first, second = _XA_PREPARE.unpack_from(event)
        parts = event[_XA_PREPARE.size :][: first + second]
        xid = f"X'{parts[:first].hex()}', X'{parts[first:].hex()}', {form}"
        return (f"XA COMMIT {xid} ONE PHASE" if is_final else f"XA PREPARE {xid}").encode()
    database, variables = _QUERY.unpack_from(event)
    return event[_QUERY.size + variables + database + 1 : -CHECKSUM]


def list_values(image: bytes, bitmap: bytes, columns: Sequence[ValueSize]) -> Iterator[tuple[int, bytes | None]]:
    """Yield the index and the stored bytes of each column in a row image. None stands for NULL."""
    present = [number for number in range(len(columns)) if bitmap[number // 8] >> number % 8 & 1]
    at = (len(present) + 7) // 8
    nulls = int.from_bytes(image[:at], "little")
    for place, number in enumerate(present):
        if nulls >> place & 1:
            yield number, None
        else:
            size = columns[number].measure(image, at)
            yield number, image[at : at + size]
            at += size


def _read_column(kind: int, details: Iterator[int]) -> ValueSize:
    if kind in _FIXED:
        return ValueSize(_FIXED[kind])
    if kind in _TEMPORAL:
        return ValueSize(_TEMPORAL[kind] + (next(details) + 1) // 2)
    if kind in _FLOATS:
        return ValueSize(next(details))
    if kind in _BLOBS:
        return ValueSize(next(details), is_prefix=True, is_blob=True, is_json=kind == _JSON)
    if kind not in (_VARCHAR, _BIT, _DECIMAL, _STRING):
        raise RowsUnreadable(f"a column has the type {kind}")
    return _read_sized_column(kind, next(details), next(details))


def _read_sized_column(kind: int, first: int, second: int) -> ValueSize:
    if kind == _BIT:
        return ValueSize(second + bool(first))
    if kind == _DECIMAL:
        return ValueSize(sum(digits // 9 * 4 + _DIGITS[digits % 9] for digits in (first - second, second)))
    if kind == _STRING and first in (_ENUM, _SET):
        return ValueSize(second)
    is_long = second > 0 if kind == _VARCHAR else first & 0x30 != 0x30  # a value may have more than 255 bytes
    return ValueSize(1 + is_long, is_prefix=True)


def _skip_image(images: bytes, at: int, bitmap: bytes, columns: Sequence[ValueSize]) -> int:
    """Return the end offset of the row image that begins at `at`."""
    bits = int.from_bytes(bitmap, "little")
    present = [column for number, column in enumerate(columns) if bits >> number & 1]
    start, at = at, at + (len(present) + 7) // 8
    nulls = int.from_bytes(images[start:at], "little")
    for number, column in enumerate(present):
        if not nulls >> number & 1:
            at += column.measure(images, at)
    if at > len(images):
        raise RowsUnreadable("a row is longer than its event")
    return at
