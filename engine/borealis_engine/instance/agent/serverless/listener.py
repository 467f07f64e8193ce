"""Listens on the clients' port in place of the server, and hands each connection over to it (`preload/handover.c`).

Invariant: every client connection passes through this listener, which then changes its timestamp `idle_since`. So if an
instance had no sessions, an unchanged `idle_since` proves that it still has no sessions.

While connections are made to wait for the server, as during a serverless pause, the agent accepts only one on each
listening address. The others wait in the kernel's bounded backlog.
"""

import asyncio
import logging
import socket
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from borealis_engine.contract.serverless import WAKE_UP
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.host.connections import list_clients

log = logging.getLogger(__name__)
BACKLOG: Final = 1024  # connections that may wait; the kernel makes further clients send their SYN again
COUNT_S: Final = 1.0  # polling interval for the sessions, while there are any
AGAIN_S: Final = 0.1  # seconds after the process has run out of descriptors or memory
FIRST_BYTE_S: Final = 30  # TCP_DEFER_ACCEPT timeout, for protocols in which the client speaks first
END_OF_FILE: Final = b""
SHOWN: Final = 3  # number of client addresses in the status


class ClientPort:
    """Listens on the database port for the lifetime of the agent, and passes connections to the server."""

    def __init__(
        self,
        setup: InstanceSetup,
        addresses: tuple[str, ...],
        on_arrival: Callable[[], None],
        *,
        client_speaks_first: bool = False,
    ) -> None:
        """Create a listener for the database port on `addresses`. `on_arrival` is called when a client connects.

        If the client speaks first in the engine's protocol, a connection that closes without sending anything, such as
        a load balancer's TCP probe, does not count as a session.
        """
        self._client_speaks_first = client_speaks_first
        self.idle_since = time.time()  # 0 while there is a session
        self.clients: tuple[str, ...] = ()  # some addresses of the last sessions
        self._addresses = addresses
        self._port = setup.place.port
        self._on_arrival = on_arrival
        self._inbox = setup.run / "handover"
        self._released = asyncio.Event()
        self._busy = asyncio.Event()
        self._released.set()
        self._arrivals = 0
        self._resets = 0  # how often `release` has turned the waiting clients away

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variables that make a server receive its connections from this listener."""
        return {"BOREALIS_HANDOVER": str(self._inbox), "BOREALIS_HANDOVER_PORT": str(self._port)}

    def hold(self) -> None:
        """Make new client connections wait until `release`, instead of passing them to the database server."""
        self._released.clear()

    def release(self, *, serves: bool = True) -> None:
        """Stop holding connections. Pass the waiting ones to the server if `serves`, and otherwise close them."""
        self._resets += not serves
        self._released.set()
        self.idle_since = self.idle_since and time.time()

    async def list_clients(self) -> list[str]:
        """Return the address of each open connection, also of those that have not logged in yet."""
        return await asyncio.to_thread(list_clients, self._addresses, self._port)

    async def run(self) -> None:
        """Listen until cancelled. Raise OSError if the port is taken."""
        with ExitStack() as stack:
            ports = [stack.enter_context(_listen(address, self._port)) for address in self._addresses]
            async with asyncio.TaskGroup() as group:
                for port in ports:
                    if self._client_speaks_first:
                        port.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, FIRST_BYTE_S)
                    group.create_task(self._accept(port))
                await self._watch_sessions()

    async def _accept(self, port: socket.socket) -> None:
        while True:
            try:
                client, _ = await asyncio.get_running_loop().sock_accept(port)
                with client:
                    is_probe = self._client_speaks_first and _peek(client) == END_OF_FILE
                    if not is_probe:
                        await self._admit(client, port)
            except OSError as error:
                log.warning("could not accept a client connection: %s", error)
                await asyncio.sleep(AGAIN_S)

    async def _admit(self, client: socket.socket, port: socket.socket) -> None:
        resets = self._resets
        self._arrivals += 1
        self.idle_since = 0.0
        self._busy.set()
        self._on_arrival()
        await self._released.wait()
        if resets == self._resets:
            if _peek(client) != WAKE_UP:  # the server would log an invalid startup packet
                await _hand_over(client, self._inbox)
            return
        with suppress(BlockingIOError):
            while True:
                port.accept()[0].close()

    async def _watch_sessions(self) -> None:
        while await self._busy.wait():
            await sleep_on_grid(COUNT_S)
            arrivals = self._arrivals
            if found := await self.list_clients():
                self.clients = tuple(sorted(set(found))[:SHOWN])
            elif arrivals == self._arrivals:
                self.idle_since = time.time()
                self._busy.clear()


def _listen(address: str, port: int) -> socket.socket:
    made = socket.create_server(
        (address, port), family=socket.AF_INET6 if ":" in address else socket.AF_INET, backlog=BACKLOG
    )
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)  # for `switchover.held_port`
    made.setblocking(False)
    return made


def _peek(client: socket.socket) -> bytes | None:
    """Return the client's first byte, END_OF_FILE if it disconnected without one, or None if none has arrived."""
    try:
        return client.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except BlockingIOError:
        return None
    except ConnectionError:
        return END_OF_FILE


async def _hand_over(client: socket.socket, inbox: Path) -> None:
    """Send a connection to the server. If no server runs, the client sees it closed."""
    client.setblocking(True)  # as accept(2) returns it
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as line, suppress(FileNotFoundError, ConnectionRefusedError):
        line.setblocking(False)
        line.connect(str(inbox))
        while True:
            with suppress(BlockingIOError):
                socket.send_fds(line, [b"c"], [client.fileno()])
                return
            writable = asyncio.Event()
            loop.add_writer(line.fileno(), writable.set)
            try:
                await writable.wait()
            finally:
                loop.remove_writer(line.fileno())
