"""Stream a pod's status lines from its `names.EVENTS` route, directly over a TLS socket.

The operator keeps thousands of these streams open, and aiohttp with asyncio's TLS holds 20 KiB more for each.
An HTTP/1.0 response needs no parser, because its body ends with the connection (RFC 9112, sections 6.1 and 6.3).
"""

import asyncio
import socket
import ssl
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import Final

from borealis_engine.contract.names import CONTROL_PORT, EVENTS
from borealis_engine.service.grid import Nap

from borealis_operator.observe.peer_identity import require_role
from borealis_operator.observe.port import PodAddress

LINE_BYTES: Final = 1 << 20
RECORD_BYTES: Final = 1 << 14  # the maximum TLS record size, so a read leaves no data buffered in OpenSSL
REQUEST: Final = f"GET {EVENTS} HTTP/1.0\r\n\r\n".encode()


async def read_events(
    pod: PodAddress, context: ssl.SSLContext, *, connect_s: float, silence_s: float
) -> AsyncGenerator[bytes]:
    """Yield the lines of a pod's event stream. Raise OSError if it ends or times out, ValueError if malformed."""
    with await _connect(pod, context, connect_s) as tls:
        async with asyncio.timeout(connect_s):
            await _complete(tls, tls.do_handshake)
            require_role(tls)
            await _complete(tls, lambda: tls.sendall(REQUEST))
        async with aclosing(_read_lines(tls, silence_s)) as lines:
            if (line := await anext(lines)).split()[1:2] != [b"200"]:
                raise ValueError(f"{EVENTS} answers {line[:100]!r}")
            while line.strip():  # the headers
                line = await anext(lines)
            async for line in lines:
                yield line


async def _connect(pod: PodAddress, context: ssl.SSLContext, seconds: float) -> ssl.SSLSocket:
    with socket.socket(socket.AF_INET6 if ":" in pod.address else socket.AF_INET) as plain:
        plain.setblocking(False)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        async with asyncio.timeout(seconds):
            await asyncio.get_running_loop().sock_connect(plain, (pod.address, CONTROL_PORT))
        return context.wrap_socket(plain, server_hostname=pod.role, do_handshake_on_connect=False)


async def _read_lines(tls: ssl.SSLSocket, silence_s: float) -> AsyncGenerator[bytes]:
    loop = asyncio.get_running_loop()
    nap = Nap()
    arrived = list[bytes | OSError]()
    rest = b""

    def receive() -> None:
        try:
            arrived.append(tls.recv(RECORD_BYTES) or ConnectionResetError("the stream has ended"))
        except ssl.SSLWantReadError:  # the record is not whole yet
            return
        except OSError as error:
            arrived.append(error)
        nap.wake()

    loop.add_reader(tls.fileno(), receive)  # registering only once saves two system calls per heartbeat
    try:
        while len(rest) < LINE_BYTES:
            if not arrived:
                await nap.sleep(silence_s)
            data = arrived.pop(0) if arrived else TimeoutError()
            if isinstance(data, OSError):
                raise data
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                yield line
    finally:
        loop.remove_reader(tls.fileno())
    raise ValueError(f"a line of {EVENTS} has more than {LINE_BYTES} bytes")


async def _complete(tls: ssl.SSLSocket, call: Callable[[], None]) -> None:
    """Retry a non-blocking TLS call until it completes, waiting for the socket in between."""
    while True:
        try:
            return call()
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as blocked:
            await _await_ready(tls, to_write=isinstance(blocked, ssl.SSLWantWriteError))


async def _await_ready(tls: ssl.SSLSocket, *, to_write: bool) -> None:
    loop = asyncio.get_running_loop()
    ready = asyncio.Future[None]()
    watch, unwatch = (loop.add_writer, loop.remove_writer) if to_write else (loop.add_reader, loop.remove_reader)
    watch(tls.fileno(), lambda: None if ready.done() else ready.set_result(None))
    try:
        await ready
    finally:
        unwatch(tls.fileno())
