"""Detect that replay has stopped on all replicas, and choose the instance that recovers the cluster."""

from borealis_engine.contract.status import InstanceStatus, ResyncStatus, Role

from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.lifecycle.failing_writers import find_failing_writers
from borealis_operator.plan.lifecycle.readers import is_sound_candidate


def find_stranded_position(facts: Facts) -> int | None:
    """Return the LSN at which replay is stuck; None if it is not, or if another replica has replayed past it."""
    replicas = facts.replicas.values()
    lsn = max((each.replay_lsn for each in replicas if each.stranded), default=None)
    return (
        None if lsn is None or any(it.ready and not it.replay_error and it.replay_lsn > lsn for it in replicas) else lsn
    )


def find_resyncing(facts: Facts) -> Pod | None:
    """Return the former writer that is uploading its data files to repair the replicas; None if there is none.

    Until the upload is complete, that pod has the only complete copy of the database. Its files outlast a restart of
    its container, so it also counts while it is unreachable, unless it was deleted or another instance is the writer.
    """
    pods = (pod for pod in facts.instance_pods if pod.answers or _may_return(facts, pod))
    return next((pod for pod in pods if (resync := _recall_resync(pod)) and resync.running), None)


def may_be_resyncing(facts: Facts, pod: Pod) -> bool:
    """Return whether a pod may have the files for a resynchronization, so that only the user may delete it.

    That includes an unreachable writer while no reader is sound, because it keeps its files until it is fenced. After
    its own restart, the operator has no status of an unreachable pod, and has only the replicas as evidence.
    """
    if pod is find_resyncing(facts):
        return True
    has_failed = facts.has_stopped_replay or any(each.differing for each in facts.replicas.values())
    if not has_failed or pod.phase != "Running" or facts.is_secondary or not _may_return(facts, pod):
        return False
    last = pod.agent.status
    was_writer = isinstance(last, InstanceStatus) and last.role is Role.WRITER and not pod.agent.refused
    return last is None or (was_writer and not any(map(is_sound_candidate, facts.instance_pods)))


def describe_only_copy(facts: Facts) -> str:
    """Return the state of the pod that may have the files for a resynchronization; empty if there is none."""
    for pod in facts.instance_pods:
        if may_be_resyncing(facts, pod):
            unknown = f"{pod.name} is unreachable, and may have the only sound copy; delete it only if it cannot return"
            return describe_resync(pod) or unknown
    return ""


def describe_resync(pod: Pod) -> str:
    """Return the state of a pod's resynchronization, with the remedy if it needs one; empty if there is none."""
    if (resync := _recall_resync(pod)) is None:
        return ""
    if resync.failed:
        return (
            f"{pod.name} cannot resynchronize the replicas, and has stopped trying: {resync.message}; "
            "delete this pod to give up the data that only it has"
        )
    state = resync.message if pod.answers else "it is unreachable; delete it only if it cannot return"
    return f"keep {pod.name}, from which the replicas are resynchronized: {state}"


def has_failed_resync(pod: Pod) -> bool:
    """Return whether a pod has reported that its files can never repair the replicas."""
    resync = _recall_resync(pod)
    return resync is not None and resync.failed


def _recall_resync(pod: Pod) -> ResyncStatus | None:
    status = pod.agent.status
    return status.resync if isinstance(status, InstanceStatus) else None


def _may_return(facts: Facts, pod: Pod) -> bool:
    return facts.writer is None and not pod.terminating and not pod.over


def find_stranded_instance(facts: Facts) -> Pod | None:
    """Return an instance to ask for a backtrack when stuck replay or failed promotions leave no writer; else None."""
    if facts.writer or facts.is_secondary:
        return None
    if (resyncing := find_resyncing(facts)) is not None:
        return resyncing if resyncing.answers and has_failed_resync(resyncing) else None
    if find_stranded_position(facts) is None:
        failing = find_failing_writers(facts)
        return failing.pod if failing else None
    stranded = (
        p for p in facts.instance_pods if p.instance_status and p.instance_status.stranded and not p.terminating
    )
    return min(stranded, key=lambda pod: pod.name, default=None)
