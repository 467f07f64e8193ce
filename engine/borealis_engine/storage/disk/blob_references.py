"""Counts the references from page images to blobs, so that a storage node knows which blobs it must keep.

Successive page images share nearly all their blobs. To save memory, each list of blob names is therefore stored once,
and each image has a bit mask that selects its blobs from the list. There is one list for each shard (a list of names
that manifests share), and one more for all names that manifests contain directly.

A blob's count is the number of lists in which at least one image selects it. Adding or removing an image thus changes
only the counts of the blobs by which it differs from the other images.
"""

import threading
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from functools import reduce
from typing import Final, NamedTuple

from borealis_engine.volume.proto.manifest import Manifest, ShardUse
from borealis_engine.volume.proto.shards import Shard, list_positions, make_mask

_INLINE: Final = ""  # in place of a shard's name


class Reference(NamedTuple):
    """Whether a complete page image needs a blob, and whether it is shared with a clone's or restore's source."""

    is_needed: bool  # one of them is complete
    borrowed: int | None  # its bytes if one of them borrows it


class _Masks(NamedTuple):
    """Three bit masks, each of which selects blobs from the same list of blob names.

    `listed` selects the blobs that any page image references, `needed` those that a complete page image references, and
    `borrowed` those that are shared with the source of a clone or a restore.
    """

    listed: int = 0
    needed: int = 0  # by complete images
    borrowed: int = 0

    def unite(self, other: _Masks) -> _Masks:
        return _Masks(self.listed | other.listed, self.needed | other.needed, self.borrowed | other.borrowed)


class _InlineNames:
    """Numbers the blob names that manifests contain directly, so that a set of them can be stored as a bit mask.

    Names in a shard (a shared list of blob names) need no such number, because they have a position in that list.
    """

    def __init__(self) -> None:
        self._positions: dict[str, int] = {}
        self._entries: dict[int, tuple[str, int]] = {}
        self._free: list[int] = []

    def add(self, sizes: Mapping[str, int]) -> None:
        for blob, size in sizes.items():
            if blob not in self._positions:
                position = self._positions[blob] = self._free.pop() if self._free else len(self._entries)
                self._entries[position] = (blob, size)

    def remove(self, mask: int) -> None:
        for position in list_positions(mask):
            del self._positions[self._entries.pop(position)[0]]
            self._free.append(position)

    def name_at(self, position: int) -> str:
        return self._entries[position][0]

    def size_at(self, position: int) -> int:
        return self._entries[position][1]

    def select(self, blobs: Collection[str]) -> int:
        return make_mask(self._positions[blob] for blob in blobs if blob in self._positions)


@dataclass(slots=True)
class _NameList:
    names: Shard | _InlineNames | None = None  # None until the shard was read
    images: dict[str, _Masks] = field(default_factory=dict)
    counted: _Masks = field(default_factory=_Masks)  # the union of `images`; empty while `names` is None

    def unite(self) -> _Masks:
        return reduce(_Masks.unite, self.images.values(), _Masks())


