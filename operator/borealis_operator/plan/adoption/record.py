"""Maintain the ConfigMap that a later DBCluster needs to adopt the volume, and the annotation with the volume's ID."""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.dbcluster.upgrade import CHANGE, CHECK, UPGRADE

from borealis_operator.api.adoption import ADOPTION, ANNOTATION_VOLUME_ID, ANNOTATION_VOLUME_OF, RECORD_KEY, Record
from borealis_operator.api.claim import CLAIM
from borealis_operator.api.cluster import ClusterSpec
from borealis_operator.api.fields import Object
from borealis_operator.api.names import record_name
from borealis_operator.api.parameters import ACCEPTED
from borealis_operator.api.retention import RETENTION_KEY, dump_in_force
from borealis_operator.api.snapshot import Snapshot
from borealis_operator.plan.actions import Action, InOrder, Patch
from borealis_operator.plan.ensure import ensure_object
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.copies import REPLAY_RUNNING
from borealis_operator.plan.instances.slots import render_recorded_slots
from borealis_operator.plan.retention.report import applied_steps
from borealis_operator.plan.snapshots.stored import STORED
from borealis_operator.render.metadata import render_metadata

# The fields of the status that later passes build on, and that no pod reports
KEPT: Final = (
    "engineVersion",
    "engineImage",
    "architecture",
    "epoch",
    "source",
    UPGRADE,
    CHECK,
    CHANGE,
    ADOPTION,
    ACCEPTED,
)


def record_steps(facts: Facts) -> Iterator[Action]:
    """Write the ConfigMap that lets a later DBCluster adopt this volume, then annotate the current DBCluster.

    The annotations contain the volume's ID. They come second, because they imply that the ConfigMap exists.
    """
    cluster = facts.cluster
    if facts.volume is None or not cluster.status.engine_version:
        return
    metadata = render_metadata(cluster, record_name(cluster.name))
    in_force = dump_in_force(facts.retention.in_force, cluster_uid=cluster.uid)
    data = {RECORD_KEY: _make_record(facts).to_json(), RETENTION_KEY: in_force}
    parts = list(ensure_object(facts, {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}))
    parts += applied_steps(facts)
    notes = {ANNOTATION_VOLUME_ID: cluster.volume_id, ANNOTATION_VOLUME_OF: str(cluster.key)}
    if not notes.items() <= cluster.annotations.items():
        body = {"metadata": {"uid": cluster.uid, "annotations": notes}}
        parts.append(Patch(kind="DBCluster", name=cluster.name, body=body))
    if parts:
        yield InOrder(parts=tuple(parts))


def describe_spec(spec: ClusterSpec) -> dict[str, str]:
    """Return `masterUsername` and `imageVariant`, which must be the same in a DBCluster that adopts this volume.

    The volume configuration does not contain these two spec fields, so they are recorded separately.
    """
    return {"masterUsername": spec.master_username, "imageVariant": spec.image_variant}


def _make_record(facts: Facts) -> Record:
    cluster = facts.cluster
    status = {key: cluster.status.raw[key] for key in KEPT if key in cluster.status.raw}
    if slots := render_recorded_slots(facts):
        status["replicationSlots"] = slots
    if role := cluster.status.regions.role:
        status["global"] = {"role": role}
    if cluster.status.condition(REPLAY_RUNNING).reason == "ReplayStopped":
        status["conditions"] = [each for each in cluster.status.raw_conditions if each["type"] == REPLAY_RUNNING]
    return Record(
        namespace=cluster.key.namespace,
        created=cluster.volume_created,
        spec=describe_spec(cluster.spec),
        status=status,
        claims={name: facts.objects[CLAIM, name]["metadata"]["uid"] for name in facts.claims},
        snapshots={each.name: _shorten(each) for each in facts.snapshots if each.restorable and not each.deleting},
    )


def _shorten(snapshot: Snapshot) -> Object:
    """Return a Snapshot's status with only its `Stored` condition, for the volume's adoption record.

    The other conditions can be recomputed. Without them, about 1,500 statuses fit in the record's ConfigMap.
    """
    return {**snapshot.status, "conditions": [c for c in snapshot.status.get("conditions", ()) if c["type"] == STORED]}
