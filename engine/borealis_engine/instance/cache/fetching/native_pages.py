"""Hands the server's page request connections to the native library, which fetches pages faster.

Invariant: the library only saves time. Pages that it has not fetched stay missing, and Python fetches them.

See docs/design/cache.md#native-fetches.
"""

import asyncio
import ctypes
import threading
from collections.abc import Callable, Container
from contextlib import suppress
from typing import Final

from borealis_engine.instance.cache.fetching.map_layout import Head, render_bits
from borealis_engine.instance.cache.fetching.missing_pages import MissingPages
from borealis_engine.instance.cache.fetching.page_index import PageIndex
from borealis_engine.instance.cache.fetching.page_sources import PageSources
from borealis_engine.instance.cache.fetching.page_workers import FetchWorker
from borealis_engine.instance.cache.fetching.threads import in_thread
from borealis_engine.instance.cache.fetching.tracked_files import Extent, Wanted
from borealis_engine.volume.fastpath import page_layout as layout
from borealis_engine.volume.proto.pages import PAGE
from borealis_engine.volume.transport.tasks import report_end

THREADS: Final = 16  # concurrent requests; the kernel wakes the thread that has waited the least
IDLE_S: Final = 30  # seconds after which unused connections to storage nodes are closed
CREDIT: Final = 1 << 16  # pages that are stored between two checks of the disk, at most


