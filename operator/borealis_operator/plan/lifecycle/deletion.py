"""Decide what the deletion of a DBCluster waits for.

It first waits for the Snapshots and clones that need the volume, and the database keeps serving meanwhile. It then
stops the instances permanently, and waits until the secondaries and the backup have every commit (see `shutdown`). A
Snapshot created after that point can no longer be taken. A clone needs no instance, so it can block the deletion until
the removal of the disks begins. From then on, no pass creates anything.

With `kubectl delete --cascade=foreground`, Kubernetes would not wait for any of this, so the Helm chart's admission
policy rejects such a deletion based on `status.clones`, `status.snapshots` and `spec.backup`. The status lists a clone
before it borrows pages, and a Snapshot before it becomes available (docs/design/backup.md#deletion).
"""

from collections.abc import Iterator, Sequence
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.dbcluster.regions import RegionRole
from borealis_engine.contract.dbcluster.status import DBClusterStatus, read_status

from borealis_operator.api.clone import Clone
from borealis_operator.api.fields import Raw, section
from borealis_operator.api.names import SKIP_BACKUP
from borealis_operator.api.snapshot import Snapshot
from borealis_operator.plan.actions import Announce, Delete
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.only_copy import check_deletion, wants_backup

WAITS: Final = "SnapshotsExist"
CLONES: Final = "ClonesExist"
INCOMPLETE: Final = "BackupIncomplete"
UNREPLICATED: Final = "ReplicationIncomplete"
ONLY_COPY: Final = "OnlyCopy"
HOLDS: Final = (WAITS, CLONES, INCOMPLETE, UNREPLICATED, ONLY_COPY)  # the disks stay while one of these is True
NOT_CAUGHT_UP: Final = "NotCaughtUp"  # a reason of `UNREPLICATED`: a secondary has stopped waiting for its primary
REMOVING: Final = "removing"  # the last step
SHOWN: Final = 10  # names in a message


def removal_begun(status: DBClusterStatus) -> bool:
    """Whether the cluster's deletion has begun to remove its objects, so that any pod or disk may already be gone."""
    return status.phase == Phase.DELETING and not _holds(status, *HOLDS)


def service_ended(status: DBClusterStatus) -> bool:
    """Whether the cluster's deletion has reached the point after which it will never have a writer again."""
    return removal_begun(status) or any(map(status.condition, (INCOMPLETE, UNREPLICATED)))


def lacks_final_backup(live: Raw) -> bool:
    """Whether the volume of a deleted DBCluster may have commits that its backup lacks.

    This reads the unparsed object, so that an invalid `spec.backup` is not mistaken for no backup, which would let the
    disks be deleted.
    """
    status = read_status(live)
    return bool(section(live, "spec").get("backup") and status.epoch) and not removal_begun(status)


def lacks_replication(live: Raw) -> bool:
    """Whether a DBCluster's deletion must wait for its gateway's last exchange with the other regions.

    The gateway replicates the last commits, and announces the deletion.
    """
    status = read_status(live)
    can_announce = status.regions.role != RegionRole.PRIMARY and _holds(status, "Reconciled")
    if not status.epoch and not can_announce:  # it has no commit, and may never get a working gateway
        return False
    done = status.condition(UNREPLICATED).is_false
    has_peers = bool(status.regions.peers) or _holds(status, UNREPLICATED)
    return has_peers and not done and not removal_begun(status)


def awaits_last_commits(live: Raw) -> bool:
    """Whether a DBCluster's deletion must wait for its final backup, or for replication with another region."""
    lacks = lacks_final_backup(live) or lacks_replication(live)
    return lacks and section(live, "metadata", "annotations").get(SKIP_BACKUP) != "true"


def holding_snapshots(snapshots: Sequence[Snapshot], status: DBClusterStatus) -> tuple[str, ...]:
    """Return the names of the Snapshots that block their cluster's deletion; empty once that has stopped the writer.

    A Snapshot that has not been taken yet blocks the deletion only if the cluster has ever had a writer. A Snapshot
    that has failed, is stored in the backup, or is deleted with its cluster does not block it.
    """
    if service_ended(status):
        return ()
    written = bool(status.epoch)
    needy = (s for s in snapshots if s.retained and s.backup is None and (s.is_due or s.restorable))
    held = (s for s in needy if not s.deleting and (written or s.restorable))
    return tuple(sorted(s.name for s in held))


