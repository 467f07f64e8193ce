"""Serves an Api over HTTPS on its own address."""

import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from aiohttp import web

from borealis_local import tls
from borealis_local.server.api import Api
from borealis_local.server.http import PodHandler, Server

SHUTDOWN_S = 0.2


@asynccontextmanager
async def listening(
    api: Api,
    *,
    bound: socket.socket,
    token: str,
    certificates: Path,
    ask_node: PodHandler,
    extra: Sequence[web.RouteDef] = (),
) -> AsyncIterator[None]:
    """Serve local mode's Kubernetes API over HTTPS on the listening socket `bound` while the context is active.

    `ask_node` handles the `log` and `proxy` subresources of pods, and `extra` are additional HTTP routes.
    """
    application = Server(api, token=token, ask_node=ask_node).application()
    application.add_routes(extra)
    runner = web.AppRunner(application, access_log=None, shutdown_timeout=SHUTDOWN_S)
    await runner.setup()
    try:
        site = web.SockSite(runner, bound, ssl_context=tls.server_context(certificates))
        await site.start()
        yield
    finally:
        await runner.cleanup()
