"""Decodes MySQL's binary JSON as far as is needed to tell whether two documents can be equal.

Equal documents may be stored as different bytes: an update in place leaves gaps, and a number has several types.
"""

import struct
from collections.abc import Hashable
from typing import Final

_SMALL_OBJECT, _LARGE_OBJECT, _SMALL_ARRAY, _LARGE_ARRAY, _LITERAL = range(5)
_NUMBERS: Final = {kind: struct.Struct(f"<{code}") for kind, code in enumerate("hHiIqQd", start=5)}
_STRING: Final = 12
_DECIMAL: Final = 246  # the column type of an opaque value
_DIGITS: Final = (0, 1, 1, 2, 2, 3, 3, 4, 4, 4)  # bytes for a group of so many decimal digits
_NULL: Final = (_LITERAL, 0)


def normalize_json(document: bytes) -> Hashable:
    """Return a value that is the same for equal documents."""
    return _read_value(document, document[0], 1) if document else _NULL


def _read_value(data: bytes, kind: int, at: int) -> Hashable:
    if kind <= _LARGE_ARRAY:
        return _read_container(data, kind, at)
    if kind == _LITERAL:
        return _LITERAL, data[at]
    if kind in _NUMBERS:
        return float(_NUMBERS[kind].unpack_from(data, at)[0])
    if kind == _STRING:
        return _read_bytes(data, at)
    content = _read_bytes(data, at + 1)
    return _read_decimal(content) if data[at] == _DECIMAL else content


def _read_container(data: bytes, kind: int, start: int) -> Hashable:
    """Read a count, a size, the entries of any keys, and those of the values. Offsets are relative to `start`."""
    width = 4 if kind in (_LARGE_OBJECT, _LARGE_ARRAY) else 2

    def read(at: int, size: int = width) -> int:
        return int.from_bytes(data[at : at + size], "little")

    count = read(start)
    at = start + 2 * width
    items = list[Hashable]()
    for _ in range(count if kind <= _LARGE_OBJECT else 0):
        key = start + read(at)
        items.append(data[key : key + read(at + width, 2)])
        at += width + 2
    for _ in range(count):
        inner = data[at]
        is_inline = inner == _LITERAL or (inner in _NUMBERS and _NUMBERS[inner].size <= width)
        items.append(_read_value(data, inner, at + 1 if is_inline else start + read(at + 1)))
        at += 1 + width
    return tuple(items)


def _read_bytes(data: bytes, at: int) -> bytes:
    """Read bytes that follow their length, which has seven bits in each byte."""
    size = 0
    for shift in range(0, 35, 7):
        size |= (data[at] & 0x7F) << shift
        at += 1
        if data[at - 1] < 0x80:
            break
    return data[at : at + size]


def _read_decimal(data: bytes) -> float:
    """Read a precision, a scale, and groups of nine digits. The first bit is the sign; negative groups are inverted."""
    scale = data[1]
    whole = data[0] - scale
    is_negative = data[2] < 0x80
    packed = bytearray(byte ^ (0xFF if is_negative else 0) for byte in data[2:])
    packed[0] ^= 0x80
    number = 0
    at = 0
    for digits in (whole % 9, *[9] * (whole // 9 + scale // 9), scale % 9):
        number = number * 10**digits + int.from_bytes(packed[at : at + _DIGITS[digits]], "big")
        at += _DIGITS[digits]
    return float((-number if is_negative else number) / 10**scale)
