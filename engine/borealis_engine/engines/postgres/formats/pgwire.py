"""PostgreSQL's wire protocol, version 3, as far as physical replication uses it: framing and messages.

No I/O: bytes in, values out. The modules `walsender` and `walreceiver` are the two peers built on it. Source of the
layouts: PostgreSQL documentation, "Message Formats" and "Streaming Replication Protocol". Invariant: a length is
checked before it is used, so an unauthenticated client cannot exhaust a peer's memory.
"""

import struct
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from borealis_engine.contract.volume import Lsn

PROTOCOL_3: Final = 196608
SSL_REQUEST: Final = 80877103
GSS_REQUEST: Final = 80877104
CANCEL_REQUEST: Final = 80877102
MAX_MESSAGE: Final = 1 << 24  # bytes
POSTGRES_EPOCH_S: Final = 946_684_800  # 2000-01-01 in Unix time
OID_TEXT: Final = 25
OID_BYTEA: Final = 17
OID_INT8: Final = 20

_HEAD: Final = struct.Struct("!cI")
_STARTUP: Final = struct.Struct("!II")
_XLOG_DATA: Final = struct.Struct("!cQQq")
_KEEPALIVE: Final = struct.Struct("!cQqB")
_STATUS: Final = struct.Struct("!cQQQqB")
_FEEDBACK: Final = struct.Struct("!cqIIII")


class WireError(ValueError):
    """The peer broke the protocol; the connection is of no further use."""


class Packet(NamedTuple):
    """One message: its type byte and its body."""

    kind: bytes
    body: bytes


class Feedback(NamedTuple):
    """A hot standby feedback message: the standby's xmin, including the XID epoch, or 0 if it has no xmin."""

    xmin: int


class StandbyStatus(NamedTuple):
    """How far a receiver has written, flushed and applied WAL (message `r`)."""

    write: Lsn
    flush: Lsn
    apply: Lsn
    reply_requested: bool


class XLogData(NamedTuple):
    """WAL bytes that begin at `lsn` (message `w`)."""

    lsn: Lsn
    wal_end: Lsn
    data: bytes


class Keepalive(NamedTuple):
    """The end of the sender's WAL, and whether it requests an immediate status update (message `k`)."""

    wal_end: Lsn
    reply_requested: bool


class Inbox:
    """Cuts a byte stream into packets. WireError for one of more than `limit` bytes."""

    def __init__(self, limit: int = MAX_MESSAGE) -> None:
        self._data = bytearray()
        self._limit = limit

    def receive_data(self, data: bytes) -> None:
        """Append received bytes to the buffer."""
        self._data += data

    @property
    def empty(self) -> bool:
        """Whether the buffer has no unconsumed bytes."""
        return not self._data

    def surrender(self) -> bytes:
        """Return the buffered bytes of an incomplete packet, and clear the buffer."""
        data = bytes(self._data)
        self._data.clear()
        return data

    def startup(self) -> bytes | None:
        """Return the next untyped packet (start-up, SSL or cancel request), or None if it is incomplete."""
        if len(self._data) < 4:
            return None
        size = int.from_bytes(self._data[:4], "big")
        if not _STARTUP.size <= size <= 10_000:  # MAX_STARTUP_PACKET_LENGTH
            raise WireError(f"a start-up packet of {size} bytes")
        return self._take(size)

    def packets(self) -> Iterator[Packet]:
        """Yield the complete packets, removing them from the buffer."""
        while len(self._data) >= _HEAD.size:
            kind, size = _HEAD.unpack_from(self._data)
            if not 4 <= size <= self._limit:
                raise WireError(f"a message {kind!r} of {size} bytes")
            whole = self._take(size + 1)
            if whole is None:
                return
            yield Packet(kind=kind, body=whole[5:])

    def _take(self, size: int) -> bytes | None:
        if len(self._data) < size:
            return None
        taken = bytes(memoryview(self._data)[:size])
        del self._data[:size]
        return taken


def packet(kind: bytes, body: bytes = b"") -> bytes:
    """Return one message with its type byte and length."""
    return _HEAD.pack(kind, len(body) + 4) + body


def render_startup(parameters: dict[str, str]) -> bytes:
    """Return the start-up packet of a client."""
    pairs = b"".join(k.encode() + b"\0" + v.encode() + b"\0" for k, v in parameters.items()) + b"\0"
    return _STARTUP.pack(len(pairs) + _STARTUP.size, PROTOCOL_3) + pairs


