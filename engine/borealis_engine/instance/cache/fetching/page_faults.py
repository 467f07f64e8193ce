"""Fetches the missing pages of a data directory: those that the server waits for, and on request all others.

Invariants:
- The server gets a page as it last wrote it, or as the image has it, or an error; never zeros. A storage node that
  fails or hangs costs time, because other nodes have the page as well.
- No page of an extent is evicted while a page of the same extent is being fetched. Otherwise a slow fetch could install
  an outdated version of the evicted page.
"""

import asyncio
import errno
import logging
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Iterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import chain
from typing import Final

from borealis_engine.instance.cache.fetching.crash_guard import CrashGuard
from borealis_engine.instance.cache.fetching.deferred_files import DeferredFiles
from borealis_engine.instance.cache.fetching.fetch_budget import FetchBudget
from borealis_engine.instance.cache.fetching.file_requests import answer_file_requests
from borealis_engine.instance.cache.fetching.hot_pages import plan_hot_steps
from borealis_engine.instance.cache.fetching.missing_pages import ALL
from borealis_engine.instance.cache.fetching.native_pages import NativePages
from borealis_engine.instance.cache.fetching.page_admission import ONE_IN, PageAdmission
from borealis_engine.instance.cache.fetching.page_questions import PageQuestions
from borealis_engine.instance.cache.fetching.page_runs import join_runs, read_runs, split_range
from borealis_engine.instance.cache.fetching.page_sources import Contents, ImagePages, PageSources
from borealis_engine.instance.cache.fetching.prefetcher import Prefetcher
from borealis_engine.instance.cache.fetching.threads import in_thread
from borealis_engine.instance.cache.fetching.tracked_files import Extent, TrackedFile, TrackedFiles, Wanted
from borealis_engine.instance.images.piece_reader import each_in_parallel
from borealis_engine.volume import fastpath
from borealis_engine.volume.client.errors import BlobAbsent, BlobUnavailable
from borealis_engine.volume.proto.manifest import ManifestMalformed
from borealis_engine.volume.proto.pages import EXTENT_PAGES, PAGE
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
BATCH_S: Final = 3.0  # seconds after which a batch is given up: one unreachable blob must not block other extents
WARM: Final = 256  # pages of an extent; if the server has needed so many, it will need most chunks again
STEP: Final = 256  # pages that the background fetches at once
AT_ONCE: Final = 4  # extents that `fetch_all` fetches concurrently
AWAITED_S: Final = 0.2  # fetched pages are not evicted for this long: a read needs all its pages at the same time
ONE_READ: Final = 16  # pages that a server reads with one call, by default at most
UNAVAILABLE: Final = "pages cannot be fetched from the storage nodes"
PROBE_S: Final = 1.0  # seconds between two attempts to read pages that no storage node gave


