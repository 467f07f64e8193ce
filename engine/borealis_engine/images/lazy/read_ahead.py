"""Recognizes a process that reads a file from front to back, so that its pages are fetched before it asks. Pure."""

from typing import Final

from borealis_engine.proto.pages import CHUNK_PAGES, EXTENT_PAGES

SKIP: Final = 4  # times the last fetch that a scan may leave out: the workers of a parallel scan take turns


class ReadAhead:
    """How much to fetch for one process. That doubles with each request of a scan, up to an extent."""

    def __init__(self) -> None:
        self._pages, self._next = CHUNK_PAGES, ("", 0)

    @property
    def is_scanning(self) -> bool:
        """Return whether the process has read so much in order that the next extents are worth fetching."""
        return self._pages == EXTENT_PAGES

    def widen(self, path: str, first: int, count: int) -> int:
        """Return how many pages to fetch when the process waits for `count` pages from `first` on."""
        before, expected = self._next
        goes_on = path == before and expected <= first < expected + SKIP * self._pages
        self._pages = min(2 * self._pages, EXTENT_PAGES) if goes_on else CHUNK_PAGES
        wanted = max(count, self._pages)
        if self.is_scanning:  # up to the end of an extent, because the next one is fetched meanwhile
            wanted = count + -(first + count) % EXTENT_PAGES
        self._next = path, first + wanted
        return wanted
