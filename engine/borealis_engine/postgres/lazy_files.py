"""The files of a data directory that may lack pages, for threads that read them without the preloaded library.

Invariant: nobody evicts pages of such a directory. So a page that was fetched stays, and a missing one has not changed
since the directory was laid out: PostgreSQL claims a page before it writes, truncates or deletes it.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from borealis_engine.postgres.attached import Attached
from borealis_engine.postgres.changes import ALL
from borealis_engine.postgres.page_copier import Fetch
from borealis_engine.postgres.page_faults import PageFaults
from borealis_engine.postgres.starting_image import LaterImage


@dataclass(frozen=True, slots=True, kw_only=True)
class LazyFiles:
    """A fetch changes the times of these files, so only PostgreSQL's marks say what it has written."""

    paths: frozenset[str]
    fetch: Fetch
    missing: Callable[[str, int], int]  # pages of an extent as bits, without those that a fetch is writing
    is_complete: Callable[[], bool]

    def find_holes(self, path: str, extent: int) -> int:
        """Return the missing pages of an extent as bits, once all others are in the file."""
        holes = self.missing(path, extent)
        if holes != ALL:
            self.fetch(path, extent, ALL & ~holes)
        return holes


COMPLETE: Final = LazyFiles(paths=frozenset(), fetch=lambda *_: None, missing=lambda *_: 0, is_complete=lambda: True)


def find_lazy_files(attached: Attached) -> LazyFiles:
    """Return the lazy files of a directory that was laid out. Their functions work once PostgreSQL has started."""
    image, loop = attached.image, asyncio.get_running_loop()
    if not isinstance(image, LaterImage) or image.later is None:
        return COMPLETE

    def faults() -> PageFaults:
        assert attached.faults is not None
        assert attached.faults.await_room is None, "pages are evicted"
        return attached.faults

    def fetch(path: str, extent: int, pages: int) -> None:
        asyncio.run_coroutine_threadsafe(faults().fetch_pages(path, extent, pages), loop).result()

    return LazyFiles(
        paths=frozenset(image.later.files),
        fetch=fetch,
        missing=lambda path, extent: faults().missing(path, extent),
        is_complete=lambda: not faults().left,
    )