class PageFaults:
    """Fetches the missing pages of one data directory, on demand or in the background."""

    def __init__(
        self, files: TrackedFiles, sources: PageSources, *, await_space: Callable[[int], Awaitable[int]]
    ) -> None:
        self.files = files
        self.map = files.map
        self.sources = sources
        # Waits for space for so many bytes, and returns how many are free for pages. OSError if the disk stays full
        self.await_space = await_space
        self.deferred = DeferredFiles(files, sources)
        self.guard = CrashGuard()
        self.budget = FetchBudget()
        self.error = ""  # the file whose pages cannot be read, and why; `_probe` empties it
        self.native: NativePages | None = None  # only within `serve`
        self._serving = False  # within `serve`, which ends all tasks
        self._admission = PageAdmission()
        self._locked: dict[Extent, asyncio.Event] = {}  # locked extents; the event is set at the release
        self._awaited: dict[object, Wanted] = {}  # the pages of each recent request of the server
        self._tasks = set[asyncio.Task[object]]()  # the fetches of hinted pages, and `_probe`
        self._prefetcher = Prefetcher(self._prefetch)

    @property
    def left(self) -> int:
        """Return how many pages are missing."""
        return self.map.left + self.deferred.pages

    @property
    def evicts(self) -> bool:
        """Return whether eviction has begun because the disk is too small for all pages. This is never reset."""
        return bool(self.map.head.evicts)

    @asynccontextmanager
    async def serve(self) -> AsyncIterator[None]:
        """Serve the server's requests for missing pages and files, for the duration of the block."""
        if (library := fastpath.library()) is not None:
            self.native = NativePages(library, self.map, self.sources)
        questions = PageQuestions(
            self.files,
            self.native,
            fetch=self._try,
            read_past_disk=self._read_past_disk,
            bypass=self._bypass,
            expect=self._prefetcher.expect,
        )
        self._serving = True
        self._tasks.add(start_task(self._prefetcher.run(), "the prefetching of pages"))
        try:
            async with questions.listen(), answer_file_requests(self.map, self.deferred, self._report):
                yield
        finally:
            self._serving = False
            self.native = None
            await stop_tasks(*self._tasks)

    async def fill(self) -> None:
        """Fetch all pages of the image, unless the disk turns out too small. Sleep half of the time to limit the load.

        Raise BlobAbsent if the storage nodes have lost some, after all others were fetched. Raise BlobUnavailable,
        ManifestMalformed or OSError immediately.
        """
        lost = None
        await self.deferred.create_all(in_background=True)
        for step in _plan_steps(self.sources.image) if self.sources.image else ():
            at = time.monotonic()
            await self.await_space(STEP * PAGE)
            if self.evicts:
                break
            if len(step) > 1:
                with suppress(BlobUnavailable, ManifestMalformed):  # each file reports its own error below
                    await self._fetch_together(step)
            for (file, extent), pages in self._find_missing(step).items():
                try:
                    await self.fetch_pages(file, extent, pages)
                except BlobAbsent as error:
                    lost = error
            await asyncio.sleep(time.monotonic() - at)
        if lost is not None:
            raise lost

    async def fetch_all(self) -> None:
        """Fetch all pages as fast as possible. A failure is only logged: a later read of the page reports it."""

        async def fetch(extent: Extent) -> None:
            file, number = extent
            if not self.evicts:
                await self._try(file, number * EXTENT_PAGES, EXTENT_PAGES)

        try:
            await self.deferred.create_all()
        except (BlobUnavailable, ManifestMalformed, OSError) as error:
            log.warning("could not create all data files of the page image: %s", error)
        await each_in_parallel(self.sources.image.extents if self.sources.image else (), fetch, AT_ONCE)

    async def fetch_hot(self, hot: Iterable[tuple[str, int, int]]) -> None:
        """Prewarm the disk cache with pages that are likely to be read soon, stopping if the disk fills up.

        Each item of `hot` is (path, extent number, page bitmap). Sleep half of the time to limit the load. Raise
        BlobAbsent, BlobUnavailable, ManifestMalformed or OSError if a fetch fails.
        """
        began = time.monotonic()
        fetched = 0
        for step in plan_hot_steps(hot, STEP):
            at = time.monotonic()
            if self._admission.is_full:
                break
            await self.deferred.create({path for path, _ in step})
            files = self.sources.image.files if self.sources.image else {}
            known = {(files[path], extent): pages for (path, extent), pages in step.items() if path in files}
            missing = self._find_missing(known)
            await self._fetch_together(missing)
            fetched += sum(pages.bit_count() for pages in missing.values())
            await asyncio.sleep(time.monotonic() - at)
        log.info("fetched %d hot pages after %.1f s, to warm the disk cache", fetched, time.monotonic() - began)

    async def fetch_pages(self, file: TrackedFile, extent: int, pages: int) -> None:
        """Fetch the missing pages among those in the bitmap `pages` of one extent."""

        async def retry() -> None:
            contents = await self.sources.read(self._find_missing({(file, extent): pages}))
            await in_thread(deque, contents.get(file, ()), 0)  # unpacks the chunks, and keeps none

        try:
            await self._fetch_together({(file, extent): pages})
        except (BlobUnavailable, ManifestMalformed) as error:
            self._report(f"{self.sources.describe(file)}: {error}", retry)
            raise

    async def read_pages(self, file: TrackedFile, extent: int, pages: int) -> list[tuple[int, bytes]]:
        """Return the pages in the bitmap `pages` of one extent, as (offset, bytes) for each contiguous range.

        Missing pages are read from the storage nodes, but not cached on disk. The server must not write meanwhile.
        """

        def join(copies: Contents, present: int) -> list[tuple[int, bytes]]:
            with file.opened() as descriptor:
                here = [] if descriptor is None else read_runs(descriptor, extent, present)
            return here if present == pages else join_runs(extent, pages, chain(here, copies[file]))

        async with self._lock([(file, extent)]):
            present = pages & self.map.present(file.inode, extent)
            wanted = {(file, extent): pages & ~present}
            return await in_thread(join, await self.sources.read(wanted, exactly=wanted), present)

    def note_full(self, *, is_full: bool) -> None:
        """Record whether the disk cache is full. If so, most random reads are served without caching their pages."""
        self._admission.is_full = is_full
        if self.native is not None:
            self.native.terms.stores_one_in = ONE_IN if is_full else 1

    async def evict(self, wanted: Wanted) -> int:
        """Evict the `wanted` pages from the local disk, and return how many were evicted.

        Pages that the server has just requested are kept, and so are all pages of an extent in which a fetch is
        running. The caller holds `files.lock`.
        """
        chosen = dict(wanted)
        for awaited in self._awaited.values():
            for extent in awaited.keys() & chosen.keys():
                chosen[extent] &= ~awaited[extent]
        if not (free := {extent: pages for extent, pages in chosen.items() if pages and extent not in self._locked}):
            return 0
        async with self._lock(free):
            return await in_thread(self.files.evict, free)

    async def forget(self, files: Collection[TrackedFile]) -> None:
        """Remove `files` from the disk cache, so that their pages are no longer fetched or evicted.

        The caller holds `self.files.lock`.
        """
        if (image := self.sources.image) is not None:
            for file in files:
                file.is_forgotten = True
                image.remove(file)
        if self.native is not None:
            await self.native.index.forget_files(files)
        await in_thread(self.files.forget, files)

    async def change_image(self, image: ImagePages) -> None:
        """Fetch missing pages from another page image from now on.

        The caller must hold `files.lock`, and must already have fetched the pages that only the old image can supply.
        """
        self.sources.image = image
        if self.native is not None:
            await self.native.index.forget_image()

    async def leave_image(self) -> bool:
        """Detach from the page image if all its pages are local. Return whether the image is no longer needed."""
        if (image := self.sources.image) is not None and not self.left and not self.evicts:
            try:
                await image.tree.load_metadata()
            except (BlobUnavailable, ManifestMalformed) as error:
                log.warning(
                    "could not cache the page image's file tree, "
                    "so the next image made from this server may have to copy all pages, not only the changed ones: %s",
                    error,
                )
        async with self.files.lock:
            if self.left or self.evicts:
                return False
            if (image := self.sources.image) is not None:
                self.sources.image = None
                await self.forget(list(image.paths))
            return True

    @asynccontextmanager
    async def _lock(self, extents: Collection[Extent]) -> AsyncIterator[list[Extent]]:
        """Wait until some of the extents are unlocked, then lock and yield those, so that no page is fetched twice."""
        while not (free := [extent for extent in extents if extent not in self._locked]):
            await self._locked[next(iter(extents))].wait()
        ended = asyncio.Event()
        native = self.native
        self._locked |= dict.fromkeys(free, ended)
        try:
            if native is not None:
                await native.index.take_back(free)
            yield free
        finally:
            if native is not None:
                native.index.lend(free)
            for extent in free:
                del self._locked[extent]
            ended.set()

    async def _read_past_disk(self, file: TrackedFile, first: int, count: int) -> bytes | None:
        """Fetch and return `count` pages of a file from page `first` on, without storing them in the disk cache.

        This serves random reads. Return None if the caller should fetch the pages into the cache instead.
        """
        if self._admission.admits() or (self.native is not None and self.native.needs_credit):
            with suppress(OSError):  # no space: a read that can do without must not fail for that
                await self.await_space(count * PAGE)
                return None
        wanted = _split(file, first, count)
        if self._find_missing(wanted) != wanted:  # another process has been faster
            return None
        with suppress(BlobUnavailable, ManifestMalformed):  # the fetch reports it
            return await self.sources.read_content(file, wanted)
        return None

    async def _bypass(self, file: TrackedFile, first: int, count: int) -> bytes | None:
        """Return pages for which the disk has no space, or None if some of them are no longer missing."""

        async def read() -> bytes | None:
            return await self.sources.read_content(file, wanted) if self._find_missing(wanted) == wanted else None

        wanted = _split(file, first, count)
        try:
            return await _insist(self.guard, read)
        except (BlobUnavailable, ManifestMalformed) as error:
            log.error("could not read pages of %s starting at page %d: %s", self.sources.describe(file), first, error)
            self._report(f"{self.sources.describe(file)}: {error}", read)
            raise

    async def _prefetch(self, wanted: Wanted) -> None:
        """Prefetch pages that the server has hinted it will read.

        If native code does the fetching, extents are not locked, so several batches can run concurrently.
        """
        with suppress(BlobUnavailable, ManifestMalformed, OSError):  # the read meets the error, and reports it
            if (native := self.native) is not None:
                size = PAGE * sum(pages.bit_count() for pages in wanted.values())
                async with self.budget.take(size):
                    await self.await_space(size)
                    wanted = await native.prefetch(wanted, warm=WARM, seconds=BATCH_S)
            await self._fetch_together(wanted, hinted=True)

    async def _try(self, file: TrackedFile, first: int, count: int) -> int:
        """Fetch any missing pages among `count` pages of a file, starting at `first`. Return 0, ENOSPC or EIO.

        While the request waits for disk space, only its first few pages are protected from eviction. Otherwise many
        waiting requests could protect the whole disk, and no space could be freed.
        """
        request = object()
        wanted = _split(file, first, count)
        self._awaited[request] = _split(file, first, min(count, ONE_READ))
        try:
            for (_, extent), pages in wanted.items():
                await _insist(self.guard, partial(self.fetch_pages, file, extent, pages))
        except (BlobUnavailable, ManifestMalformed, OSError) as error:
            if isinstance(error, OSError) and error.errno == errno.ENOSPC:
                return errno.ENOSPC  # the status has the reason, and the server reads past the disk
            log.error("could not fetch pages of %s starting at page %d: %s", self.sources.describe(file), first, error)
            return errno.EIO
        finally:
            self._awaited[request] = wanted
            asyncio.get_running_loop().call_later(AWAITED_S, self._awaited.pop, request)
        return 0

    async def _fetch_together(self, wanted: Wanted, *, hinted: bool = False) -> None:
        """Fetch the missing pages among `wanted`, across extents, with as few requests as possible.

        `hinted` marks a prefetch, which raises TimeoutError after BATCH_S seconds. Pages arrive in small chunks, and
        normally the whole chunk is cached. A prefetch caches the unrequested pages only in heavily used extents,
        because the server's hints already name every page that it needs.
        """
        absent = {(file, at): pages & ~self.map.present(file.inode, at) for (file, at), pages in wanted.items()}
        size = PAGE * sum(pages.bit_count() for pages in absent.values())
        if not size:
            return
        async with self.budget.take(size):
            free = await self.await_space(size)
            if self.native is not None:
                self.native.allow(free)
            await self._store(absent, hinted=hinted)

    async def _store(self, wanted: Wanted, *, hinted: bool) -> None:
        left = dict(wanted)
        while left:
            async with self._lock(left) as locked:
                missing = self._find_missing({extent: left.pop(extent) for extent in locked})
                cold = {each for each in missing if hinted and (self.evicts or _is_cold(self.files.missing(*each)))}
                if missing and self.native is not None:
                    await self.native.fetch(missing, cold, seconds=BATCH_S if hinted else None)
                    missing = self._find_missing(missing)
                if missing:
                    async with asyncio.timeout(BATCH_S if hinted else None):
                        contents = await self.sources.read(missing, exactly=cold)
                    await in_thread(self._write, contents)

    def _find_missing(self, wanted: Wanted) -> Wanted:
        return {extent: missing for extent, pages in wanted.items() if (missing := pages & self.files.missing(*extent))}

    def _write(self, contents: Contents) -> None:
        for file, stretches in contents.items():
            with file.opened() as descriptor:
                if descriptor is not None:
                    self.map.fill(file.inode, descriptor, stretches)

    def _report(self, error: str, retry: Callable[[], Awaitable[object]]) -> None:
        """Report a failed page fetch in `self.error`, and clear it once `retry` succeeds in the background.

        Do nothing if an earlier error is still being reported.
        """
        if self._serving and not self.error:
            self.error = error
            task = start_task(self._probe(retry), "the retry of a failed page fetch")
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _probe(self, retry: Callable[[], Awaitable[object]]) -> None:
        """Retry a failed page fetch until it succeeds, then clear `error`.

        An instance with a small disk fetches nothing in the background, so the error might otherwise never clear.
        """
        while self.error:
            await asyncio.sleep(PROBE_S)
            with suppress(BlobUnavailable, ManifestMalformed, OSError):
                await retry()
                self.error = ""


