"""Find a cluster's requested or running operations, such as a stop or a backtrack, with one function for each kind.

Progress is read from the conditions and the volume configuration, so a new operator resumes where the last one stopped.
"""

from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.mandates import find_blocker
from borealis_engine.contract.operations import Operation, WaitReason
from borealis_engine.contract.regions import GatewayStatus, GlobalConfig, RelayState, UnfitReason, read_unfit_reason
from borealis_engine.contract.status import InstanceStatus, Role

from borealis_operator.api.adoption import Stage
from borealis_operator.api.backtrack import APPLYING
from borealis_operator.api.failover import IN_PROGRESS, REQUEST, FailoverReason
from borealis_operator.api.fields import timestamp
from borealis_operator.api.pods.gateway import FIELD, GlobalSpec
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import OperationRequest, Removed, Wait
from borealis_operator.plan.lifecycle.deletion import (
    INCOMPLETE,
    REMOVING,
    UNREPLICATED,
    clone_conditions,
    deletion_conditions,
    service_ended,
)
from borealis_operator.plan.lifecycle.only_copy import find_only_copy, find_removed_by_restart
from borealis_operator.plan.lifecycle.stop import STOP, has_stop_begun, is_backed_up
from borealis_operator.plan.lifecycle.stranded import find_stranded_instance
from borealis_operator.plan.restarts import RENEWED, SCHEDULED

# Steps of a deletion or a stop
REPLICATING = "replicating"
BACKING_UP = "backing-up"
TERMINATING = "terminating"

SWITCHOVER_S: Final = 60.0  # a switchover that takes longer has become a failover, which holds nothing up
_OF_PEER: Final[dict[str, WaitReason]] = {
    UnfitReason.STOPPING: WaitReason.PEER_STOPPING,
    UnfitReason.DELETING: WaitReason.PEER_DELETING,
    UnfitReason.FINAL_BACKUP: WaitReason.PEER_DELETING,
}


def list_requests(facts: Facts, *, others: Iterable[OperationRequest]) -> list[OperationRequest]:
    """List the cluster's requested operations, such as a stop or a backtrack, at most one per kind.

    `others` are the requests that features detect themselves, such as a major upgrade. Each request waits while its
    next step would remove the only copy of a commit.
    """
    found = (
        _find_creation(facts),
        _find_adoption(facts),
        _find_backtrack(facts),
        facts.regions and _find_region_switchover(facts, facts.regions),
        _find_rebuild(facts),
        _find_switchover(facts),
        _find_rollout(facts, Operation.INSTANCE_ROLLOUT, "InstancesUpToDate"),
        _find_rollout(facts, Operation.STORAGE_ROLLOUT, "StorageUpToDate"),
        _find_rollout(facts, Operation.RENEWAL, RENEWED),
        _find_resync(facts),
        _find_stop(facts),
        _find_deletion(facts),
        *others,
    )
    return [_guard_only_copy(facts, each) for each in found if each]


def _guard_only_copy(facts: Facts, request: OperationRequest) -> OperationRequest:
    """Make a requested operation wait if its next step would remove the only copy of a commit.

    If the operation is already blocked for a specific reason, that reason stays on display, since the user has to
    resolve it too.
    """
    wait = request.removes and find_only_copy(facts, request.removes, kind=request.kind)
    if not wait:
        return request
    if request.step:
        return replace(request, awaits=wait)
    if request.blocker is None or request.blocker.reason is WaitReason.NOT_READY:
        return replace(request, blocker=wait)
    return request


def read_global(facts: Facts) -> GlobalSpec | None:
    """Return `spec.global`; None if it is unset or has an invalid field, since a partial request could be misread."""
    cluster = facts.cluster
    return None if is_unread(facts) else cluster.spec.regions


def is_unread(facts: Facts) -> bool:
    """Return whether `spec.global` has an invalid field. Its previous settings then stay in effect."""
    return any(field.startswith(FIELD) for field in facts.cluster.wrong_fields)


def _wait_from_condition(facts: Facts, kind: str, reason: WaitReason = WaitReason.NOT_READY) -> Wait | None:
    """Return a reason to wait whose message is that of status condition `kind`; None if the condition is absent."""
    written = facts.cluster.status.condition(kind)
    return Wait(reason, written.message) if written else None


