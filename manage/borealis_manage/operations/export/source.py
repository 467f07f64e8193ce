"""Chooses the backup and the point that an export reads."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final

from borealis_engine.contract.backup import find_owner
from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.offsite.backup.store.contents import About, find_backups, read_major
from borealis_engine.offsite.backup.store.holds import list_holds
from borealis_engine.offsite.backup.store.key_ring import read_key_ring
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.offsite.backup.store.platform import Platform, read_platform
from borealis_engine.volume.core.point import Point

from borealis_manage.errors import InvalidArgument, NotFound
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import backups, clusters
from borealis_manage.operations.object_stores import StoreAccess, read_store
from borealis_manage.operations.waiting import DONE, Pending, Verdict, Wait
from borealis_manage.phrases import Argument, see
from borealis_manage.progress import Progress

SNAPSHOT: Final = Argument("snapshot")


@dataclass(frozen=True, slots=True, kw_only=True)
class ExportSource:
    """A point that a backup can restore, and what is needed to open it."""

    about: About  # with the major version at the point
    point: Point
    key_ring: WrappedRing | None
    platform: Platform | None

    @property
    def is_secondary(self) -> bool:
        """Whether a secondary region writes the backup, so that it is not known up to which time it is complete."""
        return self.platform is not None and self.platform.is_secondary


def find_source(store: StoreAccess, cluster: str, point: Point, uid: str) -> ExportSource:
    """Return the backup that covers `point`. `uid` is empty unless the user has chosen one."""

    async def describe(opened: ObjectStore) -> ExportSource:
        contents, restorable = await backups.choose_point(opened, cluster, point, asked=uid, live=store.uid)
        return ExportSource(
            about=replace(await contents.about(), major=await read_major(contents, restorable.image)),
            point=point,
            key_ring=await read_key_ring(contents),
            platform=await read_platform(contents),
        )

    return read_store(store, describe)


def find_snapshot(store: StoreAccess, cluster: str, name: str, uid: str) -> tuple[Point, str]:
    """Return the position of a Snapshot, and the uid of the backup that keeps it. Only the object store is read."""
    owner = find_owner(uid or store.uid)

    async def search(opened: ObjectStore) -> dict[tuple[str, Point], str]:
        found = dict[tuple[str, Point], str]()
        for contents in await find_backups(opened, cluster):
            if owner in ("", find_owner(contents.uid)):
                for hold in await list_holds(contents):
                    if hold.pin.name.partition("_")[0] == name:
                        found.setdefault((hold.pin.name, Point(lsn=hold.pin.lsn)), contents.uid)
        return found

    found = read_store(store, search)
    if not found:
        problem = f'{store.url} has no Snapshot "{name}" of {cluster}'
        raise NotFound(problem, field=SNAPSHOT, remedy=("wait for its condition Stored, or ", *see("backup ls")))
    if len(found) > 1:
        problem = f'{store.url} has {len(found)} Snapshots "{name}" of clusters named {cluster}'
        remedy = ("choose one with ", backups.UID, " and ", backups.TIME, "; ", *see("backup ls"))
        raise InvalidArgument(problem, field=SNAPSHOT, remedy=remedy, reason="Ambiguous")
    [((_, point), keeper)] = found.items()
    return point, keeper


def await_backup(
    connect: Callable[[], ApiClient], cluster: str, point: Point, progress: Progress, timeout: float
) -> None:
    """Wait until a running cluster has backed up its commits up to `point`, or up to now if that is the latest one."""
    now = datetime.now(UTC)
    wanted = min(point.time or now, now)

    def judge(found: Object) -> Verdict:
        status = read_status(found)
        latest = status.backup.latest_restorable_time
        is_at_rest = status.phase in (Phase.STOPPED, Phase.PAUSED)  # both begin only once the backup is complete
        if is_at_rest or (latest and datetime.fromisoformat(latest) >= wanted):
            return DONE
        return Pending("waiting for the backup of the last commits, usually up to a minute; see condition BackupReady")

    client = connect()
    wait = Wait(progress, timeout, f"the backup of {cluster} lacks commits")
    wait.for_object(client, clusters.cluster_path(client.namespace, cluster), judge)
