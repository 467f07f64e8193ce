"""Selects the backup and the page image from which a restore starts.

Invariant: an ambiguous request is refused. If two clusters had the requested name, it is not safe to pick the newest,
or the only one that covers the target time: that cluster could be a restore drill in another namespace. If a cluster's
backups from before and after a volume rebuild both cover the target, their data may differ at that point.
"""

import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import groupby
from typing import Final

from borealis_engine.contract.backup import SNAPSHOT_COPY, find_owner
from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.offsite.backup.store.contents import NAMESPACE, Contents, Restorable, find_backups
from borealis_engine.offsite.backup.store.errors import ObjectMissing
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.offsite.backup.store.stored_blobs import BlobListing
from borealis_engine.volume.core.point import Point
from borealis_engine.volume.proto.backup import ObjectMalformed

OUTSIDE: Final = "name a spec.source.time within that (what is older than backupRetentionPeriod has expired)"
SHOWN: Final = 10  # clusters in a message


class NotRestorable(Exception):
    """The object store cannot satisfy a restore. The message lists what is available instead."""


class PointNotReached(NotRestorable):
    """The backup has no page image and log that reach the recovery target."""


class LastCommitsLost(PointNotReached):
    """The backup has recorded that it had more log than it has now. Its log reaches only `end`."""

    def __init__(self, end: Lsn, marked: Lsn) -> None:
        super().__init__(f"the backup has lost its last commits, from {format_lsn(end)} to {format_lsn(marked)}")
        self.end = end


class BackupNotChosen(NotRestorable):
    """No backup could be selected for a restore, because the object store has no matching backup, or several."""


