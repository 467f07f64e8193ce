"""Resolve the source of a new cluster: another cluster's volume or backup, and the point in its log."""

import contextlib
from dataclasses import replace

from borealis_engine.contract.dbcluster.upgrade import CHANGE
from borealis_engine.contract.names import IMAGE_POINT, ROLE_GUEST
from borealis_engine.contract.volume import OriginVolume

from borealis_operator.api.adoption import ADOPTION, read_volume_id
from borealis_operator.api.backup import Backup
from borealis_operator.api.catalogue import ENGINE_OF, VARIANT_FIELD, Catalogue
from borealis_operator.api.clone import is_paused
from borealis_operator.api.cluster import Cluster
from borealis_operator.api.encryption import KeyReference
from borealis_operator.api.engine import DEFAULT_MASTER, is_later
from borealis_operator.api.errors import ConfigInvalid, NotFound, SourceMissing
from borealis_operator.api.fields import Object, Raw, section, timestamp
from borealis_operator.api.names import tls_name, volume_name
from borealis_operator.api.snapshot import Snapshot, parse_snapshot
from borealis_operator.api.source import Origin, Source, choose_source_key
from borealis_operator.api.temporary import TEMPORARY
from borealis_operator.kube.port import Kube
from borealis_operator.observe.objects import read_volume
from borealis_operator.plan.facts import Volume


async def with_origin(kube: Kube, cluster: Cluster, catalogue: Catalogue) -> Cluster:
    """Resolve `spec.source` of a cluster that has no volume yet, and return the cluster with `spec.origin` set.

    The engine version is taken from the source if that is a cluster or a Snapshot. Raise SourceMissing if the source
    does not exist or is not ready.
    """
    source = cluster.spec.source
    if source is None:
        return cluster
    if source.backup is not None:
        return await _with_backup(kube, cluster, source, source.backup)
    name = source.cluster
    point = source.point
    if source.snapshot:
        snapshot = await _find_snapshot(kube, cluster, source)
        _require_variant(cluster, snapshot.status)
        if not await _reads_volume(kube, cluster, snapshot):
            return await _with_stored(kube, cluster, source, snapshot, catalogue)
        name = snapshot.cluster
        point = IMAGE_POINT + snapshot.image if snapshot.image else str(snapshot.status["lsn"])
    if name == cluster.name:
        raise ConfigInvalid("spec.source.cluster", "is this cluster itself", "name another one")
    live = await _find(kube, "DBCluster", cluster, name, "spec.source.cluster")
    if section(live, "spec", TEMPORARY):  # a clone would block its deletion, and thus that of its own source
        raise ConfigInvalid("spec.source.cluster", "is a temporary clone", "name another one")
    version = str(section(live, "status").get("engineVersion") or "")
    if not section(live, "status").get("epoch") or not version:
        raise SourceMissing(f"spec.source: DBCluster {name!r} has no database yet; this one begins once it has")
    # Storage nodes that have restarted may not know of the last commits until an election
    if is_paused(live) and not cluster.status.engine_version:
        raise SourceMissing(
            f"spec.source: DBCluster {name!r} is stopped; this one begins after `borealis start {name}`"
        )
    if source.snapshot:
        version = str(snapshot.status.get("engineVersion") or version)
    elif point != "latest" and section(live, "status", CHANGE):
        # The first instance determines whether the point is before or after the version change
        version = cluster.spec.asked_version or version
    _require_same(cluster, version=version, user=section(live, "spec").get("masterUsername", DEFAULT_MASTER))
    _require_variant(cluster, section(live, "spec"))
    created = section(live, "status", ADOPTION).get("volumeCreateTime") or live["metadata"]["creationTimestamp"]
    if source.time and source.time.timestamp() < timestamp(created):
        raise ConfigInvalid("spec.source.time", f"the source was created at {created}", "name a later time")
    key = choose_source_key(source, own=cluster.spec.kms_key, theirs=await _find_volume_key(kube, cluster, name))
    await _find(kube, "Secret", cluster, tls_name(name, ROLE_GUEST), "spec.source.cluster")
    architecture = section(live, "status").get("architecture", "")
    origin = Origin(cluster=name, point=point, architecture=architecture, kms_key=key)
    return _with_version(cluster, origin, version, catalogue)


