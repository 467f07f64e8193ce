"""The native variant of `transport.stream`: an accepted connection whose TLS and appends the C library handles.

The connection's thread waits inside the C library. While the fast path is enabled, the library receives, writes and
acknowledges log appends by itself. It returns to Python for any other message.
"""

import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from borealis_engine.service.accept_limiter import HANDSHAKE_S
from borealis_engine.volume.core.effects import Conn
from borealis_engine.volume.core.messages import Message
from borealis_engine.volume.fastpath import layout
from borealis_engine.volume.fastpath.page_layout import RangeTerms
from borealis_engine.volume.proto.frames import encode
from borealis_engine.volume.transport.channel import Endpoint
from borealis_engine.volume.transport.errors import Disconnected
from borealis_engine.volume.transport.lending_lock import LendingLock
from borealis_engine.volume.transport.log_tail import LogTail
from borealis_engine.volume.transport.stream import SEND_WAIT_S, Stream, set_deadline
from borealis_engine.volume.transport.wire import CHUNK, FOREVER, Contexts, Wire

SEND_WAIT_MS: Final = int(SEND_WAIT_S * 1000)


class WireStream(Stream):
    """An accepted mutual TLS connection that the native library serves."""

    range_terms: RangeTerms | None = None  # for the next wait alone: storage.server.pages.native_ranges

    def __init__(self, sock: socket.socket, endpoint: Endpoint, roles: Sequence[str], contexts: Contexts) -> None:
        super().__init__(sock, endpoint, roles)
        self._wire = Wire(contexts, sock, server=True)
        self._lock: LendingLock | None = None
        self._conn = Conn(0)
        self.error = 0  # errno of the append that was unfinished

    def attach(self, lock: LendingLock, conn: Conn) -> None:
        """Allow the native C library to handle the log appends that arrive on this connection, bypassing Python.

        `lock` passes control of the storage node between Python and the library, and `conn` identifies the connection.
        """
        self._lock = lock
        self._conn = conn

    def handshake(self) -> None:
        """Authenticate the peer. Raise PeerRejected if its role is not allowed, Disconnected on failure or timeout."""
        set_deadline(self._sock, socket.SO_RCVTIMEO, HANDSHAKE_S)
        names = self._wire.handshake()
        if names is None:
            raise Disconnected("no handshake in time")
        set_deadline(self._sock, socket.SO_RCVTIMEO, 0)
        self.role = self._endpoint.tls.require_uris(names, *self._roles)

    def receive(self) -> bytes:
        """Block until data arrives that the C library does not handle itself, and return that data.

        The result b"" does not mean end of file. It means that another Python thread took control of the storage node's
        state back from the library while the library was writing an append to disk, and that this write has now
        finished or failed.
        """
        if not self._reason:
            match code := self._wait():
                case layout.NODE_BYTES:
                    # Only the rest of a frame: under a steady stream the library would never see the start of one
                    missing = self._decoder.missing if self._lock else 0
                    return self._wire.read_buffered(missing or CHUNK)
                case layout.NODE_WRITTEN:
                    return b""
                case _:
                    raise Disconnected(self._reason or self._wire.reason(code))
        raise Disconnected(self._reason)

    def _wait(self) -> int:
        terms, self.range_terms = self.range_terms, None
        if terms and self.between_frames and (code := self._wire.library.ranges_serve(self._wire.pointer, terms)) != 1:
            return int(code)
        if self._lock is None:
            got: int = self._wire.library.wire_receive(self._wire.pointer)
            return layout.NODE_BYTES if got == 1 else got
        code, error = self._lock.serve(self._wire, self._conn, aligned=self.between_frames, wait_ms=SEND_WAIT_MS)
        if code == layout.NODE_WRITTEN:  # only then: another thread may read on meanwhile, and must not reset it
            self.error = error
        return code

    def send(self, message: Message) -> None:
        """Send a small message immediately; a peer that does not read is dropped. Nothing is sent once it is closed."""
        self._write_out(message, socket.MSG_DONTWAIT, SEND_WAIT_MS)

    def send_bulk(self, message: Message) -> None:
        """Send a message, blocking while the peer is slow. Only the connection's own thread may call this."""
        self._write_out(message, 0, FOREVER)

    def follow(self, tail: LogTail, feed: layout.TailFeed, silence: float) -> None:
        """Let the native library stream log to the reader, blocking until Python must take over.

        The library sends a keepalive after `silence` seconds without new log.
        """
        if not self._reason:
            self._note_sent(tail.follow(self._wire, feed, silence))

    def _write_out(self, message: Message, flags: int, wait_ms: int) -> None:
        if self._reason:
            return
        endpoint = self._endpoint
        frame = encode(message, endpoint.generation(), endpoint.identity, agreed=self._decoder.agreed)
        self._note_sent(self._wire.send(frame, flags, wait_ms))

    def _note_sent(self, code: int) -> None:
        if code != 1:
            self.close("the peer does not read" if code == layout.WIRE_LATER else self._wire.reason(code))

    def finish(self) -> None:
        """Close the socket. The connection's own thread calls this before it exits."""
        self.close("closed")
        self._wire.finish()
        with suppress(OSError):
            self._sock.close()
