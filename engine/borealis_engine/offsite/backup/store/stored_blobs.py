"""Tracks which blobs a backup's page images reference, and whether those blobs exist.

A *place* is a blob's object name relative to the backup's folder, and an *index* is an object that lists places. Only
64-bit hashes of an index's places are kept in memory. A collision would keep an unneeded blob, or hide a missing one,
until the process restarts.

Listing the blobs costs more as the backup grows, so larger backups are listed less often. For images with indexes, a
blob that was listed or written is assumed to exist for LISTING_S seconds times the number of listed blobs.

See docs/design/images.md#shards.
"""

import asyncio
import time
from array import array
from bisect import bisect_left
from collections.abc import AsyncIterator, Collection, Iterable, Sequence, Set
from contextlib import suppress
from itertools import chain, starmap
from typing import Final

from borealis_engine.offsite.backup.store.errors import ObjectMissing
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.volume.proto.backup import BLOBS, BackupImage, ObjectMalformed, name_place
from borealis_engine.volume.proto.backup_index import BackupIndex
from borealis_engine.volume.proto.shards import SEARCH_COST

LISTING_S: Final = 0.05  # a million blobs are listed every 14 hours
UNREADABLE: Final = (ObjectMissing, ObjectMalformed)  # errors that a retry does not fix


class StoredBlobs:
    """The blobs in the folder of one backup."""

    def __init__(self, store: ObjectStore, folder: str) -> None:
        self._store = store
        self._folder = folder
        self._hashes: dict[str, Sequence[int]] = {}  # sorted, by index; `forget_indexes` removes them
        self._present = set[str]()  # an index is here only with all its blobs; emptied at `_trusted_until`
        self._trusted_until = 0.0  # monotonic clock
        self._swept_until = 0.0  # see `find_unnamed`; monotonic clock

    async def put(self, place: str, data: bytes) -> None:
        """Upload a blob or a blob index under the name `place`. An index must be uploaded after the blobs it lists."""
        await self._store.put(self._folder + place, data)
        if time.monotonic() < self._trusted_until:
            self._present.add(place)

    async def scan(self) -> AsyncIterator[dict[str, float]]:
        """List the blobs, yielding for each page of the listing a map from object name to write time."""
        async for page in self._store.scan(self._folder + BLOBS):
            yield {each.name.removeprefix(self._folder): each.written_at for each in page}

    async def read_index(self, index: str) -> dict[str, str]:
        """Read a blob index from the backup, and return the folder in which each listed blob is stored.

        Raise one of the errors in UNREADABLE if the index is missing or damaged, and StoreFailed if the store fails.
        """
        data = await self._store.get(self._folder + index)
        return await asyncio.to_thread(lambda: BackupIndex(self._folder + index, data).list_folders())

    async def list_places(self, images: Collection[BackupImage], *, without: Collection[str] = ()) -> set[str]:
        """Return the names of the backup objects that `images` reference, directly or through a list of blobs (index).

        The indexes in `without` are skipped. For an unreadable index, only its own name is included.
        """
        places = {place for image in images for place in image.places if place not in without}
        for index in places.intersection(list_indexes(images)):
            with suppress(*UNREADABLE):
                places.update(starmap(name_place, (await self.read_index(index)).items()))
        return places

    async def exclude_named(self, places: Set[str], images: Collection[BackupImage]) -> set[str]:
        """Return the object names in `places` that none of the page images references.

        Raise one of the errors in UNREADABLE if a blob index of an image is missing or damaged.
        """
        indexes = list_indexes(images)
        left = {hash(place): place for place in places if place not in indexes}
        blobs = {place.rpartition("/")[2] for place in left.values()}
        for image in images:
            for blob in image.blobs.keys() & blobs:
                left.pop(hash(image.place(blob)), None)
        for index in indexes:
            if left:
                for named in _intersect(await self._read_hashes(index), left.keys()):
                    del left[named]
        return set(left.values())

    async def find_unnamed(self, images: Collection[BackupImage]) -> tuple[dict[str, float], float]:
        """List the backup's blobs, and find those that none of `images` appears to reference.

        Return their write times by object name, and the write time of the newest blob in the backup. Listings are rate
        limited: if the last listing was too recent, return an empty map and 0.
        """
        indexes = list_indexes(images)
        if indexes and time.monotonic() < self._swept_until:
            return {}, 0.0
        named = await asyncio.to_thread(lambda: {hash(place) for image in images for place in image.places})
        for index in indexes:
            with suppress(*UNREADABLE):  # `exclude_named` reports it
                named.update(await self._read_hashes(index))
        unnamed = dict[str, float]()
        newest = 0.0
        async for page in self.scan():
            unnamed |= {place: at for place, at in page.items() if hash(place) not in named}
            newest = max([newest, *page.values()])
        self._swept_until = time.monotonic() + len(named) * LISTING_S
        return unnamed, newest

    async def find_lacking(self, image: BackupImage, listing: BlobListing) -> set[str]:
        """Return the names of the backup objects that a page image needs, but that are missing or unusable.

        An index (an object that lists blobs) is unusable if it is damaged, or if any blob that it lists is missing.
        """
        is_due = time.monotonic() >= self._trusted_until
        if is_due or not image.indexes:
            self._present.clear()
        doubtful = image.places - self._present
        if not doubtful:
            return set()
        listed = await listing.read_hashes()
        lacking = {place for place in doubtful if hash(place) not in listed}
        for index in doubtful.intersection(image.indexes) - lacking:
            try:
                if not listed.issuperset(await self._read_hashes(index)):
                    lacking.add(index)
            except UNREADABLE:
                lacking.add(index)
        self._present |= doubtful - lacking
        if is_due:
            self._trusted_until = time.monotonic() + len(listed) * LISTING_S
        return lacking

    def forget_indexes(self, *, kept: Collection[str]) -> None:
        """Free the cached contents of the backup's blob indexes, except for the indexes named in `kept`."""
        self._hashes = {index: hashes for index, hashes in self._hashes.items() if index in kept}

    async def _read_hashes(self, index: str) -> Sequence[int]:
        await asyncio.sleep(0)  # the callers go through hundreds of indexes
        if index not in self._hashes:
            places = starmap(name_place, (await self.read_index(index)).items())
            self._hashes[index] = array("q", sorted(map(hash, places)))
        return self._hashes[index]


