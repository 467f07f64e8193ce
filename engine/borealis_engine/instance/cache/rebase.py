"""Switches a data directory to a newer page image as its source of pages, which frees spilled pages and the old image.

First the set of files is recorded (`WriteCut`), and from then on every write to their pages is tracked. All other pages
may come from an image that was made later: the caller guarantees that its pages are equivalent to the local ones
(docs/design/cache.md#re-basing).

Invariant: the image is switched only after every page that the new one cannot supply is on the disk or spilled.
"""

import asyncio
import os
from collections.abc import Mapping, Set
from dataclasses import dataclass

from borealis_engine.instance.cache.eviction import Eviction
from borealis_engine.instance.cache.fetching.missing_pages import COLLECTED
from borealis_engine.instance.cache.fetching.page_faults import PageFaults
from borealis_engine.instance.cache.fetching.page_runs import find_below
from borealis_engine.instance.cache.fetching.page_sources import ImagePages
from borealis_engine.instance.cache.fetching.threads import in_thread
from borealis_engine.instance.cache.fetching.tracked_files import Extent, TrackedFile
from borealis_engine.instance.cache.page_states import PageStates
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.piece_reader import each_in_parallel
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.instance.images.tree.node_store import Lookup
from borealis_engine.volume.proto.pages import EXTENT_PAGES, PAGE


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteCut:
    """A snapshot of the disk cache's files, taken when it starts recording writes before a switch of page images.

    Pages of these files that are not written afterwards can be fetched from the newer image.
    """

    files: Mapping[TrackedFile, tuple[str, int]]  # the path and size of each
    is_exact: bool  # the image has the bytes of that moment


class Rebase:
    """One switch of a data directory from its current page image to a newer one."""

    def __init__(
        self, faults: PageFaults, states: PageStates, eviction: Eviction, rules: FileRules, cut: WriteCut
    ) -> None:
        self._faults = faults
        self._states = states
        self._eviction = eviction
        self._rules = rules
        self._cut = cut
        self._prepared = set[TrackedFile]()
        self._pages: dict[TrackedFile, int] = {}  # how many leading pages of each file the new image can supply

    async def run(self, image: LaterImage, tree: FileTree) -> None:
        """Make the newer page image `image` the source of the disk cache's missing pages.

        If a fetch fails, its error is raised and the old image stays in use.
        """
        deferred = self._faults.deferred
        if tree.file_count == len(tree.startup_files):  # as in format 1
            await deferred.create_all()
        new = ImagePages(image, tree)
        present = await tree.nodes.load_large(tree.find_sizes(list(deferred.deleted)))
        await self._prepare(new)
        await self._prepare(new)  # for the files that were created meanwhile, so that few are left for the lock
        async with deferred.lock:
            await self._prepare(new)
            await self._change(new)
            deferred.end_cut(present)

    async def _prepare(self, new: ImagePages) -> None:
        """Prepare the cached files for the switch to the page image `new`, except those that an earlier call prepared.

        Each file is looked up in the new image, and the pages that only the old image can supply are fetched.
        """
        old = self._faults.sources.image
        sizes = dict(old.sizes) if old else {}
        tracked = {**(self._faults.deferred.since_cut or {}), **self._cut.files}
        fresh = (tracked.keys() | sizes.keys()) - self._prepared
        self._prepared |= fresh
        await new.tree.nodes.load_large(self._match_files(new, tracked, fresh))
        await each_in_parallel(await in_thread(self._find_left_behind, sizes, fresh), self._copy_out)

    async def _change(self, new: ImagePages) -> None:
        async with self._faults.files.lock:
            await self._eviction.collect()
            for file in self._prepared.difference(self._faults.files.by_inode.values()):
                new.remove(file)
            await self._faults.change_image(new)
            for count, extent in enumerate(self._states.changed_extents):
                self._adopt(extent)
                if count % COLLECTED == 0:
                    await asyncio.sleep(0)

    def _match_files(
        self, new: ImagePages, tracked: Mapping[TrackedFile, tuple[str, int]], files: Set[TrackedFile]
    ) -> Lookup[None]:
        chosen = {file: tracked[file] for file in files if file in tracked}
        sizes = yield from new.tree.find_sizes([path for path, _ in chosen.values()])
        for file, (path, size) in chosen.items():
            if path in sizes and (self._cut.is_exact or self._may_rebase(file, path)):
                new.add(file, path, sizes[path])
                self._pages[file] = min(size, sizes[path]) // PAGE

    def _may_rebase(self, file: TrackedFile, path: str) -> bool:
        """Return whether a newer page image may supply this file's pages.

        The SQL engine's rules must allow that, and `path` must still refer to the same inode and not to a replacement.
        """
        try:
            return self._rules.may_rebase(path) and os.stat(self._faults.map.data / path).st_ino == file.inode
        except FileNotFoundError:
            return False

    def _find_left_behind(self, sizes: Mapping[TrackedFile, int], files: Set[TrackedFile]) -> list[tuple[Extent, int]]:
        """Return the pages of `files` that the old page image can supply, but the newer one cannot.

        The result has a page bitmap for each extent. `sizes` are the sizes of the files in the old image.
        """
        left = list[tuple[Extent, int]]()
        for file in files:
            first = self._pages.get(file, 0)
            end = sizes.get(file, 0) // PAGE
            for number in range(first // EXTENT_PAGES, -(-end // EXTENT_PAGES)):
                if pages := find_below(end, number) & ~find_below(first, number):
                    left.append(((file, number), pages))
        return left

    async def _copy_out(self, wanted: tuple[Extent, int]) -> None:
        """Fetch pages from the old image and mark them dirty, so that they must be spilled before eviction."""
        (file, number), pages = wanted
        async with self._faults.files.lock:
            pages = self._states.claim((file, number), pages)
        await self._faults.fetch_pages(file, number, pages)

    def _adopt(self, extent: Extent) -> None:
        """Mark an extent's pages as available from the new page image, and release their spilled copies.

        Pages that the server has written since write tracking began (the cut) are excluded.
        """
        file, number = extent
        count = self._pages.get(file, 0)
        if count > 1 or self._cut.is_exact:  # a file of one page may be a sequence, which is higher after replay
            self._states.adopt(extent, find_below(count, number))