def holding_clones(clones: Sequence[Clone], cluster: str, status: DBClusterStatus) -> tuple[str, ...]:
    """Return the names of the clones that block the deletion of `cluster`; empty once its disks are being removed."""
    needy = (clone for clone in clones if clone.source == cluster and (status.epoch or clone.images))
    return () if removal_begun(status) else tuple(clone.name for clone in needy)


def clone_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield ClonesExist=True while clones block the cluster's deletion."""
    cluster = facts.cluster
    if cluster.deleting and (names := holding_clones(facts.clones, cluster.name, cluster.status)):
        message = (
            f"the deletion waits for clones that read its pages: {', '.join(names[:SHOWN])}; it continues once "
            "they have copied them (spec.source.mode: copy), or are deleted"
        )
        yield condition(CLONES, True, CLONES, message)


def deletion_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield the status conditions that explain why a deleted DBCluster keeps serving.

    Either Snapshots still need its volume, or its backup or other regions cannot get all commits yet.
    """
    yield from _snapshot_conditions(facts)
    cluster = facts.cluster
    is_outlived = wants_backup(facts) or bool(facts.regions and facts.regions.peers)
    waits = cluster.deleting and is_outlived and not (cluster.gives_up_commits or service_ended(cluster.status))
    if waits and (only_copy := check_deletion(facts)):
        message = (
            f"the deletion waits until the backup and other regions can get every commit, because {only_copy.message}; "
            f"to give those commits up: {describe_skip(facts)}"
        )
        yield condition(ONLY_COPY, True, ONLY_COPY, message)


def _snapshot_conditions(facts: Facts) -> Iterator[Condition]:
    cluster = facts.cluster
    names = holding_snapshots(facts.snapshots, cluster.status) if cluster.deleting else ()
    if not names:
        return
    shown = " ".join(names[:SHOWN])
    more = len(names) - SHOWN
    is_idle = cluster.spec.stopped or facts.has_stopped_replay
    message = (
        f"the deletion waits for {len(names)} Snapshot{'s' if len(names) > 1 else ''} of this cluster, and the "
        f"{'disks stay' if is_idle else 'database is served'} until they are gone: "
        f"kubectl -n {cluster.key.namespace} delete snapshot {shown}" + (f" (and {more} more)" if more > 0 else "")
    )
    yield condition(WAITS, True, WAITS, message)


def delete_snapshots(snapshots: Sequence[Snapshot]) -> Iterator[Delete]:
    """Delete the Snapshots with `deletionPolicy: Delete`, once their cluster's removal has begun."""
    yield from (Delete(kind="Snapshot", name=s.name, uid=s.uid) for s in snapshots if not s.retained and not s.deleting)


def warn_of_incomplete_backup(live: Raw) -> Iterator[Announce]:
    """Post a warning Event if a cluster's disks are deleted although a secondary or the backup may lack commits."""
    status = read_status(live)
    if lacks_replication(live) and status.regions.role == RegionRole.PRIMARY:
        message = "the cluster is removed, and its secondaries may lack the last commits"
        yield Announce(reason="FinalReplicationSkipped", message=message, warning=True)
    if (replication := status.condition(UNREPLICATED)).reason == NOT_CAUGHT_UP:
        yield Announce(reason="FinalReplicationSkipped", message=replication.message, warning=True)
    if lacks_final_backup(live):
        cause = "its disks are deleted already" if awaits_last_commits(live) else f"{SKIP_BACKUP} is true"
    elif _holds(status, INCOMPLETE):
        cause = "spec.backup was removed"
    else:
        return
    message = f"the cluster is removed, and its backup may lack the last commits: {cause}"
    yield Announce(reason="FinalBackupSkipped", message=message, warning=True)


def _holds(status: DBClusterStatus, *kinds: str) -> bool:
    """Whether any status condition whose type is in `kinds` is True."""
    return any(status.condition(kind).is_true for kind in kinds)


def describe_skip(facts: Facts) -> str:
    """Return the kubectl command that makes a deletion proceed without saving the last commits."""
    return f"kubectl -n {facts.cluster.key.namespace} annotate dbcluster {facts.cluster.name} {SKIP_BACKUP}=true"
