"""Decodes the column values in binlog row events into the bytes that a SELECT would return (MySQL's sql/field.cc).

Values are never converted to Python dates or strings, which cannot represent zero dates or every MySQL character.
"""

import base64
import json
import struct
import time
from collections.abc import Callable
from typing import Final

from borealis_manage.errors import OperationFailed
from borealis_manage.importing.mysql.json_values import PLAIN_DOUBLES

FLOAT = 4
DOUBLE = 5
DATE = 10
YEAR = 13
VARCHAR = 15
BIT = 16
TIMESTAMP = 17
DATETIME = 18
TIME = 19
JSON = 245
DECIMAL = 246
ENUM = 247
SET = 248
BLOB = 252
STRING = 254
GEOMETRY = 255
INTEGERS: Final = {1: 1, 2: 2, 9: 3, 3: 4, 8: 8}  # bytes by type
METADATA: Final = {  # bytes in the table map, by type
    **dict.fromkeys((FLOAT, DOUBLE, TIMESTAMP, DATETIME, TIME, JSON, BLOB, GEOMETRY), 1),
    **dict.fromkeys((VARCHAR, BIT, DECIMAL, STRING), 2),
}
_DIGIT_BYTES: Final = (0, 1, 1, 2, 2, 3, 3, 4, 4, 4)
_MICROS: Final = (0, 10_000, 100, 1)  # of one unit of a fraction, by its bytes
_JSON_NUMBERS: Final = {5: "<h", 6: "<H", 7: "<i", 8: "<I", 9: "<q", 10: "<Q", 11: "<d"}
_JSON_LITERAL = 4
_JSON_STRING = 12
_JSON_DATE = 10
_JSON_TIME = 11
_JSON_MOMENTS = (7, 12)


class EventReader:
    """Reads the fields of a binlog event sequentially."""

    def __init__(self, data: bytes, at: int = 0) -> None:
        self.data = data
        self.at = at

    def take(self, size: int) -> bytes:
        """Return the next bytes."""
        self.at += size
        return self.data[self.at - size : self.at]

    def little(self, size: int) -> int:
        """Read a little-endian integer of `size` bytes."""
        return int.from_bytes(self.take(size), "little")

    def big(self, size: int) -> int:
        """Read a big-endian integer of `size` bytes."""
        return int.from_bytes(self.take(size), "big")

    def packed(self) -> int:
        """Return the next length-encoded number."""
        first = self.little(1)
        return first if first < 251 else self.little({252: 2, 253: 3, 254: 8}[first])


def read_value(reader: EventReader, kind: int, meta: bytes, *, unsigned: bool, binary: bool) -> bytes:
    """Decode the next column value, of the MySQL type `kind`, from a binlog row event.

    `meta` is the column's metadata from the table map event. `binary` marks a BINARY column, whose value is padded with
    zero bytes to its full length.
    """
    if kind in INTEGERS:
        return b"%d" % int.from_bytes(reader.take(INTEGERS[kind]), "little", signed=not unsigned)
    if kind == VARCHAR:
        return reader.take(reader.little(2 if meta[1] else 1))
    if kind in (BLOB, GEOMETRY):
        return reader.take(reader.little(meta[0]))
    if kind == STRING:
        if meta[0] in (ENUM, SET):
            return b"%d" % reader.little(meta[1])
        size = meta[1] | ((meta[0] & 0x30) ^ 0x30) << 4
        value = reader.take(reader.little(2 if size > 255 else 1))
        return value.ljust(size, b"\0") if binary else value
    if kind not in _TEXTS:
        raise OperationFailed(
            f"the binlog has a column of the old type {kind}",
            remedy="rebuild the table with ALTER TABLE FORCE",
            reason="CannotFollow",
        )
    return _TEXTS[kind](reader, meta).encode(errors="surrogateescape")


