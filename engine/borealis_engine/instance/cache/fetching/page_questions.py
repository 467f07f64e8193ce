"""The socket on which the processes of a database server ask for missing pages (preload/missing_pages.c).

Each connection has one request at a time. After answering a blocking request, Python hands the connection to the native
library, until that meets a request which it cannot serve.
"""

import asyncio
import errno
import logging
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final

from borealis_engine.instance.cache.fetching.map_layout import (
    ANSWER,
    BYPASS,
    CONTENT,
    EXPECT,
    FETCH,
    LIST,
    QUESTION,
    READ,
)
from borealis_engine.instance.cache.fetching.native_pages import NativePages
from borealis_engine.instance.cache.fetching.read_ahead import ReadAhead
from borealis_engine.instance.cache.fetching.server_socket import accept_connections
from borealis_engine.instance.cache.fetching.tracked_files import Extent, TrackedFile, TrackedFiles
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.fastpath.page_layout import PAGES_NO_SECTION, PAGES_NO_SOURCE, PageAsker
from borealis_engine.volume.proto.manifest import ManifestMalformed
from borealis_engine.volume.proto.pages import CHUNK_PAGES, EXTENT_PAGES
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
AHEAD: Final = 2 * EXTENT_PAGES  # pages that are fetched while a scan works on earlier ones
HINTS_AT_ONCE: Final = 256


