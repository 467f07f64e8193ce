"""Finds damaged ranges (holes) in a journal file, and reconstructs the frames that they contained.

A hole may be filled in place with log from a peer if the journal then has the same content as before. There are two
proofs:
- A frame's header is intact. It gives the frame's length and LSN, and its CRC proves that the peer's bytes are the lost
  ones.
- The sizes allow for log only. A frame costs `FRAME.size` bytes, each batch has at least one frame, and a record
  of a promise, a history or the durable LSN has a payload of its own. So `bytes - log == FRAME.size * batches` excludes
  such records. How the log was cut into frames is then unknown, and does not matter.

Invariant: a hole without either proof is never filled.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from borealis_engine.contract.volume import Lsn
from borealis_engine.storage.disk.frames import FRAME, LAST, Frame, ReadAt, find_later, render_frame, scan
from borealis_engine.storage.disk.records import ENTERED, LOGGED, PIECE
from borealis_engine.volume.core.journal import NOWHERE

STEP: Final = 256 << 10  # bytes read at a time when walking a file


class Border(NamedTuple):
    """A boundary between two frames of a journal file, described by batch number and LSN.

    `batch` is the batch of the next frame, `lsn` the end of the log there (None if unknown).
    """

    batch: int
    lsn: Lsn | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """A byte range [offset, end) of a journal file that contains no intact frame."""

    offset: int
    end: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Lost:
    """A damaged journal frame that held transaction log, and that a repair has to write again.

    `crc` is the checksum from the frame's header, or None if the header is damaged too.
    """

    batch: int
    last: bool
    lsn: Lsn
    length: int
    crc: int | None


type Reading = tuple[Lost, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Hole:
    """The damaged byte range [offset, end) of journal file `file`, which held the log [lsn, upto).

    `readings` lists the ways in which the range may have been divided into frames, the most likely one first.
    """

    file: int
    nonce: bytes
    offset: int
    end: int
    lsn: Lsn
    upto: Lsn
    readings: tuple[Reading, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RepairPiece:
    """Bytes to write at `offset` of a journal file, to repair a damaged range.

    `recut` means that the log may be divided into frames differently than before the damage. The remains of the old
    frames are then zeroed first, so that a crash cannot leave a mixture of old and new frames.
    """

    offset: int
    data: bytes
    recut: bool = False


def walk(read: ReadAt, nonce: bytes, start: int, end: int, batch: int) -> Iterator[Frame | Gap]:
    """Yield the intact frames in the byte range [start, end) of a journal file, and the damaged ranges between them.

    After a gap, frames of batches before `batch` are ignored.
    """
    at = start
    while at < end:
        for frame in scan(read, nonce, at, end, window=STEP):
            yield frame
            at = frame.end
            batch = frame.batch
        if at < end:
            later = find_later(read, nonce, at, end, batch - 1)
            stop = later.offset if later is not None else end
            yield Gap(offset=at, end=stop)
            at = stop


def border_at(read: ReadAt, nonce: bytes, start: int, end: int, last: Border | None) -> Border | None:
    """Return the batch number and LSN at byte `start` of a journal file, or None if no intact frame begins there.

    A repair uses this to learn where a damaged range ends. The LSN comes from the next frame that contains log, and is
    unknown if a truncation comes first. If the offset `end` is reached without either, the LSN comes from `last`: the
    batch number and LSN at `end`, or None if the caller does not know them.
    """
    batch = None
    at = start
    following = 0
    for frame in scan(read, nonce, start, end, window=STEP):
        batch = frame.batch if batch is None else batch
        if frame.kind == LOGGED:
            return Border(batch, frame.lsn)
        if frame.kind == ENTERED:
            return Border(batch, None)
        at = frame.end
        following = frame.batch + frame.last
    if batch is None:
        return None
    return Border(batch, last.lsn if last is not None and (at, following) == (end, last.batch) else None)


def readings(data: bytes, nonce: bytes, here: Border, there: Border) -> tuple[Reading, ...]:
    """Return the frame sequences that a damaged range between the boundaries `here` and `there` may have held.

    `data` is the range's current, damaged content. The result is empty unless intact frame headers, or the size of the
    range, prove that it held nothing but transaction log.
    """
    heads, at, behind = _by_heads(data, nonce, here)
    found = list[Reading]()
    if at == len(data):
        if behind.batch == there.batch and there.lsn in (None, behind.lsn):
            found.append(heads)
    elif heads and (rest := _by_size(len(data) - at, behind, there)):
        found.append((*heads, *rest))
    if whole := _by_size(len(data), here, there):
        found.append(whole)
    return tuple(found)


def fill(hole: Hole, log: bytes, *, live: Lsn, same: bool, floor: Lsn = NOWHERE) -> list[RepairPiece] | None:
    """Return the writes that repair a damaged journal range (`hole`), using `log` that was fetched from a peer.

    Return None if `log` cannot be shown to equal the lost log. `log` covers the LSNs [hole.lsn, hole.upto), but only
    the bytes in [floor, live) have to match. Later bytes have since been truncated, and earlier ones dropped by
    retention.

    `same` means that the peer's epoch history already guarantees identical bytes. Otherwise the bytes must match the
    CRC in an intact frame header.
    """
    for reading in hole.readings:
        frames = [
            _render(lost, hole.nonce, log[lost.lsn - hole.lsn :][: lost.length], floor, live, same=same)
            for lost in reading
        ]
        if all(frames):
            return _pieces(hole.offset, reading, frames)
    return None


def _pieces(offset: int, reading: Reading, frames: list[bytes | None]) -> list[RepairPiece]:
    pieces = list[RepairPiece]()
    for lost, data in zip(reading, frames, strict=True):
        pieces.append(RepairPiece(offset=offset, data=data or b"", recut=lost.crc is None))
        offset += len(data or b"")
    return pieces


def _render(lost: Lost, nonce: bytes, payload: bytes, floor: Lsn, live: Lsn, *, same: bool) -> bytes | None:
    if len(payload) != lost.length:
        return None
    head, _ = render_frame(nonce, kind=LOGGED, last=lost.last, batch=lost.batch, lsn=lost.lsn, payload=payload)
    if lost.lsn < live and floor < lost.lsn + lost.length:
        if lost.crc is not None and floor <= lost.lsn and lost.lsn + lost.length <= live:
            return head + payload if FRAME.unpack(head)[1] == lost.crc else None
        if not same:
            return None
    return head + payload


def _by_heads(data: bytes, nonce: bytes, here: Border) -> tuple[Reading, int, Border]:
    """Identify the frames at the start of a damaged journal range, `data`, from the frame headers that survived.

    `here` is the batch number and LSN at the start of the range. Parsing stops at the first header that is invalid or
    does not continue the log. Return the frames, the offset after them, and the batch number and LSN at that offset.
    """
    found = list[Lost]()
    at = 0
    batch, lsn = here
    while lsn is not None and at + FRAME.size <= len(data):
        mark, crc, length, kind, flags, reserved, number, start = FRAME.unpack_from(data, at)
        fits = 0 < length <= PIECE and at + FRAME.size + length <= len(data)
        if (
            (mark, kind, reserved, number, start) != (nonce, LOGGED, 0, batch, lsn)
            or flags not in (0, LAST)
            or not fits
        ):
            break
        found.append(Lost(batch=batch, last=bool(flags), lsn=lsn, length=length, crc=crc))
        at = at + FRAME.size + length
        batch = batch + flags
        lsn = Lsn(lsn + length)
    return tuple(found), at, Border(batch, lsn)


def _by_size(size: int, here: Border, there: Border) -> Reading:
    """Infer a layout of frames for a damaged journal range of `size` bytes whose frame headers are lost.

    `here` and `there` are the batch number and LSN at its start and end. The log between them is divided into one frame
    per batch. Return an empty tuple unless those frames fill the range exactly, because the range might then have held
    records other than log.
    """
    if here.lsn is None or there.lsn is None:
        return ()
    length = there.lsn - here.lsn
    batches = there.batch - here.batch
    frames = max(1, batches)
    if batches < 0 or not frames <= length <= frames * PIECE or size - length != FRAME.size * frames:
        return ()
    cuts = [here.lsn + length * number // frames for number in range(frames + 1)]
    return tuple(
        Lost(batch=here.batch + n, last=batches > 0, lsn=Lsn(cuts[n]), length=cuts[n + 1] - cuts[n], crc=None)
        for n in range(frames)
    )