class AmbiguousBackup(BackupNotChosen):
    """A restore request matches more than one backup.

    Either several clusters have had the requested name, or one cluster has several backups that cover the recovery
    target. The caller appends to the message how the user can select a backup by its uid.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Period:
    """A continuous window to which a backup can be restored, as times (in seconds since 1970) and as LSNs.

    A backtrack or a gap in the backed-up log ends the window.
    """

    since: float
    until: float
    start: Lsn
    end: Lsn

    def __str__(self) -> str:
        times = (datetime.fromtimestamp(each, UTC).strftime("%Y-%m-%dT%H:%M:%SZ") for each in (self.since, self.until))
        return f"{' to '.join(times)} ({format_lsn(self.start)} to {format_lsn(self.end)})"


async def choose_backup(store: ObjectStore, cluster: str, *, uid: str = "", without: str = "") -> Contents:
    """Return the backup with `uid`, or else the newest backup of the only cluster with that name.

    Its contents are not loaded yet. `without` is the uid of a cluster to exclude. Raise BackupNotChosen, listing the
    candidates, if there is no unique match.
    """
    if uid:
        with suppress(ObjectMissing):
            await (contents := Contents(store, f"{cluster}/{uid}/")).about()
            return contents
    found = [each for each in await find_histories(store, cluster) if find_owner(each.uid) != without]
    owners = {find_owner(each.uid) for each in found}
    if len(owners) == 1 and not uid:
        return found[0]
    candidates = await _describe_all(found)
    if found and not uid:
        raise AmbiguousBackup(f"{store.url} has backups of {len(owners)} clusters named {cluster!r}: {candidates}")
    which = f"{cluster!r} with uid {uid}" if uid else repr(cluster)
    raise BackupNotChosen(
        f"{store.url} has no backup of a cluster {which}: look at spec.source.backup;"
        " borealis-storage backup ls shows what is there" + (f". Of that name it has {candidates}" if found else "")
    )


async def find_histories(store: ObjectStore, cluster: str) -> list[Contents]:
    """Return the backups stored under a cluster name, except standalone Snapshot copies.

    A cluster starts a new backup each time its volume is rebuilt. Its later backups come first.
    """
    found = [each for each in await find_backups(store, cluster) if SNAPSHOT_COPY not in each.uid]
    return sorted(found, key=lambda each: -int(each.uid.removeprefix(find_owner(each.uid))[1:] or 0))


async def choose_history(store: ObjectStore, cluster: str, newest: str, point: Point) -> Contents:
    """Return the backup that covers `point`, among those that a cluster made before and after rebuilds.

    `newest` is the uid of its current backup, which is always used to restore the latest commit. Raise NotRestorable
    unless exactly one backup matches.
    """
    is_latest = point.time is None and point.lsn is None
    found = [] if is_latest else await find_histories(store, cluster)
    own = [each for each in found if find_owner(each.uid) == find_owner(newest)]
    if all(each.uid == newest for each in own):
        return await choose_backup(store, cluster, uid=newest)
    for each in own:
        try:
            await each.read()
        except ObjectMalformed as error:
            problem = f"{cluster!r} was rebuilt, and a damaged history may have the point: {await _describe_all(own)}"
            raise AmbiguousBackup(problem) from error
    reaching = [each for each in own if await _find_image(each, point)]
    if not reaching:
        raise PointNotReached(f"the backup does not reach the point. It has {await _describe_all(own)}; {OUTSIDE}")
    if len(reaching) > 1:
        shown = await _describe_all(reaching)
        raise AmbiguousBackup(f"{cluster!r} was rebuilt, and {len(reaching)} of its histories have the point: {shown}")
    return reaching[0]


async def _describe_all(found: Sequence[Contents]) -> str:
    shown = "; ".join([await _describe_cluster(each) for each in found[:SHOWN]])
    return shown + (f"; and {len(found) - SHOWN} older ones" if len(found) > SHOWN else "")


async def _describe_cluster(contents: Contents) -> str:
    namespace = await contents.read_text(NAMESPACE)
    where = f"in namespace {namespace}" if namespace else "in an unknown namespace"
    try:
        await contents.read()
        periods = await find_periods(contents)
    except ObjectMalformed as error:
        return f"uid {contents.uid} {where}, damaged: {error}"
    return f"uid {contents.uid} {where}, {' and '.join(map(str, periods)) or 'without a whole image'}"


async def choose_restorable(contents: Contents, point: Point) -> Restorable:
    """Load a backup, and return the newest page image from which replay can reach `point`.

    Raise PointNotReached, listing the restorable ranges, if there is none. StoreFailed and ObjectMalformed propagate.
    """
    await contents.read()
    if point.lsn is None and point.time is None:
        await _require_last_commits(contents)
    if (chosen := await _find_image(contents, point)) is not None:
        return chosen
    periods = await find_periods(contents)
    if not periods:
        raise PointNotReached("the backup has no whole image yet")
    has = f"It has {' and '.join(map(str, periods))}"
    if point.lsn is None and point.time is None:
        raise PointNotReached(
            f"the last commits in the backup have no whole image yet: name a time in spec.source. {has}"
        )
    raise PointNotReached(f"the backup does not reach the point. {has}; {OUTSIDE}")


async def _require_last_commits(contents: Contents) -> None:
    if (marked := await contents.find_marked_end()) > contents.end:
        await contents.read()  # a running cluster may have written both since
    if marked > contents.end:
        raise LastCommitsLost(contents.end, marked)


async def _find_image(contents: Contents, point: Point) -> Restorable | None:
    found = contents.find_restorable()
    lsn = point.lsn
    at = point.time
    if lsn is not None:
        found = [each for each in found if each.image.end <= lsn <= each.end]
    elif at is not None:
        found = [each for each in found if each.image.made_at <= at.timestamp()]
        if found and at.timestamp() > await contents.find_completion(found[-1]):
            return None
        found = [each for each in found if each.end == found[-1].end]  # older ones end before the time
    else:
        found = [each for each in found if each.end == contents.end]
    listing = BlobListing(contents.blobs)
    for each in reversed(found):
        if await listing.is_whole(each.image):
            return each
    return None


async def find_periods(contents: Contents) -> list[Period]:
    """Return all restorable periods of a loaded backup, oldest first."""
    periods = list[Period]()
    for _, each in groupby(contents.find_restorable(), key=lambda found: found.end):
        first, *_ = found = list(each)
        since = math.ceil(first.image.made_at)
        until = await contents.find_completion(found[-1])
        periods.append(Period(since=since, until=until, start=first.image.end, end=first.end))
    return periods
