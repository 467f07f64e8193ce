"""Lists the backups in an object store and checks their objects, for `backup ls` and `backup verify`.

Nothing is changed or printed, and no key is needed. StoreFailed and ObjectMalformed say that the store cannot be read.
Damage within one backup is reported with that backup, and hides no other.
"""

import asyncio
import hashlib
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from borealis_engine.contract.backup import find_owner
from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.offsite.backup.store.choice import Period, find_histories, find_periods
from borealis_engine.offsite.backup.store.contents import NAMESPACE, About, Contents, find_backups
from borealis_engine.offsite.backup.store.errors import ObjectMissing, StoreFailed
from borealis_engine.offsite.backup.store.holds import HOLDS, list_holds
from borealis_engine.offsite.backup.store.key_ring import RINGS, read_key_ring
from borealis_engine.offsite.backup.store.loans import list_borrowers
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.volume.proto.backup import BLOBS, HISTORIES, IMAGES, LOG, ObjectMalformed, check_log

PROGRESS_S: Final = 2.0  # seconds between two reports of progress


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupSummary:
    """A summary of one cluster's backup, for `backup ls`."""

    cluster: str  # the name of its folder, by which a restore finds it
    about: About
    namespace: str  # of the cluster; empty if an older release has made the backup
    size: int  # bytes of all objects
    periods: Sequence[Period]  # that can be restored, the oldest first
    snapshots: Sequence[tuple[str, Lsn]]  # the name and the position of each Snapshot that the backup keeps
    borrowers: Mapping[str, float]  # when each restored cluster that still reads it was last seen, by its uid
    key_ring: WrappedRing | None = None  # None if the backup is not encrypted, or its ring cannot be read
    fault: str = ""  # why its contents cannot be listed; empty if they can


@dataclass(frozen=True, slots=True, kw_only=True)
class Checked:
    """The outcome of reading all objects that a restore needs."""

    count: int  # of the objects
    size: int  # bytes of those that could be read
    faults: Sequence[str]  # `name: what is wrong` for each damaged or missing object
    uids: Sequence[str] = ()  # of the backups that were read
    unopened: Mapping[str, WrappedRing] = field(default_factory=dict)  # by uid: the key rings that no key was tried on
    unencrypted: Sequence[str] = ()  # uids of those that need no key
    unread: Sequence[str] = ()  # uids of the folders that hold page images, but lack their description


async def survey_backups(store: ObjectStore, only: str = "") -> list[BackupSummary]:
    """Summarize the backups of all clusters, or of those named `only`. For each name, the newest comes first."""
    clusters = [only] if only else await store.list_folders()
    return [await _summarize(cluster, each) for cluster in clusters for each in await find_backups(store, cluster)]


async def _summarize(cluster: str, contents: Contents) -> BackupSummary:
    _, size = await contents.measure()
    summary = BackupSummary(
        cluster=cluster,
        about=await contents.about(),
        namespace=await contents.read_text(NAMESPACE),
        size=size,
        periods=(),
        snapshots=(),
        borrowers={},
        key_ring=(await _check_key_ring(contents))[0],
    )
    try:
        await contents.read()
        pins = dict.fromkeys(hold.pin for hold in await list_holds(contents))
        return replace(
            summary,
            periods=await find_periods(contents),
            snapshots=[(pin.name.partition("_")[0], pin.lsn) for pin in pins],
            borrowers=await list_borrowers(contents),
        )
    except ObjectMalformed as error:
        return replace(summary, fault=str(error))


async def _check_key_ring(contents: Contents) -> tuple[WrappedRing | None, str]:
    """Read a backup's wrapped key ring. Return it (None if absent or invalid) and an error message (empty if none)."""
    try:
        return await read_key_ring(contents), ""
    except ObjectMalformed as error:
        return None, str(error)


async def check_backups(
    store: ObjectStore,
    cluster: str,
    uid: str = "",
    on_progress: Callable[[int, int], None] = lambda count, size: None,
    *,
    without: str = "",
) -> Checked:
    """Check that the backups under a cluster name are complete, and verify the checksum of each object.

    `uid` selects one backup, or all of one cluster; `without` leaves one out. `on_progress` gets the objects and the
    bytes read so far, every PROGRESS_S. Raise StoreFailed if there is no backup.
    """
    backups = [each for each in await find_backups(store, cluster) if uid in ("", each.uid, find_owner(each.uid))]
    if not backups:
        which = f"{cluster!r} with uid {uid}" if uid else repr(cluster)
        raise StoreFailed(f"{store.url} has no backup of a cluster {which}; `backup ls` lists those that it has")
    newest = {find_owner(each.uid): each.uid for each in reversed(await find_histories(store, cluster))}.values()
    reader = _Reader(on_progress)
    faults = list[str]()
    rings = dict[str, WrappedRing]()
    chosen = [each for each in backups if each.uid != without]
    for contents in chosen:
        ring, fault = await _check_key_ring(contents)
        rings |= {contents.uid: ring} if ring else {}
        found = [f"{RINGS}: {fault}"] if fault else []
        try:
            found += await reader.find_damage(contents)
            found += [each async for each in _find_missing_objects(contents, is_newest=contents.uid in newest)]
        except ObjectMalformed as error:
            found.append(str(error))
        faults += [f"{each} (uid {contents.uid})" for each in found]
    return Checked(
        count=reader.count,
        size=reader.size,
        faults=faults,
        uids=[each.uid for each in chosen],
        unopened=rings,
        unencrypted=[each.uid for each in chosen if not (await each.about()).encrypted],
        unread=await _find_undescribed(store, cluster, uid),
    )


