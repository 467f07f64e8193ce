"""Encodes the strings in log protocol messages: a length in bytes, followed by UTF-8 text."""

import struct
from typing import Final

from borealis_engine.volume.proto.errors import ProtocolError

_SIZE: Final = struct.Struct(">I")


def write_text(value: str) -> bytes:
    """Return the string as a field of a frame."""
    raw = value.encode()
    return _SIZE.pack(len(raw)) + raw


def read_text(body: memoryview, at: int) -> tuple[str, int]:
    """Parse the output of `write_text` at an offset. Return the string and the offset after it."""
    (size,) = _SIZE.unpack_from(body, at)
    end = at + _SIZE.size + size
    if end > len(body):
        raise ProtocolError("a string runs beyond its frame")
    return str(body[at + _SIZE.size : end], "utf-8"), end
