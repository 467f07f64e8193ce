"""Answers the requests that Borealis's preloaded C library sends to the agent from inside the database server.

The requesting server thread blocks until it has the answer. `preload/agent_request.h` is the library's side.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

from borealis_engine.service.host.errors import InstanceError
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
type Handlers = Mapping[str, Callable[[str], Awaitable[None]]]  # by verb; each gets the name in the request


@asynccontextmanager
async def serve_requests(socket: Path, handlers: Handlers) -> AsyncIterator[None]:
    """Answer requests from the database server's preloaded C library on `socket` while the context is active.

    If a handler raises InstanceError or OSError, the server's call that caused the request fails.
    """
    running = set[asyncio.Task[None]]()

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            verb, _, name = (await reader.readline()).decode().strip().partition(" ")
            if verb:
                await handlers[verb](name)
                writer.write(b"+")
        except (InstanceError, OSError) as error:
            log.warning("could not serve a request of the database server: %s", error)
        finally:
            writer.close()

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = start_task(answer(reader, writer), "a request of the database server")
        running.add(task)
        task.add_done_callback(running.discard)

    server = await asyncio.start_unix_server(accept, socket)  # it replaces the socket of an earlier server
    socket.chmod(0o666)  # noqa: ASYNC240 (the folder is in memory, and only the server's user may enter it)
    try:
        yield
    finally:
        server.close()
        await stop_tasks(*running)
