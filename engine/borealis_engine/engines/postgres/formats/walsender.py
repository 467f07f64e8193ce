"""The sending peer of physical replication, as far as PostgreSQL's walreceiver needs it.

No I/O: `receive_data` returns what the receiver asks, the other methods add answers to `data_to_send`. The caller
decides what may be sent, and on which timeline. Source: replication/walsender.c, libpqwalreceiver.c (PostgreSQL 15 to
18). Invariant: during a copy only copy messages are sent. The end of a timeline needs *two* CommandComplete, because
libpqrcv_endstreaming waits for both.
"""

import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn, format_lsn, parse_lsn
from borealis_engine.engines.postgres.formats import pgwire
from borealis_engine.engines.postgres.formats.pgwire import (
    OID_BYTEA,
    OID_INT8,
    OID_TEXT,
    Feedback,
    StandbyStatus,
    WireError,
)
from borealis_engine.engines.postgres.formats.wal import PAGE

MAX_SEND: Final = 131_072  # MAX_SEND_SIZE of walsender.c
_READY: Final = pgwire.packet(b"Z", b"I")
_COPY_BOTH: Final = pgwire.packet(b"W", struct.pack("!bh", 0, 0))
_START: Final = re.compile(
    r'START_REPLICATION\s+(?:SLOT\s+"?\w+"?\s+)?(?:PHYSICAL\s+)?([0-9A-F]+/[0-9A-F]+)(?:\s+TIMELINE\s+(\d+))?$', re.I
)
_HISTORY: Final = re.compile(r"TIMELINE_HISTORY\s+(\d+)$", re.I)


