"""Tracks how much of each blob the newest page image uses, and chooses the blobs to compact. Pure."""

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.proto.tree import Extent, count_pages, find_live

SMALL_SHARE: Final = 16  # a blob below this part of the largest size counts as small
MANY_SMALL: Final = 64


class BlobUse(NamedTuple):
    """The size of a blob, and how many of its bytes a page image uses."""

    size: int
    used: int

    @property
    def is_half_empty(self) -> bool:
        """Return whether the page image uses less than half of the blob's bytes."""
        return self.used * 2 < self.size

    def is_small(self, largest: int) -> bool:
        """Return whether the blob is small compared with the maximum blob size `largest`."""
        return max(self) * SMALL_SHARE < largest


class BlobUsage:
    """Counts how many bytes of each blob are still referenced, in a page image of the older format 1 (`FlatTree`).

    The counts are kept per *user*: the path of a data file, or None for the file tree's own metadata.

    Invariant: `sizes` contains every blob that a user references, and after `forget_unused` no others.
    """

    def __init__(self, sizes: Mapping[str, int]) -> None:
        self.sizes = dict(sizes)
        self._by_user: dict[Hashable, Mapping[str, int]] = {}
        self._used = Counter[str]()

    def put(self, user: Hashable, used: Iterable[tuple[str, int]]) -> None:
        """Set how many bytes of each blob are referenced by `user`, a file's path or None for the tree's metadata.

        `used` consists of (blob, bytes) pairs, and may name a blob more than once.
        """
        self._used.subtract(self._by_user.pop(user, {}))
        total = Counter[str]()
        for blob, size in used:
            total[blob] += size
        if total:
            self._by_user[user] = dict(total)
            self._used.update(total)

    def forget_unused(self) -> None:
        """Remove from `sizes` the blobs that neither a file nor the file tree's metadata references any more."""
        self._used = +self._used
        self.sizes = {blob: size for blob, size in self.sizes.items() if blob in self._used}

    def users(self, blobs: frozenset[str]) -> set[Hashable]:
        """Return the paths of the files that have data in any of `blobs`, plus None if the tree's metadata has."""
        return {user for user, used in self._by_user.items() if not blobs.isdisjoint(used)} if blobs else set()

    def list_uses(self) -> dict[str, BlobUse]:
        """Return the size and the used bytes of each blob."""
        return {blob: BlobUse(size, self._used[blob]) for blob, size in self.sizes.items()}


def choose_emptied(uses: Mapping[str, BlobUse], *, budget: int, largest: int) -> frozenset[str]:
    """Choose the blobs to compact, that is, whose remaining data the next page image copies into new blobs.

    Candidates are the blobs of which less than half is used, and small blobs if there are many. The chosen ones hold
    about `budget` bytes of used data in total. `largest` is the maximum size of a blob.
    """
    small = sorted((use.size, blob) for blob, use in uses.items() if use.is_small(largest))
    wanted = {blob for _, blob in small[: max(0, len(small) - MANY_SMALL)]}
    wanted |= {blob for blob, use in uses.items() if use.is_half_empty}
    chosen = set[str]()
    for blob in sorted(wanted, key=lambda blob: uses[blob].used / uses[blob].size):
        budget -= uses[blob].used
        if chosen and budget < 0:
            break
        chosen.add(blob)
    return frozenset(chosen)


def find_used(extents: Iterable[tuple[int, Extent]], size: int) -> Iterator[tuple[str, int]]:
    """Estimate how many bytes of which blobs hold current pages of some extents, and yield (blob, bytes) pairs.

    `extents` are (number, extent) pairs of a file of `size` bytes. Page images of format 2 store sums of these
    estimates, and later images subtract from those sums. So the formula must never change.
    """
    for number, extent in extents:
        for layer, live in find_live(extent, count_pages(size, number)):
            if live:
                yield layer.piece.blob, max(1, layer.piece.size * live.bit_count() // layer.pages.bit_count())


def find_whole(pieces: Iterable[Piece]) -> Iterator[tuple[str, int]]:
    """Yield (blob name, bytes used) for each of these byte ranges of blobs, counting each range as fully used."""
    return ((piece.blob, piece.size) for piece in pieces)