def _find_creation(facts: Facts) -> OperationRequest | None:
    status = facts.cluster.status
    if (status.epoch and status.phase != Phase.CREATING) or (facts.regions and facts.regions.rebuilds):
        return None
    request = partial(OperationRequest, kind=Operation.CREATE, title="the creation of the cluster")
    if facts.sealed and facts.awaits_seed:  # the primary may never be reachable
        return request(step="seeding", blocker=Wait(WaitReason.PEER_NOT_READY, "it needs a copy of the primary's data"))
    return request(step="starting" if facts.sealed else "provisioning")


def _find_adoption(facts: Facts) -> OperationRequest | None:
    """Return the adoption in progress as an operation request; None if it is done or the cluster is stopped.

    Only the adoption of restored disks takes several steps. That of a volume's original disks is immediate.
    """
    adoption = facts.cluster.adoption
    if adoption is None or adoption.stage is Stage.DONE or is_backed_up(facts):
        return None
    title = "the adoption of the restored disks"
    return OperationRequest(kind=Operation.ADOPTION, title=title, step=adoption.stage.value)


def _find_backtrack(facts: Facts) -> OperationRequest | None:
    if not facts.open_backtracks:
        return None
    first = facts.open_backtracks[0]
    request = partial(OperationRequest, kind=Operation.BACKTRACK, title=f"Backtrack {first.name}")
    if first.phase == APPLYING:
        return request(step=APPLYING)
    can_begin = facts.writer is not None or find_stranded_instance(facts) is not None or "undoUpgrade" in first.target
    return request(blocker=None if can_begin else Wait(WaitReason.NO_WRITER, "the cluster has no writer"))


def _find_region_switchover(facts: Facts, known: GlobalConfig) -> OperationRequest | None:
    request = partial(OperationRequest, kind=Operation.REGION_SWITCHOVER, title="the switchover between regions")
    asked = read_global(facts)
    seen = facts.gateway_status or GatewayStatus()
    if known.handover and not known.drains:
        wait = Wait(WaitReason.SECONDARY_BEHIND, f"commits wait until region {known.handover.to} can take over")
        return request(step="handing-over", awaits=wait)
    primary = seen.find_peer(known.mandate.primary)
    report = primary.report if primary and not primary.trouble else None
    if known.granting:  # only this region's gateway can tell the new primary
        wait = Wait(WaitReason.PEER_NOT_READY, f"region {known.mandate.primary} has not confirmed that it takes over")
        return request(step="confirming", blocker=None if report else wait, awaits=wait)
    if report and report.state is RelayState.HOLDING and not report.drains:
        return request(step="receiving")
    if asked is None or not known.mandate.primary == known.region == asked.region != asked.request.primary:
        return None
    if not known.seeded or asked.request.term <= max(known.heeded, known.mandate.term):
        return None
    target = seen.find_peer(asked.request.primary)
    blocker = find_blocker(known, asked.request.primary, seen)
    reason = _OF_PEER.get(read_unfit_reason(target.report if target else None), WaitReason.PEER_NOT_READY)
    return request(blocker=Wait(reason, blocker) if blocker else None, removes=Removed.WRITER)


def _find_rebuild(facts: Facts) -> OperationRequest | None:
    known = facts.regions
    seen = facts.gateway_status
    if known is None or known.mandate.primary == known.region:
        return None
    request = partial(OperationRequest, kind=Operation.REBUILD, title="the rebuild of this secondary")
    if seen and seen.state in (RelayState.DIVERGED, RelayState.OUTDATED):
        return request(step="preserving", awaits=_wait_from_condition(facts, "GlobalReplication"), removes=Removed.LOG)
    if known.rebuilds and not known.seeded:
        return request(step="seeding", awaits=_wait_from_condition(facts, "GlobalReplication"))
    return None


def _find_switchover(facts: Facts) -> OperationRequest | None:
    request = partial(OperationRequest, kind=Operation.SWITCHOVER, title="the switchover")
    asked = facts.cluster.spec.failover
    last = facts.cluster.status.last_failover
    writer = facts.writer
    if writer is None or writer.instance_status is None:
        begun = (last.reason, last.status) == (FailoverReason.REQUESTED, IN_PROGRESS)
        return request(step="promoting") if begun and facts.now - timestamp(last.start_time) < SWITCHOVER_S else None
    valid = not any(field.startswith(REQUEST) for field in facts.cluster.wrong_fields)  # `to` may be left out
    if asked and valid and _is_writer_of(writer.instance_status, asked.epoch) and asked.to != writer.instance:
        return request(blocker=_wait_from_condition(facts, "SwitchoverReady"), removes=Removed.WRITER)
    return None


