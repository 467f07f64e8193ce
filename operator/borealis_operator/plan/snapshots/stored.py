"""Record in each Snapshot's status whether the backup stores it, and where.

Invariant: a Snapshot stops blocking its cluster's deletion, or releases its pin on the volume, only in the same write
that records its backup location. That write follows a materializer's report that the Snapshot's hold, page image and
log are in the object store. A Snapshot that exists only in the store is restorable only while condition `Stored` is
True.

See docs/design/backup.md#holds.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from borealis_engine.contract.backup import name_snapshot_copy
from borealis_engine.contract.status import BackupStatus
from borealis_engine.contract.versions import Level

from borealis_operator.api.backup import Backup
from borealis_operator.api.fields import section, timestamp
from borealis_operator.api.snapshot import Snapshot
from borealis_operator.plan.actions import Patch
from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.snapshots.taking import (
    AVAILABLE,
    RESTORABLE,
    SnapshotStatus,
    restorable_condition,
    write_snapshot_status,
)
from borealis_operator.plan.storage.pins import backup_pin_name
from borealis_operator.render.objects import rfc3339

STORED: Final = "Stored"
DAMAGED: Final = "ObjectsMissing"
EARLIER_KEY: Final = "EarlierKeyVersion"


def stored_snapshot_steps(facts: Facts, reached: BackupStatus | None) -> Iterator[Patch]:
    """Update the backup state of the Snapshots. A stored Snapshot keeps its location if `spec.backup` changes."""
    for snapshot in facts.snapshots:
        if snapshot.deleting or not snapshot.restorable:
            continue
        if status := _judge(facts, snapshot, reached or BackupStatus()):
            yield from write_snapshot_status(snapshot, status)
        else:
            yield from restorable_steps(snapshot, now=facts.now)


def find_unstored(snapshots: Iterable[Snapshot]) -> list[Snapshot]:
    """Return the Snapshots that have been taken but are not in the backup yet."""
    return [each for each in snapshots if each.awaits_backup]


def restorable_steps(snapshot: Snapshot, *, now: float) -> Iterator[Patch]:
    """Mark an intact Snapshot as restorable. An earlier release may have marked it as not restorable."""
    if not snapshot.deleting and snapshot.restorable and snapshot.stored_reason not in (DAMAGED, EARLIER_KEY):
        yield from write_snapshot_status(snapshot, _render_conditions(snapshot, restorable_condition(True), now=now))


def _judge(facts: Facts, snapshot: Snapshot, reached: BackupStatus) -> SnapshotStatus | None:
    """Return a Snapshot's status based on the materializer's report; None if the report does not affect it."""
    asked = facts.cluster.spec.backup
    place = snapshot.backup
    pin = backup_pin_name(snapshot)
    if _is_from_before_restore(facts, snapshot) or _is_misreported(facts, snapshot):
        reached = BackupStatus()
    if asked and place and asked.url == place.url and pin in reached.missing:
        message = f"{place.url} lacks objects that it needs; `borealis backup verify {snapshot.cluster}` checks them"
        status = _render(facts, snapshot, condition(STORED, False, DAMAGED, message))
        return status if snapshot.released else status | {"backup": None}  # the cluster's deletion waits for it again
    if key_condition := _check_key_version(facts, snapshot, reached):
        return _render(facts, snapshot, key_condition)
    if asked and pin in reached.copied and not (snapshot.copy_uid or snapshot.released):
        return _render_copy_uid(facts, snapshot)
    if asked and pin in reached.snapshots:
        return _render_stored(facts, snapshot, asked, reached)
    if asked and place is None and snapshot.stored_reason != DAMAGED:
        return _render(facts, snapshot, _explain(facts, snapshot, asked, reached))
    return None


def _check_key_version(facts: Facts, snapshot: Snapshot, reached: BackupStatus) -> Condition | None:
    """Return Stored=Unknown if the KMS key was rotated but the Snapshot's backup may still need the old version."""
    ring = facts.volume.config.key_ring if facts.volume else None
    place = snapshot.backup
    asked = facts.cluster.spec.backup
    is_reported = backup_pin_name(snapshot) in reached.snapshots
    version = (is_reported and reached.key_version) or section(snapshot.status, "backup").get("keyVersion")
    if place is None or ring is None or not ring.rotations or version == ring.version:
        return None
    is_named = asked is not None and asked.url == place.url and not _is_from_before_restore(facts, snapshot)
    if not reached.trouble and (is_reported or (is_named and not _is_from_before_rebuild(facts, snapshot))):
        return None  # the materializer is about to store the ring
    needed = f"version {version}" if version else "an earlier version"
    remedy = (
        "see condition BackupReady"
        if is_named
        else f"run `borealis backup rewrap {snapshot.cluster} --url {place.url}`"
    )
    message = f"its backup in {place.url} may need {needed} of {ring.kms_key_id}; keep that version, or {remedy}"
    return condition(STORED, None, EARLIER_KEY, message)


def _find_owner(facts: Facts) -> str:
    """Return the uid that names the current backup if the cluster runs on restored disks; otherwise empty."""
    return facts.volume.config.backup_owner if facts.volume else ""


