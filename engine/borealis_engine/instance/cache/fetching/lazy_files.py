"""Lets the agent's threads read data files of which some pages are not on the local disk.

The agent runs without the preloaded library that fetches such pages for the server. Here a thread gets the same content
as the server would, from the disk or from storage nodes, and nothing is stored on the disk. The server must not write
meanwhile, but the disk cache may keep fetching and evicting pages.
"""

import asyncio
import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from borealis_engine.instance.cache.fetching.page_faults import PageFaults
from borealis_engine.instance.cache.fetching.page_runs import read_runs
from borealis_engine.instance.images.tree.file_tree import FileTree


class LazyFiles:
    """The files of a directory in which no page is ever missing. `CachedFiles` overrides each method."""

    def list_tracked(self) -> frozenset[int]:
        """Return the inodes of the files that the disk cache manages. Fetches and evictions change their mtimes."""
        return frozenset()

    def find_source(self) -> tuple[FileTree, Mapping[str, int]] | None:
        """Return the file tree of the page image that supplies missing pages, and the local inodes of its files.

        Return None if there is no such image, as is always the case in this base class.
        """
        return None

    def find_unchanged(self, inode: int, extent: int) -> int:
        """Return the bitmap of an extent's pages that are unmodified, and exist only in the source page image."""
        return 0

    def is_present(self, path: Path, extent: int, pages: int) -> bool:
        """Return whether all pages that the bitmap `pages` selects in a file's extent are on the local disk."""
        return True

    def list_deleted(self) -> frozenset[str] | None:
        """Return the paths of the page image's files that the server may have deleted from the data directory.

        They are tracked only while files are created on first access. Otherwise return None, as this base class does.
        """
        return None

    def take_created(self) -> Mapping[str, tuple[int, int]]:
        """Return the inode and initial size of each file that was created on first access since the last call."""
        return {}

    def create_files(self, paths: Collection[str] | None) -> None:
        """Create those of the page image's files in `paths` whose creation was deferred until their first access.

        If `paths` is None, create all such files. This base class defers none, and so does nothing.
        """

    def read(self, path: Path, extent: int, pages: int) -> list[tuple[int, bytes]]:
        """Read the pages that the bitmap `pages` selects in a file's extent.

        Return the offset and the bytes of each contiguous run of pages, up to the file's end.
        """
        with path.open("rb", buffering=0) as file:
            return read_runs(file.fileno(), extent, pages)


COMPLETE: Final = LazyFiles()


class CachedFiles(LazyFiles):
    """Lets worker threads read files with missing pages, which the event loop fetches from the storage nodes."""

    def __init__(self, faults: PageFaults) -> None:
        self._faults = faults
        self._tracked = faults.files.by_inode
        self._loop = asyncio.get_running_loop()

    def list_tracked(self) -> frozenset[int]:
        """Return the inodes of the files whose pages the disk cache may fetch and evict."""
        return frozenset(self._tracked)

    def find_source(self) -> tuple[FileTree, Mapping[str, int]] | None:
        """Return the file tree of the page image that now supplies missing pages, and its files' local inodes."""
        image = self._faults.sources.image
        if image is None or not (self._faults.left or self._faults.evicts):
            return None
        return image.tree, {path: file.inode for file, path in image.paths.copy().items()}

    def find_unchanged(self, inode: int, extent: int) -> int:
        """Return the bitmap of an extent's pages that are unmodified, and exist only in the source page image."""
        if (file := self._tracked.get(inode)) is None:
            return 0
        missing = self._faults.files.missing(file, extent)  # first, since a page is spilled before it is evicted
        return missing & ~self._faults.sources.spilled.pages_of((file, extent))

    def is_present(self, path: Path, extent: int, pages: int) -> bool:
        """Return whether all pages that the bitmap `pages` selects in a file's extent are on the local disk."""
        return not pages & ~self._faults.map.present(os.stat(path).st_ino, extent)

    def list_deleted(self) -> frozenset[str] | None:
        """Return the paths of the page image's files that the server has deleted from the data directory.

        Deletions are tracked only while the image's files are created on first access. Otherwise return None.
        """
        deferred = self._faults.deferred
        return frozenset(deferred.deleted) if deferred.is_active else None

    def take_created(self) -> Mapping[str, tuple[int, int]]:
        """Return the inode and initial size of each file that was created on first access since the last call."""
        return self._faults.deferred.take_created()

    def create_files(self, paths: Collection[str] | None) -> None:
        """Create those of the page image's files in `paths` whose creation was deferred; all if `paths` is None.

        The work runs on the event loop. Raise BlobUnavailable, ManifestMalformed or OSError if it fails.
        """
        deferred = self._faults.deferred
        if deferred.is_active:
            creating = deferred.create_all() if paths is None else deferred.create(paths)
            asyncio.run_coroutine_threadsafe(creating, self._loop).result()

    def read(self, path: Path, extent: int, pages: int) -> list[tuple[int, bytes]]:
        """Read the pages that the bitmap `pages` selects in an extent, as (offset, bytes) for each contiguous run.

        Missing pages are fetched, but not stored on disk. Raise BlobUnavailable or ManifestMalformed if that fails.
        """
        files = self._faults.files
        evictions = files.evictions
        with open(path, "rb", buffering=0) as opened:
            inode = os.fstat(opened.fileno()).st_ino
            if evictions % 2 == 0 and not pages & ~files.map.present(inode, extent):
                runs = read_runs(opened.fileno(), extent, pages)
                if files.evictions == evictions:
                    return runs
        while True:
            file = self._tracked.get(inode)
            if file is None:
                runs = super().read(path, extent, pages)
            else:
                reading = self._faults.read_pages(file, extent, pages)
                runs = asyncio.run_coroutine_threadsafe(reading, self._loop).result()
            if self._tracked.get(inode) is file and not (file and file.is_forgotten):
                return runs
