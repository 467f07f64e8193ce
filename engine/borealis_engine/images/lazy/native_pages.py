"""Lends extents and the server's connections to the native library, which then fetches their pages (decision 113).

Invariants:
- The library only saves time. Pages that it has not fetched stay missing, and Python fetches them.
- The library reads only the image. It does not know an extent of which spilled pages are missing.
- Between `take_back` and `lend`, the library writes into an extent only within a call of `fetch`.
"""

import asyncio
import ctypes
import os
import threading
from collections import OrderedDict
from collections.abc import Container, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from borealis_engine.fastpath import page_layout as layout
from borealis_engine.images.lazy.map_layout import render_bits
from borealis_engine.images.lazy.missing_pages import MissingPages
from borealis_engine.images.lazy.page_reader import LiveLayers
from borealis_engine.images.lazy.page_sources import ImagePages, PageSources
from borealis_engine.images.lazy.page_workers import BlobSources, FetchWorker
from borealis_engine.images.lazy.threads import in_thread
from borealis_engine.images.lazy.tracked_files import Extent, TrackedFile, Wanted
from borealis_engine.proto.pages import CHUNK_PAGES, PAGE
from borealis_engine.transport.tasks import report_end

THREADS: Final = 16  # requests that are answered at once; the kernel wakes the thread that has waited the least
EXTENTS: Final = 8192  # that stay described, at about 2 KiB for each layer
LEAST: Final = 1 << 20  # bytes of a file; describing a smaller one costs more than it saves
IDLE_S: Final = 30  # seconds after which unused connections to storage nodes are closed
LAYER_BYTES: Final = ctypes.sizeof(layout.PageLayer)
CREDIT: Final = 4096  # requests whose pages are stored between two checks of the disk, at most
REQUEST: Final = 3 * CHUNK_PAGES * PAGE  # bytes that one request stores, about


@dataclass(frozen=True, slots=True, kw_only=True)
class _Described:
    """An extent as the library sees it, and all memory to which it points."""

    native: layout.PageExtent
    blobs: Sequence[str]
    memory: "ctypes.Array[ctypes.c_char]"  # the layers, their tables of chunks, and the two paths


