"""The backups in an object store: listing them, verifying one, and planning a restore.

These functions run an event loop of their own, so a server calls them in a thread.
"""

from collections.abc import Callable
from datetime import datetime
from functools import cache
from typing import Final

from borealis_engine.backup.store import choice, survey
from borealis_engine.backup.store.contents import About, Contents
from borealis_engine.backup.store.key_ring import read_key_ring
from borealis_engine.backup.store.object_store import ObjectStore
from borealis_engine.backup.store.report import render_progress
from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.core.point import Point

from borealis_manage.errors import CommandError, NotFound
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, inheritance
from borealis_manage.operations.copy_keys import SAME_KEY, AskedKey, add_backup_key
from borealis_manage.operations.creation import ClusterPlan
from borealis_manage.operations.object_stores import StoreAccess, read_keys, read_store
from borealis_manage.operations.times import render_time
from borealis_manage.progress import Progress

OPTIONS: Final = (
    "--to sets spec.source.time, and --uid names another cluster that had the name; see `borealis backup ls`"
)


def find_store(
    connect: Callable[[], ApiClient], cluster: str, url: str, secret: str, *, asks_kubernetes: bool = False
) -> StoreAccess:
    """Return the store at `url`, or the cluster's. A URL without a Secret needs no `connect`, unless asked."""
    if not url and not cluster:
        raise CommandError("name a DBCluster, or the place of the backups with --url")
    client = cache(connect)
    live = _find_live(client(), cluster, url) if cluster and (asks_kubernetes or secret or not url) else None
    spec, uid = (live["spec"], clusters.backup_uid(live)) if live else ({}, "")
    if not url:
        url, secret = spec["backup"]["url"], secret or spec["backup"].get("secret", {}).get("name", "")
    return StoreAccess(url=url, secret=secret, keys=read_keys(client, secret), spec=spec, uid=uid)


def _find_live(client: ApiClient, cluster: str, url: str) -> Object | None:
    """Return the DBCluster of that name if its backup is at `url`, or None. Without a URL it must have a backup."""
    found = client.find(clusters.cluster_path(client.namespace, cluster))
    own = found["spec"].get("backup", {}).get("url", "") if found else ""
    if not own and not url:
        missing = client.locate(f'there is no DBCluster "{cluster}" with spec.backup')
        raise NotFound(f"{missing}: name the place of its backup with --url")
    return found if own and url.rstrip("/") in ("", own.rstrip("/")) else None


def list_backups(store: StoreAccess, cluster: str = "") -> list[survey.BackupSummary]:
    """Return the backups of all clusters, or of those that have had one name."""
    return read_store(store, lambda opened: survey.survey_backups(opened, cluster))


def choose_uid(store: StoreAccess, cluster: str, uid: str = "") -> str:
    """Return the uid of the backup that is meant: `uid`, else the live cluster's, else the only one of the name."""
    return read_store(store, lambda opened: _choose(opened, cluster, uid or store.uid)).uid


def verify_backup(store: StoreAccess, cluster: str, uid: str, progress: Progress) -> survey.Checked:
    """Read all that a restore needs, and return what is damaged."""

    def report(count: int, size: int) -> None:
        progress(render_progress(count, size))

    return read_store(store, lambda opened: survey.check_backups(opened, cluster, uid, report))


def plan_restore(client: ApiClient, store: StoreAccess, name: str, spec: Object) -> ClusterPlan:
    """Plan a cluster with a spec of `find_restored_spec`; CommandError if its name is taken."""
    if client.find(clusters.cluster_path(client.namespace, name)) is not None:
        raise CommandError(f"DBCluster {name} exists in {client.place}: a restore needs a new name")
    return ClusterPlan(name=name, spec=spec, left_out=inheritance.list_left_out(store.spec))


def find_restored_spec(
    store: StoreAccess, cluster: str, moment: datetime | None, uid: str = "", key: AskedKey = SAME_KEY
) -> Object:
    """Return the spec that restores a backup. It has a uid, because several clusters may have had the name."""

    async def describe(opened: ObjectStore) -> tuple[About, WrappedRing | None]:
        contents = await _choose(opened, cluster, uid or store.uid)
        try:
            await choice.choose_restorable(contents, Point(time=moment))
        except choice.NotRestorable as error:
            raise CommandError(f"{cluster} with uid {contents.uid}: {error}. {OPTIONS}") from error
        return await contents.about(), await read_key_ring(contents)

    (about, ring), secret = read_store(store, describe), {"secret": {"name": store.secret}} if store.secret else {}
    place = {"url": store.url, "cluster": cluster, "uid": about.uid, **secret}
    spec = {
        **inheritance.inherit(store.spec, engine=about.engine),
        "engine": about.engine,
        "engineVersion": about.major,
        "masterUsername": about.master_username,
        "source": {"backup": place, **({"time": render_time(moment)} if moment else {})},
    }
    return add_backup_key(spec, ring.kms_key_id if ring else "", key)


async def _choose(store: ObjectStore, cluster: str, uid: str) -> Contents:
    """Return the backup with `uid`, or the only one of the name; CommandError lists the candidates."""
    try:
        return await choice.choose_backup(store, cluster, uid=uid)
    except choice.AmbiguousBackup as error:
        raise CommandError(f"{error}. Choose one with --uid") from error
    except choice.BackupNotChosen as error:
        raise CommandError(f"{error}. {OPTIONS}") from error
