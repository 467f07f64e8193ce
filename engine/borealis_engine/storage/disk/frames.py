"""The bytes of a journal file: its header, its frames, and the scan that finds where the file ends.

The header names the member, the file's number, its first batch and a nonce. Frames follow, each with nonce, CRC-32C,
length, kind, flags, batch number, LSN and payload. All frames of a batch become durable together, and the last one
carries the flag LAST.

Batch n+1 is written only after batch n was synced. So after the last whole batch there are either zeros or the torn
next batch. A whole frame of a later batch after a broken one proves that durable bytes were damaged (DiskCorrupt). The
nonce is random for each file, so that no payload can be taken for a frame.
"""

import json
import struct
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from crc32c import crc32c

from borealis_engine.contract.volume import Lsn
from borealis_engine.storage.disk.disk import Buffer
from borealis_engine.storage.disk.errors import DiskCorrupt, check_fields

MAGIC: Final = b"borealis-journal-1\n"
FILE_HEADER: Final = 512  # bytes, zero-padded
HEADER_FIELDS: Final = ("member", "number", "firstBatch", "nonce")
FRAME: Final = struct.Struct("<4sIIBBHQQ")  # nonce, crc, length, kind, flags, reserved, batch, lsn
_UNCOVERED: Final = struct.Struct("<4sI")  # the fields that the CRC does not cover: nonce and CRC
_COVERED: Final = struct.Struct("<IBBHQQ")  # the fields that it covers, with the payload
CRC_FROM: Final = _UNCOVERED.size
LAST: Final = 1  # flag of a batch's last frame
MAX_PAYLOAD: Final = 32 << 20  # bytes; enough for the longest history of epochs that the log protocol carries
WINDOW: Final = 4 << 20  # bytes that a scan reads at a time

ReadAt = Callable[[int, int], bytes]  # (size, offset) -> bytes; fewer than `size` only at the end of the file


@dataclass(frozen=True, slots=True, kw_only=True)
class FileHeader:
    """The header of a journal file: its member, its number (from 1), the number of its first batch and its nonce."""

    member: str
    number: int
    first_batch: int
    nonce: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Frame:
    """An intact, checksummed entry of a journal file, which begins at byte `offset` of the file.

    `last` marks the final frame of a batch, that is, of the frames that were written and synced together.
    """

    kind: int
    last: bool
    batch: int
    lsn: Lsn
    offset: int
    payload: memoryview

    @property
    def end(self) -> int:
        """Return the offset of the byte after the frame."""
        return self.offset + FRAME.size + len(self.payload)


def render_header(header: FileHeader) -> bytes:
    """Return the header as FILE_HEADER bytes, padded with zeros."""
    body = json.dumps(
        {
            "member": header.member,
            "number": header.number,
            "firstBatch": header.first_batch,
            "nonce": header.nonce.hex(),
        }
    ).encode()
    text = MAGIC + body + b"\n"
    return (text + f"{crc32c(text):08x}\n".encode()).ljust(FILE_HEADER, b"\0")


def parse_header(data: bytes) -> FileHeader:
    """Parse the bytes of `render_header`, or raise DiskCorrupt."""
    text, newline, crc = data.rstrip(b"\0").rstrip(b"\n").rpartition(b"\n")
    text += newline
    if not text.startswith(MAGIC) or crc != f"{crc32c(text):08x}".encode():
        raise DiskCorrupt("a journal file has no valid header")
    raw = json.loads(text[len(MAGIC) :])
    check_fields("the header of a journal file", raw, HEADER_FIELDS)
    return FileHeader(
        member=raw["member"],
        number=raw["number"],
        first_batch=raw["firstBatch"],
        nonce=bytes.fromhex(raw["nonce"]),
    )


