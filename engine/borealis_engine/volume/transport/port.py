"""A storage node's listener for the log protocol. It starts a reading thread for each admitted connection.

Invariants: a connection has one reading thread at a time. A thread that is blocked on disk I/O is replaced, so that the
leader's heartbeats are answered during a slow sync; the old thread exits when the I/O returns. Any error on a
connection, even an unexpected one, closes only that connection.
"""

import itertools
import logging
import os
import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Protocol

from borealis_engine.contract.names import ROLE_GUEST, ROLE_INSTANCE, ROLE_STORAGE
from borealis_engine.service.accept_limiter import PEERS, UNAUTHENTICATED, AcceptedSocket, AcceptLimiter, Drop
from borealis_engine.volume.core.effects import Conn
from borealis_engine.volume.proto.errors import ProtocolError, VersionRefused
from borealis_engine.volume.transport.channel import Endpoint
from borealis_engine.volume.transport.errors import Disconnected, NetError, PeerRejected
from borealis_engine.volume.transport.stream import Stream, TlsStream
from borealis_engine.volume.transport.wire_stream import WireStream

log = logging.getLogger(__name__)

THREADS: Final = 2 * (PEERS + UNAUTHENTICATED)  # at most: those of connections, and those blocked on disk I/O
GUESTS: Final = PEERS // 2  # connections of clones; the volume's own instances and members need the rest
CROWDED: Final = PEERS * 3 // 4  # connections from which those for page reads make way; the log needs the rest
STOP_S: Final = 10.0  # for a thread to end


class Handler(Protocol):
    """Receives the events of all connections, each in the thread of its connection."""

    @property
    def endpoint(self) -> Endpoint:
        """Return this node's TLS credentials and identity."""

    def opened(self, conn: Conn, stream: Stream) -> None:
        """Called when a peer has been authenticated and admitted."""

    def received(self, conn: Conn, stream: Stream, data: bytes) -> None:
        """Called with received bytes. The next ones are read when this returns."""

    def closed(self, conn: Conn) -> None:
        """Called when an admitted connection has closed."""

    def dropped(self, reason: Drop) -> None:
        """Called when a connection was rejected or failed, so that it can be counted."""


@dataclass(slots=True)
class _AcceptedConnection:
    """A connection and the thread that reads it."""

    conn: Conn
    stream: Stream
    accepted: AcceptedSocket
    reader: threading.Thread | None = None
    opened: bool = False  # the handler knows of it
    busy: bool = False  # the reader is in `Handler.received`


