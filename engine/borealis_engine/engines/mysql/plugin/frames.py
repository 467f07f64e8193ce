"""The wire format between the mysqld plugin (channel.c) and the agent. No I/O.

A frame is its size and then fields. A field is its size and then its bytes. Sizes are native 32-bit numbers.
"""

import codecs
import struct
from collections.abc import Awaitable, Callable, Iterable
from typing import Final, NamedTuple

from pymysql.charset import charset_by_name

SIZE: Final = struct.Struct("=I")
LONGEST_ANSWER: Final = 511  # bytes; mysqld cuts off the message of an error there
LONGEST_EDITS: Final = 1023  # bytes; see ANSWER_SIZE in channel.h
MOST_EDITS: Final = 200  # more cannot fit into an answer
# An answer is empty, a refusal, or begins with one of these (questions.h)
KEYLESS: Final = "\x01"  # run the statement without sql_generate_invisible_primary_key
UNLESS_TEMPORARY: Final = "\x02"  # run it unless the table is temporary whose database and name follow
SEPARATOR: Final = "\x1f"  # between these two, and after each edit
_MODES: Final = {"REAL_AS_FLOAT": 1, "ANSI_QUOTES": 1 << 2, "NO_BACKSLASH_ESCAPES": 1 << 20}
_CODECS: Final = {"binary": "utf-8", "sjis": "shift_jis", "eucjpms": "euc_jp", "ujis": "euc_jp", "koi8u": "koi8_u"}


class Edit(NamedTuple):
    """Replaces the bytes of a query from the offset `start` up to `end`."""

    start: int
    end: int
    text: bytes


def render_edits(edits: Iterable[Edit]) -> bytes:
    """Encode the reply to a question about a query's text. The query stays as it is if the edits do not all fit."""
    field = b"".join(b"%d %d %s" % edit + SEPARATOR.encode() for edit in edits)
    return _render_frame(field if len(field) <= LONGEST_EDITS else b"")


def render_answer(text: str) -> bytes:
    """Encode the reply to a request from the plugin, truncated to LONGEST_ANSWER bytes."""
    return _render_frame(text.encode(errors="replace")[:LONGEST_ANSWER].decode(errors="ignore").encode())


def _render_frame(field: bytes) -> bytes:
    return SIZE.pack(SIZE.size + len(field)) + SIZE.pack(len(field)) + field


def split_fields(content: bytes) -> list[bytes]:
    """Split a frame's content, without its size prefix, into fields. Raise ValueError if a field is truncated."""
    fields = list[bytes]()
    at = 0
    while at < len(content):
        begin = at + SIZE.size
        if begin > len(content) or (at := begin + SIZE.unpack_from(content, at)[0]) > len(content):
            raise ValueError("a field is cut off")
        fields.append(content[begin:at])
    return fields


def split_frames(data: bytes) -> tuple[list[bytes], bytes]:
    """Return the contents of the whole frames at the beginning of `data`, and the rest."""
    contents = list[bytes]()
    at = 0
    while (begin := at + SIZE.size) <= len(data):
        end = begin + SIZE.unpack_from(data, at)[0]
        if end > len(data):
            break
        contents.append(data[begin:end])
        at = end
    return contents, data[at:]


async def read_fields(read_exactly: Callable[[int], Awaitable[bytes]], longest: int) -> list[bytes]:
    """Return the fields of the next frame. Raise ValueError if it has more than `longest` bytes, or is malformed."""
    (size,) = SIZE.unpack(await read_exactly(SIZE.size))
    if size > longest:
        raise ValueError("the frame is too long")
    return split_fields(await read_exactly(size))


def decode_sql_mode(bits: int) -> str:
    """Return the comma-separated names of the `sql_mode` flags in `bits` that affect parsing."""
    return ",".join(name for name, bit in _MODES.items() if bits & bit)


def decode_query(query: bytes, charset: str, errors: str) -> str:
    """Decode a query from a MySQL character set. The few 8-bit sets that Python lacks are decoded as ASCII."""
    return query.decode(_find_codec(charset), errors)


def encode_query(text: str, charset: str) -> bytes:
    """Encode text in a MySQL character set; the inverse of a `decode_query` that had no errors."""
    return text.encode(_find_codec(charset))


def _find_codec(charset: str) -> str:
    try:
        return codecs.lookup(_CODECS.get(charset) or charset_by_name(charset).encoding).name
    except LookupError, AttributeError:
        return "ascii"
