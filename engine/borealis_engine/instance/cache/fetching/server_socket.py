"""A unix socket on which the agent listens for the processes of its database server."""

import asyncio
import logging
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Final

from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
ACCEPT_AGAIN_S: Final = 0.5  # seconds after the process has run out of file descriptors


@asynccontextmanager
async def accept_connections(path: Path, take: Callable[[socket.socket], None], subject: str) -> AsyncIterator[None]:
    """Pass each connection to `take` during the block. `subject` says what the requests are for."""
    with _listen(path) as listener:
        accepting = start_task(_accept(listener, take, subject), f"the socket for {subject}")
        try:
            yield
        finally:
            await stop_tasks(accepting)


async def _accept(listener: socket.socket, take: Callable[[socket.socket], None], subject: str) -> None:
    while True:
        try:
            connection, _ = await asyncio.get_running_loop().sock_accept(listener)
        except OSError as error:
            log.warning("could not accept the server's request for %s, will retry: %s", subject, error)
            await asyncio.sleep(ACCEPT_AGAIN_S)
            continue
        take(connection)


@contextmanager
def _listen(path: Path) -> Iterator[socket.socket]:
    path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        path.chmod(0o666)
        listener.listen(socket.SOMAXCONN)
        listener.setblocking(False)
        yield listener