class BlobListing:
    """A listing of the backup's blobs, fetched on first use."""

    def __init__(self, blobs: StoredBlobs) -> None:
        self._blobs = blobs
        self._hashes: set[int] | None = None

    async def read_hashes(self) -> set[int]:
        """Return the hashes of the listed object names."""
        if self._hashes is None:
            self._hashes = {hash(place) async for page in self._blobs.scan() for place in page}
        return self._hashes

    async def has(self, place: str) -> bool:
        """Return whether the listing contains the object name `place`."""
        return hash(place) in await self.read_hashes()

    async def is_whole(self, image: BackupImage) -> bool:
        """Return whether all blobs of a page image exist in the backup.

        The image must have been stored before this listing was fetched, or its blobs would appear to be missing.
        """
        return not await self._blobs.find_lacking(image, self)


def list_indexes(images: Iterable[BackupImage]) -> Collection[str]:
    """Return the names of the index objects that list the blobs of these page images, without duplicates.

    An image can have several index objects. Its newest one comes first.
    """
    return dict.fromkeys(chain.from_iterable(reversed(image.indexes) for image in images))


def _intersect(ordered: Sequence[int], wanted: Set[int]) -> set[int]:
    if len(wanted) * SEARCH_COST >= len(ordered):
        return {each for each in ordered if each in wanted}
    return {each for each in wanted if ordered[bisect_left(ordered, each) % len(ordered)] == each}
