"""An HTTP server behind an accept limiter, with or without mutual TLS.

Plain HTTP asks for no certificate, so all of its connections stay unauthenticated. The limiter would drop each one
after its timeout, even in the middle of a request, so the server does not keep them alive after a response.
"""

import asyncio
import logging
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, Protocol

from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError

from borealis_engine.service.accept_limiter import HANDSHAKE_S, AcceptedSocket, AcceptLimiter, Drop
from borealis_engine.service.probes import Probes, answer_probe


class MutualTls(Protocol):
    """The interface by which the server authenticates clients. `transport.tls.Tls` implements it."""

    @property
    def server(self) -> ssl.SSLContext:
        """The server-side TLS context, which requires a client certificate."""

    def has_role(self, peer: ssl.SSLObject | None) -> bool:
        """Return whether the certificate of a client whose handshake is done names a role in this cluster."""


@asynccontextmanager
async def listening(
    app: web.Application,
    host: str,
    port: int,
    tls: MutualTls | None = None,
    *,
    patience_s: float,
    dropped: Callable[[Drop], None] = lambda reason: None,
    probes: Probes | None = None,
) -> AsyncIterator[None]:
    """Serve an application until the block ends. Raise OSError if the address is taken.

    Without TLS, `probes` may list the routes that the kubelet probes. Most probe requests then bypass aiohttp.

    A connection that has not authenticated is closed after `patience_s` seconds. `dropped` is called with the reason
    whenever a connection is dropped.
    """
    if tls is None:
        app.on_response_prepare.append(_disable_keep_alive)
    server = _HttpServer(app, tls, patience_s=patience_s, dropped=dropped, probes=probes)
    await server.runner.setup()
    try:
        server.limiter.listen(host, port)
        yield
    finally:
        await server.close()
        await server.runner.cleanup()


async def _disable_keep_alive(_: web.Request, response: web.StreamResponse) -> None:
    response.force_close()
    response.headers["Connection"] = "close"


class _Log(logging.LoggerAdapter[logging.Logger]):
    """A logger for aiohttp that counts malformed requests instead of logging their bytes, which could fill the disk."""

    def __init__(self, limiter: AcceptLimiter) -> None:
        super().__init__(logging.getLogger(__name__))
        self._limiter = limiter

    def log(self, level: int, msg: object, *args: object, exc_info: Any = None, **more: Any) -> None:
        """Log errors raised by handlers, but not errors caused by clients."""
        if isinstance(exc_info, HttpProcessingError):
            self._limiter.count_drop(Drop.REJECTED, f"the data is not an HTTP request: {type(exc_info).__name__}")
        elif not isinstance(exc_info, ConnectionError):  # a client may hang up before the answer
            super().log(level, msg, *args, exc_info=exc_info, **more)


class _HttpServer:
    """Hands the sockets that the limiter accepts to aiohttp."""

    def __init__(
        self,
        app: web.Application,
        tls: MutualTls | None,
        *,
        patience_s: float,
        dropped: Callable[[Drop], None],
        probes: Probes | None,
    ) -> None:
        self._tls = tls
        self._probes = None if tls else probes
        self._tasks: set[asyncio.Task[None]] = set()
        self._silent: dict[socket.socket, AcceptedSocket] = {}  # may be probes, and have sent nothing yet
        self.limiter = AcceptLimiter(self._serve, patience_s=patience_s, dropped=dropped)
        log = _Log(self.limiter)
        self.runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.2, handle_signals=False, logger=log)

    async def close(self) -> None:
        """Accept no more connections, and drop those whose handshake is under way."""
        self.limiter.close()
        while self._silent:
            sock, accepted = self._silent.popitem()
            asyncio.get_running_loop().remove_reader(sock.fileno())
            self.limiter.forget(accepted)
            sock.close()
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _serve(self, sock: socket.socket, accepted: AcceptedSocket) -> None:
        sock.setblocking(False)
        is_probe = answer_probe(sock, self._probes) if self._probes else False
        if is_probe is None:
            self._silent[sock] = accepted
            asyncio.get_running_loop().add_reader(sock.fileno(), self._hear, sock)
        elif is_probe:
            self.limiter.forget(accepted)
            sock.close()
        else:
            self._hand_over(sock, accepted)

    def _hear(self, sock: socket.socket) -> None:
        """Resume serving a connection now that its first bytes have arrived."""
        asyncio.get_running_loop().remove_reader(sock.fileno())
        self.limiter.serve(sock, self._silent.pop(sock))

    def _hand_over(self, sock: socket.socket, accepted: AcceptedSocket) -> None:
        task = asyncio.create_task(self._connect(sock, accepted))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _connect(self, sock: socket.socket, accepted: AcceptedSocket) -> None:
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: _HttpConnection(self._handler(), self.limiter, accepted, self._tls),
                sock,
                ssl=self._tls.server if self._tls else None,
                ssl_handshake_timeout=HANDSHAKE_S if self._tls else None,
            )
        except Exception as error:  # noqa: BLE001 - any error of a handshake ends only that connection
            if self.limiter.forget(accepted):
                self.limiter.count_drop(Drop.REJECTED, str(error) or "the peer aborted the TLS handshake")
            sock.close()

    def _handler(self) -> asyncio.Protocol:
        if self.runner.server is None:
            raise ConnectionAbortedError("the server stops")
        handler: asyncio.Protocol = self.runner.server()
        return handler


class _HttpConnection(asyncio.Protocol):
    """Passes one connection to aiohttp, and tells the limiter when it is authenticated and when it ends."""

    def __init__(
        self, handler: asyncio.Protocol, limiter: AcceptLimiter, accepted: AcceptedSocket, tls: MutualTls | None
    ) -> None:
        self._handler = handler
        self._limiter = limiter
        self._accepted = accepted
        self._tls = tls
        self.data_received = handler.data_received  # type: ignore[method-assign]  # saves a call for each piece
        self.eof_received = handler.eof_received  # type: ignore[method-assign]
        self.pause_writing = handler.pause_writing  # type: ignore[method-assign]
        self.resume_writing = handler.resume_writing  # type: ignore[method-assign]

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Mark a new connection as authenticated if its client certificate names a role in this cluster.

        Other connections stay unauthenticated, so the accept limiter closes them after its timeout.
        """
        self._handler.connection_made(transport)
        has_role = self._tls is not None and self._tls.has_role(transport.get_extra_info("ssl_object"))
        if has_role and not self._limiter.admit(self._accepted):
            assert isinstance(transport, asyncio.Transport)
            transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        """Tell the limiter and aiohttp that the connection has ended."""
        self._limiter.forget(self._accepted)
        self._handler.connection_lost(exc)
