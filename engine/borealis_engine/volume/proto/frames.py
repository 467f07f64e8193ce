"""Frames of the log protocol: they turn messages into the bytes of a connection and back, without I/O.

A frame is a fixed header (magic, version, type, offer, generation, sender, recipient, length of the body, CRC-32C of
header and body) and a body (proto.bodies). Until the checksum has matched, only the length is used, and it is bounded
by MAX_BODY.

The *version* is the oldest one that has the frame's type and fields. The *offer* is the newest one that the sender
speaks; it is 0 in frames of the native library and of release 0.1. The two ends of a connection agree on the lower of
their offers, and on the oldest version until the peer has made one. Neither sends a type that the agreed version lacks.
"""

import struct
from functools import lru_cache
from typing import Final

from crc32c import crc32c

from borealis_engine.contract.versions import LOG_VERSIONS
from borealis_engine.contract.volume import Epoch, Generation, Lsn
from borealis_engine.volume.core.messages import Ack, Append, Envelope, Message
from borealis_engine.volume.proto.bodies import LAYOUTS, TYPES, Buffer, decode_body, encode_body, fit_version
from borealis_engine.volume.proto.compression import COMPRESSED_APPEND, decompress_log
from borealis_engine.volume.proto.errors import FrameCorrupt, ProtocolError, VersionRefused

MAGIC: Final = b"BRLS"
VERSION: Final = LOG_VERSIONS[0]  # of appends and acks, and of a connection whose peer has made no offer
MAX_BODY: Final = 8 * 1024 * 1024  # bytes; senders cut data into pieces of PIECE
PIECE: Final = 1024 * 1024  # bytes of data in one frame, at most, by convention
_HEADER: Final = struct.Struct(">4sBBHI16s16sI")  # then the CRC
_CRC: Final = struct.Struct(">I")
HEADER_SIZE: Final = _HEADER.size + _CRC.size
IDENTITY_SIZE: Final = 16
APPEND: Final = TYPES[Append]
ACK: Final = TYPES[Ack]
_APPEND: Final = struct.Struct(_HEADER.format + _CRC.format[1:] + LAYOUTS[APPEND].form.format[1:])
_ACK: Final = struct.Struct(_HEADER.format + _CRC.format[1:] + LAYOUTS[ACK].form.format[1:])
HEADERS: Final = 4096  # cached headers: acks need few, appends one for each size and member
IDENTITIES: Final = 256  # cached in both directions: a connection carries the same two all the time


def encode(
    message: Message, generation: int, sender: str, recipient: str = "", *, agreed: int = VERSION
) -> list[Buffer]:
    """Return one frame as buffers to be written in order. The data of the message is not copied.

    ValueError if an identity has more than 16 ASCII characters, if the body has more than MAX_BODY bytes, or if the
    `agreed` version of the connection lacks the message.
    """
    message, version = fit_version(message, agreed)
    number, head, data = encode_body(message)
    if (since := LAYOUTS[number].since) > agreed:
        raise ValueError(f"{type(message).__name__} needs version {since} of the protocol; the peer speaks {agreed}")
    size = len(head) + len(data)
    if size > MAX_BODY:
        raise ValueError(f"a body of {size} bytes; at most {MAX_BODY} may be sent")
    header, crc = _header(version, number, generation, sender, recipient, size)
    crc = crc32c(head, crc)
    if not data:
        return [header + _CRC.pack(crc) + head]
    return [header + _CRC.pack(crc32c(data, crc)) + head, data]


@lru_cache(maxsize=HEADERS)
def _header(version: int, number: int, generation: int, sender: str, recipient: str, size: int) -> tuple[bytes, int]:
    """Return the header without its checksum, and the CRC-32C of these bytes."""
    offer = LOG_VERSIONS[-1]
    header = _HEADER.pack(MAGIC, version, number, offer, generation, _identity(sender), _identity(recipient), size)
    return header, crc32c(header)


@lru_cache(maxsize=IDENTITIES)
def _identity(name: str) -> bytes:
    """Encode a sender's or recipient's ID for a frame header, padded with zero bytes."""
    raw = name.encode("ascii")
    if len(raw) > IDENTITY_SIZE:
        raise ValueError(f"identity {name!r} has more than {IDENTITY_SIZE} characters")
    return raw.ljust(IDENTITY_SIZE, b"\0")


@lru_cache(maxsize=IDENTITIES)
def _name(identity: bytes) -> str:
    try:
        return identity.rstrip(b"\0").decode("ascii")
    except UnicodeDecodeError as error:
        raise ProtocolError("an identity is not ASCII") from error


