"""Decide whether a step would remove the only copy of an acknowledged commit.

Each requested operation declares what it removes, and `requests.list_requests` checks each of them here. The disruption
budgets use the same check. A backup or a secondary region counts as a copy only once writers have been fenced, so that
the log cannot grow, and it has reported reaching the end of that log.
"""

from typing import Final, assert_never

from borealis_engine.contract.mandates import has_whole_log
from borealis_engine.contract.operations import Operation, WaitReason
from borealis_engine.contract.regions import RelayState, UnfitReason, read_unfit_reason
from borealis_engine.contract.status import BackupStatus, InstanceStatus, Role

from borealis_operator.api.snapshot import pinned_position
from borealis_operator.plan.facts import Facts, Pod, Requested
from borealis_operator.plan.lifecycle.agenda import Removed, Wait
from borealis_operator.plan.lifecycle.stranded import find_resyncing

# Such a secondary may have all of the log, and yet be unable to take over without its primary
UNUSABLE: Final = (UnfitReason.NOT_SEEDED, UnfitReason.STORAGE_FULL, UnfitReason.NO_QUORUM)
PATIENCE_S: Final = 120.0  # limit on waiting for a replica that is unreachable or starting
UNREPLAYED: Final = Wait(WaitReason.ONLY_COPY, "no replica has replayed the latest commits yet")


def find_only_copy(
    facts: Facts, removed: Removed, *, kind: Operation = Operation.STOP, backup: BackupStatus | None = None
) -> Wait | None:
    """Return a reason to wait if removing the pods or disks in `removed` could lose a commit; otherwise None.

    `kind` is the operation that removes them, and `backup` is the backup's current status.
    """
    match removed:
        case Removed.WRITER:
            return _check_replicas(facts)
        case Removed.INSTANCES:
            return _find_unreplayed(facts, kind)
        case Removed.GATEWAY:
            return _check_secondaries(facts)
        case Removed.STORAGE:
            return _check_backup(facts, backup)
        case Removed.LOG:
            return _check_snapshots(facts)
        case _:
            assert_never(removed)


def _find_unreplayed(facts: Facts, kind: Operation) -> Wait | None:
    """Return why the writer must not be stopped yet: no replica has replayed its log. None if it may stop.

    Until replay has succeeded, the writer's files may be the only usable copy of its commits. The operation does not
    wait for the replay of commits made after it was requested.
    """
    writer = facts.writer.instance_status if facts.writer else _recall_writer(facts)
    known = _check_replicas(facts) or (_find_failed_replica(facts) if writer else None)
    has_replica = facts.replicas or any(pod.node for pod in facts.materializer_pods)  # it may not have answered yet
    if known or writer is None or not has_replica:
        return known
    request = facts.memory.requested.get(kind, Requested(lsn=writer.durable_lsn, ago=0.0))
    if any(each.replay_lsn >= request.lsn for each in facts.replicas.values()):
        return None
    if request.ago >= PATIENCE_S and not any(pod.serves(Role.READER, Role.MATERIALIZER) for pod in facts.pods):
        return None
    return UNREPLAYED


def _recall_writer(facts: Facts) -> InstanceStatus | None:
    """Return the last status of a writer that is not ready or recently became unreachable; None if there is none.

    Such a writer may only be slow, so its files may still hold the only usable copy of some commits.
    """
    agents = (pod.agent for pod in facts.instance_pods if not pod.terminating)
    statuses = (each.status for each in agents if each.silent_for < PATIENCE_S and not each.refused)
    return next((it for it in statuses if isinstance(it, InstanceStatus) and it.role is Role.WRITER), None)


def check_deletion(facts: Facts) -> Wait | None:
    """Return why a cluster's deletion must wait, if its log has commits that no replica is known to have replayed.

    A restore or another region can recover those commits only by replaying the log, which might fail. The writer's data
    files would then be the only usable copy.
    """
    if facts.writer or facts.is_secondary or find_resyncing(facts):
        return _find_unreplayed(facts, Operation.DELETE)
    if facts.has_stopped_replay:
        remedy = "set spec.stopped to false, then see" if facts.cluster.spec.stopped else "see"
        return Wait(WaitReason.ONLY_COPY, f"replay has stopped without a writer ({remedy} condition ReplayRunning)")
    is_behind = facts.replicas and all(each.replay_lsn < each.durable_lsn for each in facts.replicas.values())
    if is_behind and facts.now - facts.cluster.deleted < PATIENCE_S:  # the log may end with an incomplete record
        return UNREPLAYED
    return None