class SenderPhase(Enum):
    """The phase of the conversation with the receiver."""

    STARTUP = auto()
    IDLE = auto()
    COPY = auto()
    COPY_DONE = auto()  # CopyDone is sent, the receiver's has not come yet
    CLOSED = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Identify:
    """Event: the WAL receiver has sent IDENTIFY_SYSTEM. The caller must answer with `WalSender.identify`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AskHistory:
    """Event: the WAL receiver has sent TIMELINE_HISTORY. The caller must call `WalSender.history` or `refuse`."""

    timeline: Epoch


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """Event: the WAL receiver has sent START_REPLICATION.

    The caller must answer with the `WalSender` method `start_copy`, `end_of_timeline` or `refuse`.
    """

    lsn: Lsn
    timeline: Epoch | None


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyEnded:
    """Event: the WAL receiver has ended streaming with CopyDone. The caller must answer with `end_of_timeline`.

    `asked` is True if the sender ended the stream first, with `end_copy`.
    """

    asked: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Gone:
    """The receiver has sent Terminate."""


type Event = Identify | AskHistory | Start | CopyEnded | Gone | StandbyStatus | Feedback


class WalSender:
    """The sender's end of one connection."""

    def __init__(self, server_version: str) -> None:
        self.phase = SenderPhase.STARTUP
        self._inbox = pgwire.Inbox()
        self._outbox = bytearray()
        self._server_version = server_version

    @property
    def between_messages(self) -> bool:
        """Whether streaming is active, with no partly received message and no pending output."""
        return self.phase is SenderPhase.COPY and self._inbox.empty and not self._outbox

    def receive_data(self, data: bytes) -> list[Event]:
        """Parse the receiver's messages in `data` into events. Raise WireError on a protocol violation."""
        self._inbox.receive_data(data)
        while self.phase is SenderPhase.STARTUP and (request := self._inbox.startup()) is not None:
            self._greet(request)
        if self.phase in (SenderPhase.STARTUP, SenderPhase.CLOSED):
            return []
        return [event for each in self._inbox.packets() for event in self._events(each)]

    def data_to_send(self) -> bytes:
        """Return the pending output, and clear the buffer."""
        data = bytes(self._outbox)
        self._outbox.clear()
        return data

    def identify(self, system_identifier: int, timeline: Epoch, position: Lsn) -> None:
        """Answer IDENTIFY_SYSTEM. The receiver then fetches the histories of all timelines up to `timeline`."""
        columns = (("systemid", OID_TEXT), ("timeline", OID_INT8), ("xlogpos", OID_TEXT), ("dbname", OID_TEXT))
        values = (str(system_identifier).encode(), str(timeline).encode(), format_lsn(position).encode(), None)
        self._outbox += pgwire.render_row(columns, values) + _complete("IDENTIFY_SYSTEM") + _READY

    def history(self, timeline: Epoch, content: bytes) -> None:
        """Answer TIMELINE_HISTORY. `content` is empty for a timeline that never existed."""
        columns = (("filename", OID_TEXT), ("content", OID_BYTEA))
        values = (f"{timeline:08X}.history".encode(), content)
        self._outbox += pgwire.render_row(columns, values) + _complete("TIMELINE_HISTORY") + _READY

    def refuse(self, message: str, sqlstate: str = "58000") -> None:
        """Answer a command with an error. The receiver disconnects and tries again."""
        self._outbox += pgwire.render_error(severity="ERROR", sqlstate=sqlstate, message=message) + _READY

    def start_copy(self) -> None:
        """Answer START_REPLICATION. Only `wal` and `keepalive` may follow, until `end_copy`."""
        self.phase = SenderPhase.COPY
        self._outbox += _COPY_BOTH

    def wal(self, lsn: Lsn, data: bytes | memoryview, wal_end: Lsn, now: float) -> None:
        """Send WAL that begins at `lsn` and ends at the end of a record, in pieces of at most MAX_SEND bytes.

        The WAL is split only at page boundaries. Once the receiving PostgreSQL has a record's header, it assumes that
        the rest of the record on that page has arrived too, so a split inside a page would make it read invalid bytes
        (XLogDecodeNextRecord, XLogSendPhysical).
        """
        at = 0
        while at < len(data):
            end = at + MAX_SEND
            if end < len(data):
                end -= (lsn + end) % PAGE
            self._outbox += pgwire.render_xlog_data(Lsn(lsn + at), wal_end, data[at:end], now)
            at = end

    def keepalive(self, wal_end: Lsn, now: float, *, reply: bool = False) -> None:
        """Send a keepalive with the end of the log. `reply` asks the receiver for a status."""
        self._outbox += pgwire.render_keepalive(wal_end, now, reply=reply)

    def end_copy(self) -> None:
        """Send CopyDone to end streaming, because this timeline has no more WAL.

        The WAL receiver's reply is reported as a `CopyEnded` event.
        """
        self.phase = SenderPhase.COPY_DONE
        self._outbox += pgwire.packet(b"c")

    def end_of_timeline(self, following: tuple[Epoch, Lsn] | None) -> None:
        """Complete START_REPLICATION. `following` is the next timeline and the LSN where it begins, or None."""
        if following is not None:
            columns = (("next_tli", OID_INT8), ("next_tli_startpos", OID_TEXT))
            values = (str(following[0]).encode(), format_lsn(following[1]).encode())
            self._outbox += pgwire.render_row(columns, values)
        self._outbox += _complete("START_STREAMING") + _complete("START_REPLICATION") + _READY
        self.phase = SenderPhase.IDLE

    def _greet(self, request: bytes) -> None:
        code, _parameters = pgwire.parse_startup(request)
        if code in (pgwire.SSL_REQUEST, pgwire.GSS_REQUEST):
            self._outbox += b"N"
        elif code == pgwire.PROTOCOL_3:
            self._outbox += self._welcome()
            self.phase = SenderPhase.IDLE
        elif code == pgwire.CANCEL_REQUEST:
            self.phase = SenderPhase.CLOSED
        else:
            raise WireError(f"protocol {code >> 16}.{code & 0xFFFF} is not spoken here")

    def _welcome(self) -> bytes:
        settings = {
            "server_version": self._server_version,
            "server_encoding": "UTF8",
            "client_encoding": "UTF8",
            "integer_datetimes": "on",
        }
        parameters = b"".join(pgwire.packet(b"S", f"{k}\0{v}\0".encode()) for k, v in settings.items())
        return pgwire.packet(b"R", bytes(4)) + parameters + pgwire.packet(b"K", bytes(8)) + _READY

    def _events(self, packet: pgwire.Packet) -> Iterator[Event]:
        if packet.kind == b"X":
            self.phase = SenderPhase.CLOSED
            yield Gone()
        elif packet.kind == b"Q":
            yield from self._command(packet.body.rstrip(b"\0").decode(errors="replace").strip().rstrip(";"))
        elif packet.kind == b"d":
            if (reply := pgwire.parse_reply(packet.body)) is not None:
                yield reply
        elif packet.kind in (b"c", b"f") and self.phase in (SenderPhase.COPY, SenderPhase.COPY_DONE):
            yield self._copy_ended()
        else:
            raise WireError(f"message {packet.kind!r} in {self.phase.name}")

    def _copy_ended(self) -> CopyEnded:
        asked = self.phase is SenderPhase.COPY_DONE
        if not asked:
            self._outbox += pgwire.packet(b"c")
        self.phase = SenderPhase.COPY_DONE
        return CopyEnded(asked=asked)

    def _command(self, text: str) -> Iterator[Event]:
        if self.phase is not SenderPhase.IDLE:
            raise WireError(f"a command in {self.phase.name}")
        if text.upper() == "IDENTIFY_SYSTEM":
            yield Identify()
        elif match := _HISTORY.match(text):
            yield AskHistory(timeline=Epoch(int(match[1])))
        elif match := _START.match(text):
            yield Start(lsn=parse_lsn(match[1]), timeline=Epoch(int(match[2])) if match[2] else None)
        else:
            self.refuse(f"this feed does not know the command {text[:80]!r}", "42601")


def _complete(tag: str) -> bytes:
    return pgwire.packet(b"C", tag.encode() + b"\0")