def parse_append(frame: bytes, generation: int, recipient: str) -> tuple[Epoch, int, Lsn, Lsn, int, memoryview] | None:
    """Parse a frame if it is an intact, non-empty log append for `recipient` in `generation`; else return None.

    The result is (epoch, connection number, LSN, durable LSN, message number, data). This is a shortcut for the message
    that every commit sends, and is several times faster than the general `Decoder`.
    """
    if len(frame) <= _APPEND.size:
        return None
    magic, version, number, _, known, by, to, size, crc, epoch, stream, lsn, durable, beat = _APPEND.unpack_from(frame)
    if (magic, version, number, known, size) != (MAGIC, VERSION, APPEND, generation, len(frame) - HEADER_SIZE):
        return None
    view = memoryview(frame)
    if to != _identity(recipient) or not by.isascii():
        return None
    if crc32c(view[HEADER_SIZE:], crc32c(view[: _HEADER.size])) != crc:
        return None
    return epoch, stream, lsn, durable, beat, view[_APPEND.size :]


class Decoder:
    """Decodes the byte stream of one connection into messages with their header fields (`Envelope`), in order."""

    __slots__ = ("_have", "_pieces", "_wanted", "agreed")

    def __init__(self) -> None:
        self._pieces = list[bytes]()  # of an incomplete frame; joined once, when it is complete
        self._have = 0  # bytes in them
        self._wanted = HEADER_SIZE  # bytes needed before the next frame can be complete
        self.agreed = VERSION  # the newest version that both ends are known to speak; it never falls

    @property
    def pending(self) -> int:
        """Bytes of an incomplete frame. If there are any when the connection ends, a frame was torn."""
        return self._have

    @property
    def missing(self) -> int:
        """The bytes still needed to complete the current frame or its header; 0 between two frames."""
        return self._wanted - self._have if self._have else 0

    def receive_data(self, data: Buffer) -> list[Envelope]:
        """Buffer received bytes, and return the messages that are now complete.

        After a ProtocolError the connection is of no further use.
        """
        if not self._have and (envelope := _parse_ack(data)) is not None:
            return [envelope]
        self._pieces.append(bytes(data))
        self._have += len(data)
        if self._have < self._wanted:
            return []
        whole = b"".join(self._pieces)
        envelopes: list[Envelope] = []
        at = 0
        with memoryview(whole) as view:
            while (size := self._frame_size(view, at)) is not None:
                envelope, offer = _decode(view[at : at + size])
                envelopes.append(envelope)
                self.agreed = max(self.agreed, min(offer, LOG_VERSIONS[-1]))
                at += size
        rest = whole[at:]
        self._pieces = [rest] if rest else []
        self._have = len(rest)
        return envelopes

    def _frame_size(self, view: memoryview, at: int) -> int | None:
        """Return the size in bytes of the frame at `at`, or None if it is incomplete."""
        have = len(view) - at
        self._wanted = HEADER_SIZE
        if have < HEADER_SIZE:
            return None
        magic, version, _, _, _, _, _, body = _HEADER.unpack_from(view, at)
        if magic != MAGIC:
            raise ProtocolError(f"not a frame of this protocol: magic {magic!r}")
        if version not in LOG_VERSIONS:
            raise VersionRefused(
                f"the peer speaks version {version} of the log protocol, and this release "
                f"{' and '.join(map(str, LOG_VERSIONS))}: see condition PodsCompatible of the DBCluster"
            )
        if body > MAX_BODY:
            raise ProtocolError(f"a body of {body} bytes is announced; at most {MAX_BODY} is allowed")
        self._wanted = HEADER_SIZE + int(body)
        return self._wanted if have >= self._wanted else None


def _parse_ack(frame: Buffer) -> Envelope | None:
    """Parse a frame if it is an intact `Ack`, or else return None.

    This is a shortcut around the general decoder, because the writer receives six acknowledgements for each commit.
    """
    if len(frame) != _ACK.size:
        return None
    magic, version, number, _, generation, sender, to, size, crc, epoch, flush, beat, feeding = _ACK.unpack(frame)
    view = memoryview(frame)
    if (magic, version, number, size) != (MAGIC, VERSION, ACK, _ACK.size - HEADER_SIZE):
        return None
    if crc32c(view[HEADER_SIZE:], crc32c(view[: _HEADER.size])) != crc:
        return None
    return Envelope(Generation(generation), _name(sender), _name(to), Ack(epoch, flush, beat, feeding))


def _decode(frame: memoryview) -> tuple[Envelope, int]:
    """Decode a complete frame. Return its message with the header fields, and the sender's newest protocol version."""
    _, _, number, offer, generation, sender, recipient, _ = _HEADER.unpack_from(frame)
    (crc,) = _CRC.unpack_from(frame, _HEADER.size)
    if crc32c(frame[HEADER_SIZE:], crc32c(frame[: _HEADER.size])) != crc:
        raise FrameCorrupt(f"checksum of a frame of type {number} from {sender!r} does not match")
    envelope = Envelope(
        generation=Generation(generation),
        sender=_name(sender),
        recipient=_name(recipient),
        message=_decode_message(number, frame[HEADER_SIZE:]),
    )
    return envelope, offer


def _decode_message(number: int, body: memoryview) -> Message:
    if number != COMPRESSED_APPEND:
        return decode_body(number, body)
    append = decode_body(APPEND, body)
    assert isinstance(append, Append)
    return append._replace(data=decompress_log(append.data, PIECE))
