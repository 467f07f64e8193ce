"""Moves a data directory's shutdown checkpoint to another LSN and timeline.

A cleanly shut down directory needs no other WAL record, so its WAL can continue anywhere above the LSNs of its pages.
`pg_resetwal` does the same, but only at the start of a segment, and never to a lower timeline.

If pages have higher LSNs than the end of the log, the checkpoint is the tail of a larger no-op record that spans the
gap. The volume sees one record, which is durable as a whole or not at all. PostgreSQL begins to read at the checkpoint,
and never sees the record around it.

Invariant: the checkpoint record has no xl_prev. PostgreSQL accepts that only in the record at which replay begins
(ValidXLogRecordHeader, access/xlogreader.c). So a standby with older data files cannot replay past the checkpoint.
"""

import struct
from dataclasses import dataclass
from typing import Final

from crc32c import crc32c

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres.formats import wal
from borealis_engine.engines.postgres.formats.majors import CONTROL_LAYOUTS, LAYOUTS, MajorLayout

# The start of pg_control (catalog/pg_control.h): system identifier, versions, state, time and checkpoint LSN.
# A copy of the checkpoint follows, which begins with its redo LSN, its timeline, and the previous timeline.
_CONTROL: Final = struct.Struct("=Q8sI12sQQII")
_VERSION: Final = struct.Struct("=8xI")  # PG_CONTROL_VERSION
_CHECKPOINT_AT: Final = 40
_SHUT_DOWN: Final = 1  # DB_SHUTDOWNED
_LONGEST: Final = 512  # PG_CONTROL_MAX_SAFE_SIZE
_RECORD: Final = struct.Struct("=I12xB3x")  # length; no transaction, no predecessor; the kind of record in RM_XLOG
_SHUTDOWN = 0x00  # XLOG_CHECKPOINT_SHUTDOWN
_NOOP = 0x20  # XLOG_NOOP
_MAIN_DATA: Final = 255  # XLR_BLOCK_ID_DATA_SHORT
_PAGE_HEADER: Final = struct.Struct("=HHIQI4xQII")  # XLogLongPageHeaderData; the short one is its beginning
_IS_LONG: Final = 0x0002
_CRC: Final = struct.Struct("=I")
# The writer's limits in pg_control, which a standby compares with its own (CheckRequiredParameterValues, xlog.c)
LOGGED_LIMITS: Final = (
    "max_connections",
    "max_worker_processes",
    "max_wal_senders",
    "max_prepared_transactions",
    "max_locks_per_transaction",
)
_NEXT_XID: Final = struct.Struct("=Q")
_LIMITS: Final = struct.Struct("=5i")


class ControlMalformed(ValueError):
    """The bytes are not the pg_control of a directory that was shut down."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MovedCheckpoint:
    """A rewritten pg_control, and the WAL that contains its relocated checkpoint record."""

    control: bytes
    log: bytes  # one record, with the headers of the pages that it opens
    redo: Lsn  # start of the record
    end: Lsn


def find_checkpoint(control: bytes) -> Lsn:
    """Return the shutdown checkpoint's LSN, which no page exceeds. Raise ControlMalformed after an unclean shutdown."""
    _, _, state, _, place, redo, _, _ = _CONTROL.unpack_from(control)
    if state != _SHUT_DOWN or place != redo:
        raise ControlMalformed("PostgreSQL did not shut down cleanly")
    return Lsn(place)


def find_redo(control: bytes) -> Lsn:
    """Return the redo point of the last checkpoint or restartpoint."""
    return Lsn(_CONTROL.unpack_from(control)[5])


def find_timeline(control: bytes) -> int:
    """Return the timeline of the last checkpoint or restartpoint."""
    return int(_CONTROL.unpack_from(control)[6])


def find_next_xid(control: bytes) -> int:
    """Return the next transaction ID (nextXid) of the checkpoint in pg_control.

    Transactions with this ID or a later one have written no WAL before the checkpoint's redo point.
    """
    return int(_NEXT_XID.unpack_from(control, _find_layout(control).next_xid_at)[0]) & 0xFFFFFFFF


