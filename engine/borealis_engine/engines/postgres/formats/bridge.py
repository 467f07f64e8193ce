"""Builds filler WAL that logical decoding reads from an earlier LSN up to a major upgrade's checkpoint. No I/O.

Debezium refuses a slot whose restart_lsn is above its stored offset, and that offset lies in the old version's WAL. So
an upgraded slot keeps its restart_lsn, and its decoding reads a *bridge* instead of the old WAL: one segment switch in
each segment, and then the checkpoint with which the new version's WAL begins, called the *landing*.

The bridge exists only in a writer's pg_wal. The volume's log is unchanged, and no server replays the bridge.
"""

import struct
from typing import Final

from crc32c import crc32c

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.formats import wal
from borealis_engine.engines.postgres.formats.majors import LAYOUTS

_PAGE_HEADER: Final = struct.Struct("=HHIQI4xQII")  # XLogLongPageHeaderData
_IS_LONG: Final = 0x0002
_RECORD: Final = struct.Struct("=IIQBB2x")  # XLogRecord without its checksum
_CRC: Final = struct.Struct("=I")
_NOOP: Final = 0x20  # XLOG_NOOP
_FIRST_TIMELINE: Final = 1  # the timelines of pages must not decrease


def find_bridge_start(lsn: Lsn, segment_size: int) -> Lsn:
    """Return the LSN just after the header of the WAL segment that contains `lsn`.

    After a major upgrade, logical slots read filler segments (the bridge) in place of the old version's WAL. Each
    filler segment contains a single record, which begins at this LSN.
    """
    return Lsn(lsn - lsn % segment_size + wal.LONG_HEADER)


def render_bridge_page(start: Lsn, *, major: int, segment_size: int) -> bytes:
    """Return the first page of a filler WAL segment at `start`, which contains only a segment switch record.

    After a major upgrade, logical slots read such segments in place of the old version's WAL.
    """
    magic = LAYOUTS[major].wal_magic
    header = _PAGE_HEADER.pack(magic, _IS_LONG, _FIRST_TIMELINE, start, 0, 0, segment_size, wal.PAGE)
    switch = _render_record(wal.XLOG_SWITCH, previous=start - segment_size + wal.LONG_HEADER)
    return (header + switch).ljust(wal.PAGE, b"\0")


def begins_segment(page: bytes, start: Lsn) -> bool:
    """Return whether `page` is the first WAL page of the segment at the LSN `start`, according to its xlp_pageaddr.

    The result is False for a recycled or preallocated segment file that has not been written yet.
    """
    return len(page) == wal.PAGE and _PAGE_HEADER.unpack_from(page)[3] == start


def link_landing(page: bytes) -> bytes:
    """Rewrite the WAL page with a major upgrade's checkpoint, so that logical decoding accepts that record.

    Decoding arrives from filler segments that stand in for the old version's WAL, and requires an unbroken xl_prev
    chain. In the volume's WAL, the checkpoint is the tail of a larger record and has no xl_prev (see checkpoint.py).
    The returned start of the page has a separate no-op record before the checkpoint, and both have a valid xl_prev.
    """
    magic, _, timeline, start, _, identifier, segment_size, _ = _PAGE_HEADER.unpack_from(page)
    header = _PAGE_HEADER.pack(magic, _IS_LONG, timeline, start, 0, identifier, segment_size, wal.PAGE)
    filler = _render_record(_NOOP, previous=start - segment_size + wal.LONG_HEADER)
    landing = len(header) + len(filler)
    length, _, _, info, _ = _RECORD.unpack_from(page, landing)
    body = page[landing + wal.RECORD_HEADER : landing + length]
    return header + filler + _render_record(info, previous=start + wal.LONG_HEADER, body=body)


def _render_record(info: int, *, previous: int, body: bytes = b"") -> bytes:
    header = _RECORD.pack(wal.RECORD_HEADER + len(body), 0, previous, info, wal.RM_XLOG)
    return header + _CRC.pack(crc32c(body + header)) + body
