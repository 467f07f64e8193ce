"""Decides which missing pages are stored on a disk that is smaller than the database. Pure.

Once the disk is full, each stored page costs a write and an eviction, which is slower than the fetch. So most scattered
reads bypass the disk. A page that is read often is still stored soon.
"""

from itertools import cycle
from typing import Final

ONE_IN: Final = 16  # on a full disk, one in this many scattered reads is stored


class PageAdmission:
    """The admission policy of one disk cache: once it is full, only a fraction of scattered reads is stored."""

    def __init__(self) -> None:
        self.is_full = False  # each stored page displaces another one
        self._turns = cycle(range(ONE_IN))

    def admits(self) -> bool:
        """Return whether the pages of the next random (non-sequential) read should be cached on the local disk."""
        return not self.is_full or not next(self._turns)
