"""Opens connections to storage nodes, and wraps them for request and response exchanges.

Invariant: every wait has a deadline, and every way in which a connection can fail comes out as a NetError.
"""

import asyncio
import socket
from collections import deque
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager

from borealis_engine.contract.names import ROLE_STORAGE
from borealis_engine.contract.volume import Member
from borealis_engine.volume.core.messages import Envelope, Message, Refused
from borealis_engine.volume.transport import wire_transport
from borealis_engine.volume.transport.channel import Channel, Endpoint, Receiver, tune
from borealis_engine.volume.transport.errors import Disconnected, PeerRejected, RequestRefused
from borealis_engine.volume.transport.stream import set_deadline
from borealis_engine.volume.transport.wire import Wire

CONNECT_S = 2.0
ANSWER_S = 5.0
QUEUE_HIGH = 8  # queued frames at which reading pauses


async def dial(endpoint: Endpoint, receiver: Receiver, member: Member) -> Channel:
    """Connect to a storage node. Raise Disconnected or PeerRejected unless that succeeds within CONNECT_S."""
    host, _, port = member.address.rpartition(":")
    if not host:
        raise Disconnected(f"{member.name} has no address yet")
    try:
        async with asyncio.timeout(CONNECT_S):
            channel = Channel(endpoint, receiver, roles=(ROLE_STORAGE,), peer=member.id)
            transport = await _connect(endpoint, channel, host.strip("[]"), int(port))
    except (OSError, TimeoutError, ValueError) as error:  # ssl.SSLError is an OSError
        raise Disconnected(f"{member.name} at {member.address}: {str(error) or 'no answer in time'}") from error
    if not channel.open:
        transport.abort()
        raise PeerRejected(f"{member.name} at {member.address}: {channel.reason}")
    return channel


def dial_blocking(endpoint: Endpoint, member: Member, *, silence: float) -> tuple[socket.socket, Wire]:
    """Open a blocking connection to a storage node, for use by a thread of the C library.

    `silence` is the socket timeout in seconds.
    """
    host, _, port = member.address.rpartition(":")
    contexts = endpoint.tls.wire
    if not host or contexts is None:
        raise Disconnected(f"{member.name} has no address yet")
    try:
        with ExitStack() as failure:
            connection = failure.enter_context(socket.create_connection((host.strip("[]"), int(port)), silence))
            connection.setblocking(True)
            tune(connection)
            for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
                set_deadline(connection, option, silence)
            wire = Wire(contexts, connection, server=False)
            if (names := wire.handshake()) is None:
                raise Disconnected(f"{member.name} at {member.address}: no answer in time")
            endpoint.tls.require_uris(names, ROLE_STORAGE)
            failure.pop_all()
    except (OSError, ValueError) as error:
        raise Disconnected(f"{member.name} at {member.address}: {error}") from error
    return connection, wire


async def _connect(endpoint: Endpoint, channel: Channel, host: str, port: int) -> asyncio.Transport:
    if (wire := endpoint.tls.wire) is not None:
        return await wire_transport.connect(wire, channel, host, port)
    loop = asyncio.get_running_loop()
    context = endpoint.tls.client
    transport, _ = await loop.create_connection(lambda: channel, host, port, ssl=context, server_hostname="")
    return transport


class Conversation:
    """A connection for one request at a time. Responses are queued in order, and a full queue pauses reading."""

    def __init__(self) -> None:
        self._queue: deque[Message] = deque()
        self._arrived = asyncio.Event()
        self._closed = ""
        self._reads_singly = False
        self._channel: Channel | None = None

    def opened(self, channel: Channel, role: str) -> None:
        """Store the newly established connection, on which requests will be sent."""
        self._channel = channel

    def received(self, channel: Channel, envelope: Envelope) -> None:
        """Queue a message from the storage node for `receive` to return."""
        self._queue.append(envelope.message)
        self._arrived.set()
        if self._reads_singly or len(self._queue) >= QUEUE_HIGH:
            channel.pause_reading()

    def closed(self, channel: Channel, reason: str) -> None:
        """Record why the connection closed, and wake a pending `receive`."""
        self._closed = reason or "closed"
        self._arrived.set()

    async def send(self, message: Message) -> None:
        """Send a message, waiting while the send buffer is full. Raise Disconnected if it stays full for ANSWER_S."""
        if self._channel is None or not self._channel.open:
            raise Disconnected(self._closed or "not connected")
        self._channel.send(message)
        if self._channel.writable:
            return
        try:
            async with asyncio.timeout(ANSWER_S):
                await self._channel.drain()
        except TimeoutError as error:
            raise Disconnected(f"the peer did not read for {ANSWER_S} s") from error

    async def receive(self, timeout: float = ANSWER_S) -> Message:
        """Return the next message.

        Raise Disconnected if the connection closes or `timeout` seconds pass, and RequestRefused on a refusal.
        """
        while not self._queue:
            if self._closed:
                raise Disconnected(self._closed)
            self._arrived.clear()
            if self._channel is not None:
                self._channel.resume_reading()
            try:
                async with asyncio.timeout(timeout):
                    await self._arrived.wait()
            except TimeoutError as error:
                raise Disconnected(f"the peer was silent for {timeout} s") from error
        message = self._queue.popleft()
        if not self._queue and self._channel is not None and not self._reads_singly:
            self._channel.resume_reading()
        if isinstance(message, Refused):
            raise RequestRefused(message)
        return message

    @property
    def open(self) -> bool:
        """Return whether another request may be sent: the connection is open, and no response is left unread."""
        return self._channel is not None and self._channel.open and not self._queue

    @property
    def version(self) -> int:
        """Return the negotiated log protocol version, or the oldest supported one before the node's first response."""
        return self._channel.version if self._channel is not None else 0

    @property
    def idle_transport(self) -> asyncio.Transport | None:
        """Return the transport if the connection is open and no response is left unread; otherwise None."""
        return self._channel.transport if self._channel is not None and self.open else None

    def read_singly(self, *, wanted: bool) -> None:
        """If `wanted`, stop reading ahead on the socket, so that no input is buffered between messages; else resume."""
        transport = self._channel and self._channel.transport
        if isinstance(transport, wire_transport.WireTransport):
            self._reads_singly = transport.reads_singly = wanted

    def close(self) -> None:
        """Drop the connection."""
        if self._channel is not None:
            self._channel.close("done")


@asynccontextmanager
async def converse(endpoint: Endpoint, member: Member) -> AsyncIterator[Conversation]:
    """Open a dedicated connection to a storage node for the duration of the block."""
    conversation = Conversation()
    await dial(endpoint, conversation, member)
    try:
        yield conversation
    finally:
        conversation.close()