def parse_startup(data: bytes) -> tuple[int, dict[str, str]]:
    """Return the request code and the parameters of an untyped packet. Only a start-up packet has parameters."""
    _, code = _STARTUP.unpack_from(data)
    if code != PROTOCOL_3:
        return code, {}
    words = data[_STARTUP.size :].decode(errors="replace").split("\0")
    return code, dict(zip(words[0::2], words[1::2], strict=False))


def render_error(*, severity: str, sqlstate: str, message: str) -> bytes:
    """Return an ErrorResponse with these fields."""
    fields = ((b"S", severity), (b"V", severity), (b"C", sqlstate), (b"M", message))
    return packet(b"E", b"".join(k + v.encode() + b"\0" for k, v in fields) + b"\0")


def parse_error(body: bytes) -> dict[str, str]:
    """Return the fields of an ErrorResponse or NoticeResponse by their letters."""
    return {part[:1].decode(): part[1:].decode(errors="replace") for part in body.split(b"\0") if part}


def render_row(columns: Sequence[tuple[str, int]], values: Sequence[bytes | None]) -> bytes:
    """Return a RowDescription and one DataRow.

    `columns` are (name, type OID). `values` are in text form, None for NULL.
    """
    described = b"".join(name.encode() + b"\0" + struct.pack("!IhIhih", 0, 0, oid, -1, -1, 0) for name, oid in columns)
    row = b"".join(struct.pack("!i", -1) if v is None else struct.pack("!i", len(v)) + v for v in values)
    count = struct.pack("!h", len(columns))
    return packet(b"T", count + described) + packet(b"D", count + row)


def render_xlog_data(lsn: Lsn, wal_end: Lsn, data: bytes | memoryview, now: float) -> bytes:
    """Return a CopyData with WAL bytes that begin at `lsn`. `now` is Unix time in seconds."""
    head = _XLOG_DATA.pack(b"w", lsn, wal_end, timestamp(now))
    return b"".join((_HEAD.pack(b"d", len(head) + len(data) + 4), head, data))


def render_keepalive(wal_end: Lsn, now: float, *, reply: bool) -> bytes:
    """Return a CopyData with a sender's keepalive. `reply` asks the receiver for a status."""
    return packet(b"d", _KEEPALIVE.pack(b"k", wal_end, timestamp(now), reply))


def render_status(write: Lsn, flush: Lsn, apply: Lsn, now: float) -> bytes:
    """Return a CopyData with a receiver's status."""
    return packet(b"d", _STATUS.pack(b"r", write, flush, apply, timestamp(now), 0))


def render_feedback(xmin: int, now: float) -> bytes:
    """Return a CopyData with hot standby feedback. `xmin` has the XID epoch in its upper 32 bits; 0 means no xmin."""
    return packet(b"d", _FEEDBACK.pack(b"h", timestamp(now), xmin & 0xFFFFFFFF, xmin >> 32, 0, 0))


def parse_sent(body: bytes) -> XLogData | Keepalive | None:
    """Parse a sender's CopyData. None for a kind that is not used here, WireError if it is cut short."""
    try:
        if body[:1] == b"w":
            _, lsn, wal_end, _ = _XLOG_DATA.unpack_from(body)
            return XLogData(lsn=Lsn(lsn), wal_end=Lsn(wal_end), data=body[_XLOG_DATA.size :])
        if body[:1] == b"k":
            _, wal_end, _, reply = _KEEPALIVE.unpack(body)
            return Keepalive(wal_end=Lsn(wal_end), reply_requested=bool(reply))
    except struct.error as error:
        raise WireError(f"a CopyData cut short: {error}") from error
    return None


def parse_reply(body: bytes) -> StandbyStatus | Feedback | None:
    """Parse a receiver's CopyData. None for kinds that are not used here."""
    try:
        if body[:1] == b"r":
            _, write, flush, apply, _, reply = _STATUS.unpack(body)
            return StandbyStatus(write=Lsn(write), flush=Lsn(flush), apply=Lsn(apply), reply_requested=bool(reply))
        if body[:1] == b"h":
            _, _, xmin, epoch, _, _ = _FEEDBACK.unpack(body)
            return Feedback(xmin=epoch << 32 | xmin if xmin else 0)
    except struct.error as error:
        raise WireError(f"a receiver's message cut short: {error}") from error
    return None


def timestamp(now: float) -> int:
    """Return a Unix time as PostgreSQL's TimestampTz, in microseconds since 2000."""
    return int((now - POSTGRES_EPOCH_S) * 1_000_000)