def _is_writer_of(writer: InstanceStatus, epoch: int) -> bool:
    """Return whether `writer` is the instance that was elected in `epoch`.

    A serverless writer gets the next epoch when it resumes from a pause, but still counts as the same writer.
    """
    has_resumed = writer.promoted is not None and writer.promoted.resumed
    return writer.epoch == epoch or (has_resumed and writer.epoch == epoch + 1)


def _find_rollout(facts: Facts, kind: Operation, up_to_date: str) -> OperationRequest | None:
    """Return a pending rolling restart as an operation of type `kind`.

    `up_to_date` is the type of the status condition that reports whether the pods need a restart.

    Return None if no restart is pending, or if it waits for the maintenance window.
    """
    written = facts.cluster.status.condition(up_to_date)
    if not written.is_false or written.reason == SCHEDULED:
        return None
    title = "the renewal of the instances" if kind is Operation.RENEWAL else "the rolling restart"
    request = partial(OperationRequest, kind=kind, title=title, step="restarting")
    if written.reason != "Waiting":
        return request()
    removes = None if kind is Operation.STORAGE_ROLLOUT else find_removed_by_restart(facts)
    return request(awaits=_wait_from_condition(facts, up_to_date), removes=removes)


def _find_resync(facts: Facts) -> OperationRequest | None:
    """Return the repair of the replicas from the writer's files as an operation, once the writer has accepted it."""
    answers = (pod.instance_status.resync for pod in facts.instance_pods if pod.instance_status)
    if (resync := next(filter(None, answers), None)) is None:
        return None
    step = "copying" if resync.running else "preparing"
    return OperationRequest(kind=Operation.RESYNC, title="the resynchronization of the replicas", step=step)


def _find_stop(facts: Facts) -> OperationRequest | None:
    if not facts.cluster.spec.stopped:
        return None
    request = partial(OperationRequest, kind=Operation.STOP, title="the stop of the cluster")
    if is_backed_up(facts):
        return request(step=Phase.STOPPED if facts.cluster.status.condition(STOP).is_true else TERMINATING)
    if has_stop_begun(facts):
        return request(step=BACKING_UP, awaits=_wait_from_condition(facts, STOP, WaitReason.BACKUP_INCOMPLETE))
    can_take = facts.leader is not None and facts.leader.serves(Role.WRITER, Role.GATEWAY) and not facts.awaits_seed
    if due := [each.name for each in facts.snapshots if each.is_due and can_take]:
        return request(blocker=Wait(WaitReason.SNAPSHOT_PENDING, f"it waits for Snapshot {due[0]}"))
    return request(removes=Removed.INSTANCES)


def _find_deletion(facts: Facts) -> OperationRequest | None:
    """Return the cluster's deletion as an operation request; None if the cluster is not being deleted.

    Other operations set the request's `removes` field, which makes them wait while they could lose a commit. A deletion
    leaves it unset, and is guarded by status conditions instead, which a user can override. The conditions keep the
    disks until the backup and other regions have all commits.
    """
    if not facts.cluster.deleting:
        return None
    request = partial(OperationRequest, kind=Operation.DELETE, title="the deletion of the cluster")
    needs = (*deletion_conditions(facts), *clone_conditions(facts))
    needed = next((Wait(WaitReason(each["type"]), each["message"]) for each in needs), None)
    if not service_ended(facts.cluster.status):
        return request(blocker=needed)
    if facts.cluster.status.condition(UNREPLICATED).is_true:
        return request(step=REPLICATING, awaits=_wait_from_condition(facts, UNREPLICATED, WaitReason.SECONDARY_BEHIND))
    if facts.cluster.status.condition(INCOMPLETE).is_true:
        return request(step=BACKING_UP, awaits=_wait_from_condition(facts, INCOMPLETE, WaitReason.BACKUP_INCOMPLETE))
    return request(step=REMOVING, awaits=needed)
