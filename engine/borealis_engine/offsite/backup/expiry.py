"""Deletes the parts of a backup that are not needed for point-in-time recovery within the retention period.

A Snapshot's hold keeps one page image, and the log from there to the Snapshot's LSN. A restored cluster's loan keeps
the blobs of one page image.

All times come from the store's clock. A blob's object name identifies the backup process that wrote it, and a blob that
is needed again after its deletion gets a new object. So a process that was frozen and resumes with a stale plan deletes
nothing that another process has written since.
"""

from collections.abc import Iterable, Mapping, Sequence, Set
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.offsite.backup.store.contents import ABOUT, MARKS, Contents
from borealis_engine.offsite.backup.store.holds import find_images, list_holds
from borealis_engine.offsite.backup.store.loans import find_lent
from borealis_engine.offsite.backup.store.stored_blobs import UNREADABLE, list_indexes
from borealis_engine.offsite.backup.store.stored_log import ENDLESS
from borealis_engine.volume.proto.backup import IMAGES, BackupImage, LogSpan, ObjectMalformed

DAY_S: Final = 86400.0
ORPHANED_S: Final = 7 * DAY_S  # unreferenced blobs are kept this long, since their image may still be uploading


async def expire(contents: Contents, *, days: int) -> None:
    """Delete page images, blobs and log older than `days`, except the image that the earliest restore starts from.

    The objects that describe the page images are deleted first. If the deletion is then interrupted, a later call finds
    the unreferenced blobs, and deletes them once they are ORPHANED_S seconds old.
    """
    async with contents.expiring:
        await contents.read()
        images = await _list_times(contents, IMAGES)
        unnamed, newest = await contents.blobs.find_unnamed(list(contents.images.values()))
        now = max([newest, *images.values()])
        await _remove(contents, _find_older(contents, images, now - days * DAY_S)[:-1], unnamed, now=now)


async def expire_ended(contents: Contents, *, days: int, now: float) -> bool:
    """Delete expired data from a backup that receives no more log. Return whether the whole backup can be deleted.

    `contents` must already be loaded. The newest page image is kept until the backup's last commit is `days` days old.
    """
    images = await _list_times(contents, IMAGES)
    unnamed, _ = await contents.blobs.find_unnamed(list(contents.images.values()))
    last = [
        await contents.store.describe(contents.folder + each.name) for each in await contents.log.list(contents.end - 1)
    ]
    times = [*images.values(), *(await _list_times(contents, MARKS)).values(), *(each.written_at for each in last)]
    cutoff = now - days * DAY_S
    old = _find_older(contents, images, cutoff)
    is_over = max(times, default=0.0) <= cutoff
    await _remove(contents, old if is_over else old[:-1], unnamed, now=now)
    return is_over and not (contents.images or await list_holds(contents) or await find_lent(contents, now=now))


async def remove_backup(contents: Contents) -> None:
    """Delete all objects in a backup's folder.

    The metadata object that identifies the folder as a backup is deleted first, so that a partly deleted folder is
    never mistaken for a damaged backup.
    """
    await contents.store.delete([contents.folder + ABOUT])
    async for page in contents.store.scan(contents.folder):
        await contents.store.delete([each.name for each in page])


def _find_older(contents: Contents, times: Mapping[str, float], cutoff: float) -> list[str]:
    return [name for name in contents.images if name in times and times[name] <= cutoff]


async def _remove(contents: Contents, old: Sequence[str], unnamed: Mapping[str, float], *, now: float) -> None:
    """Delete the `old` page images with their blobs and log, unless Snapshots or restored clusters need them.

    `unnamed` maps the blobs that no image references to the time they were written. Those older than ORPHANED_S seconds
    are deleted too.
    """
    held = await _find_held(contents)
    spared = {image.object_name for image, _ in held}
    expired = [await contents.forget_image(name) for name in old if name not in spared]
    if old:
        below = min((image.log_start for name, image in contents.images.items() if name not in old), default=ENDLESS)
        await contents.delete_marks(below)  # first: a mark beyond the log's end is a sign of damage
        await contents.log.trim(below, lambda span: _is_held(span, held))
    await contents.delete_histories()
    await _remove_blobs(contents, expired, {place for place, at in unnamed.items() if at < now - ORPHANED_S}, now=now)


async def _remove_blobs(contents: Contents, expired: Sequence[BackupImage], orphans: Set[str], *, now: float) -> None:
    """Delete the blobs of `expired` page images, and the `orphans`: old blobs that no image referenced.

    A blob is kept if a remaining image references it, or an image from which a restored cluster still reads.
    """
    lent = await find_lent(contents, now=now)  # only now that the descriptions are gone: see `store.loans`
    kept = [*contents.images.values(), *lent]
    indexes = list_indexes(kept)
    contents.blobs.forget_indexes(kept=indexes)
    places = await contents.blobs.list_places(expired, without=indexes)
    try:
        needless = await contents.blobs.exclude_named(places | orphans, kept)
    except UNREADABLE as error:
        raise ObjectMalformed(
            f"no blob expires while an index of blobs cannot be read: {error}; put a good version of that object back,"
            f" or delete the objects in {IMAGES}/ that name it"
        ) from error
    await contents.store.delete([contents.folder + place for place in sorted(needless)])


async def _list_times(contents: Contents, folder: str) -> dict[str, float]:
    """Return when each object of a folder was written, by name."""
    listed = await contents.store.list(contents.folder + folder)
    return {each.name.removeprefix(contents.folder): each.written_at for each in listed}


async def _find_held(contents: Contents) -> list[tuple[BackupImage, Lsn]]:
    """Return the page images that Snapshots protect from expiry, each with its Snapshot's LSN.

    If a Snapshot cannot be restored because an object is missing, all images up to its LSN are protected, since the
    bucket's owner may yet recover that object.
    """
    lsns = {hold.pin.lsn for hold in await list_holds(contents)}
    whole = await find_images(contents, lsns)
    damaged = [(image, lsn) for lsn in lsns - whole.keys() for image in contents.images.values() if image.end <= lsn]
    return [*((image, lsn) for lsn, image in whole.items()), *damaged]


def _is_held(span: LogSpan, held: Iterable[tuple[BackupImage, Lsn]]) -> bool:
    return any(image.log_start < span.end and span.start <= lsn for image, lsn in held)