class Port:
    """Accepts connections of the log protocol, and runs a thread for each."""

    def __init__(self, handler: Handler) -> None:
        self._handler = handler
        self._numbers = itertools.count(1)
        self._lock = threading.Lock()
        self._lines: dict[Conn, _AcceptedConnection] = {}
        self._threads: set[threading.Thread] = set()
        self._stopped = False
        self._limiter = AcceptLimiter(self._serve, dropped=handler.dropped)

    def listen(self, host: str, port: int) -> None:
        """Start accepting connections.

        Raise OSError if the address cannot be bound. Call this and `close` on the event loop.
        """
        self._limiter.listen(host, port)

    def close(self) -> None:
        """Stop accepting connections."""
        self._limiter.close()

    def _serve(self, sock: socket.socket, accepted: AcceptedSocket) -> None:
        """Start the thread of a connection. Raise OSError, MemoryError or RuntimeError if none can be created."""
        if len(self._threads) >= THREADS:
            raise ConnectionRefusedError(f"{THREADS} threads are at work already")
        endpoint = self._handler.endpoint
        roles = (ROLE_INSTANCE, ROLE_STORAGE, ROLE_GUEST)
        wire = endpoint.tls.wire
        stream: Stream = TlsStream(sock, endpoint, roles) if wire is None else WireStream(sock, endpoint, roles, wire)
        line = _AcceptedConnection(Conn(next(self._numbers)), stream, accepted)
        with self._lock:
            thread = self._thread(line, self._greet)
            try:
                thread.start()
            except RuntimeError:  # the system gives no more threads
                self._threads.discard(thread)
                stream.finish()
                raise
            self._lines[line.conn] = line

    def relieve(self, conn: Conn, hanging: int | None) -> None:
        """Start a new reading thread for a connection, if its current one is the blocked thread with ID `hanging`.

        `hanging` is None if the current thread is blocked inside the C library. That thread returns to Python before it
        reads from the connection again.
        """
        with self._lock:
            line = self._lines.get(conn)
            if line is None or line.reader is None or self._stopped:
                return
            if hanging is not None and (line.reader.ident != hanging or not line.busy):
                return
            former = line.reader
            busy = line.busy
            thread = self._thread(line, self._read)
            line.busy = False
            try:
                thread.start()
            except RuntimeError as error:  # then the connection waits for the one that hangs
                log.warning("could not start a thread to replace one that is blocked on disk I/O: %s", error)
                self._threads.discard(thread)
                line.reader = former
                line.busy = busy

    def stop(self) -> None:
        """Close all connections and wait for their threads. Call this after `close`."""
        with self._lock:
            self._stopped = True
            lines = list(self._lines.values())
            threads = list(self._threads)
        for line in lines:
            line.stream.close("the node stops")
        for thread in threads:
            thread.join(STOP_S)

    def _thread(self, line: _AcceptedConnection, work: Callable[[_AcceptedConnection], None]) -> threading.Thread:
        """Return a new, unstarted reading thread for the connection. The caller holds the lock."""

        def run() -> None:
            _use_batch_scheduling()
            reason = "internal error"
            drop = Drop.FAILED
            counts = True
            try:
                work(line)
            except (NetError, ProtocolError) as error:
                reason = str(error)
                drop = Drop.REJECTED
                counts = isinstance(error, PeerRejected | VersionRefused)
            except Exception:
                log.exception("closing a connection after an internal error in its thread")
            finally:
                self._end(line, thread, reason, drop, counts=counts)
                with self._lock:
                    self._threads.discard(thread)

        thread = line.reader = threading.Thread(target=run, name=f"conn-{line.conn}", daemon=True)
        self._threads.add(thread)
        return thread

    def _limit_guests(self) -> None:
        """Close the oldest connections from clones of this cluster, if there are too many of them.

        That is harmless, because most of those connections are idle, and a clone reconnects when necessary.
        """
        with self._lock:
            guests = [line.stream for line in self._lines.values() if line.stream.role == ROLE_GUEST]
        for stream in guests[:-GUESTS]:
            stream.close("too many connections of clones")

    def _limit_page_readers(self) -> None:
        """Close the oldest connections that are used for page reads, when the node nears its connection limit.

        These are chosen because each instance opens many of them.
        """
        with self._lock:
            streams = [line.stream for line in self._lines.values() if line.stream.role and line.stream.open]
        for stream in [each for each in streams if each.reads_pages][: max(0, len(streams) - CROWDED)]:
            stream.close("too many connections for page reads")

    def _greet(self, line: _AcceptedConnection) -> None:
        """Authenticate the peer by its certificate, then start reading its messages."""
        line.stream.handshake()
        if line.stream.role == ROLE_GUEST:
            self._limit_guests()
        self._limit_page_readers()
        if not self._limiter.admit(line.accepted):
            raise Disconnected("dropped before its certificate was seen")
        self._handler.opened(line.conn, line.stream)
        line.opened = True
        self._read(line)

    def _read(self, line: _AcceptedConnection) -> None:
        """Read until the connection closes, which raises an error, or until another thread takes over."""
        me = threading.current_thread()
        while True:
            data = line.stream.receive()
            with self._lock:
                if line.reader is me:
                    line.busy = True
            self._handler.received(line.conn, line.stream, data)
            with self._lock:
                if line.reader is not me:
                    return
                line.busy = False

    def _end(
        self, line: _AcceptedConnection, thread: threading.Thread, reason: str, drop: Drop, *, counts: bool
    ) -> None:
        """Close the connection of an exiting thread, unless another thread has taken it over.

        With `counts`, the connection is always counted as dropped, with the cause `drop`.
        """
        with self._lock:
            if line.reader is not thread:
                return
            self._lines.pop(line.conn, None)
        if self._limiter.forget(line.accepted) or counts:
            self._limiter.count_drop(drop, reason)
        line.stream.close(reason)
        line.stream.finish()
        if line.opened:
            self._handler.closed(line.conn)


def _use_batch_scheduling() -> None:
    """Keep this thread from preempting others when it wakes.

    If the writer and the storage nodes share CPUs, the first node to receive an append would otherwise preempt the
    writer before it has sent that append to the other nodes.
    """
    with suppress(OSError):  # not allowed: it works as well, but slower
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
