"""The disk of one data directory as a cache of the database (docs/design/cache.md)."""

import asyncio
import logging
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Self

from borealis_engine.contract.volume import Epoch
from borealis_engine.instance.cache.cache_keeper import CacheKeeper
from borealis_engine.instance.cache.eviction import Eviction, FindEvictable
from borealis_engine.instance.cache.fetching.crash_guard import MayDiscard, always_discard
from borealis_engine.instance.cache.fetching.missing_pages import MissingPages
from borealis_engine.instance.cache.fetching.page_faults import AWAITED_S, PageFaults
from borealis_engine.instance.cache.fetching.page_runs import split_range
from borealis_engine.instance.cache.fetching.page_sources import ImagePages, PageSources
from borealis_engine.instance.cache.fetching.tracked_files import TrackedFile, TrackedFiles
from borealis_engine.instance.cache.file_survey import SpillableFiles
from borealis_engine.instance.cache.file_tracking import FileTracking
from borealis_engine.instance.cache.page_states import PageStates
from borealis_engine.instance.cache.rebase import Rebase, WriteCut
from borealis_engine.instance.cache.space_requests import answer_space_requests
from borealis_engine.instance.cache.spill_store import OpenSpill, SpillStore
from borealis_engine.instance.cache.spilled_pages import SpilledPages
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.image_reader import read_tree
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.volume.client.errors import BlobAbsent
from borealis_engine.volume.proto.tree import count_extents
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
DISCARD_ATTEMPTS: Final = 5  # a session that reads the page meanwhile keeps it on the disk
MOST_RECALLED: Final = 128  # pages; more would probably be spilled again soon
LOSS_S: Final = 1.0  # between two requests for the restart that a loss requires
LOST: Final = "spilled pages are lost or unreachable"


@dataclass(frozen=True, slots=True, kw_only=True)
class CacheUsage:
    """A snapshot of the disk cache's usage. Sizes are in bytes. Counts begin at zero with each data directory."""

    size: int  # what pages may take of the disk: those on it, and the free space above the reserve
    used: int  # of pages on the disk
    spilled: int  # of the private blobs on the storage nodes, for one copy
    reads: int  # calls in which the server has read a file
    misses: int  # those of `reads` that waited for a storage node
    evicted_pages: int
    spilled_pages: int
    waited_s: float  # for how long writes have waited for space, all together
    failed_evictions: int = 0
    permanent: int | None = None  # of `spilled`, what only a restart frees; None if a re-base does
    refusal: str = ""  # why statements cannot enlarge files now; empty if they can
    last_refusal: str = ""  # see `CacheKeeper.last_refusal`


