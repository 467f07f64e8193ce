"""An asyncio transport over the native library's TLS, for the client side of the log protocol.

The C library parses acknowledgements, which are nearly all the messages that a writer receives. A transport can also be
handed over to the library entirely (`client.log.leader_lender`), which then both reads and writes it. Python always
takes a transport back before closing it.
"""

import asyncio
import ctypes
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Protocol

from borealis_engine.contract.volume import Epoch, Generation, Lsn
from borealis_engine.volume.core.messages import Ack, Envelope
from borealis_engine.volume.fastpath import layout
from borealis_engine.volume.proto.bodies import Buffer
from borealis_engine.volume.transport.errors import Disconnected
from borealis_engine.volume.transport.wire import CHUNK, Contexts, Wire, identity


class Talker(Protocol):
    """The asyncio protocol that a `WireTransport` drives, implemented by `Channel`."""

    peer: str

    @property
    def between_frames(self) -> bool:
        """Whether the next received byte starts a new frame."""

    @property
    def missing(self) -> int:
        """The bytes still needed to complete the next frame or its header."""

    @property
    def version(self) -> int:
        """The newest version of the log protocol that both ends are known to speak."""

    def answered(self, envelopes: Sequence[Envelope]) -> None:
        """Receive acks that the native library has parsed."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Called when the connection is established, as in `asyncio.Protocol`."""

    def data_received(self, data: bytes) -> None:
        """Called with decrypted bytes that were received."""

    def connection_lost(self, exc: Exception | None) -> None:
        """Called when the connection has closed, with the error if there was one."""

    def pause_writing(self) -> None:
        """Called when the send buffer exceeds its high-water mark."""

    def resume_writing(self) -> None:
        """Called when the send buffer has drained to its low-water mark."""


async def connect(contexts: Contexts, talker: Talker, host: str, port: int) -> WireTransport:
    """Connect and perform the TLS handshake, or raise OSError or Disconnected. The caller applies a timeout."""
    loop = asyncio.get_running_loop()
    family, kind, protocol, _, address = (await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM))[0]
    sock = socket.socket(family, kind, protocol)
    try:
        sock.setblocking(False)
        await loop.sock_connect(sock, address)
        wire = Wire(contexts, sock, server=False)
        names = await _shake_hands(loop, sock, wire)
    except BaseException:
        sock.close()
        raise
    return WireTransport(loop, sock, wire, talker, names)


async def _shake_hands(loop: asyncio.AbstractEventLoop, sock: socket.socket, wire: Wire) -> list[str]:
    while True:
        names = wire.handshake()
        if names is not None:
            return names
        readable = loop.create_future()
        loop.add_reader(sock, _set, readable)
        try:
            await readable
        finally:
            loop.remove_reader(sock)


