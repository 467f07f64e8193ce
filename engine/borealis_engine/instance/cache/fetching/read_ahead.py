"""Detects that a server process reads a file sequentially, so that its pages can be prefetched. It does no I/O."""

from typing import Final

from borealis_engine.volume.proto.pages import CHUNK_PAGES, EXTENT_PAGES

SKIP: Final = 4  # times the last fetch that a scan may leave out: the workers of a parallel scan take turns


class ReadAhead:
    """The read-ahead size for one server process. It doubles with each sequential request, up to 8 MiB."""

    def __init__(self) -> None:
        self._pages = CHUNK_PAGES
        self._next = (0, 0)  # the inode of the last file, and the page behind the last fetch

    @property
    def is_scanning(self) -> bool:
        """Return whether the process has read so much in order that the next extents are worth fetching."""
        return self._pages == EXTENT_PAGES

    @property
    def window(self) -> tuple[int, int]:
        """Return the page range [from, to) in which the process's next request would count as sequential."""
        return self._next[1], self._next[1] + SKIP * self._pages

    def restart(self, inode: int, end: int) -> None:
        """Reset the read-ahead to its minimum size, and expect the next sequential read at page `end` of `inode`.

        This is needed after native code has served reads, which this object has not seen.
        """
        self._pages = CHUNK_PAGES
        self._next = (inode, end)

    def widen(self, inode: int, first: int, count: int) -> int:
        """Return how many pages to fetch when the process waits for `count` pages from `first` on."""
        is_sequential = inode == self._next[0] and first in range(*self.window)
        self._pages = min(2 * self._pages, EXTENT_PAGES) if is_sequential else CHUNK_PAGES
        wanted = max(count, self._pages)
        if self.is_scanning:  # up to the end of an extent, because the next one is fetched meanwhile
            wanted = count + -(first + count) % EXTENT_PAGES
        self._next = inode, first + wanted
        return wanted