class BlobReferences:
    """Tracks which blobs the page images on one disk reference. All methods are thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._inline = _InlineNames()
        self._lists = {_INLINE: _NameList(self._inline)}  # by shard
        # By blob: in how many lists a complete image has it, only unfinished ones have it, and an image borrows it
        self._needed: dict[str, int] = {}
        self._awaited: dict[str, int] = {}
        self._borrowed: dict[str, int] = {}
        self._borrowed_sizes: dict[str, int] = {}
        self._changed: set[str] | None = None  # None until the first `take_changed`
        # Shards that images use, and that `add_shard` has not got. It is replaced, so readers need no lock
        self.unread: Mapping[str, ShardUse] = {}

    def add_image(self, image: str, manifest: Manifest, *, complete: bool) -> None:
        """Add the references from a page image to its blobs.

        The manifest may refer to shards, which are separately stored lists of further blob names. A shard that is not
        known yet is listed in `unread` until the caller passes its content to `add_shard`.
        """

        def add(shard: str, listed: int, borrowed: int) -> None:
            each = self._lists.setdefault(shard, _NameList())
            each.images[image] = _Masks(listed, listed if complete else 0, borrowed)
            self._recount(each, each.counted.unite(each.images[image]))

        with self._lock:
            self.unread = {**self.unread, **{use.name: use for use in manifest.shards if use.name not in self._lists}}
            self._inline.add(manifest.blobs)
            add(_INLINE, self._inline.select(manifest.blobs), self._inline.select(manifest.loan.blobs))
            for use in manifest.shards:
                live = use.live
                add(use.name, live, live if use.is_borrowed else 0)
                self._note(use.name)

    def complete_image(self, image: str) -> None:
        """Record that a page image has been fully uploaded, so that all its blobs count as needed from now on."""
        with self._lock:
            for each in self._lists.values():
                if (masks := each.images.get(image)) is not None:
                    each.images[image] = masks._replace(needed=masks.listed)
                    self._recount(each, each.counted.unite(each.images[image]))

    def remove_image(self, image: str) -> None:
        """Remove the blob references of a page image, if it has any."""
        with self._lock:
            for shard, each in list(self._lists.items()):
                masks = each.images.pop(image, None)
                if masks is None or masks in each.images.values():
                    continue
                self._recount(each, each.unite())
                if shard == _INLINE:
                    self._inline.remove(masks.listed & ~each.counted.listed)
                elif not each.images:
                    del self._lists[shard]
                    self._note(shard)
            self.unread = {shard: use for shard, use in self.unread.items() if shard in self._lists}

    def add_shard(self, name: str, shard: Shard) -> None:
        """Load a shard (a list of blob names that manifests share), and count the references to its blobs."""
        with self._lock:
            each = self._lists[name]
            each.names = shard
            self._recount(each, each.unite())
            self.unread = {other: use for other, use in self.unread.items() if other != name}

    def find(self, blob: str) -> Reference | None:
        """Return how page images reference a blob, or None if no known image does."""
        with self._lock:
            if blob in self._needed or blob in self._awaited:
                return Reference(blob in self._needed, self._borrowed_sizes.get(blob))
            return None

    def is_shard(self, blob: str) -> bool:
        """Return whether a blob is a shard, that is, a list of blob names to which a page image's manifest refers."""
        return blob in self._lists

    def list_named(self) -> list[str]:
        """Return the names of all blobs that any page image references. The result may contain duplicates."""
        with self._lock:
            return [*self._needed, *self._awaited]

    def count_listed(self, blobs: Collection[str], image: str) -> int:
        """Return how many of `blobs` belong to the page image `image`, as data or as lists of blob names (shards)."""
        count = 0
        with self._lock:
            for shard, each in self._lists.items():
                if image in each.images:
                    found = each.names.select(blobs) if each.names else 0
                    count += (shard in blobs) + (found & each.images[image].listed).bit_count()
        return count

    def note_change(self, blob: str) -> None:
        """Mark a blob as stored or deleted, so that the next `take_changed` returns it."""
        with self._lock:
            self._note(blob)

    def take_changed(self) -> set[str]:
        """Return the blobs whose presence or references may have changed since the last call.

        The first call returns an empty set.
        """
        with self._lock:
            changed, self._changed = self._changed, set()
            return changed or set()

    def _note(self, blob: str) -> None:
        if self._changed is not None:
            self._changed.add(blob)

    def _recount(self, each: _NameList, new: _Masks) -> None:
        old = each.counted
        names = each.names
        if names is None or new == old:
            return
        for counts, before, after in (
            (self._needed, old.needed, new.needed),
            (self._awaited, old.listed & ~old.needed, new.listed & ~new.needed),
            (self._borrowed, old.borrowed, new.borrowed),
        ):
            for position, step in _list_steps(before, after):
                self._count(counts, names.name_at(position), step)
        for position in list_positions(old.borrowed ^ new.borrowed):
            if (blob := names.name_at(position)) in self._borrowed:
                self._borrowed_sizes[blob] = names.size_at(position)
            else:
                del self._borrowed_sizes[blob]
        each.counted = new

    def _count(self, counts: dict[str, int], blob: str, step: int) -> None:
        before = counts.get(blob, 0)
        if after := before + step:
            counts[blob] = after
        else:
            del counts[blob]
        if not (before and after):
            self._note(blob)


def _list_steps(before: int, after: int) -> Iterator[tuple[int, int]]:
    """Yield (position, 1) for each bit that is set only in `after`, and (position, -1) for each only in `before`."""
    yield from ((position, 1) for position in list_positions(after & ~before))
    yield from ((position, -1) for position in list_positions(before & ~after))
