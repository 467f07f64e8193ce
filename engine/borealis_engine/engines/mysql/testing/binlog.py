"""Builds synthetic binlog files for tests that do not run mysqld."""

import struct
from pathlib import Path
from typing import Final

from borealis_engine.engines.mysql.formats import binlog

SERVER: Final = bytes(range(16))
_ROWS: Final = 30  # the type of an event with inserted rows


def event(kind: int, body: bytes) -> bytes:
    """Return an event without a checksum."""
    return binlog.EVENT_HEAD.pack(0, kind, 7, binlog.EVENT_HEAD.size + len(body), 0, 0) + body


def transaction(
    number: int, size: int = 200, *, at: int = 0, server: bytes = SERVER, has_statement: bool = False
) -> bytes:
    """Return the binlog events of the transaction with the GTID `server`:`number`, `size` bytes in all.

    `at` is the commit time in microseconds. `has_statement` flags the transaction as containing SQL text, as DDL does.
    """
    head = struct.pack("<B16sQ9xQ", has_statement, server, number, number) + at.to_bytes(7, "little")
    first = event(binlog.GTID, head + b"\xfe" + size.to_bytes(8, "little") + bytes(8))
    return first + event(_ROWS, bytes([number % 256]) * (size - len(first) - binlog.EVENT_HEAD.size))


def write_binlog(folder: Path, number: int, *events: bytes) -> int:
    """Write a file of a binlog, and return its size."""
    content = binlog.MAGIC + event(binlog.FORMAT_DESCRIPTION, bytes(100)) + b"".join(events)
    return (folder / f"binlog.{number:06}").write_bytes(content)