class PageQuestions:
    """Serves one server's requests for missing pages. Each callback takes a file, a first page and a page count."""

    def __init__(
        self,
        files: TrackedFiles,
        native: NativePages | None,
        *,
        fetch: Callable[[TrackedFile, int, int], Awaitable[int]],
        read_past_disk: Callable[[TrackedFile, int, int], Awaitable[bytes | None]],
        bypass: Callable[[TrackedFile, int, int], Awaitable[bytes | None]],
        expect: Callable[[TrackedFile, int, int], None],
    ) -> None:
        """Create the handler of a database server's requests for missing pages.

        Each callback takes a file, a first page and a page count. `fetch` writes those pages to the local disk, and
        returns 0, ENOSPC or EIO. `read_past_disk` returns their content without caching them, or None if they should be
        cached. `bypass` returns None only if some of them are no longer missing. `expect` queues them for prefetching.
        `native`, if given, serves requests in the C library.
        """
        self._files = files
        self._native = native
        self._fetch = fetch
        self._read_past_disk = read_past_disk
        self._bypass = bypass
        self._expect = expect
        self._tasks = set[asyncio.Task[object]]()

    @asynccontextmanager
    async def listen(self) -> AsyncIterator[None]:
        """Listen for the database server's requests for missing pages while the context is active."""
        try:
            async with accept_connections(self._files.map.page_socket, self._begin, "missing pages"):
                yield
        finally:
            await asyncio.shield(start_task(self._close(), "the closing of the socket for missing pages"))

    async def _close(self) -> None:
        if self._native is not None:
            await self._native.aclose()
        await stop_tasks(*self._tasks)

    def _begin(self, connection: socket.socket) -> None:
        task = start_task(self._converse(connection), "the handler of page requests")
        task.add_done_callback(lambda _: connection.close())
        self._watch(task)

    def _watch(self, task: asyncio.Task[object]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _converse(self, connection: socket.socket) -> None:
        """Answer the requests of one process, one after the other."""
        loop = asyncio.get_running_loop()
        ahead = ReadAhead()
        next_extents = None
        asker = PageAsker(fd=connection.fileno())
        with suppress(ConnectionError):
            while len(question := await loop.sock_recv(connection, QUESTION.size)) == QUESTION.size:
                inode, first, count, kind, _ = QUESTION.unpack(question)
                if (file := self._files.by_inode.get(inode)) is None:  # all its pages have come meanwhile
                    await loop.sock_sendall(connection, b"" if kind == EXPECT else ANSWER.pack(0))
                    continue
                if kind == EXPECT:
                    self._expect(file, first, count)
                    self._read_hints(connection)
                    continue
                if kind == LIST:
                    await loop.sock_sendall(connection, self._list_extents(file, first, count))
                    continue
                if kind == BYPASS:
                    await loop.sock_sendall(connection, await self._answer_bypass(file, first, count))
                    continue
                wanted = ahead.widen(inode, first, count)
                if ahead.is_scanning and (next_extents is None or next_extents.done()):
                    next_extents = start_task(self._read_ahead(file, first + wanted), "the page read-ahead")
                    self._watch(next_extents)
                answer = await self._answer(kind, file, first, count, wanted)
                if len(answer) > ANSWER.size:  # only these pages were read, so a scan continues right behind them
                    ahead.restart(inode, first + count)
                await loop.sock_sendall(connection, answer)
                if self._native is not None and not ahead.is_scanning:
                    await self._lend(self._native, connection, asker, ahead, file, first)

    def _read_hints(self, connection: socket.socket) -> None:
        """Consume the prefetch hints that are queued in the socket, up to the first request of another kind."""
        with suppress(BlockingIOError):
            data = connection.recv(HINTS_AT_ONCE * QUESTION.size, socket.MSG_PEEK)
            taken = 0
            for inode, first, count, kind, _ in QUESTION.iter_unpack(data[: len(data) - len(data) % QUESTION.size]):
                if kind != EXPECT:
                    break
                if (file := self._files.by_inode.get(inode)) is not None:
                    self._expect(file, first, count)
                taken += QUESTION.size
            connection.recv(taken)

    def _list_extents(self, file: TrackedFile, first: int, count: int) -> bytes:
        try:
            self._files.map.list_extents(file.inode, first, count)
        except OSError as error:
            log.error("could not write %s, because the disk cache's page map cannot grow: %s", file.path, error)
            return ANSWER.pack(errno.EIO)
        return ANSWER.pack(0)

    async def _read_ahead(self, file: TrackedFile, first: int) -> None:
        await asyncio.gather(*(self._fetch(file, first + at, EXTENT_PAGES) for at in range(0, AHEAD, EXTENT_PAGES)))

    async def _answer(self, kind: int, file: TrackedFile, first: int, count: int, wanted: int) -> bytes:
        is_scattered = kind == READ and wanted == CHUNK_PAGES
        if is_scattered and (content := await self._read_past_disk(file, first, count)) is not None:
            return ANSWER.pack(CONTENT) + content
        code = await self._fetch(file, first, wanted)
        if code and wanted > count:
            code = await self._fetch(file, first, count)
        return ANSWER.pack(code)

    async def _answer_bypass(self, file: TrackedFile, first: int, count: int) -> bytes:
        try:
            content = await self._bypass(file, first, count)
        except BlobUnavailable, ManifestMalformed:  # `bypass` has reported it
            return ANSWER.pack(errno.EIO)
        return ANSWER.pack(0) if content is None else ANSWER.pack(CONTENT) + content

    async def _lend(
        self,
        native: NativePages,
        connection: socket.socket,
        asker: PageAsker,
        ahead: ReadAhead,
        file: TrackedFile,
        first: int,
    ) -> None:
        """Let native code answer a server process's page requests, until one arrives that Python must handle.

        Afterwards, update the process's read-ahead state, `ahead`, with the position of its last read.
        """
        lent = asker.inode, asker.scan_from, asker.scan_to = file.inode, *ahead.window
        with suppress(BlobUnavailable, ManifestMalformed):  # the fetch reports it
            await native.index.describe([(file, first // EXTENT_PAGES)])
            await native.listen(asker)
            described = None
            while asker.code in (PAGES_NO_SECTION, PAGES_NO_SOURCE):
                asked = self._peek(connection)
                if asked is None or asked == described or not await native.index.describe([asked]):
                    break
                described = asked
                await native.listen(asker)
        if (asker.inode, asker.scan_from, asker.scan_to) != lent:
            ahead.restart(asker.inode, asker.scan_from)

    def _peek(self, connection: socket.socket) -> Extent | None:
        """Return the file and extent of the page that a server process is waiting for, or None if there is none.

        The request is only peeked at, and stays in the socket.
        """
        with suppress(BlockingIOError):
            question = connection.recv(QUESTION.size, socket.MSG_PEEK)
            if len(question) == QUESTION.size:
                inode, first, _, kind, _ = QUESTION.unpack(question)
                if kind in (FETCH, READ) and inode in self._files.by_inode:
                    return self._files.by_inode[inode], first // EXTENT_PAGES
        return None