class NativePages:
    """Runs the C threads that fetch missing pages from storage nodes, while the agent serves page requests."""

    def __init__(self, library: ctypes.CDLL, missing: MissingPages, pages: PageSources) -> None:
        self._library = library
        self._missing = missing  # whose memory the library uses
        self._faults = None
        self.index = PageIndex(library, pages)
        self._loop = asyncio.get_running_loop()
        self._lent: dict[int, asyncio.Future[None]] = {}  # connections, by the address of their `PageAsker`
        self._idle: list[FetchWorker] = []  # for `fetch`
        self._timer: asyncio.TimerHandle | None = None  # disconnects those
        self._threads: list[threading.Thread] = []  # none until a connection is lent
        evicts = ctypes.addressof(missing.head) + Head.evicts.offset
        self.terms = layout.PageTerms(*missing.native_parts, index=self.index.address, evicts=evicts, stores_one_in=1)
        self._faults = library.faults_new(self.terms)
        if not self._faults:
            raise OSError("no memory or file descriptor is left for the page requests")

    def __del__(self) -> None:
        if self._faults:
            self._library.faults_free(self._faults)

    async def aclose(self) -> None:
        """Stop the threads. Only then may the connections that the library is serving be closed."""
        self._library.faults_end(self._faults)
        if self._timer is not None:
            self._timer.cancel()
        self._idle.clear()
        for thread in self._threads:
            if thread.is_alive():
                await in_thread(thread.join)

    def allow(self, free: int) -> None:
        """Let the native page fetcher use up to half of the `free` disk bytes before it must ask Python again."""
        self.terms.credit = min(free // 2 // PAGE, CREDIT)

    @property
    def needs_credit(self) -> bool:
        """Return whether the native page fetcher has used up the disk space that `allow` has granted it.

        The fetcher has then handed a page request back to Python.
        """
        return bool(self.terms.credit < 0)

    async def fetch(self, wanted: Wanted, exactly: Container[Extent], *, seconds: float | None) -> None:
        """Try to fetch the `wanted` pages to the local disk with the native library.

        The caller must have locked their extents with `PageIndex.take_back`. The pages' locations are looked up first,
        by `PageIndex.describe`, whose errors propagate. Raise TimeoutError if that takes longer than `seconds`.

        Neighbouring pages that are read along with the wanted ones are stored too, except for the extents in `exactly`.
        """
        async with asyncio.timeout(seconds):
            wanted = {extent: wanted[extent] for extent in await self.index.describe(wanted)}
        if wanted:
            wants = _render_wants(wanted, exactly)
            await self._call(lambda worker: self._library.pages_fetch(self.terms, worker, wants, len(wants)))

    async def prefetch(self, wanted: Wanted, *, warm: int, seconds: float) -> Wanted:
        """Try to prefetch pages in native code, without locking their extents. Return the pages that may remain.

        Pages are stored remotely in small chunks. If an extent already has at least `warm` pages on the disk, all pages
        of a fetched chunk are kept, not only the wanted ones. The errors are those of `fetch`.
        """
        left = await self._fetch_lent(wanted, warm)
        async with asyncio.timeout(seconds):
            described = await self.index.describe(left)
        return await self._fetch_lent(left, warm) if described else left

    async def _fetch_lent(self, wanted: Wanted, warm: int) -> Wanted:
        wants = _render_wants(wanted, ())
        code = await self._call(
            lambda worker: self._library.pages_prefetch(self.terms, worker, wants, len(wants), warm)
        )
        if code != layout.PAGES_DONE:
            return wanted
        return {extent: wanted[extent] for extent, want in zip(wanted, wants, strict=True) if not want.extent}

    async def _call(self, fetch: Callable[[layout.PageWorker], int]) -> int:
        """Run a native page fetch on a worker thread, connecting to storage nodes as needed. Return its result code."""

        def repeat() -> int:
            while worker.recover(code := fetch(worker.state)):
                pass
            return code

        worker = self._idle.pop() if self._idle else self._make_worker()
        code = await in_thread(repeat)
        self._idle.append(worker)
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(IDLE_S, self._idle.clear)
        return code

    async def listen(self, asker: layout.PageAsker) -> None:
        """Let native code serve a server process's page requests. Return at the first that Python must handle."""
        asker.code = layout.PAGES_OTHER
        if self.index.is_empty:
            return
        with suppress(RuntimeError):  # the pod has no process id left, so there are fewer threads for now
            while len(self._threads) < THREADS:
                thread = threading.Thread(target=self._run, args=(self._make_worker(),), name="pages", daemon=True)
                thread.start()
                self._threads.append(thread)
        if any(thread.is_alive() for thread in self._threads) and self._library.faults_listen(self._faults, asker):
            returned = self._lent[ctypes.addressof(asker)] = self._loop.create_future()
            await returned

    def _make_worker(self) -> FetchWorker:
        def report(code: int, blob: str, node: int) -> None:
            self._loop.call_soon_threadsafe(self.index.sources.note_failure, code, blob, node)

        return FetchWorker(self._library, self.index.sources, report)

    def _run(self, worker: FetchWorker) -> None:
        try:
            self._serve(worker)
        except Exception as error:  # noqa: BLE001 - it becomes a fault in the status
            report_end("a thread that fetches pages", error)
        finally:
            worker.disconnect()
            if worker.state.asker:
                self._loop.call_soon_threadsafe(self._return, worker.state.asker)

    def _serve(self, worker: FetchWorker) -> None:
        serve = self._library.faults_serve
        state = worker.state
        while True:
            timeout_ms = IDLE_S * 1000 if worker.is_connected else -1
            code = serve(self._faults, state, timeout_ms)
            if code == layout.PAGES_ENDED:
                return
            if code == layout.PAGES_IDLE:
                worker.disconnect()
            elif not worker.recover(code):
                self._loop.call_soon_threadsafe(self._return, state.asker)
                state.asker = None

    def _return(self, asker: int) -> None:
        if not (returned := self._lent.pop(asker)).done():
            returned.set_result(None)


def _render_wants(wanted: Wanted, exactly: Container[Extent]) -> ctypes.Array[layout.PageWant]:
    wants = (layout.PageWant * len(wanted))()
    for want, (extent, pages) in zip(wants, wanted.items(), strict=True):
        want.inode = extent[0].inode
        want.number = extent[1]
        want.exactly = extent in exactly
        want.pages = render_bits(pages)
    return wants