class PageCache:
    """Manages the pages of one data directory, whether they are on the disk, in a page image, or spilled."""

    def __init__(self, files: TrackedFiles, rules: FileRules, image: ImagePages | None, store: SpillStore) -> None:
        self._is_writer: Callable[[], bool] = lambda: False
        self._is_served = False  # never cleared
        self.spilled = SpilledPages(store, is_writer=lambda: self._is_writer())  # noqa: PLW0108 (`serve` replaces it)
        self.faults = PageFaults(files, PageSources(image, self.spilled), await_space=self._await_space)
        self.has_lost_pages = asyncio.Event()  # set within `serve`, and never cleared
        self._files = files
        self._rules = rules
        self._states = PageStates(self.faults, self.spilled)
        self._eviction = Eviction(files, self._states)
        self._tracking = FileTracking(self.faults, self._states, SpillableFiles(files.map.data, rules))
        self._keeper = CacheKeeper(self.faults, self.spilled, self._eviction, self._tracking)
        self._keeping: asyncio.Task[None] | None = None  # within `serve`, until `freeze`
        self._cut: WriteCut | None = None  # the last one
        self._is_closed = False
        self._is_loaded = False

    @classmethod
    def create(
        cls,
        data: Path,
        rules: FileRules,
        store: SpillStore,
        *,
        sockets: Path,
        source: tuple[LaterImage, FileTree] | None = None,
        absent: Mapping[str, int] | None = None,
        evicts: bool = False,
        defers: bool = False,
    ) -> Self:
        """Create the disk cache of a new data directory. This blocks.

        `absent` lists the files whose pages are not on the disk yet, and must be fetched from the page image `source`.
        `evicts` means that the disk is known to be too small for all pages. `defers` means that only the files needed
        at startup exist, and the others are created on first access. `sockets` is the directory of the Unix sockets
        through which the server requests pages.

        Raise OSError if the shared map of missing pages, or the hard links to the files, cannot be created.
        """
        image = ImagePages(*source) if source and (absent or defers) else None
        extents = count_extents(image.tree.size) + image.tree.file_count if image else 0
        missing = MissingPages.create(data, rules, sockets=sockets, extents=extents)
        missing.head.evicts = evicts
        missing.head.defers = defers
        files = TrackedFiles(missing)
        if image is not None:
            for path, size in (absent or {}).items():
                image.add(files.track(path, is_absent=True), path, size)
        return cls(files, rules, image, store)

    def dump(self) -> dict[str, Any]:
        """Return the disk cache's state as JSON values, from which `load` restores it after an agent restart.

        The page image itself is not included. Eviction and spilling must have been stopped with `freeze`.
        """
        image = self.faults.sources.image
        store = self.spilled.store
        with self.faults.deferred.creating:
            defers = self.faults.deferred.is_active
            files = [[file.inode, file.place, file.extents] for file in self._files]
            in_image = [[file.inode, path, image.size_of(file)] for file, path in image.paths.items()] if image else []
        return {
            "files": files,
            "in_image": in_image,
            "defers": defers,
            "deleted": list(self.faults.deferred.deleted),
            "spilled": self.spilled.dump(),
            "lease": store.lease,
            "store": store.dump(),
        }

    @classmethod
    def load(
        cls,
        dumped: Mapping[str, Any],
        data: Path,
        rules: FileRules,
        open_spill: OpenSpill,
        source: tuple[LaterImage, FileTree] | None,
    ) -> Self:
        """Restore a stopped server's disk cache from the state that an earlier agent process has saved with `dump`.

        `source` is the page image from which missing pages are fetched. The result can only be read: it does not know
        which pages on the disk are dirty, so it must never evict one.
        """
        store = open_spill(dumped["lease"])
        store.load(dumped["store"])
        missing = MissingPages(data)
        missing.drop_claims()
        found = (TrackedFile(inode=inode, place=place, extents=extents) for inode, place, extents in dumped["files"])
        files = TrackedFiles(missing, found)
        image = ImagePages(*source) if source else None
        if image is not None:
            for inode, path, size in dumped["in_image"]:
                image.add(files.by_inode[inode], path, size)
        cache = cls(files, rules, image, store)
        cache._is_loaded = True
        cache.faults.deferred.resume(dumped["deleted"], was_active=dumped["defers"])
        cache.spilled.load(dumped["spilled"], cache._files.by_inode)
        return cache

    @property
    def environment(self) -> Mapping[str, str]:
        """Return the environment variables that every program needs which accesses the data files."""
        return self._files.map.environment

    @property
    def image(self) -> LaterImage | None:
        """Return the page image from which missing pages are fetched, and which the volume must retain; or None."""
        return self.faults.sources.image.image if self.faults.sources.image else None

    @property
    def wants_rebase(self) -> bool:
        """Return whether the cache should switch to a newer page image as its source: true once it evicts pages."""
        return self.faults.evicts

    @property
    def usage(self) -> CacheUsage:
        """Return the current usage statistics of the cache."""
        head = self._files.map.head
        return CacheUsage(
            size=self._tracking.used + self._keeper.spare,
            used=self._tracking.used,
            spilled=self.spilled.size,
            permanent=None if self._rules.rebases else self.spilled.permanent,
            reads=head.reads,
            misses=min(head.misses, head.reads),
            evicted_pages=self._eviction.evicted,
            spilled_pages=self.spilled.written,
            waited_s=self._keeper.waited_s,
            failed_evictions=self._keeper.failed_rounds,
            refusal=self._keeper.refusal,
            last_refusal=self._keeper.last_refusal,
        )

    @asynccontextmanager
    async def serve(
        self,
        *,
        halt: Callable[[], Awaitable[None]],
        is_writer: Callable[[], bool] = lambda: False,
        may_discard: MayDiscard = always_discard,
    ) -> AsyncIterator[None]:
        """Serve the server's requests for pages and disk space, and run eviction, for the duration of the block.

        `halt` stops the server. It is called if spilled pages are lost, since only a new directory can replace them.
        Until `may_discard` agrees, only the statements that need those pages fail or wait.
        """
        assert not self._is_loaded, "a loaded cache would evict dirty pages without spilling them"

        async def halt_after_loss() -> None:
            error = await self._await_loss(may_discard)
            log.error("spilled pages are lost, so the instance restarts from a page image: %s", error)
            self.has_lost_pages.set()
            await halt()

        self.faults.guard.watch(lambda: is_writer() and not self._rules.survives_io_errors, may_discard)
        self._is_writer = is_writer
        self._is_served = True
        self._keeping = start_task(self._keeper.run(), "the eviction of pages")
        watching = start_task(halt_after_loss(), "the detection of lost spilled pages")
        try:
            async with self.faults.serve(), answer_space_requests(self._files.map.space_socket, self._keeper.admit):
                yield
        finally:
            await stop_tasks(watching)
            await self.freeze()

    async def _await_space(self, size: int) -> int:
        """Wait for free space, and return how much there is. Before `serve`, nothing would free any."""
        return await self._keeper.await_space(size) if self._is_served else sys.maxsize

    async def _await_loss(self, may_discard: MayDiscard) -> BlobAbsent:
        """Wait until a read has missed spilled pages, and the directory may be discarded for that.

        The loss is forgotten if the storage nodes return meanwhile, or if the pages' table is dropped.
        """
        store = self.spilled.store
        while True:
            error = await self.spilled.await_loss()
            is_damaged = store.is_whole  # the copies exist, so their state will not show an end of the problem
            while is_damaged or not store.is_whole:
                if await may_discard(LOST):
                    return error
                await asyncio.sleep(LOSS_S)

    async def protect(self, epoch: Epoch) -> None:
        """Have the storage nodes keep all pages that are not on the disk, because they are the writer's of `epoch`."""
        await self.spilled.store.protect(epoch, self.image.name if self.image else "")

    def restrict_eviction(self, find_evictable: FindEvictable) -> None:
        """Let `find_evictable` limit which pages may be evicted. Call this before `serve`.

        This protects pages that the agent reads directly. Unlike the server, it would not fetch evicted pages again.
        """
        self._eviction.find_evictable = find_evictable

    async def freeze(self) -> None:
        """Stop spilling and evicting, after the server has stopped. All pages can still be read."""
        keeping, self._keeping = self._keeping, None
        if keeping is not None:
            await stop_tasks(keeping)
            self._tracking.close()

    async def aclose(self) -> None:
        """Release the spilled pages. A second call does nothing."""
        await self.freeze()
        if not self._is_closed:
            self._is_closed = True
            await self.spilled.store.aclose()

    async def make_space(self, size: int) -> None:
        """Wait until the agent can write `size` bytes to the disk. Raise OSError if no more pages can be evicted."""
        await self.faults.await_space(size)

    async def begin_cut(self, *, exact: bool = False) -> WriteCut:
        """Start recording which pages are written, so that `rebase` can later take all others from a newer page image.

        This invalidates the result of any earlier call. `exact` means that the server is paused, and that the image
        will contain exactly the bytes that the files have now.
        """
        async with self._files.lock:
            self.faults.deferred.begin_cut()
            self._cut = WriteCut(files=await self._tracking.survey(tracks=True), is_exact=exact)
            await self._eviction.collect()
            self._states.cut()
            return self._cut

    async def rebase(self, cut: WriteCut, image: LaterImage) -> None:
        """Switch to the newer page image `image` as the source of pages, so that the older one is no longer needed.

        `cut` is the record of page writes that `begin_cut` started. Pages written since then are not taken from
        `image`. Raise BlobUnavailable, ManifestMalformed or OSError, after which the older image is still in use.
        """
        assert cut is self._cut, "a later cut has ended this one"
        tree = await read_tree(image.manifest, image.read, image.keys)
        if (old := self.faults.sources.image) is not None:
            tree.nodes.share_cache(old.tree.nodes)
        await Rebase(self.faults, self._states, self._eviction, self._rules, cut).run(image, tree)

    async def recall_spilled(self) -> None:
        """Move the spilled pages back to the disk if only a few remain, which frees their blobs.

        A re-base leaves the pages of files that are excluded from page images. Raise BlobUnavailable, ManifestMalformed
        or OSError, after which the pages are still spilled.
        """
        if self.spilled.page_count > MOST_RECALLED:
            return
        for extent in self.spilled.extents:
            await self.faults.fetch_pages(*extent, self.spilled.pages_of(extent))
        async with self._files.lock:
            for extent in self.spilled.extents:
                self._states.recall(extent)

    async def discard(self, path: str, first: int, count: int) -> bool:
        """Evict damaged pages, so that the next read fetches them. Return False if they have no remote copy."""
        async with self._files.lock:
            try:
                file = self._files.by_inode[os.stat(self._files.map.data / path).st_ino]
            except FileNotFoundError, KeyError:
                return False
            wanted = {(file, number): pages for number, pages in split_range(first, count).items()}
            if any(number >= file.extents for _, number in wanted):
                return False
            for _ in range(DISCARD_ATTEMPTS):
                await self._eviction.collect()
                for _, number in wanted:
                    self._files.map.take_used(file.inode, number)
                with suppress(OSError):  # the caller has another remedy
                    await self._eviction.evict(wanted)
                if not any(pages & ~self._files.missing(*extent) for extent, pages in wanted.items()):
                    return True
                await asyncio.sleep(AWAITED_S)
            return False