def _is_from_before_restore(facts: Facts, snapshot: Snapshot) -> bool:
    """Return whether the Snapshot is in the backup that was written before the disks were restored from copies."""
    return snapshot.backup is not None and snapshot.backup_owner != _find_owner(facts)


def _is_misreported(facts: Facts, snapshot: Snapshot) -> bool:
    """Return whether an old materializer's report on this Snapshot must be ignored, because it is for the wrong backup.

    This affects a Snapshot from before a volume rebuild, in a cluster that runs on copies of another cluster's disks.
    Release 0.3.0 looks for such a Snapshot in the backup folders of the cluster whose disks were copied.
    """
    if not _find_owner(facts) or not _is_from_before_rebuild(facts, snapshot):
        return False
    return bool(find_older(facts.materializer_pods, Level.SAFEGUARDS))


def _name_copy(facts: Facts, pin: str) -> str:
    return name_snapshot_copy(_find_owner(facts) or facts.cluster.volume_id, pin)


def _is_from_before_rebuild(facts: Facts, snapshot: Snapshot) -> bool:
    return facts.volume is not None and snapshot.rebuilds < facts.volume.config.rebuilds


def _render_copy_uid(facts: Facts, snapshot: Snapshot) -> SnapshotStatus:
    """Return a Snapshot status that records the uid of its standalone backup, but does not mark it as stored yet.

    An older CRD drops that field, and a restore could not find the backup without it. So the Snapshot is marked as
    stored only in a later pass, once the uid has been read back.
    """
    uid = _name_copy(facts, backup_pin_name(snapshot))
    place = dict.fromkeys(section(snapshot.status, "backup")) | {"uid": uid}
    message = "it is copied, but status.backup.uid is not recorded yet; if that lasts, apply the CRDs of this release"
    return _render(facts, snapshot, condition(STORED, False, "Copying", message)) | {"backup": place}


def _render_stored(facts: Facts, snapshot: Snapshot, asked: Backup, reached: BackupStatus) -> SnapshotStatus:
    pin = backup_pin_name(snapshot)
    before = section(snapshot.status, "backup")
    fields = {
        "url": asked.url,
        "masterUsername": facts.cluster.spec.master_username,
        "only": snapshot.released or bool(snapshot.scheduled),
        "secret": {"name": asked.secret} if asked.secret else None,
        "uid": _name_copy(facts, pin) if pin in reached.copied else None,
        "owner": _find_owner(facts) or None,
        "keyVersion": reached.key_version or before.get("keyVersion"),
    }
    place = {key: value for key, value in fields.items() if value is not None or key in before}
    ready = condition("Ready", True, "Available", f"a new cluster can be restored at {snapshot.status.get('lsn')}")
    stored = condition(STORED, True, "Stored", f"{asked.url} keeps it, also after the deletion of its cluster")
    return _render(facts, snapshot, stored, ready) | {"backup": place}


def _explain(facts: Facts, snapshot: Snapshot, asked: Backup, reached: BackupStatus) -> Condition:
    """Return the condition Stored=False, with the reason why a Snapshot is not in the backup.

    `asked` is the backup that the spec configures, and `reached` is that backup's last known status.
    """
    if not _is_from_before_rebuild(facts, snapshot):
        if timestamp(snapshot.status.get("time")) < int(reached.earliest):
            message = f"it is older than what {asked.url} has, so the volume alone keeps it; take another Snapshot"
            return condition(STORED, False, "BeforeBackup", message)
    elif reached.end_lsn and not reached.keeps_earlier:
        message = "it is from before a rebuild, and the materializer is too old to copy it; upgrade the engine image"
        return condition(STORED, False, "BeforeBackup", message)
    message = f"it is not in {asked.url} yet; if that lasts, see condition BackupReady of its DBCluster"
    return condition(STORED, False, "Copying", message)


def _render(facts: Facts, snapshot: Snapshot, stored: Condition, *fresh: Condition) -> SnapshotStatus:
    """Return a Snapshot status with `stored` as its `Stored` condition.

    If the Snapshot exists only in the backup, that condition also determines whether it is `Restorable`.
    """
    needs_store = snapshot.released or (facts.cluster.deleting and stored["reason"] == EARLIER_KEY)
    is_doubtful = needs_store and stored["status"] != "True"
    restorable = stored | {"type": RESTORABLE} if is_doubtful else restorable_condition(True)
    status = _render_conditions(snapshot, restorable, *fresh, stored, now=facts.now)
    return status | {"clusterUid": facts.cluster.volume_id}


def _render_conditions(snapshot: Snapshot, restorable: Condition, *fresh: Condition, now: float) -> SnapshotStatus:
    """Return a Snapshot status in which `restorable` and `fresh` replace the stored conditions of the same types."""
    before = snapshot.status.get("conditions") or ()
    stamped = stamp_conditions((restorable, *fresh), before, generation=snapshot.generation, now=rfc3339(now))
    conditions = {each["type"]: each for each in (*before, *stamped)}
    return {"status": AVAILABLE, "restorable": restorable["status"] == "True", "conditions": [*conditions.values()]}
