"""Write into each Snapshot whether the backup keeps it, and where (decision 048).

Invariant: a Snapshot lets go of its cluster, or of the volume, only by the write that says where else it is. That write
follows the report of a materializer that has found its hold, its image and its log in the store.
"""

from collections.abc import Iterable, Iterator

from borealis_engine.contract.status import BackupStatus

from borealis_operator.api.backup import Backup
from borealis_operator.api.fields import section, timestamp
from borealis_operator.api.snapshot import Snapshot
from borealis_operator.plan.actions import Patch
from borealis_operator.plan.cluster.snapshots import (
    AVAILABLE,
    SnapshotStatus,
    restorable_condition,
    write_snapshot_status,
)
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.storage.pins import backup_pin_name
from borealis_operator.render.objects import rfc3339


def stored_snapshot_steps(facts: Facts, reached: BackupStatus | None) -> Iterator[Patch]:
    """Write the statuses that have changed. A Snapshot stays where it is when `spec.backup` changes or goes."""
    asked = facts.cluster.spec.backup
    for snapshot in facts.snapshots:
        if snapshot.deleting or snapshot.status.get("status") != AVAILABLE:
            continue
        if asked and reached and backup_pin_name(snapshot) in reached.snapshots:
            yield from write_snapshot_status(snapshot, _render_stored(facts, snapshot, asked))
        elif asked and reached and snapshot.backup is None and not snapshot.image:
            yield from write_snapshot_status(snapshot, _render(facts, snapshot, _explain(snapshot, asked, reached)))
        else:
            yield from restorable_steps(snapshot, now=facts.now)


def find_unstored(snapshots: Iterable[Snapshot]) -> list[Snapshot]:
    """Return the Snapshots that are taken, and that the backup has yet to keep."""
    taken = (s for s in snapshots if not s.deleting and s.restorable and s.backup is None and not s.image)
    return [s for s in taken if all(each["reason"] != "BeforeBackup" for each in s.status.get("conditions") or ())]


def restorable_steps(snapshot: Snapshot, *, now: float) -> Iterator[Patch]:
    """Write that a Snapshot which the volume or a backup keeps is restorable. An earlier release may have denied it."""
    if not snapshot.deleting and snapshot.status.get("status") == AVAILABLE:
        yield from write_snapshot_status(snapshot, _render_restorable(snapshot, now=now))


def _render_stored(facts: Facts, snapshot: Snapshot, asked: Backup) -> SnapshotStatus:
    only = snapshot.released or bool(snapshot.scheduled)
    place = {"url": asked.url, "masterUsername": facts.cluster.spec.master_username, "only": only}
    if asked.secret or section(snapshot.status, "backup", "secret"):
        place["secret"] = {"name": asked.secret} if asked.secret else None
    ready = condition("Ready", True, "Available", f"a new cluster can begin at {snapshot.status.get('lsn')}")
    stored = condition("Stored", True, "Stored", f"{asked.url} keeps it, also after the deletion of its cluster")
    return _render(facts, snapshot, ready, stored) | {"backup": place}


def _explain(snapshot: Snapshot, asked: Backup, reached: BackupStatus) -> Condition:
    """Return why a Snapshot is not in the backup."""
    if timestamp(snapshot.status.get("time")) < int(reached.earliest):
        message = f"it is older than what {asked.url} has, so the volume alone keeps it; take another Snapshot"
        return condition("Stored", False, "BeforeBackup", message)
    message = f"it is not in {asked.url} yet; if that lasts, see condition BackupReady of its DBCluster"
    return condition("Stored", False, "Copying", message)


def _render(facts: Facts, snapshot: Snapshot, *fresh: Condition) -> SnapshotStatus:
    return _render_restorable(snapshot, *fresh, now=facts.now) | {"clusterUid": facts.cluster.uid}


def _render_restorable(snapshot: Snapshot, *fresh: Condition, now: float) -> SnapshotStatus:
    """Return a status with these conditions in place of the old ones of their types."""
    before, fresh = snapshot.status.get("conditions") or (), (restorable_condition(True), *fresh)
    stamped = stamp_conditions(fresh, before, generation=snapshot.generation, now=rfc3339(now))
    conditions = {each["type"]: each for each in (*before, *stamped)}
    return {"status": AVAILABLE, "restorable": True, "conditions": [*conditions.values()]}
