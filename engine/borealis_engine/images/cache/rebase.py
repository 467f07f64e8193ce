"""Takes a newer page image as the source of a directory's pages, which frees spilled pages and the older image.

A fence notes the files, and from then on which of their pages are written. The others may come from an image that was
made later: the caller answers for its pages being as good as those here (decision 126).

Invariant: the image changes only after each page that it cannot give is on the disk or spilled.
"""

import asyncio
import os
from collections.abc import Mapping
from dataclasses import dataclass

from borealis_engine.images.cache.eviction import Eviction, mark_saved
from borealis_engine.images.cache.spilled_pages import SpilledPages
from borealis_engine.images.file_rules import FileRules
from borealis_engine.images.image_reader import each_in_parallel
from borealis_engine.images.lazy.missing_pages import COLLECTED
from borealis_engine.images.lazy.page_faults import PageFaults
from borealis_engine.images.lazy.page_runs import find_below
from borealis_engine.images.lazy.page_sources import ImagePages
from borealis_engine.images.lazy.threads import in_thread
from borealis_engine.images.lazy.tracked_files import Extent, TrackedFile
from borealis_engine.images.starting_image import LaterImage
from borealis_engine.proto.pages import EXTENT_PAGES, PAGE
from borealis_engine.proto.tree import FileTree


@dataclass(frozen=True, slots=True, kw_only=True)
class Fence:
    """The tracked files at one moment."""

    files: Mapping[TrackedFile, tuple[str, int]]  # the path and size of each
    is_exact: bool  # the image has the bytes of that moment


class Rebase:
    """One change of the image."""

    def __init__(
        self, faults: PageFaults, spilled: SpilledPages, eviction: Eviction, rules: FileRules, fence: Fence
    ) -> None:
        self._faults = faults
        self._spilled = spilled
        self._eviction = eviction
        self._rules = rules
        self._fence = fence
        self._pages: dict[TrackedFile, int] = {}  # how many at the start of each file the new image can give

    async def run(self, image: LaterImage, tree: FileTree) -> None:
        """Change to an image. After an error, which is one of a fetch, the old one is still in use."""
        new = await in_thread(self._match_files, image, tree)
        if (old := self._faults.sources.image) is not None:
            await each_in_parallel(await in_thread(self._find_left_behind, old), self._copy_out)
        async with self._faults.files.lock:
            await self._eviction.collect()
            for file in self._fence.files.keys() - self._faults.files.by_inode.values():
                new.files.pop(new.paths.pop(file, ""), None)
            await self._faults.change_image(new)
            unsaved = {(file, number) for file in self._pages for number in file.unsaved}
            for count, extent in enumerate(unsaved | self._spilled.extents):
                self._adopt(extent)
                if count % COLLECTED == 0:
                    await asyncio.sleep(0)

    def _match_files(self, image: LaterImage, tree: FileTree) -> ImagePages:
        paths = dict[TrackedFile, str]()
        for file, (path, size) in self._fence.files.items():
            if path in tree.files and (self._fence.is_exact or self._may_rebase(file, path)):
                paths[file] = path
                self._pages[file] = min(size, tree.files[path].size) // PAGE
        return ImagePages(image, tree, paths)

    def _may_rebase(self, file: TrackedFile, path: str) -> bool:
        """Return whether a later image has this file at its path, and not one that has replaced it."""
        try:
            return self._rules.may_rebase(path) and os.stat(self._faults.map.data / path).st_ino == file.inode
        except FileNotFoundError:
            return False

    def _find_left_behind(self, old: ImagePages) -> list[tuple[Extent, int]]:
        """Return the pages that the old image has and the new one cannot give."""
        left = list[tuple[Extent, int]]()
        for file, path in old.paths.copy().items():
            first = self._pages.get(file, 0)
            end = old.tree.files[path].size // PAGE
            for number in range(first // EXTENT_PAGES, -(-end // EXTENT_PAGES)):
                if pages := find_below(end, number) & ~find_below(first, number):
                    left.append(((file, number), pages))
        return left

    async def _copy_out(self, wanted: tuple[Extent, int]) -> None:
        """Fetch pages of the old image, so that they are evicted only after they were spilled."""
        (file, number), pages = wanted
        async with self._faults.files.lock:
            pages &= ~self._spilled.pages_of((file, number))
            file.unsaved[number] = file.unsaved.get(number, 0) | pages
        await self._faults.fetch_pages(file, number, pages)

    def _adopt(self, extent: Extent) -> None:
        """Let the pages of an extent come from the new image, except those written since the fence."""
        file, number = extent
        count = self._pages.get(file, 0)
        if count > 1 or self._fence.is_exact:  # a file of one page may be a sequence, which is higher after replay
            pages = find_below(count, number) & ~file.recent.get(number, 0)
            mark_saved(extent, pages)
            self._spilled.drop(extent, pages)