async def _find_undescribed(store: ObjectStore, cluster: str, uid: str) -> list[str]:
    """Return the uids of backup folders that have page images but no metadata object. Restores ignore such folders.

    Either the metadata object was lost, or the folder is being created or deleted.
    """
    found = []
    for name in await store.list_folders(cluster):
        contents = Contents(store, f"{cluster}/{name}/")
        is_asked_for = uid in ("", name, find_owner(name))
        if is_asked_for and not await contents.exists() and await store.list(contents.folder + IMAGES):
            found.append(name)
    return found


class _Reader:
    """Reads a backup's blobs and log objects for `backup verify`, and counts the objects and bytes read."""

    def __init__(self, on_progress: Callable[[int, int], None]) -> None:
        self.count = self.size = 0
        self._on_progress = on_progress
        self._told_at = time.monotonic()

    async def find_damage(self, contents: Contents) -> list[str]:
        """Return a message for each object that is unreadable or corrupt.

        A running cluster may merge or expire an object after it was listed. The objects are then listed again, and the
        new ones are read. `_find_missing_objects` decides whether an object that is no longer listed is needed.
        """
        faults = list[str]()
        seen = set[str]()
        vanished = set[str]()  # were missing once
        missing = set[str]()  # were still needed after that, and missing again
        is_settled = False
        while not is_settled:
            is_settled = True
            async for name in _list_needed(contents):
                if name in seen:
                    continue
                try:
                    await self._read(contents, name)
                except ObjectMissing:
                    if name not in vanished:
                        vanished.add(name)
                        is_settled = False
                        continue
                    missing.add(name)
                except (StoreFailed, ObjectMalformed) as error:
                    faults.append(f"{name}: {error}")
                seen.add(name)
                self._count_object()
        if missing:  # `_find_missing_objects` names the blobs that are not listed
            missing -= await _list_places(contents) - await contents.list_blobs()
        return [*faults, *(f"{name}: it is listed, but cannot be read" for name in sorted(missing))]

    async def _read(self, contents: Contents, name: str) -> None:
        data = await contents.store.get(contents.folder + name)
        self.size += len(data)
        await asyncio.to_thread(_check_object, name, data)

    def _count_object(self) -> None:
        self.count += 1
        if time.monotonic() - self._told_at > PROGRESS_S:
            self._told_at = time.monotonic()
            self._on_progress(self.count, self.size)


def _check_object(name: str, data: bytes) -> None:
    if not name.startswith(BLOBS):
        check_log(data)
    elif hashlib.sha256(data).hexdigest() != name.rpartition("/")[2]:
        raise ObjectMalformed("its bytes are not those that it is named for")


async def _find_missing_objects(contents: Contents, *, is_newest: bool) -> AsyncIterator[str]:
    """Yield a message for each missing object that a page image, a Snapshot or the last commit needs.

    A cluster may be writing to the backup concurrently. To avoid false alarms, the markers of Snapshots and of backup
    progress are listed before the objects that they refer to. Likewise, a blob counts as missing only if an image
    references it both before and after the blobs are listed.

    `is_newest` means that this is the cluster's current backup. The last commit of an earlier one may have expired.
    """
    holds = await list_holds(contents)
    marked = await contents.find_marked_end()
    absent = await _list_places(contents) - await contents.list_blobs()
    await contents.read()
    for place in sorted(absent & await _list_places(contents)):
        yield f"{place}: it is missing"
    restorable = contents.find_restorable()
    if restorable and not contents.epochs:
        yield f"{HISTORIES}: the history of epochs is missing, so nothing can be restored"
    for pin in dict.fromkeys(hold.pin for hold in holds):
        if not any(each.image.end <= pin.lsn <= each.end for each in restorable):
            yield f"{HOLDS}: no page image and log lead to Snapshot {pin.name.partition('_')[0]}"
    if not is_newest and not marked:
        return  # its end has expired
    if all(each.end < contents.end for each in restorable):
        yield f"{IMAGES}: no page image and log lead to the last commit, or they are still being copied"
    elif marked > contents.end:
        yield f"{LOG}: it is missing from {format_lsn(contents.end)} to {format_lsn(marked)}"


async def _list_places(contents: Contents) -> set[str]:
    return await contents.blobs.list_places(contents.images.values())


async def _list_needed(contents: Contents) -> AsyncIterator[str]:
    await contents.read()
    async for spans in contents.log.scan():
        for span in sorted(spans):
            yield span.name
    for blob in sorted(await _list_places(contents)):
        yield blob