async def find_source_volume(kube: Kube, cluster: Cluster, own: Volume | None) -> OriginVolume | None:
    """Return the current configuration of the source volume from which a clone reads pages.

    Return None if the cluster reads no other volume, or if the source's ConfigMap is missing or damaged.
    """
    origin = cluster.spec.origin
    known = own.config.origins if own else ()
    if known:
        name = known[0].cluster
    elif origin and origin.backup is None:
        name = origin.cluster
    else:
        name = ""
    with contextlib.suppress(NotFound):
        if name and (found := read_volume(await kube.get("ConfigMap", cluster.key.namespace, volume_name(name)))):
            return OriginVolume(cluster=name, config=found.config)
    return None


async def _find_volume_key(kube: Kube, cluster: Cluster, name: str) -> KeyReference | None:
    """Return the KMS key that encrypts the volume of the source cluster `name`; None if it is not encrypted."""
    volume = read_volume(await _find(kube, "ConfigMap", cluster, volume_name(name), "spec.source.cluster"))
    if volume is None:
        raise SourceMissing(f"spec.source: ConfigMap {volume_name(name)!r} is damaged; see DBCluster {name!r}")
    config = volume.config
    return KeyReference(id=config.kms_key_id, secret=config.kms_secret) if config.encrypted else None


async def _with_backup(kube: Kube, cluster: Cluster, source: Source, backup: Backup) -> Cluster:
    """Return the cluster with `spec.origin` set to restore from a backup.

    The operator does not access the object store. The cluster's first instance reports if the backup is unreadable.
    """
    if backup.secret:
        await _find(kube, "Secret", cluster, backup.secret, "spec.source.backup.secret.name")
    own = cluster.spec.kms_key
    # The instance checks the backup's encryption
    key = choose_source_key(source, own=own, theirs=source.kms_key or own)
    origin = Origin(cluster=source.cluster, point=source.point, backup=backup, kms_key=key, encrypted=source.encrypted)
    return replace(cluster, spec=replace(cluster.spec, origin=origin))


async def _with_stored(
    kube: Kube, cluster: Cluster, source: Source, snapshot: Snapshot, catalogue: Catalogue
) -> Cluster:
    """Return the cluster with `spec.origin` set to restore a Snapshot from the object store.

    The Secret with the store's credentials must exist in the new cluster's namespace. It is never copied from the
    Snapshot's namespace.
    """
    backup = snapshot.backup
    version = str(snapshot.status.get("engineVersion") or "")
    if backup is None:
        raise SourceMissing(
            f"spec.source.snapshot: {snapshot.name!r} can be read only from an object store, and is in none; "
            "wait for its condition Stored, which needs spec.backup in its DBCluster, or name another"
        )
    _require_same(cluster, version=version, user=str(section(snapshot.status, "backup").get("masterUsername")))
    if backup.secret:
        await _find(kube, "Secret", cluster, backup.secret, f"spec.source.snapshot needs the keys of {backup.url}")
    key = choose_source_key(source, own=cluster.spec.kms_key, theirs=snapshot.kms_key)
    point = "latest" if snapshot.copy_uid else str(snapshot.status["lsn"])  # a copy has a log of its own
    origin = Origin(cluster=snapshot.cluster, point=point, backup=backup, kms_key=key, encrypted=bool(snapshot.kms_key))
    return _with_version(cluster, origin, version, catalogue)


def _with_version(cluster: Cluster, origin: Origin, version: str, catalogue: Catalogue) -> Cluster:
    """Return the cluster with `origin` as its clone or restore source, and with that source's major `version`.

    A version that is already in the cluster's status takes precedence, because an instance may have found that the
    restored data has a different version.
    """
    version = cluster.status.engine_version or version
    image = catalogue.image(cluster.spec.engine, version, cluster.spec.image_variant)
    return replace(cluster, spec=replace(cluster.spec, origin=origin, engine_version=version, image=image))