def find_removed_by_restart(facts: Facts) -> Removed:
    """Return which instances a restart of the writer takes down, for the check that no commit is lost.

    The result is WRITER if the cluster has other instance pods, and INSTANCES (all) if the writer is the only one.
    """
    return Removed.WRITER if len(facts.instance_pods) > 1 else Removed.INSTANCES


def may_have_writers_files(pod: Pod) -> bool:
    """Return whether an instance pod may have a data directory that a writer has used. An unreachable one may."""
    if (status := pod.instance_status) is not None:
        return status.role is Role.WRITER or status.resync is not None
    is_gone = pod.over or (pod.terminating and pod.agent.suspect)
    return pod.phase != "Pending" and not is_gone


def _check_replicas(facts: Facts) -> Wait | None:
    """Return a reason to keep the writer running if replicas have diverged, cannot replay, or are being repaired.

    The writer's files may then be the only usable copy of some commits. Otherwise the result is None. The last status
    of an unreachable replica is still used.
    """
    if (resyncing := find_resyncing(facts)) is not None:
        return Wait(WaitReason.ONLY_COPY, f"{resyncing.name} resynchronizes the replicas (condition ReplayRunning)")
    return _find_failed_replica(facts) if facts.writer else None


def _find_failed_replica(facts: Facts) -> Wait | None:
    replicas = facts.replicas
    for name, status in replicas.items():
        if status.replay_error:
            return Wait(WaitReason.ONLY_COPY, f"{name} has stopped replay (condition ReplayRunning)")
        if status.differing:
            return Wait(WaitReason.ONLY_COPY, f"{name} has diverged from the writer (condition CopiesEqual)")
    if facts.has_stopped_replay:
        return Wait(WaitReason.ONLY_COPY, "no replica has caught up since replay stopped (condition ReplayRunning)")
    if replicas and all(each.replay_stalled for each in replicas.values()):
        return Wait(WaitReason.ONLY_COPY, "replay makes no progress (condition ReplayRunning)")
    return None


def _check_secondaries(facts: Facts) -> Wait | None:
    known = facts.regions
    seen = facts.gateway_status
    if facts.volume is None and not facts.is_secondary:
        return Wait(WaitReason.SECONDARY_BEHIND, "the volume's configuration is missing, see condition Reconciled")
    if known is None or not known.seeded or known.mandate.primary != known.region:
        return None
    for name in (peer.name for peer in known.peers if peer.name not in known.deleted_peers):
        if not has_whole_log(name, known.handover, seen):
            lagging = seen.find_peer(name) if seen else None
            cause = f" ({lagging.trouble})" if lagging and lagging.trouble else ""
            return Wait(WaitReason.SECONDARY_BEHIND, f"region {name} has not confirmed the last commits{cause}")
        if seen and (peer := seen.find_peer(name)) and read_unfit_reason(peer.report) in UNUSABLE:
            return Wait(WaitReason.SECONDARY_BEHIND, peer.trouble or peer.unfit)
    return None


def _check_backup(facts: Facts, backup: BackupStatus | None) -> Wait | None:
    if facts.awaits_seed or not wants_backup(facts) or (backup and backup.final):
        return None
    return Wait(WaitReason.BACKUP_INCOMPLETE, "the backup may lack the last commits")


def wants_backup(facts: Facts) -> bool:
    """Return whether the spec configures a backup. An invalid `spec.backup` counts as configured."""
    invalid = any(f"{field}.".startswith("spec.backup.") for field in facts.cluster.wrong_fields)
    return facts.cluster.spec.backup is not None or invalid


def _check_snapshots(facts: Facts) -> Wait | None:
    """Return why the rebuild of a diverged region's volume must wait; None if no commit would be lost.

    The commits that only this region has must first be in a Snapshot that can be restored without the volume's log.
    """
    known = facts.regions
    seen = facts.gateway_status
    if known is None or not known.seeded or (seen and seen.state is not RelayState.DIVERGED):
        return None
    kept = (it for it in facts.snapshots if (it.image or it.released) and not it.deleting)
    if seen and any(it.rebuilds == known.rebuilds and (pinned_position(it) or 0) >= seen.tip.end for it in kept):
        return None
    return Wait(WaitReason.ONLY_COPY, "no Snapshot has the commits of this region that the primary lacks")
