"""The receiving side of physical replication, with which the agent streams WAL from its local PostgreSQL.

No I/O. It starts streaming by itself as soon as the server is ready for queries. Invariant: WAL is returned
contiguously from `start` on. Anything else is a WireError, and is never repaired.
"""

from enum import Enum, auto

from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.engines.postgres.formats import pgwire
from borealis_engine.engines.postgres.formats.pgwire import Keepalive, WireError, XLogData


class ReceiverPhase(Enum):
    """The phase of the conversation with the server."""

    STARTING = auto()  # the start-up packet is sent
    READY = auto()  # connected, and waiting for `release`
    IDENTIFYING = auto()  # IDENTIFY_SYSTEM is sent
    ASKED = auto()  # START_REPLICATION is sent
    STREAMING = auto()
    ENDED = auto()  # the server ended the copy: nothing more comes


class StreamRefused(WireError):
    """The server answered with an error, whose code is `sqlstate`."""

    def __init__(self, fields: dict[str, str]) -> None:
        super().__init__(fields.get("M", "unknown error"))
        self.sqlstate = fields.get("C", "")


class WalReceiver:
    """The client side of a physical replication connection, which streams WAL from the LSN `start` on `timeline`.

    `slot` names the replication slot, and `options` holds session parameters in the format of libpq's `options`. With
    `held`, the client logs in, but does not request WAL until `release` is called.
    """

    def __init__(
        self, *, user: str, name: str, slot: str, start: Lsn, timeline: Epoch, options: str = "", held: bool = False
    ) -> None:
        self.phase = ReceiverPhase.STARTING
        self.position = start  # LSN of the next WAL byte
        self.backend = 0  # process id of the walsender; 0 until BackendKeyData has come
        self.reply_requested = False  # the server has requested an immediate status update; reset by `status`
        self._held = held
        self._inbox = pgwire.Inbox()
        self._command = f'START_REPLICATION SLOT "{slot}" PHYSICAL {format_lsn(start)} TIMELINE {timeline}'
        parameters = {"user": user, "replication": "true", "database": "replication", "application_name": name}
        if options:
            parameters["options"] = options
        self._outbox = bytearray(pgwire.render_startup(parameters))

    def receive_data(self, data: bytes) -> bytes:
        """Process bytes from the server, and return the WAL that they contain.

        After StreamRefused or WireError, the connection is unusable.
        """
        self._inbox.receive_data(data)
        return b"".join(self._handle(each) for each in self._inbox.packets())

    def data_to_send(self) -> bytes:
        """Return the pending output, and clear the buffer."""
        data = bytes(self._outbox)
        self._outbox.clear()
        return data

    def surrender(self) -> bytes:
        """Return and clear the buffered bytes of an incomplete replication message.

        This is called when the native (C) fast path takes over reading the connection. When the fast path returns the
        connection, `go_on` resumes parsing in Python.
        """
        return self._inbox.surrender()

    def go_on(self, position: Lsn, data: bytes) -> None:
        """Resume parsing at the LSN `position`. `data` holds bytes that were already received but not parsed."""
        self.position = position
        self._inbox.receive_data(data)

    def status(self, durable: Lsn, now: float) -> None:
        """Report everything below `durable` as written, flushed and applied.

        PostgreSQL then releases the commits up to there.
        """
        if self.phase is ReceiverPhase.STREAMING:
            self.reply_requested = False
            self._outbox += pgwire.render_status(durable, durable, durable, now)

    def feedback(self, xmin: int, now: float) -> bool:
        """Send hot standby feedback, so that vacuum keeps rows deleted by `xmin` or later. 0 clears it.

        Return False if streaming has not started yet.
        """
        if self.phase is not ReceiverPhase.STREAMING:
            return False
        self._outbox += pgwire.render_feedback(xmin, now)
        return True

    def release(self) -> None:
        """Start streaming on a connection that was opened early with `held`. Call this after the server's promotion.

        A walsender that started on a standby considers itself cascading, and cannot serve a synchronous standby
        (SyncRepGetStandbyPriority). So IDENTIFY_SYSTEM is sent first, which makes the walsender check again whether its
        server is in recovery (IdentifySystem, walsender.c).
        """
        self._query("IDENTIFY_SYSTEM", ReceiverPhase.IDENTIFYING)

    def _query(self, command: str, phase: ReceiverPhase) -> None:
        self._outbox += pgwire.packet(b"Q", command.encode() + b"\0")
        self.phase = phase

    def _handle(self, packet: pgwire.Packet) -> bytes:
        match packet.kind:
            case b"d":
                return self._streamed(pgwire.parse_sent(packet.body))
            case b"E":
                raise StreamRefused(pgwire.parse_error(packet.body))
            case b"R":
                if packet.body[:4] != bytes(4):
                    raise WireError("the server asks for a password on its local socket")
            case b"K":
                self.backend = int.from_bytes(packet.body[:4], "big")
            case b"Z" if self.phase is ReceiverPhase.STARTING:
                self.phase = ReceiverPhase.READY
                if not self._held:
                    self._query(self._command, ReceiverPhase.ASKED)
            case b"Z" if self.phase is ReceiverPhase.IDENTIFYING:
                self._query(self._command, ReceiverPhase.ASKED)
            case b"W":
                self.phase = ReceiverPhase.STREAMING
            case b"c" | b"C" if self.phase is not ReceiverPhase.IDENTIFYING:
                self.phase = ReceiverPhase.ENDED
        return b""

    def _streamed(self, sent: XLogData | Keepalive | None) -> bytes:
        if isinstance(sent, Keepalive):
            self.reply_requested |= sent.reply_requested
        if not isinstance(sent, XLogData):
            return b""
        if sent.lsn != self.position:
            raise WireError(f"WAL at {format_lsn(sent.lsn)} instead of {format_lsn(self.position)}")
        self.position = Lsn(sent.lsn + len(sent.data))
        return sent.data