def _read_decimal(reader: EventReader, meta: bytes) -> str:
    whole = meta[0] - meta[1]
    scale = meta[1]
    groups = [whole % 9, *[9] * (whole // 9 + scale // 9), scale % 9]
    data = bytearray(reader.take(sum(_DIGIT_BYTES[digits] for digits in groups)))
    negative = not data[0] & 0x80
    data[0] ^= 0x80
    parts = EventReader(bytes(byte ^ 0xFF for byte in data) if negative else bytes(data))
    text = "".join(f"{parts.big(_DIGIT_BYTES[digits]):0{digits}}" for digits in groups if digits)
    return ("-" if negative else "") + (text[:whole].lstrip("0") or "0") + (f".{text[whole:]}" if scale else "")


def _read_packed(reader: EventReader, size: int, digits: int) -> int:
    """Return a TIME or DATETIME in MySQL's packed form: a sign, the fields, and 24 bits of microseconds."""
    extra = (digits + 1) // 2
    number = reader.big(size + extra) - (1 << 8 * (size + extra) - 1)
    fields, fraction = divmod(abs(number), 1 << 8 * extra)
    return (fields << 24 | fraction * _MICROS[extra]) * (-1 if number < 0 else 1)


def _format_time(packed: int) -> str:
    fields, micros = divmod(abs(packed), 1 << 24)
    return f"{'-' if packed < 0 else ''}{fields >> 12:02}:{fields >> 6 & 63:02}:{fields & 63:02}.{micros:06}"


def _format_datetime(packed: int) -> str:
    day, clock = divmod(packed, 1 << 41)
    year, month = divmod(day >> 5, 13)
    return f"{year:04}-{month:02}-{day & 31:02} {_format_time(clock)}"


def _read_timestamp(reader: EventReader, meta: bytes) -> str:
    seconds = reader.big(4)
    extra = (meta[0] + 1) // 2
    micros = reader.big(extra) * _MICROS[extra]
    return (
        f"{time.strftime('%Y-%m-%d %H:%M:%S', time.gmtime(seconds)) if seconds else '0000-00-00 00:00:00'}.{micros:06}"
    )


def _read_date(reader: EventReader, _: bytes) -> str:
    number = reader.little(3)
    return f"{number >> 9:04}-{number >> 5 & 15:02}-{number & 31:02}"


def _read_json(reader: EventReader, meta: bytes) -> str:
    data = reader.take(reader.little(meta[0]))
    return _format_json(data, data[0], 1) if data else "null"


def _format_json(data: bytes, kind: int, at: int) -> str:
    """Return a value of MySQL's binary JSON as text (sql-common/json_binary.h)."""
    if kind < _JSON_LITERAL:
        return _format_container(data, at, is_object=kind < 2, width=4 if kind % 2 else 2)
    if kind == _JSON_LITERAL:
        return ("null", "true", "false")[data[at]]
    if kind in _JSON_NUMBERS:
        (number,) = struct.unpack_from(_JSON_NUMBERS[kind], data, at)
        return f"{number:.17e}" if isinstance(number, float) and abs(number) >= PLAIN_DOUBLES[1] else repr(number)
    reader = EventReader(data, at if kind == _JSON_STRING else at + 1)
    size = 0
    shift = 0
    while (byte := reader.little(1)) & 0x80:
        size = size | (byte & 0x7F) << shift
        shift = shift + 7
    value = reader.take(size | byte << shift)
    return _quote_json(value) if kind == _JSON_STRING else _format_opaque(data[at], value)


def _format_container(data: bytes, start: int, *, is_object: bool, width: int) -> str:
    reader = EventReader(data, start)
    count = reader.little(width)
    _ = reader.little(width)
    places = [(start + reader.little(width), reader.little(2)) for _ in range(count if is_object else 0)]
    values = []
    for _ in range(count):
        kind = reader.little(1)
        here = reader.at
        offset = reader.little(width)
        inline = kind in (4, 5, 6) or (width == 4 and kind in (7, 8))
        values.append(_format_json(data, kind, here if inline else start + offset))
    if not is_object:
        return f"[{','.join(values)}]"
    keys = (_quote_json(data[at : at + size]) for at, size in places)
    return "{" + ",".join(f"{key}:{value}" for key, value in zip(keys, values, strict=True)) + "}"


def _format_opaque(kind: int, value: bytes) -> str:
    """Format an SQL-typed value embedded in binary JSON, such as a DECIMAL or a date, as MySQL prints it."""
    if kind == DECIMAL:
        return _read_decimal(EventReader(value, 2), value[:2])
    if kind in (_JSON_DATE, _JSON_TIME, *_JSON_MOMENTS):
        packed = int.from_bytes(value, "little", signed=True)
        text = _format_time(packed) if kind == _JSON_TIME else _format_datetime(packed)
        return json.dumps(text[:10] if kind == _JSON_DATE else text)
    return json.dumps(f"base64:type{kind}:{base64.encodebytes(value).decode().rstrip()}")


def _quote_json(text: bytes) -> str:
    return json.dumps(text.decode(errors="surrogateescape"), ensure_ascii=False)


_TEXTS: Final[dict[int, Callable[[EventReader, bytes], str]]] = {
    FLOAT: lambda reader, _: repr(struct.unpack("<f", reader.take(4))[0]),
    DOUBLE: lambda reader, _: repr(struct.unpack("<d", reader.take(8))[0]),
    YEAR: lambda reader, _: str((year := reader.little(1)) and 1900 + year),
    BIT: lambda reader, meta: str(reader.big(meta[1] + bool(meta[0]))),
    DATETIME: lambda reader, meta: _format_datetime(_read_packed(reader, 5, meta[0])),
    TIME: lambda reader, meta: _format_time(_read_packed(reader, 3, meta[0])),
    DATE: _read_date,
    TIMESTAMP: _read_timestamp,
    DECIMAL: _read_decimal,
    JSON: _read_json,
}