def render_frame(nonce: bytes, *, kind: int, last: bool, batch: int, lsn: int, payload: Buffer) -> tuple[bytes, Buffer]:
    """Return the header and the uncopied payload of a journal frame. Raise ValueError if the payload is too long.

    `nonce` is the journal file's random marker. `batch` numbers the group of frames that are synced together, and
    `last` marks the final frame of that group.
    """
    if len(payload) > MAX_PAYLOAD:
        raise ValueError(f"a journal record of {len(payload)} bytes exceeds the limit of {MAX_PAYLOAD}")
    head = _COVERED.pack(len(payload), kind, LAST if last else 0, 0, batch, lsn)
    return _UNCOVERED.pack(nonce, crc32c(payload, crc32c(head))) + head, payload


def parse_frame(window: memoryview, at: int, nonce: bytes, offset: int) -> Frame | None:
    """Parse the frame at index `at` of `window`, or return None if it is incomplete or its CRC is wrong.

    `offset` is the position of the window's first byte in the file.
    """
    if at + FRAME.size > len(window):
        return None
    found, crc, length, kind, flags, _, batch, lsn = FRAME.unpack_from(window, at)
    end = at + FRAME.size + length
    if found != nonce or length > MAX_PAYLOAD or end > len(window):
        return None
    if crc32c(window[at + CRC_FROM : end]) != crc:
        return None
    payload = window[at + FRAME.size : end]
    return Frame(kind=kind, last=bool(flags & LAST), batch=batch, lsn=Lsn(lsn), offset=offset + at, payload=payload)


def scan(read: ReadAt, nonce: bytes, start: int, end: int, *, window: int = WINDOW) -> Iterator[Frame]:
    """Yield the frames from `start` on, up to the first offset without an intact frame or up to `end`.

    The file is read `window` bytes at a time. A longer frame is read again in one piece.
    """
    base = start
    at = 0
    view = memoryview(b"")
    while True:
        frame = parse_frame(view, at, nonce, base)
        if frame is None:
            base = base + at
            at = 0
            frame, view = _refill(read, nonce, base, end, window)
            if frame is None:
                return
        yield frame
        at = frame.end - base


def _refill(read: ReadAt, nonce: bytes, base: int, end: int, window: int) -> tuple[Frame | None, memoryview]:
    """Read the next `window` bytes of a journal file at offset `base`, and return the first frame and the bytes.

    If that frame is longer than `window`, read enough to include all of it.
    """
    view = memoryview(read(max(0, min(window, end - base)), base))
    frame = parse_frame(view, 0, nonce, base)
    if frame is None and len(view) == window >= FRAME.size:
        size = FRAME.size + FRAME.unpack_from(view)[2]
        if window < size <= min(FRAME.size + MAX_PAYLOAD, end - base):
            view = memoryview(read(size, base))
            frame = parse_frame(view, 0, nonce, base)
    return frame, view


def find_later(read: ReadAt, nonce: bytes, start: int, end: int, batch: int) -> Frame | None:
    """Search bytes [start, end) of a journal file for the first intact frame with a batch number above `batch`.

    Return None if there is none. The search looks for the file's random nonce, with which every frame begins. So it
    also finds frames that follow damaged bytes.
    """
    base = start
    while base < end:
        data = bytes(read(min(WINDOW + len(nonce), end - base), base))
        window = memoryview(data)
        at = data.find(nonce)
        while at >= 0:
            # The frame may end beyond the window
            frame = parse_frame(window, at, nonce, base) or _refill(read, nonce, base + at, end, FRAME.size)[0]
            if frame is not None and frame.batch > batch:
                return frame
            at = data.find(nonce, at + 1)
        base += WINDOW
    return None


def batches(frames: Iterator[Frame], first_batch: int) -> Iterator[Sequence[Frame]]:
    """Group journal frames into the batches in which they were synced. An incomplete last batch is omitted.

    Raise DiskCorrupt unless the batch numbers follow each other without a gap, from `first_batch` on.
    """
    expected = first_batch
    group = list[Frame]()
    for frame in frames:
        if frame.batch != expected:
            raise DiskCorrupt(f"batch {frame.batch} at offset {frame.offset} where {expected} belongs")
        group.append(frame)
        if frame.last:
            yield group
            expected = expected + 1
            group = []
