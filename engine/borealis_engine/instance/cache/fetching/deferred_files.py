"""Creates the files of tables when the server first uses them, so that a start does not depend on their number.

A file is *deferred* if it is in the data directory's page image, is not needed at startup, is not on the disk, and has
not been deleted by the server. The server's LD_PRELOAD library asks the agent to create such a file before any system
call that would fail to find it (preload/deferred_files.c).

Invariants:
- All pages of a file are marked as missing in shared memory before the file appears in its directory.
- A file is created before the server deletes it, and never afterwards.
- A deferred file has not changed since the directory was extracted. So any later page image on the same branch of the
  log has it too.
"""

import asyncio
import os
import threading
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from borealis_engine.instance.cache.fetching.missing_pages import FOLDER, MAP
from borealis_engine.instance.cache.fetching.page_sources import ImagePages, PageSources
from borealis_engine.instance.cache.fetching.tracked_files import TrackedFile, TrackedFiles
from borealis_engine.instance.images.tree.file_tree import in_batches
from borealis_engine.volume.proto.pages import PAGE

AT_ONCE: Final = 32  # files that are created in one turn of the event loop


class DeferredFiles:
    """Creates a data directory's files on first use. Coroutines raise BlobUnavailable, ManifestMalformed or OSError."""

    def __init__(self, files: TrackedFiles, sources: PageSources) -> None:
        self.lock = asyncio.Lock()  # while it is held, no file is created
        self.creating = threading.Lock()  # a thread that holds it sees no half-created file
        self.deleted = set[str]()  # paths that this image, or the next one, may have
        self.since_cut: dict[TrackedFile, tuple[str, int]] | None = None  # created files; None without a cut
        self._files = files
        self._sources = sources
        self._deleted_before = set[str]()  # the value of `deleted` when the cut began
        self._unlisted: dict[str, str] | None = None  # see `_group_by_folder`; None until the server lists a folder
        self._listing = asyncio.Lock()
        self._created = dict[str, tuple[int, int]]()  # see `take_created`
        self._size = 0  # bytes of all deferred files; an estimate after a re-base
        self._count_size()

    @property
    def is_active(self) -> bool:
        """Return whether some files of the page image may not have been created on the disk yet."""
        return bool(self._files.map.head.defers)

    @property
    def pages(self) -> int:
        """Estimate the pages in the files that are not created yet. Return 0 only if all files have been created."""
        return max(1, self._size // PAGE) if self.is_active else 0

    def take_created(self) -> dict[str, tuple[int, int]]:
        """Return the inode and initial size of each file that was created since the last call. Thread-safe."""
        with self.creating:
            created = self._created
            self._created = {}
        return created

    async def read_sizes(self) -> dict[str, int]:
        """Return the sizes in the page image of all on-demand files, whether created yet or not. This creates none."""
        if not self.is_active:
            return {}
        tree = self._image.tree
        deleted = frozenset(self.deleted)
        sizes = await tree.read_sizes()
        return await asyncio.to_thread(
            lambda: {path: size for path, size in sizes.items() if not (path in deleted or path in tree.startup_files)}
        )

    async def create(self, paths: Collection[str]) -> None:
        """Create the files among `paths` that the page image has but the disk does not have yet."""
        for batch in in_batches(paths, AT_ONCE):
            await self._create_batch(batch)
            if len(batch) == AT_ONCE:
                await asyncio.sleep(0)

    async def create_folder(self, folder: str) -> None:
        """Create a folder's files that so far exist only in the page image, because the server is about to list it."""
        async with self._listing:
            if self._unlisted is None and self.is_active:
                self._unlisted = await asyncio.to_thread(_group_by_folder, await self._image.tree.read_sizes())
        unlisted = self._unlisted or {}  # `create_all` may end meanwhile
        if folder in unlisted:
            await self.create(unlisted[folder].split("\0"))
            unlisted.pop(folder, None)

    async def create_all(self, *, in_background: bool = False) -> None:
        """Create all files that so far exist only in the page image.

        With `in_background`, sleep half of the time to limit the load, and give up once the disk cache starts evicting.
        """
        if not self.is_active:
            return
        image = self._image
        head = self._files.map.head
        for batch in in_batches((await image.tree.read_sizes()).items(), AT_ONCE):
            began = time.monotonic()
            if in_background and head.evicts:
                return
            if not await self._create_from(image, dict(batch)):
                await self._create_batch(dict(batch))
            await asyncio.sleep(time.monotonic() - began if in_background else 0)
        head.defers = False
        self._unlisted = None

    async def prepare_deletion(self, path: str) -> None:
        """Prepare for the server to delete, rename or replace a file that may so far exist only in the page image.

        The file is created on the disk, so that the server's call succeeds. It is also recorded as deleted, so that it
        is never created from the image again.
        """
        if await self._create_batch([path]) or self.since_cut is not None:
            self.deleted.add(path)
            self._deleted_before.discard(path)

    def resume(self, deleted: Collection[str], *, was_active: bool) -> None:
        """Restore the state of on-demand file creation that an earlier agent process has saved. This blocks.

        That process may have created more files after saving. The saved state cannot supply their pages, so they are
        deleted, to be created on demand again. No change is lost, because the server had already stopped.
        """
        self.deleted = set(deleted)
        if not was_active:
            return
        missing = self._files.map
        missing.head.defers = True
        unknown = {link.stat().st_ino: link for link in (missing.data / FOLDER).iterdir() if link.name != MAP}
        for inode in self._files.by_inode:
            unknown.pop(inode, None)
        for folder, _, names in os.walk(missing.data) if unknown else ():
            for path in (f"{folder}/{name}" for name in names if os.path.basename(folder) != FOLDER):
                if os.lstat(path).st_ino in unknown:
                    os.unlink(path)
        for inode, link in unknown.items():
            missing.remove(inode)
            link.unlink()

    def begin_cut(self) -> None:
        """Start recording the files that are created and deleted, for a later switch to a newer page image."""
        self.since_cut = {}
        self._deleted_before = set(self.deleted)

    def end_cut(self, present: Collection[str]) -> None:
        """After a switch to a newer page image, stop remembering the deleted files that this image no longer has.

        `present` lists the deleted files that the image still contains, which must not be created on demand again.
        """
        self.deleted -= self._deleted_before.difference(present)
        self.since_cut = None
        self._count_size()

    @property
    def _image(self) -> ImagePages:
        assert self._sources.image is not None
        return self._sources.image

    def _count_size(self) -> None:
        if self.is_active:
            tree = self._image.tree
            here = (size for file, size in self._image.sizes.items() if file.path not in tree.startup_files)
            self._size = tree.size - sum(tree.startup_files.values()) - sum(here)

    async def _create_batch(self, paths: Collection[str]) -> bool:
        """Create those of `paths` that exist only in the page image. Return whether the image has any of the paths."""
        while self.is_active:
            image = self._image
            sizes = await image.tree.nodes.load(image.tree.find_sizes(paths))
            if await self._create_from(image, sizes):
                return bool(sizes)
        return False

    async def _create_from(self, image: ImagePages, sizes: Mapping[str, int]) -> bool:
        """Create those files in `sizes` that so far exist only in `image`.

        Return False if the data directory has meanwhile switched to another page image.
        """
        if any(self._is_deferred(image, path) for path in sizes):
            async with self.lock:
                for path, size in sizes.items():
                    if image is self._sources.image and self._is_deferred(image, path):
                        self._create_file(image, path, size)
        return image is self._sources.image

    def _is_deferred(self, image: ImagePages, path: str) -> bool:
        if not self.is_active or path in self.deleted or path in image.tree.startup_files:
            return False
        return not os.path.lexists(f"{self._files.map.data}/{path}")

    def _create_file(self, image: ImagePages, path: str, size: int) -> None:
        with self.creating:
            try:
                file = self._files.create(path, size)
            except FileExistsError, FileNotFoundError:
                return  # only a later image has it, and the server has created its own, or has removed the folder
            self._created[path] = (file.inode, size)
            image.add(file, path, size)
        self._size -= size
        if self.since_cut is not None:
            self.since_cut[file] = (path, size)


def _group_by_folder(paths: Iterable[str]) -> dict[str, str]:
    """Return the paths in each folder, separated by zero bytes. That takes a fraction of the memory of a list."""
    folders = defaultdict[str, list[str]](list)
    for path in paths:
        folders[path.rpartition("/")[0]].append(path)
    return {folder: "\0".join(inside) for folder, inside in folders.items()}