class NativePages:
    """The native part of one `PageFaults.serve`."""

    def __init__(self, library: ctypes.CDLL, missing: MissingPages, pages: PageSources) -> None:
        self._library = library
        self._missing = missing  # whose memory the library uses
        self._pages = pages
        self._sources = BlobSources()
        self._loop = asyncio.get_running_loop()
        self._described = OrderedDict[Extent, _Described]()  # the oldest first
        self._held = set[Extent]()  # taken back
        self._lent: dict[int, asyncio.Future[None]] = {}  # connections, by the address of their `PageAsker`
        self._idle: list[FetchWorker] = []  # for `fetch`
        self._timer: asyncio.TimerHandle | None = None  # disconnects those
        self._threads: list[threading.Thread] = []  # none until a connection is lent
        self.terms = layout.PageTerms(*missing.native_parts, stores_one_in=1)
        self._faults = library.faults_new(self.terms)
        if not self._faults:
            raise OSError("no memory or file descriptor is left for the page requests")

    def __del__(self) -> None:
        if self._faults:
            self._library.faults_free(self._faults)

    async def aclose(self) -> None:
        """End the threads. Only then may the lent connections be closed."""
        self._library.faults_end(self._faults)
        if self._timer is not None:
            self._timer.cancel()
        self._idle.clear()
        for thread in self._threads:
            if thread.is_alive():
                await in_thread(thread.join)

    def allow(self, free: int) -> None:
        """Let the library store pages until about half of `free` bytes are used, and then return to Python."""
        self.terms.credit = min(free // 2 // REQUEST, CREDIT)

    async def describe(self, extents: Iterable[Extent]) -> list[Extent]:
        """Tell the library the layers of extents, and the nodes of their blobs. Return those that it knows now.

        Raise BlobUnavailable or ManifestMalformed if the file tree cannot be read.
        """
        image = self._pages.image
        allowed = [extent for extent in extents if self._find_image(extent)]
        unknown = [extent for extent in allowed if extent not in self._described]
        if image is None:
            return []
        for extent, (_, layers) in (await image.find_layers(unknown) if unknown else {}).items():
            if self._find_image(extent) is image and extent not in self._described:
                self._add(image, extent, layers)
        known = [extent for extent in allowed if extent in self._described and self._find_image(extent) is image]
        for extent in known:
            described = self._described[extent]
            for blob in described.blobs:
                self._sources.choose(blob, image)
            if extent not in self._held:
                self._library.faults_lend(self._faults, described.native)
        return known

    async def take_back(self, extents: Sequence[Extent]) -> None:
        """Wait until no thread of the library writes into these extents. Call `lend` afterwards, in any case."""
        self._held.update(extents)
        await self._withdraw(self._find(extents))

    async def forget(self, extents: Iterable[Extent]) -> None:
        """Drop the descriptions of extents, once no thread of the library uses them."""
        await self._withdraw([self._described.pop(extent) for extent in extents if extent in self._described])

    async def forget_files(self, files: Container[TrackedFile]) -> None:
        """Call `forget` for all extents of some files."""
        await self.forget([extent for extent in self._described if extent[0] in files])

    async def forget_image(self) -> None:
        """Call `forget` for all extents, after the directory has got another image."""
        self._sources.retire()
        await self.forget(list(self._described))

    def lend(self, extents: Sequence[Extent]) -> None:
        """Let the library answer the requests for pages of these extents again."""
        self._held.difference_update(extents)
        for described in self._find(extents):
            self._library.faults_lend(self._faults, described.native)

    async def fetch(self, wanted: Wanted, exactly: Container[Extent], *, seconds: float | None) -> None:
        """Try to fetch pages of extents that were taken back.

        Raise what `describe` raises, and TimeoutError if that takes longer than `seconds`.
        """
        async with asyncio.timeout(seconds):
            wanted = {extent: wanted[extent] for extent in await self.describe(wanted)}
        if not wanted:
            return
        wants = (layout.PageWant * len(wanted))()
        for want, (extent, pages) in zip(wants, wanted.items(), strict=True):
            want.extent, want.exactly = ctypes.addressof(self._described[extent].native), extent in exactly
            want.pages = render_bits(pages)
        worker = self._idle.pop() if self._idle else self._make_worker()
        await in_thread(self._fetch, worker, wants, self._find(wanted))
        self._idle.append(worker)
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(IDLE_S, self._idle.clear)

    def may_fetch(self, extent: Extent) -> bool:
        """Return whether the library can fetch the pages of an extent after `describe`."""
        return self._find_image(extent) is not None

    async def listen(self, asker: layout.PageAsker) -> None:
        """Have the library answer the requests of a connection. Return once Python has to read the next one."""
        if not self._described:
            return
        with suppress(RuntimeError):  # the pod has no process id left, so there are fewer threads for now
            while len(self._threads) < THREADS:
                thread = threading.Thread(target=self._run, args=(self._make_worker(),), name="pages", daemon=True)
                thread.start()
                self._threads.append(thread)
        if any(thread.is_alive() for thread in self._threads) and self._library.faults_listen(self._faults, asker):
            returned = self._lent[ctypes.addressof(asker)] = self._loop.create_future()
            await returned

    async def _withdraw(self, extents: Sequence[_Described]) -> None:
        take_back = partial(self._library.faults_take_back, self._faults)
        if used := [each for each in extents if not take_back(each.native, 0)]:
            await in_thread(lambda: [take_back(each.native, 1) for each in used])

    def _find_image(self, extent: Extent) -> ImagePages | None:
        """Return the image if the library may fetch the pages of an extent from it."""
        image = self._pages.image
        if image is None or image.image.locate is None or self._pages.spilled.pages_of(extent):
            return None
        return image if image.size_of(extent[0]) >= LEAST else None

    def _find(self, extents: Iterable[Extent]) -> list[_Described]:
        return [self._described[extent] for extent in extents if extent in self._described]

    def _add(self, image: ImagePages, extent: Extent, layers: LiveLayers) -> None:
        if len(self._described) >= EXTENTS:
            self._forget_oldest()
        file, number = extent
        place = os.fsencode(file.place) + b"\0"
        names = place + image.paths[file].encode() + b"\0"
        tables = [layer.table for layer, _ in layers]
        at = LAYER_BYTES * len(layers)
        size = at + sum(table.size for table in tables) + len(names)
        memory = ctypes.create_string_buffer(size + -size % 256)  # each length makes a type, which is never freed
        start = ctypes.addressof(memory)
        for position, ((layer, live), table) in enumerate(zip(layers, tables, strict=True)):
            native = layout.PageLayer.from_address(start + LAYER_BYTES * position)
            native.pages = render_bits(layer.pages)
            native.live = render_bits(live)
            native.chunk_pages = layer.chunk_pages
            native.offset = table.offset + table.size
            native.table = start + at
            native.table_size = table.size
            native.table_crc = table.crc
            native.source = ctypes.addressof(self._sources.choose(table.blob, image))
            at += table.size
        ctypes.memmove(start + at, names, len(names))
        described = layout.PageExtent(
            inode=file.inode,
            number=number,
            file=start + at,
            path=start + at + len(place),
            layers=start,
            count=len(layers),
        )
        self._described[extent] = _Described(native=described, blobs=[table.blob for table in tables], memory=memory)

    def _forget_oldest(self) -> None:
        for extent, described in self._described.items():
            if extent not in self._held and self._library.faults_take_back(self._faults, described.native, 0):
                del self._described[extent]
                return

    def _make_worker(self) -> FetchWorker:
        def report(code: int, blob: str, node: int) -> None:
            self._loop.call_soon_threadsafe(self._sources.note_failure, code, blob, node)

        return FetchWorker(self._library, self._sources, report)

    def _fetch(self, worker: FetchWorker, wants: "ctypes.Array[layout.PageWant]", kept: Sequence[_Described]) -> None:
        """Run on a thread. `kept` has the memory to which `wants` point, in case the caller is cancelled."""
        while worker.recover(self._library.pages_fetch(self.terms, worker.state, wants, len(wants))):
            pass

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
        serve, state = self._library.faults_serve, worker.state
        while (code := serve(self._faults, state, IDLE_S * 1000 if worker.is_connected else -1)) != layout.PAGES_ENDED:
            if code == layout.PAGES_IDLE:
                worker.disconnect()
            elif not worker.recover(code):
                self._loop.call_soon_threadsafe(self._return, state.asker)
                state.asker = None

    def _return(self, asker: int) -> None:
        if not (returned := self._lent.pop(asker)).done():
            returned.set_result(None)