def find_limits(control: bytes) -> dict[str, int]:
    """Return the writer's settings that pg_control records, such as max_connections, which a standby must match."""
    return dict(zip(LOGGED_LIMITS, _LIMITS.unpack_from(control, _find_layout(control).limits_at), strict=True))


def find_landing(lowest: Lsn, segment_size: int) -> Lsn:
    """Return the LSN at which to place a relocated checkpoint record so that it lies above `lowest`.

    This is needed when data pages have higher LSNs than the end of the WAL. The record is placed slightly after a WAL
    page's header, because PostgreSQL refuses to start directly after the header of a page that continues a record.
    """
    page = -(-lowest // wal.PAGE) * wal.PAGE
    return Lsn(page + wal.header_size(page, segment_size) + wal.RECORD_HEADER)


def move_checkpoint(
    control: bytes, start: Lsn, timeline: Epoch, *, system_identifier: int, major: int, segment_size: int, lowest: Lsn
) -> MovedCheckpoint:
    """Return a new pg_control and checkpoint record for WAL that continues at `start`, a record or page boundary.

    `lowest` is an upper bound for the LSNs of all data pages. The checkpoint is placed no lower than that.
    """
    magic = LAYOUTS[major].wal_magic

    def open_page(page: int, left: int) -> bytes:
        info = (wal.FIRST_IS_CONTRECORD if left else 0) | (0 if page % segment_size else _IS_LONG)
        header = _PAGE_HEADER.pack(magic, info, timeline, page, left, system_identifier, segment_size, wal.PAGE)
        return header[: wal.header_size(page, segment_size)]

    log = bytearray(b"" if start % wal.PAGE else open_page(start, 0))
    first = Lsn(start + len(log))
    redo = first if lowest <= start else find_landing(lowest, segment_size)
    moved = _rewrite(control, system_identifier, redo, timeline)
    record = _render_record(moved[_CHECKPOINT_AT:][: LAYOUTS[major].checkpoint_size])
    if redo > first:
        pages = range(first - first % wal.PAGE + wal.PAGE, redo, wal.PAGE)
        gap = redo - first - sum(wal.header_size(page, segment_size) for page in pages)
        record = _RECORD.pack(gap + len(record), _NOOP).ljust(gap, b"\0") + record
    rest = memoryview(record)
    while True:
        remaining = wal.PAGE - (start + len(log)) % wal.PAGE
        log += rest[:remaining]
        if not (rest := rest[remaining:]):
            break
        log += open_page(start + len(log), len(rest))
    log += bytes(-len(log) % 8)
    return MovedCheckpoint(control=moved, log=bytes(log), redo=redo, end=Lsn(start + len(log)))


def _find_layout(control: bytes) -> MajorLayout:
    (version,) = _VERSION.unpack_from(control)
    if version // 100 not in CONTROL_LAYOUTS:
        raise ControlMalformed(f"pg_control has the unknown version {version}")
    return CONTROL_LAYOUTS[version // 100]


def _rewrite(control: bytes, system_identifier: int, redo: Lsn, timeline: Epoch) -> bytes:
    """Return pg_control with a new system identifier, checkpoint LSN and timeline, and a recomputed checksum.

    The checksum follows the last field, so its offset depends on the major version.
    """
    places = range(_find_layout(control).limits_at, _LONGEST, _CRC.size)
    size = next((at for at in places if _CRC.unpack_from(control, at)[0] == crc32c(control[:at])), 0)
    if not size:
        raise ControlMalformed("the checksum of pg_control is wrong")
    _, versions, state, time, *_ = _CONTROL.unpack_from(control)
    head = _CONTROL.pack(system_identifier, versions, state, time, redo, redo, timeline, timeline)
    fields = head + control[len(head) : size]
    return fields + _CRC.pack(crc32c(fields)) + control[size + _CRC.size :]


def _render_record(checkpoint: bytes) -> bytes:
    body = bytes([_MAIN_DATA, len(checkpoint)]) + checkpoint
    header = _RECORD.pack(wal.RECORD_HEADER + len(body), _SHUTDOWN)
    return header + _CRC.pack(crc32c(body + header)) + body
