"""The unix socket on which a database server's processes ask the agent for disk space, or report on their use of it.

The client is preload/disk_space.c. Each connection carries one request, which may include the descriptor of the file
that the process is writing.
"""

import asyncio
import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Final

from borealis_engine.instance.cache.fetching.server_socket import accept_connections
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

_REQUEST: Final = struct.Struct("=QQQ")  # inode, size, reason


class SpaceReason(IntEnum):
    """The kind of a server process's request about disk space."""

    WRITES = 0  # a notification: the process does not wait
    WAITS = 1  # to overwrite pages
    WAITS_TO_ENLARGE = 2
    WAITS_FOR_RESERVE = 3  # for a write that must not fail, such as one of the log
    HAS_DELETED = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class SpaceRequest:
    """A server process's request for disk space. The handler must close `descriptor`."""

    reason: SpaceReason
    inode: int
    size: int  # bytes to write
    descriptor: int | None


type Admit = Callable[[SpaceRequest], Awaitable[bool]]  # returns whether the write may proceed


@asynccontextmanager
async def answer_space_requests(path: Path, admit: Admit) -> AsyncIterator[None]:
    """Serve requests for disk space on the unix socket `path` for the duration of the block."""
    tasks = set[asyncio.Task[None]]()

    def begin(connection: socket.socket) -> None:
        task = start_task(_answer(connection, admit), "the handler of disk space requests")
        tasks.add(task)
        task.add_done_callback(tasks.discard)
        task.add_done_callback(lambda _: connection.close())

    try:
        async with accept_connections(path, begin, "disk space"):
            yield
    finally:
        await stop_tasks(*tasks)


async def _answer(connection: socket.socket, admit: Admit) -> None:
    with suppress(ConnectionError):  # the process does not wait, or has ended
        await _await_data(connection)
        data, descriptors, _, _ = socket.recv_fds(connection, _REQUEST.size, 1)
        if len(data) == _REQUEST.size:
            inode, size, reason = _REQUEST.unpack(data)
            descriptor = descriptors[0] if descriptors else None
            is_admitted = await admit(
                SpaceRequest(reason=SpaceReason(reason), inode=inode, size=size, descriptor=descriptor)
            )
            connection.send(bytes([not is_admitted]))


async def _await_data(connection: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(connection, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(connection)
