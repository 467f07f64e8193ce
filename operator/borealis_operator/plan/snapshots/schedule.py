"""Make Snapshots by `spec.backup.snapshotSchedule`, and delete the oldest of them.

Invariants: an old Snapshot is deleted only after a newer one has reached the object store. An unavailable store does
not fill the disks: no Snapshot is created meanwhile, and one that does not reach the store in time is deleted.

See docs/design/backup.md#holds.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.schedule import last_due
from borealis_engine.contract.status import BackupStatus

from borealis_operator.api.fields import Object
from borealis_operator.api.names import API_VERSION, LABEL_CLUSTER, LABEL_SCHEDULED
from borealis_operator.api.snapshot import Snapshot, scheduled_name
from borealis_operator.plan.actions import Announce, Create, Delete, InOrder
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.backup import MINUTE_S, has_passed, last_scheduled

UPLOAD_TIMEOUT_S: Final = 600.0  # how long a scheduled Snapshot may pin the volume's log before it must be in the store


def schedule_steps(facts: Facts, reached: BackupStatus | None) -> Iterator[InOrder]:
    """Create a Snapshot if one is due. Delete scheduled ones that have expired or whose upload has timed out.

    If several scheduled times were missed, only one Snapshot is created. `reached` is the backup's status: a Snapshot
    is created only while the backup is healthy and up to date.
    """
    own = sorted((s for s in facts.snapshots if s.scheduled and not s.deleting), key=lambda s: s.scheduled)
    waiting = [s for s in own if s.backup is None]
    schedule = facts.cluster.spec.snapshot_schedule
    for snapshot in waiting:
        if abs(facts.now - snapshot.scheduled) > UPLOAD_TIMEOUT_S:
            why = "it has not reached the object store; see condition BackupReady"
            yield _delete(snapshot, "SnapshotGivenUp", why, warning=True)
    # A wrong field counts as left out, and the default may keep fewer Snapshots than the user wants
    if schedule is None or any(fault.field.startswith("spec.backup.") for fault in facts.faults):
        return
    for snapshot in [s for s in own if s.backup and has_passed(facts, s.scheduled)][: -schedule.retention]:
        if snapshot.name in facts.needed_snapshots:
            continue
        yield _delete(snapshot, "SnapshotExpired", f"spec.backup.snapshotRetention keeps {schedule.retention}")
    current = reached is not None and not reached.trouble and facts.now - reached.latest < MINUTE_S
    due = last_due(schedule.cron, facts.now) > last_scheduled(facts)
    if due and current and not waiting and not facts.cluster.deleting:
        manifest = _render(facts)
        event = Announce(reason="SnapshotScheduled", message=f"Snapshot {manifest['metadata']['name']} is created")
        yield InOrder(parts=(Create(manifest=manifest), event))


def _delete(snapshot: Snapshot, reason: str, why: str, *, warning: bool = False) -> InOrder:
    event = Announce(reason=reason, message=f"Snapshot {snapshot.name} is deleted: {why}", warning=warning)
    return InOrder(parts=(Delete(kind="Snapshot", name=snapshot.name, uid=snapshot.uid), event))


def _render(facts: Facts) -> Object:
    """Return a new Snapshot. It has no owner, because it outlives the cluster."""
    cluster = facts.cluster
    metadata = {
        "name": scheduled_name(cluster.name, int(facts.now)),
        "namespace": cluster.key.namespace,
        "labels": {LABEL_CLUSTER: cluster.name, LABEL_SCHEDULED: str(int(facts.now))},
    }
    return {"apiVersion": API_VERSION, "kind": "Snapshot", "metadata": metadata, "spec": {"clusterName": cluster.name}}
