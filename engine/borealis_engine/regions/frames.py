"""The protocol between gateways: HTTPS with a certificate on both sides, and streams of frames.

    GET /v1/reports            a RegionReport a line: at each change, and at least every HEARTBEAT_S
    GET /v1/log?start=LSN      HISTORY, then LOG for ever; HISTORY again before log that it does not cover; or GONE
    GET /v1/image              an ImageOffer: the newest image
    GET /v1/first-image        the blob of image 0, not encrypted
    GET /v1/files?image=NAME&first=N    LISTING, then PAGES for each extent from number N on

A frame is a head (kind, position, durable LSN, size) and a body, which is compressed. All log and pages are plain here.
"""

import struct
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, NamedTuple, Protocol

import zstandard

from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.volume import Lsn
from borealis_engine.proto.manifest import MAX_TEXT, ImagePoint, unpack
from borealis_engine.regions.errors import LinkBroken

REPORTS: Final = "/v1/reports"
LOG: Final = "/v1/log"
IMAGE: Final = "/v1/image"
FIRST_IMAGE: Final = "/v1/first-image"
FILES: Final = "/v1/files"
ENCRYPTED: Final = "Borealis-Encrypted"  # header: "true" if the asking cluster encrypts what it stores
HEARTBEAT_S: Final = 0.5
_HEAD: Final = struct.Struct(">BQQI")


class FrameKind(IntEnum):
    """What the body of a frame is. A gateway passes over a kind that it does not know."""

    HISTORY = 1  # as `proto.history` writes it
    LOG = 2  # from `at` on; whole records, or parts of one that is whole at the source. Empty: a heartbeat
    GONE = 3  # why the source has no log from the start on
    LISTING = 4  # directories and files of an image, as JSON
    PAGES = 5  # the content of extent number `at`


class GatewayFrame(NamedTuple):
    """One message of a stream."""

    kind: int
    at: int = 0
    durable: Lsn = Lsn(0)  # of the source
    body: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageOffer(JsonValue):
    """The image with which a secondary may begin."""

    name: str
    log_start: Lsn
    point: ImagePoint | None = None  # None: it is image 0


class FrameSource(Protocol):
    """The body of an answer."""

    async def readexactly(self, n: int) -> bytes:
        """Return so many bytes, or raise."""


def render_frame(frame: GatewayFrame) -> bytes:
    """Return the bytes of a frame."""
    body = zstandard.compress(frame.body, 1) if frame.body else b""
    return _HEAD.pack(frame.kind, frame.at, frame.durable, len(body)) + body


async def read_frame(source: FrameSource) -> tuple[GatewayFrame, int]:
    """Return the next frame, and the bytes that it took. Raise LinkBroken if it is none."""
    kind, at, durable, size = _HEAD.unpack(await source.readexactly(_HEAD.size))
    if size > MAX_TEXT:
        raise LinkBroken(f"it sends a frame of {size} bytes, which no gateway does")
    try:
        body = unpack(await source.readexactly(size), MAX_TEXT) if size else b""
    except zstandard.ZstdError as error:
        raise LinkBroken(f"it sends a frame that cannot be unpacked: {error}") from error
    return GatewayFrame(kind, at, Lsn(durable), body), _HEAD.size + size