def _set(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


class WireTransport(asyncio.Transport):
    """An asyncio transport for an established native TLS connection. Its constructor calls `connection_made`."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, sock: socket.socket, wire: Wire, talker: Talker, names: list[str]
    ) -> None:
        super().__init__({"socket": sock, "uris": names})
        self.wire = wire
        self.reads_singly = False  # a pause takes effect at the end of a frame, and the wire keeps the rest
        self._loop = loop
        self._sock = sock
        self._talker = talker
        self.member = identity(talker.peer)
        self._acks = (layout.PeerAck * layout.PEER_ACKS)()
        self._code = ctypes.c_int()
        self._code_at = ctypes.byref(self._code)
        self._high = 1 << 20
        self._low = 1 << 18
        self._needs_python: Callable[[], None] | None = None  # while it is lent
        self._closing = self._writing = self._held_back = self._paused = False
        talker.connection_made(self)
        if not self._closing:
            loop.add_reader(sock, self._readable)

    # --- lent -----------------------------------------------------------------------------------------------------

    @property
    def lendable(self) -> bool:
        """Whether the native library may take over: the connection is open, readable, and at a frame boundary."""
        return not self._closing and (self.reads_singly or not self._paused) and self._talker.between_frames

    def lend(self, needs_python: Callable[[], None]) -> None:
        """Hand the connection to the native library until `take_back`.

        If the connection closes meanwhile, `needs_python` is called, and must call `take_back`.
        """
        self._needs_python = needs_python
        self._loop.remove_reader(self._sock)

    def take_back(self, code: int) -> None:
        """Resume reading in Python. `code` says why the native library stopped (WIRE_LATER: it saw only acks)."""
        self._needs_python = None
        if self._closing:
            return
        if not self._paused:
            self._loop.add_reader(self._sock, self._readable)
        if self.wire.library.wire_pending(self.wire.pointer):
            self._write_later()
        if code == 1:
            self._loop.call_soon(self._readable)
        elif code != layout.WIRE_LATER:
            self._loop.call_soon(self._came, code)

    # --- reading ---------------------------------------------------------------------------------------------------

    def _readable(self) -> None:
        more = True
        while more and not self._closing and not self._paused:
            more = self._read_acks() if self._talker.between_frames and not self.reads_singly else self._read_bytes()

    def _read_acks(self) -> bool:
        """Read and deliver acks. Return True if more data may be waiting."""
        count = self.wire.library.peer_acks(self.wire.pointer, bytes(self.member), self._acks, self._code_at)
        for ack in self._acks[:count]:
            told = Ack(Epoch(ack.epoch), Lsn(ack.flush), ack.beat, bool(ack.feeding))
            self._talker.answered((Envelope(Generation(ack.generation), self._talker.peer, "", told),))
        return self._came(self._code.value)

    @property
    def fileno(self) -> int:
        """Return the socket's file descriptor."""
        return self._sock.fileno()

    @property
    def version(self) -> int:
        """Return the agreed version of the log protocol."""
        return self._talker.version

    def _read_bytes(self) -> bool:
        if self.reads_singly and (data := self.wire.read_buffered(self._talker.missing)):
            self._talker.data_received(data)
            return True
        code = self.wire.library.wire_receive(self.wire.pointer)
        return (self.reads_singly and code == 1) or self._came(code)

    def _came(self, code: int) -> bool:
        """Handle the result `code` of a read, and deliver the received bytes. Return True if more may be waiting."""
        if code == layout.WIRE_LATER:
            return False
        if code != 1:
            self._fail(Disconnected(self.wire.reason(code)))
            return False
        more = False
        while not self._closing and (data := self.wire.read_buffered()):
            more = more or len(data) == CHUNK
            self._talker.data_received(data)
        return more

    def pause_reading(self) -> None:
        """Stop reading from the socket until `resume_reading`."""
        if not self._paused and not self._closing:
            self._paused = True
            self._loop.remove_reader(self._sock)

    def resume_reading(self) -> None:
        """Read again after `pause_reading`."""
        if self._paused and not self._closing:
            self._paused = False
            self._loop.add_reader(self._sock, self._readable)
            self._loop.call_soon(self._readable)  # bytes may have been decrypted already

    # --- writing ---------------------------------------------------------------------------------------------------

    def write(self, data: Buffer) -> None:
        """Send `data`, and buffer what the socket does not accept."""
        self.writelines((data,))

    def writelines(self, list_of_data: Any) -> None:
        """Send the buffers in `list_of_data` in order. The native library accepts at most two per call."""
        if not self._closing:
            self.sent(self.wire.send(list(list_of_data), socket.MSG_DONTWAIT))

    def sent(self, code: int) -> None:
        """Handle the result `code` of a native send: wait for the socket if it is full, or close it on an error."""
        if code == layout.WIRE_LATER:
            self._write_later()
        elif code != 1:
            self._fail(Disconnected(self.wire.reason(code)))

    def _write_later(self) -> None:
        if self._closing:
            return
        if not self._writing:
            self._writing = True
            self._loop.add_writer(self._sock, self._writable)
        if not self._held_back and self.get_write_buffer_size() > self._high:
            self._held_back = True
            self._talker.pause_writing()

    def _writable(self) -> None:
        code = self.wire.library.wire_flush(self.wire.pointer)
        if code not in (1, layout.WIRE_LATER):
            self._fail(Disconnected(self.wire.reason(code)))
            return
        if code == 1:
            self._writing = False
            self._loop.remove_writer(self._sock)
        if self._held_back and self.get_write_buffer_size() <= self._low:
            self._held_back = False
            self._talker.resume_writing()

    def get_write_buffer_size(self) -> int:
        """Return the number of buffered bytes that are not sent yet."""
        return int(self.wire.library.wire_pending(self.wire.pointer)) if self._writing else 0

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the high-water and low-water marks at which the protocol pauses and resumes writing."""
        self._high = high if high is not None else self._high
        self._low = low if low is not None else self._high // 4

    # --- the end ---------------------------------------------------------------------------------------------------

    def is_closing(self) -> bool:
        """Return whether the transport is closed or closing."""
        return self._closing

    def close(self) -> None:
        """Close the connection immediately, discarding unsent data."""
        self.abort()

    def abort(self) -> None:
        """Abort the connection, discarding unsent data."""
        self._fail(None)

    def _fail(self, error: Exception | None) -> None:
        if self._closing:
            return
        self._closing = True
        if self._needs_python is not None:
            self._needs_python()
        self._loop.remove_reader(self._sock)
        if self._writing:
            self._loop.remove_writer(self._sock)
        self._loop.call_soon(self._end, error)

    def _end(self, error: Exception | None) -> None:
        self._talker.connection_lost(error)
        self.wire.finish()
        with suppress(OSError):
            self._sock.close()
