"""The files of a data directory that may lack pages, for threads that read them without the preloaded library.

Invariant: no page of such a directory is evicted. So a page that was fetched stays, and a missing one has not changed
since the directory was extracted: the server claims a page before it writes, truncates or deletes it.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from borealis_engine.host.errors import CaptureFailed
from borealis_engine.images.changes import ALL
from borealis_engine.images.lazy.page_faults import PageFaults
from borealis_engine.images.page_copier import Fetch


@dataclass(frozen=True, slots=True, kw_only=True)
class LazyFiles:
    """A fetch changes the times of these files, so only the write marks say what the server has written."""

    paths: frozenset[str]
    fetch: Fetch
    missing: Callable[[str, int], int]  # an extent's missing pages as bits; not those that a fetch is writing
    is_complete: Callable[[], bool]
    fetch_moved: Callable[[], None] = lambda: None  # fetches all of each renamed file, which is a new one to an image

    def find_holes(self, path: str, extent: int) -> int:
        """Return the missing pages of an extent as bits, after waiting for fetches that are under way."""
        holes = self.missing(path, extent)
        if holes != ALL:
            self.fetch(path, extent, ALL & ~holes)
        return holes


COMPLETE: Final = LazyFiles(paths=frozenset(), fetch=lambda *_: None, missing=lambda *_: 0, is_complete=lambda: True)


def find_lazy_files(faults: PageFaults) -> LazyFiles:
    """Return the files whose pages `faults` fetches on the running event loop."""
    loop = asyncio.get_running_loop()

    def missing(path: str, extent: int) -> int:
        assert not faults.has_eviction, "pages are evicted"
        return faults.map.of(path, extent)

    def fetch(path: str, extent: int, pages: int) -> None:
        assert not faults.has_eviction, "pages are evicted"
        asyncio.run_coroutine_threadsafe(faults.fetch_pages(path, extent, pages), loop).result()

    def fetch_moved() -> None:
        moved = set(filter(faults.map.has_moved, faults.paths if faults.left else ()))
        for path, extent in faults.extents if moved else ():
            if path in moved and missing(path, extent):
                fetch(path, extent, ALL)
                if missing(path, extent):
                    raise CaptureFailed(f"{path} was renamed while its pages were fetched")

    return LazyFiles(
        paths=faults.paths, fetch=fetch, missing=missing, is_complete=lambda: not faults.left, fetch_moved=fetch_moved
    )
