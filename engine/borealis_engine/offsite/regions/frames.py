"""The protocol between gateways: HTTPS with a certificate on both sides, and streams of frames.

    GET /v1/reports            one RegionReport per line: at each change, and at least every HEARTBEAT_S
    GET /v1/log?start=LSN      HISTORY, then LOG for ever; HISTORY again before log that it does not cover; or GONE
    GET /v1/image              an ImageOffer: the newest image
    GET /v1/first-image        the blob of image 0, not encrypted
    GET /v1/files?image=NAME&first=N    LISTING, then PAGES for each extent from number N on; or GONE

A frame is a header (kind, position, durable LSN, size) and a compressed body. HISTORY carries the epoch history,
LISTING a page image's file list, and GONE means that the volume no longer has the data. Log and pages are sent without
their encryption at rest.
"""

import re
import struct
from dataclasses import dataclass
from enum import IntEnum
from itertools import pairwise
from typing import Final, NamedTuple, Protocol

import zstandard

from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.regions import RegionReport, Tip
from borealis_engine.contract.volume import Lsn
from borealis_engine.offsite.regions.errors import LinkBroken
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.proto.history import read_history
from borealis_engine.volume.proto.manifest import MAX_TEXT, ImagePoint, pack, unpack
from borealis_engine.volume.proto.pages import EXTENT

REPORTS: Final = "/v1/reports"
LOG: Final = "/v1/log"
IMAGE: Final = "/v1/image"
FIRST_IMAGE: Final = "/v1/first-image"
FILES: Final = "/v1/files"
ENCRYPTED: Final = "Borealis-Encrypted"  # header: "true" if the asking cluster encrypts what it stores
HEARTBEAT_S: Final = 0.5
IMAGE_NAME: Final = re.compile(r"[0-9a-f]{64}")
MAX_JSON: Final = 16 << 10  # bytes of a report or an offer; a report's fields go into statuses and configurations
_HEAD: Final = struct.Struct(">BQQI")


class FrameKind(IntEnum):
    """The type of a frame's body. A gateway skips types that it does not know."""

    HISTORY = 1  # as `proto.history` writes it
    LOG = 2  # from `at` on; whole records, or parts of one that is whole at the source. Empty: a heartbeat
    GONE = 3  # why the source no longer has the log or the image
    LISTING = 4  # directories and files of an image, as JSON
    PAGES = 5  # the content of extent number `at`


class GatewayFrame(NamedTuple):
    """One message in a stream of log or pages between the gateways of two regions."""

    kind: int
    at: int = 0
    durable: Lsn = Lsn(0)  # the source's durable LSN, or the end of the last complete record below it
    body: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageOffer(JsonValue):
    """The page image that a region offers to a new secondary region as its initial copy of the database."""

    name: str
    log_start: Lsn
    point: ImagePoint | None = None  # None: it is image 0
    tip: Tip  # of the log up to the image's end


class FrameSource(Protocol):
    """An HTTP response body from which frames are read."""

    async def readexactly(self, n: int) -> bytes:
        """Return exactly `n` bytes, or raise an error."""


def render_frame(frame: GatewayFrame) -> bytes:
    """Return the bytes of a frame. Raise ValueError if it is too long."""
    limit = _find_limit(frame.kind)
    body = pack(frame.body, limit, level=1) if frame.body else b""
    if len(body) > limit:
        raise ValueError(f"a compressed frame of {len(body)} bytes exceeds the limit of {limit}")
    return _HEAD.pack(frame.kind, frame.at, frame.durable, len(body)) + body


async def read_frame(source: FrameSource) -> tuple[GatewayFrame, int]:
    """Return the next frame and its size on the wire. Raise LinkBroken if it is malformed."""
    kind, at, durable, size = _HEAD.unpack(await source.readexactly(_HEAD.size))
    limit = _find_limit(kind)
    if size > limit:
        raise LinkBroken(f"it sends a frame of {size} bytes, which no gateway does")
    try:
        body = unpack(await source.readexactly(size), limit) if size else b""
    except zstandard.ZstdError as error:
        raise LinkBroken(f"it sends a frame that cannot be unpacked: {error}") from error
    return GatewayFrame(kind, at, Lsn(durable), body), _HEAD.size + size


def parse_history(body: bytes) -> History:
    """Parse the body of a HISTORY frame. Raise ValueError, ProtocolError or struct.error if it is invalid."""
    history = read_history(memoryview(body), 0)[0]
    if not history or any(one.start > other.start for one, other in pairwise(history)):
        raise ValueError("its history is empty or out of order")
    if any(entry.timeline >> 32 for entry in history):
        raise ValueError("a timeline of its history is too high")  # the relay's epoch would have to be higher
    return history


def render_line(value: RegionReport | ImageOffer) -> bytes:
    """Serialize a region's status report or page image offer as a JSON line. Raise ValueError if it is too long."""
    return _require_short(value.to_json().encode() + b"\n")


def parse_report(text: bytes) -> RegionReport:
    """Parse one line of a peer's report stream. Raise TypeError or ValueError if it is invalid."""
    report = RegionReport.from_json(_require_short(text))
    mandate = report.mandate
    tip = report.tip
    _require_numbers(mandate.failovers, mandate.term, tip.timeline, tip.end, report.system_identifier)
    if any(type(each) is not str for each in (report.region, report.engine, report.major, mandate.primary, tip.salt)):
        raise TypeError("a name is not a string")
    return report


def parse_offer(text: bytes) -> ImageOffer:
    """Parse a peer's offer of its newest page image. Raise TypeError or ValueError if it is invalid."""
    offer = ImageOffer.from_json(_require_short(text))
    _require_numbers(offer.log_start)
    if (point := offer.point) is not None:
        _require_numbers(point.system_identifier, point.alignment, point.redo, point.end, point.size)
        if not (IMAGE_NAME.fullmatch(offer.name) and point.alignment and point.log_start == offer.log_start):
            raise ValueError("it offers an image that cannot exist")
    return offer


def _find_limit(kind: int) -> int:
    """Return the maximum size of a frame's body in bytes, both before and after compression."""
    return 2 * EXTENT if kind in (FrameKind.LOG, FrameKind.PAGES) else MAX_TEXT


def _require_short(text: bytes) -> bytes:
    if len(text) > MAX_JSON:
        raise ValueError(f"it has {len(text)} bytes")
    return text


def _require_numbers(*values: object) -> None:
    """Raise TypeError unless all values are unsigned 64-bit integers. The JSON parser does not check scalar types."""
    if not all(type(value) is int and 0 <= value < 1 << 64 for value in values):
        raise TypeError("a position or a count is not an integer")
