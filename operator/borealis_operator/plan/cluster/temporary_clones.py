"""Delete temporary clones when they expire, or when they block an operation on their source.

The operator extends `status.expirationTime` while a clone is in use. Only the operator's clock sets that time, so a
user's clock does not matter.

Invariant: a clone that is in use does not expire, even if no operator has extended its time for a long while.

See docs/design/undo.md#temporary-clones.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_RENEW
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.progress import Work
from borealis_engine.contract.reasons import StatusReason

from borealis_operator.api.fields import Raw, section, timestamp
from borealis_operator.api.temporary import TEMPORARY
from borealis_operator.plan.actions import Action, Announce, Delete, InOrder, Patch
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.progress import is_advancing

LEASE_S: Final = 120.0
STEP_S: Final = 20.0  # minimum lease extension, to save writes; longer than the interval between passes
START_S: Final = 600.0  # for a new clone's pods to be scheduled and to pull their image


def find_lease_end(facts: Facts) -> float:
    """Return when this temporary clone expires, in seconds since 1970."""
    written = timestamp(facts.cluster.status.expiration_time)
    if not written or (written < facts.now + LEASE_S and _is_used(facts)):
        return facts.now + LEASE_S + STEP_S
    return written


def _is_used(facts: Facts) -> bool:
    cluster = facts.cluster
    if ANNOTATION_RENEW in cluster.annotations or any(pod.runs_unheard for pod in facts.instance_pods):
        return True
    if cluster.status.epoch:
        return any(_has_sessions(pod, facts.now) for pod in facts.instance_pods)
    reasons = [pod.instance_status.reason for pod in facts.instance_pods if pod.instance_status]
    is_starting = facts.now < cluster.created + START_S or is_advancing(facts, Work.RESTORE)
    return is_starting and StatusReason.RESTORE_FAILED not in reasons


def _has_sessions(pod: Pod, now: float) -> bool:
    """Return whether an instance has a session, or may have had one since the last pass."""
    serverless = pod.instance_status.serverless if pod.instance_status else None
    return serverless is not None and (not serverless.idle_since or now - serverless.idle_since < STEP_S)


def lease_steps(facts: Facts) -> Iterator[Action]:
    """Delete a temporary clone that has expired, or remove its renewal annotation once its expiry was extended."""
    cluster = facts.cluster
    if cluster.spec.temporary is None or cluster.deleting:
        return
    end = find_lease_end(facts)
    if end <= facts.now:
        yield _delete(cluster.name, cluster.uid, "it is no longer used")
    elif ANNOTATION_RENEW in cluster.annotations and end == timestamp(cluster.status.expiration_time):
        body = {"metadata": {"annotations": {ANNOTATION_RENEW: None}}}
        yield Patch(kind="DBCluster", name=cluster.name, body=body, optional=True)


def abandon_clone(raw: Raw, *, now: float) -> Iterator[Action]:
    """Delete a temporary clone that never got a writer, once its reconciliation has failed for LEASE_S seconds."""
    status = read_status(raw)
    metadata = raw["metadata"]
    if not section(raw, "spec", TEMPORARY) or status.epoch or metadata.get("deletionTimestamp"):
        return
    reconciled = status.condition("Reconciled")
    if reconciled.is_false and timestamp(reconciled.last_transition_time) + LEASE_S <= now:
        yield _delete(metadata["name"], metadata["uid"], "it cannot start")


def evict_clones(facts: Facts, *, is_rebuilt: bool) -> Iterator[Action]:
    """Delete the temporary clones that would hold up this cluster's deletion, stop or rebuild.

    `is_rebuilt` means that this cluster is a secondary whose volume is being recreated from the primary region.
    """
    if facts.cluster.deleting or facts.cluster.spec.stopped or is_rebuilt:
        for clone in facts.own_clones:
            if clone.disposable:
                yield _delete(clone.name, clone.uid, "its source is being deleted, stopped or rebuilt")


def _delete(name: str, uid: str, cause: str) -> InOrder:
    event = Announce(reason="ClusterExpired", message=f"the temporary clone {name} is deleted, because {cause}")
    return InOrder(parts=(Delete(kind="DBCluster", name=name, uid=uid), event))