def _require_variant(cluster: Cluster, source: Raw) -> None:
    """Raise ConfigInvalid if the source of a clone or restore sets `imageVariant`, and the new cluster does not.

    That field selects a container image with additional libraries, which the data may need.
    """
    if (variant := source.get("imageVariant")) and not cluster.spec.image_variant:
        raise ConfigInvalid(VARIANT_FIELD, f"the source runs the variant {variant}", f"set it to {variant}")


def _require_same(cluster: Cluster, *, version: str, user: str) -> None:
    """Raise ConfigInvalid unless a clone's or restore's spec fits the source's major `version` and master `user`.

    The SQL engine and the master user must be the same, and `spec.engineVersion` must not be older.
    """
    own = cluster.spec.engine
    if (theirs := ENGINE_OF.get(version, own)) is not own:
        remedy = f"delete this DBCluster, and recreate it with engine: {theirs.name}"
        raise ConfigInvalid("spec.engine", f"the source runs {theirs.title}, not {own.title}", remedy)
    if (asked := cluster.spec.asked_version) not in ("", version) and not is_later(asked, version):
        raise ConfigInvalid("spec.engineVersion", f"the source runs {version}", "leave it out")
    if cluster.spec.master_username != user:
        raise ConfigInvalid(
            "spec.masterUsername", f"all tables belong to the source's user {user!r}", f"set it to {user}"
        )


async def _find_snapshot(kube: Kube, cluster: Cluster, source: Source) -> Snapshot:
    """Return the Snapshot that `spec.source` names. Raise SourceMissing if it is not available yet."""
    if source.namespace in ("", cluster.key.namespace):
        snapshot = parse_snapshot(await _find(kube, "Snapshot", cluster, source.snapshot, "spec.source.snapshot"))
    else:
        snapshot = await _find_shared(kube, source, cluster.key.namespace)
    if snapshot.status.get("status") != "available":
        raise SourceMissing(
            f"spec.source.snapshot: {source.snapshot!r} is {snapshot.status.get('status') or 'new'}; "
            "this cluster begins once it is available"
        )
    return snapshot


async def _find_shared(kube: Kube, source: Source, namespace: str) -> Snapshot:
    """Return the Snapshot of another namespace that `spec.source` names, if it is shared with `namespace`.

    The error is the same for a missing and an unshared Snapshot, so that it does not reveal which Snapshots exist.
    """
    with contextlib.suppress(NotFound):
        snapshot = parse_snapshot(await kube.get("Snapshot", source.namespace, source.snapshot))
        if namespace in snapshot.shared_with:
            return snapshot
    raise SourceMissing(
        f"spec.source.snapshotNamespace: {source.namespace!r} shares no Snapshot {source.snapshot!r} with this "
        f"namespace; have its owner add {namespace!r} to spec.sharedWith"
    )


async def _reads_volume(kube: Kube, cluster: Cluster, snapshot: Snapshot) -> bool:
    """Return whether the Snapshot is restored from its source's volume, which is faster than the object store."""
    if (snapshot.scheduled and not snapshot.image) or snapshot.released or snapshot.namespace != cluster.key.namespace:
        return False
    try:
        live = await kube.get("DBCluster", snapshot.namespace, snapshot.cluster)
    except NotFound:
        return False
    if not snapshot.belongs_to(read_volume_id(live)):
        return False
    with contextlib.suppress(NotFound):  # a restore keeps its initial choice, whatever happens to the source
        own = read_volume(await kube.get("ConfigMap", cluster.key.namespace, volume_name(cluster.name)))
        if own and own.config.borrows:
            return bool(own.config.origins)
    # In both cases the source's deletion waits for this restore
    waits = snapshot.backup is None or bool(cluster.status.source.cluster)
    return waits or not (live["metadata"].get("deletionTimestamp") or is_paused(live))


async def _find(kube: Kube, kind: str, cluster: Cluster, name: str, field: str) -> Object:
    try:
        return await kube.get(kind, cluster.key.namespace, name)
    except NotFound as error:
        raise SourceMissing(
            f"{field}: there is no {kind} {name!r} in this namespace; make it, or name another"
        ) from error
