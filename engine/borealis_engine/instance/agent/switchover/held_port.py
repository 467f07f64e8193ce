"""Intercepts new connections to a running server's port, holds them, and later relays them to the next writer.

The agent listens beside the server (SO_REUSEPORT), and has the kernel choose its socket. Held connections wait in that
socket's queue, which outlasts the server. Invariant: the relay interprets no byte, so TLS and logins stay end to end.
"""

import asyncio
import ctypes
import logging
import os
import socket
import struct
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from typing import Final

from borealis_engine.instance.agent.switchover.host_patterns import RelayAdmission
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.host.account import Account
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
BACKLOG: Final = 4096  # connections that may wait; the kernel makes further clients send their SYN again
MOST_RELAYED: Final = 2048  # concurrent relays; each takes two descriptors
CHUNK: Final = 1 << 14
AGAIN_S: Final = 0.1  # after the process has run out of descriptors or memory
QUIET_S: Final = 3.0  # after this long without a new connection, the endpoints are assumed to have moved
LAG_S: Final = 10.0  # the longest wait for that, since clients that address this instance directly keep coming
_ATTACH_REUSEPORT_CBPF: Final = 51  # of socket(7)
_CHOOSE_SECOND: Final = struct.pack("HBBI", 0x06, 0, 0, 1)  # BPF_RET | BPF_K. With only one socket, that one is chosen


class HeldPort:
    """Holds and relays the connections to the database port during one switchover."""

    def __init__(self, addresses: Sequence[str], port: int, owner: Account | None) -> None:
        """Start intercepting new connections to the database port, and make them wait. Raise OSError on failure.

        The first of `addresses` is the pod's IP. `owner` is the operating system user that owns the existing listening
        socket, or None if that is the agent's user.
        """
        self._source = addresses[0]
        self._port = port
        self._relays = set[asyncio.Task[None]]()
        self._slots = asyncio.Semaphore(MOST_RELAYED)
        self._arrived_at = 0.0
        self.relayed = 0
        with ExitStack() as stack:
            self._listeners = [stack.enter_context(_open_socket(address)) for address in addresses]
            for listener, address in zip(self._listeners, addresses, strict=True):
                _listen_beside(listener, (address, port), owner)
            stack.pop_all()
        self.inodes = {os.fstat(listener.fileno()).st_ino for listener in self._listeners}

    async def relay_to(self, writer: str, admission: RelayAdmission | None) -> None:
        """Relay waiting connections to the address `writer`, and new ones too while the Service routes to this pod.

        A relayed client appears to come from this pod's address. `admission`, if given, rejects clients that would
        therefore be matched to a different database account.
        """
        began = self._arrived_at = time.monotonic()
        accepting = [
            start_task(self._accept(each, writer, admission), "the client listener") for each in self._listeners
        ]
        try:
            while (left_s := min(self._arrived_at + QUIET_S, began + LAG_S) - time.monotonic()) > 0:  # noqa: ASYNC110
                await asyncio.sleep(left_s)
        finally:
            await stop_tasks(*accepting)
        log.info(
            "relayed %d connections to the new writer at %s, the last after %.1f s",
            self.relayed,
            writer,
            self._arrived_at - began,
        )

    def stop_listening(self) -> None:
        """Free the port. Connections that are still held are reset."""
        for listener in self._listeners:
            listener.close()

    async def end_relays(self, seconds: float) -> None:
        """Wait up to `seconds` for the relayed sessions to end, and disconnect the rest."""
        try:
            if self._relays and (left := (await asyncio.wait(self._relays, timeout=seconds))[1]):
                log.warning("disconnected %d sessions still relayed to the new writer after %g s", len(left), seconds)
        finally:
            await stop_tasks(*self._relays)

    async def _accept(self, listener: socket.socket, writer: str, admission: RelayAdmission | None) -> None:
        backoff = Backoff(AGAIN_S)
        while await self._slots.acquire():
            try:
                client, _ = await asyncio.get_running_loop().sock_accept(listener)
            except OSError as error:
                log.warning("could not accept a client connection: %s", error)
                self._slots.release()
                await backoff.wait()
                continue
            self._arrived_at = time.monotonic()
            self.relayed += 1
            relay = start_task(self._relay(client, writer, admission), "the relay of a client")
            self._relays.add(relay)
            relay.add_done_callback(self._relays.discard)

    async def _relay(self, client: socket.socket, writer: str, admission: RelayAdmission | None) -> None:
        try:
            with client, _open_socket(writer) as server:
                if admission is not None and not await admission.admits(client.getpeername()[0]):
                    return
                server.bind((self._source, 0))  # the writer knows relayed sessions by this address
                await asyncio.get_running_loop().sock_connect(server, (writer, self._port))
                requests = start_task(_copy(client, server), "the relay of a client's requests")
                try:
                    await _copy(server, client)
                finally:
                    await stop_tasks(requests)
        except OSError as error:
            log.warning("could not relay a client to the new writer at %s: %s", writer, error)
        finally:
            self._slots.release()


def _open_socket(address: str) -> socket.socket:
    made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    made.setblocking(False)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # accepted sockets inherit it
    return made


def _listen_beside(listener: socket.socket, place: tuple[str, int], owner: Account | None) -> None:
    if owner is not None:
        os.fchown(listener.fileno(), owner.uid, owner.gid)  # only sockets of one user share a port
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    listener.bind(place)
    listener.listen(BACKLOG)
    program = ctypes.create_string_buffer(_CHOOSE_SECOND)
    listener.setsockopt(socket.SOL_SOCKET, _ATTACH_REUSEPORT_CBPF, struct.pack("HP", 1, ctypes.addressof(program)))


async def _copy(source: socket.socket, sink: socket.socket) -> None:
    """Copy bytes from one socket to another until EOF, then half-close `sink`. Treat a connection reset as EOF."""
    loop = asyncio.get_running_loop()
    with suppress(OSError):
        while data := await loop.sock_recv(source, CHUNK):
            await loop.sock_sendall(sink, data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
