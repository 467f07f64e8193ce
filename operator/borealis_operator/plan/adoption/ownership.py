"""Let a DBCluster adopt the volume left behind by an earlier DBCluster of the same name.

Invariants: a DBCluster adopts only the volume whose ID it names. Nothing is changed until all checks have passed. One
write of the status commits the adoption; the objects get their owner afterwards, so a DBCluster that is deleted before
that write deletes nothing.

See docs/design/operator.md#adoption.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.adoption import (
    ADOPTION,
    ANNOTATION_VOLUME_ID,
    ANNOTATION_VOLUME_OF,
    ANNOTATION_WITHOUT,
    SNAPSHOTS,
    Record,
    Stage,
    read_forgone,
    read_record,
    read_volume_id,
    read_wanted_volume,
)
from borealis_operator.api.catalogue import Catalogue
from borealis_operator.api.claim import CLAIM
from borealis_operator.api.cluster import Cluster, parse_cluster, read_reference
from borealis_operator.api.errors import AdoptionPending
from borealis_operator.api.fields import Manifest, Object, Raw, section, timestamp
from borealis_operator.api.labels import has_owner, is_owned
from borealis_operator.api.names import LABEL_CLUSTER, LABEL_MANAGED, MANAGER, record_name, volume_name
from borealis_operator.api.snapshot import Snapshot
from borealis_operator.plan.actions import Action, Announce, Delete, Patch
from borealis_operator.plan.adoption.record import describe_spec
from borealis_operator.plan.conditions import condition, stamp_conditions
from borealis_operator.plan.facts import Facts
from borealis_operator.render.budgets import BUDGET
from borealis_operator.render.metadata import owner_reference
from borealis_operator.render.objects import rfc3339

SHOWN: Final = 5  # names in a message
RECREATE: Final = "delete this DBCluster, which leaves the volume alone, and recreate it"
FROM_BACKUP: Final = "restore its backup with `borealis backup restore` instead"
OUTDATED: Final = ("Pod", "EndpointSlice")  # restored ones have old addresses, and epochs that the disks may lack


@dataclass(frozen=True, slots=True, kw_only=True)
class Leftovers:
    """The objects that an earlier DBCluster of the same name has left behind."""

    objects: Mapping[tuple[str, str], Manifest]
    config: VolumeConfig | None  # None: its ConfigMap is missing or damaged
    snapshots: Sequence[Snapshot]  # of the wanted volume, and those without a status


def plan_adoption(live: Raw, found: Leftovers, catalogue: Catalogue, *, now: float) -> list[Action]:
    """Plan the writes with which a DBCluster adopts the requested volume; empty if it already has a volume.

    Raise AdoptionPending or ConfigInvalid if it cannot adopt the volume, or not yet.
    """
    key = read_reference(live).key
    wanted = read_wanted_volume(live)
    config = found.config
    origin = section(live, "metadata", "annotations").get(ANNOTATION_VOLUME_OF, str(key))
    has_disks = any(kind == CLAIM for kind, _ in found.objects)
    if _has_volume(live, found) or (origin != str(key) and config is None and not has_disks):  # or is a copied manifest
        return []
    if config is None:
        raise AdoptionPending(
            f"annotation {ANNOTATION_VOLUME_ID} names volume {wanted}, but ConfigMap {volume_name(key.name)!r} is "
            "missing or damaged; restore it and the claims, or remove the annotation to create a new database"
        )
    record = read_record(found.objects.get(("ConfigMap", record_name(key.name)))) or _infer_record(live, config)
    _require_free(live, found, config, record)
    is_restored = _is_restored(record, found)
    status = {**record.status, ADOPTION: _render_adoption(live, record, restored=is_restored, now=now)}
    status |= {"status": Phase.STARTING} if status.get("epoch") else {}
    _require_fit(parse_cluster({**live, "status": _without_nulls(status)}, catalogue), config, record)
    if is_restored:
        _require_restorable(live, found, config, record)
    body = {"metadata": {"resourceVersion": live["metadata"]["resourceVersion"]}, "status": status}
    what = "restored copies of the disks" if is_restored else "the disks"
    return [
        *(_restore_snapshots(found.snapshots, record, now=now) if is_restored else ()),
        Patch(kind="DBCluster", name=key.name, body=body, status=True),
        Announce(reason="VolumeAdopted", message=f"the DBCluster has adopted {what} of volume {wanted}"),
    ]


def ownership_steps(facts: Facts) -> Iterator[Action]:
    """Add the DBCluster as the owner of the Kubernetes objects of a volume that it has adopted.

    This is repeated in every pass, because a restore tool may create some objects late. The volume's ConfigMap is
    updated last. Once it has an owner, a PVC without one is left alone, since a user must have removed the owner
    reference to keep that PVC.
    """
    cluster = facts.cluster
    last = ("ConfigMap", volume_name(facts.cluster.name))
    if cluster.adoption is None:
        return
    labels = {LABEL_MANAGED: MANAGER, LABEL_CLUSTER: cluster.name}.items()
    budgets = (each for each in facts.other_budgets if labels <= section(each, "metadata", "labels").items())
    objects = {**facts.objects, **{(BUDGET, each["metadata"]["name"]): each for each in budgets}}
    takes_claims = last in objects and not has_owner(objects[last])
    for kind, name in sorted(objects, key=lambda each: each == last):
        metadata = objects[kind, name]["metadata"]
        if has_owner(objects[kind, name]) or metadata.get("deletionTimestamp") or (kind == CLAIM and not takes_claims):
            continue
        if kind in OUTDATED and cluster.adoption.stage is not Stage.DONE:
            yield Delete(kind=kind, name=name, uid=metadata["uid"])
        else:
            owners = [*metadata.get("ownerReferences", ()), owner_reference(cluster)]
            body = {"metadata": {"ownerReferences": owners, "resourceVersion": metadata["resourceVersion"]}}
            yield Patch(kind=kind, name=name, body=body)


def _has_volume(live: Raw, found: Leftovers) -> bool:
    """Return whether a DBCluster already has a volume, and so cannot adopt another by its volume-id annotation."""
    if found.config:
        return found.config.cluster_uid == read_volume_id(live)
    return any(kind == CLAIM and is_owned(each, live["metadata"]["uid"]) for (kind, _), each in found.objects.items())


def _infer_record(live: Raw, config: VolumeConfig) -> Record:
    """Derive the metadata needed to adopt a volume from the new DBCluster, if its record ConfigMap is missing.

    Earlier releases wrote no such ConfigMap. Raise AdoptionPending unless `spec.engineVersion` is set.
    """
    if not (version := section(live, "spec").get("engineVersion")):
        raise AdoptionPending(
            f"ConfigMap {record_name(live['metadata']['name'])!r} is missing or damaged, so the major version of the "
            "data is unknown; restore it, or set spec.engineVersion to the version that the earlier cluster ran"
        )
    metadata = live["metadata"]
    status = {"engineVersion": version, "epoch": int(config.sealed)}
    return Record(namespace=metadata["namespace"], created=timestamp(metadata["creationTimestamp"]), status=status)


def _require_free(live: Raw, found: Leftovers, config: VolumeConfig, record: Record) -> None:
    """Raise AdoptionPending unless the volume is the wanted one, and no other DBCluster may be using it."""
    metadata = live["metadata"]
    wanted = read_wanted_volume(live)
    if config.cluster_uid != wanted:
        raise AdoptionPending(
            f"annotation {ANNOTATION_VOLUME_ID} names volume {wanted}, but the disks under this name are those of "
            f"volume {config.cluster_uid}; correct the annotation, or give the DBCluster another name"
        )
    if record.namespace != metadata["namespace"]:
        raise AdoptionPending(
            f"the volume is of namespace {record.namespace!r}, where it may still be in use with the same identity and "
            f"certificates; restore it into that namespace, or {FROM_BACKUP}"
        )
    for (kind, name), each in found.objects.items():
        if has_owner(each) and not is_owned(each, metadata["uid"]):
            raise AdoptionPending(
                f"{kind} {name!r} belongs to an earlier DBCluster that was deleted without --cascade=orphan, so "
                "Kubernetes is deleting it; wait until that has ended, and then restore a backup"
            )


def _is_restored(record: Record, found: Leftovers) -> bool:
    """Return whether any disk may be a restored copy. Only a PVC with the recorded uid is known to be original."""
    claims = {name: each["metadata"]["uid"] for (kind, name), each in found.objects.items() if kind == CLAIM}
    same = [claims[name] == uid for name, uid in record.claims.items() if name in claims]
    return not (same and all(same)) or section(record.status, ADOPTION).get("stage", Stage.DONE) != Stage.DONE


def _render_adoption(live: Raw, record: Record, *, restored: bool, now: float) -> Object:
    """Return `status.adoption` as a merge patch.

    A cluster on restored disks gets a new backup. Its log continues from the time of the disk copy, and so diverges
    from the log in the existing backup.
    """
    uid = live["metadata"]["uid"]
    return {
        **dict.fromkeys(section(live, "status", ADOPTION)),
        "clusterUid": uid,
        "volumeId": read_wanted_volume(live),
        "volumeCreateTime": rfc3339(record.created),
        "stage": (Stage.COMPARING if restored else Stage.DONE).value,
        "time": rfc3339(now),
        "backupUid": uid if restored else section(record.status, ADOPTION).get("backupUid"),
    }


def _without_nulls(status: Object) -> Object:
    return {**status, ADOPTION: {key: value for key, value in status[ADOPTION].items() if value is not None}}


def _require_fit(cluster: Cluster, config: VolumeConfig, record: Record) -> None:
    """Raise AdoptionPending unless a DBCluster's spec matches the existing volume that it asks to adopt.

    The master user, image variant, KMS key and region are compared. The SQL engine and its version were checked when
    the spec was parsed.
    """
    spec = cluster.spec
    has = {**record.spec, "kmsKeyId": config.kms_key_id}
    asks = {**describe_spec(spec), "kmsKeyId": spec.kms_key.id if spec.kms_key else ""}
    if config.regions and config.regions.peers:
        has["global.region"] = config.regions.region
        asks["global.region"] = spec.regions.region if spec.regions else ""
    for name, asked in asks.items():
        if (value := has.get(name, asked)) != asked:
            how = f"with spec.{name}: {value}" if value else f"without spec.{name}"
            raise AdoptionPending(f"spec.{name} does not fit the volume; {RECREATE} {how}")


def _require_restorable(live: Raw, found: Leftovers, config: VolumeConfig, record: Record) -> None:
    """Raise AdoptionPending if a volume that was restored from disk copies cannot be adopted yet.

    That is the case if a PVC or Snapshot is missing and the user has not chosen to go on without it, or if the volume
    has peer regions.
    """
    if config.regions and config.regions.peers:
        raise AdoptionPending(
            "the disks are restored copies of a region of a global database, whose other regions may have later "
            f"commits; fail over to one of them and add this region again, or {FROM_BACKUP}"
        )
    forgone = read_forgone(section(live, "metadata", "annotations"))
    claims = [n.name for n in config.storage_nodes if (CLAIM, n.name) not in found.objects and n.name not in forgone]
    if claims and config.sealed:
        raise AdoptionPending(
            f"claims are missing, and may have commits or pages that the others lack: {', '.join(claims[:SHOWN])}; "
            f"restore them, or give them up by listing them in annotation {ANNOTATION_WITHOUT}"
        )
    if SNAPSHOTS not in forgone and (names := sorted(record.snapshots.keys() - {s.name for s in found.snapshots})):
        raise AdoptionPending(
            f"Snapshots are missing: {', '.join(names[:SHOWN])}; restore them, or give them up by adding "
            f"{SNAPSHOTS!r} to annotation {ANNOTATION_WITHOUT}"
        )


def _restore_snapshots(snapshots: Sequence[Snapshot], record: Record, *, now: float) -> Iterator[Patch]:
    """Restore the statuses of Snapshot objects from the volume's record ConfigMap.

    A restore of Kubernetes objects drops their statuses, and a Snapshot without an LSN would be taken again.
    """
    for snapshot in snapshots:
        if (status := record.snapshots.get(snapshot.name)) and not snapshot.status.get("lsn"):
            ready = condition("Ready", True, "Available", f"a new cluster can be restored at {status.get('lsn')}")
            conditions = stamp_conditions([ready], (), generation=snapshot.generation, now=rfc3339(now))
            body = {"status": {**status, "conditions": [*conditions, *status["conditions"]]}}
            yield Patch(kind="Snapshot", name=snapshot.name, body=body, status=True)
