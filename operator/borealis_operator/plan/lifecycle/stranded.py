"""Find out whether replay has stopped for all replicas, and which instance gets the cluster past that."""

from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.lifecycle.failing_writers import find_failing_writers


def find_stranded_position(facts: Facts) -> int | None:
    """Return where replay has stopped at a record; None if it has not, or another replica has got further."""
    replicas = facts.replicas.values()
    lsn = max((each.replay_lsn for each in replicas if each.stranded), default=None)
    return (
        None if lsn is None or any(it.ready and not it.replay_error and it.replay_lsn > lsn for it in replicas) else lsn
    )


def find_resyncing(facts: Facts) -> Pod | None:
    """Return the former writer that is making its files the next page image. It has the only complete copy."""
    told = ((pod, pod.instance_status.resync) for pod in facts.instance_pods if pod.instance_status)
    return next((pod for pod, resync in told if resync and resync.running), None)


def find_stranded_instance(facts: Facts) -> Pod | None:
    """Return an instance that can carry out a backtrack, if stopped replay or failures leave no writer."""
    if facts.writer or find_resyncing(facts) or facts.is_secondary:
        return None
    if find_stranded_position(facts) is None:
        failing = find_failing_writers(facts)
        return failing.pod if failing else None
    stranded = (
        p for p in facts.instance_pods if p.instance_status and p.instance_status.stranded and not p.terminating
    )
    return min(stranded, key=lambda pod: pod.name, default=None)
