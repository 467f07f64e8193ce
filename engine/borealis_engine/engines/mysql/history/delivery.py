"""Sends rebuilt binlog files to mysqld's preloaded library, which waits for them in `open` (`preload/stubs.c`)."""

import asyncio
import logging
import struct
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from typing import Final

from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
NUMBER: Final = struct.Struct("=Q")  # the number of the requested file
SIZE: Final = struct.Struct("=I")  # the size of the chunk that follows; 0 means that the file is complete
CHUNK: Final = 64 << 10


@asynccontextmanager
async def deliver_files(socket: Path, build: Callable[[int], AsyncGenerator[bytes]]) -> AsyncIterator[None]:
    """Serve mysqld's requests for past binlog files on `socket` while the context is active.

    `build` takes the number of a binlog file, and yields the file's content.
    """
    running = set[asyncio.Task[None]]()

    async def deliver(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            [number] = NUMBER.unpack(await reader.readexactly(NUMBER.size))
            async with aclosing(build(number)) as parts:
                async for part in parts:
                    writer.write(_frame(part))
                    await writer.drain()
            writer.write(SIZE.pack(0))
        except (CommandFailed, OSError, asyncio.IncompleteReadError) as error:
            log.warning("could not deliver a binlog file to a replication client: %s", error)
        finally:
            writer.close()

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = start_task(deliver(reader, writer), "the delivery of a file of the binlog")
        running.add(task)
        task.add_done_callback(running.discard)

    server = await asyncio.start_unix_server(accept, socket)
    socket.chmod(0o666)  # noqa: ASYNC240 (the folder is in memory, and only the server's user may enter it)
    try:
        yield
    finally:
        server.close()
        await stop_tasks(*running)


def _frame(data: bytes) -> bytes:
    chunks = (data[at : at + CHUNK] for at in range(0, len(data), CHUNK))
    return b"".join(SIZE.pack(len(chunk)) + chunk for chunk in chunks)