async def _insist[T](guard: CrashGuard, read: Callable[[], Awaitable[T]]) -> T:
    """Repeat `read` for as long as its failure would crash a writer that may have the only copy."""
    while True:
        try:
            return await read()
        except BlobUnavailable, ManifestMalformed:
            if not await guard.must_wait(UNAVAILABLE):
                raise
        await asyncio.sleep(PROBE_S)


def _split(file: TrackedFile, first: int, count: int) -> Wanted:
    return {(file, extent): pages for extent, pages in split_range(first, count).items()}


def _plan_steps(image: ImagePages) -> Iterator[Wanted]:
    """Yield all pages of a page image in batches for background fetching. Small files share a batch.

    Smaller files come first: they tend to be indexes, whose pages are read more often than those of tables.
    """
    step = dict[Extent, int]()
    count = 0
    for file in sorted(image.sizes, key=image.sizes.__getitem__):
        pages = image.size_of(file) // PAGE
        for first in range(0, pages, STEP):
            step[file, first // EXTENT_PAGES] = split_range(first % EXTENT_PAGES, STEP)[0]
            count += min(STEP, pages - first)
            if count >= STEP:
                yield step
                step = {}
                count = 0
    yield step


def _is_cold(missing: int) -> bool:
    return (ALL & ~missing).bit_count() < WARM
