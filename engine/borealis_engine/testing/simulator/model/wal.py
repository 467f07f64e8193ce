"""Generates and parses the simulator's fake WAL, including long records and segment switches padded with zeros.

A record's bytes depend on its epoch and LSN. Two leaders therefore never write the same bytes, and the invariant checks
notice if their logs get mixed up.
"""

import struct
from random import Random
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.testing.simulator.model.violation import require
from borealis_engine.volume.core.tail import LogEnd

SEGMENT: Final = 1024  # bytes
BASE: Final = Lsn(1024 * 1024)  # where the log of every simulated volume begins
_HEAD: Final = struct.Struct(">2sBHI")  # magic, is switch, length of the whole record, epoch
_MAGIC: Final = b"R!"
TELLING: Final = _HEAD.size  # how many bytes of a record identify its epoch


def record(epoch: int, lsn: int, size: int, *, switch: bool = False) -> bytes:
    """Return a fake WAL record for the position `lsn`. It has `size` bytes, but no fewer than its header needs.

    With `switch`, it is a segment switch record, followed by zeros up to the end of the segment.
    """
    size = max(size, _HEAD.size)
    body = (b"%x.%x/" % (epoch, lsn)) * (size // 4 + 1)
    raw = _HEAD.pack(_MAGIC, switch, size, epoch) + body[: size - _HEAD.size]
    return raw + bytes(-(lsn + size) % SEGMENT) if switch else raw


def write(random: Random, epoch: int, lsn: int, count: int) -> bytes:
    """Return `count` random records from `lsn` on."""
    out = b""
    for _ in range(count):
        long = random.random() < 0.1
        size = random.randint(500, 2500) if long else random.randint(_HEAD.size, 120)
        out += record(epoch, lsn + len(out), size, switch=random.random() < 0.05)
    return out


def ends(start: int, log: bytes | bytearray | memoryview) -> list[int]:
    """Return the end LSN of each complete record in `log`, which begins at the record boundary `start`.

    A segment switch ends where its segment does, even if not all zeros are there.
    """
    found: list[int] = []
    at = 0
    while at + _HEAD.size <= len(log):
        magic, switch, size, _ = _HEAD.unpack_from(log, at)
        require(magic == _MAGIC, "a log is whole records, one behind the other", start + at)
        if at + size > len(log):
            break
        at += size
        if switch:
            at += -(start + at) % SEGMENT
        found.append(start + at)
    return found


def scan(start: Lsn, tail: bytes, *, may_pad: bool = True) -> LogEnd | None:
    """Find the end of the last complete record in `tail`, the log from `start` on. This implements `core.tail.Scan`.

    The tail may begin inside a record. Records are found by a marker that occurs only at their start. With `may_pad`, a
    segment switch record counts as complete even if some of its zero padding is missing.
    """
    first = tail.find(_MAGIC)
    found = ends(start + first, tail[first:]) if first >= 0 else []
    if found and not may_pad and found[-1] > start + len(tail):
        found.pop()
    if not found:
        return None
    return LogEnd(end=Lsn(found[-1]), padding=max(0, found[-1] - start - len(tail)))
