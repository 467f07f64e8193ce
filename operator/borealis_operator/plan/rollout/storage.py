"""Plan the rolling restart of storage nodes for the spec or a new image. `plan.storage.steps` makes the new pods.

Invariant: a working pod is deleted only while all other storage nodes are caught up and have their pages. So a change
that keeps pods from starting takes down only one storage node, and the rollout stops there. `plan.storage.readiness`
has the rule for an upgrade without a writer.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.operations import Operation

from borealis_operator.plan.actions import Announce, Delete, InOrder
from borealis_operator.plan.compatibility import INCOMPATIBLE, find_incompatible
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Pod
from borealis_operator.plan.instances.rollout import find_freeze
from borealis_operator.plan.restarts import (
    SCHEDULED,
    describe_hold,
    describe_stall,
    describe_upgrade,
    is_upgrade_the_remedy,
)
from borealis_operator.plan.storage.assessment import StorageAssessment
from borealis_operator.plan.storage.eviction import allow_storage_evictions
from borealis_operator.plan.storage.member_health import Fate
from borealis_operator.plan.storage.readiness import describe_lag
from borealis_operator.render.pods import request_storage_pod

STORAGE_UP_TO_DATE: Final = "StorageUpToDate"
SPEC_CHANGED: Final = "spec.storage has changed"


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageRollout:
    """Which storage pods differ from the spec, and which of them this pass deletes."""

    due: tuple[Pod, ...] = ()
    restarted: tuple[Pod, ...] = ()
    blocker: str = ""  # what must come before the next restart
    held: bool = False  # the blocker is the maintenance window


def plan_storage_rollout(a: StorageAssessment) -> StorageRollout:
    """Find the storage pods that must be recreated, and those to restart in this pass."""
    facts = a.facts
    changed = find_changed(a)
    hold = describe_hold(a.facts)
    due = tuple(pod for pod in _list_lasting(a) if pod in changed or describe_upgrade(facts, pod))
    if not due:
        begun = facts.cluster.status.condition(STORAGE_UP_TO_DATE).is_false
        return StorageRollout(blocker=_find_unready(a) if begun else "")
    if freeze := find_freeze(facts):
        return StorageRollout(due=due, blocker=freeze)
    candidates = changed if hold else due
    if idle := _find_idle(a, candidates):
        return StorageRollout(due=due, restarted=idle)
    if hold:
        return StorageRollout(due=due, blocker=hold, held=True)
    wait = a.agenda.find_wait(Operation.STORAGE_ROLLOUT)
    first = min(due, key=lambda pod: pod.name)
    blocker = wait.message if wait else _find_unready(a) or _find_cordon(a, first) or describe_stall(facts)
    return StorageRollout(due=due, restarted=() if blocker else (first,), blocker=blocker)


def find_changed(a: StorageAssessment) -> tuple[Pod, ...]:
    """Return the pods that differ from `spec.storage`."""
    request = request_storage_pod(a.facts.cluster)
    return tuple(pod for pod in _list_lasting(a) if not request.is_met_by(a.facts.live("Pod", pod.name) or {}))


def _list_lasting(a: StorageAssessment) -> list[Pod]:
    nodes = (*a.members, a.joining, *a.page_nodes)
    lasting = {node.member.name for node in nodes if node and node.fate is not Fate.LOST}
    return [pod for pod in a.facts.storage_pods if pod.name in lasting and not pod.terminating and not pod.over]


def _find_idle(a: StorageAssessment, due: tuple[Pod, ...]) -> tuple[Pod, ...]:
    """Return the outdated storage pods in `due` that are Pending or unreachable.

    They are restarted first, because the new settings may fix them. A pod that the operator cannot reach may still
    serve the writer. It is therefore included only if all other storage nodes are caught up, or if the volume is not in
    service yet.
    """
    spare_silent = not a.facts.sealed or allow_storage_evictions(a).evicts_unready
    return tuple(pod for pod in due if pod.phase == "Pending" or (pod.agent.suspect and spare_silent))


def _find_unready(a: StorageAssessment) -> str:
    """Return why no storage node may be restarted now; empty if one may."""
    if find_incompatible(a.facts):
        return INCOMPATIBLE
    if behind := describe_lag(a):
        return f"waits because {behind}"
    lacks_writer = a.facts.cluster.status.epoch and a.facts.leader is None
    return "waits for a writer" if lacks_writer and not is_upgrade_the_remedy(a.facts) else ""


def _find_cordon(a: StorageAssessment, pod: Pod) -> str:
    """Return a wait message if the pod's node is cordoned: with a local disk, its replacement could not start."""
    cordoned = any(node.name == pod.node and not node.schedulable for node in a.facts.nodes)
    return f"waits for Kubernetes node {pod.node} of {pod.name} to take pods again" if cordoned else ""


def storage_rollout_steps(a: StorageAssessment) -> Iterator[InOrder]:
    """Delete the storage pods that the rolling restart replaces in this pass."""
    for pod in plan_storage_rollout(a).restarted:
        cause = describe_upgrade(a.facts, pod) or SPEC_CHANGED
        event = Announce(reason="StorageRestarting", message=f"{pod.name} is restarted: {cause}")
        yield InOrder(parts=(Delete(kind="Pod", name=pod.name, uid=pod.uid), event))


def storage_rollout_condition(a: StorageAssessment) -> Condition:
    """Return the StorageUpToDate condition, which lists the pods to restart and what the rollout waits for."""
    rollout = plan_storage_rollout(a)
    names = ", ".join(pod.name for pod in rollout.due)
    if rollout.held:
        return condition(STORAGE_UP_TO_DATE, False, SCHEDULED, f"the restart of {names} {rollout.blocker}")
    if rollout.blocker:
        left = f"to be restarted: {names}" if names else "the last one was restarted"
        return condition(STORAGE_UP_TO_DATE, False, "Waiting", f"{rollout.blocker}; {left}")
    if names:
        return condition(STORAGE_UP_TO_DATE, False, "RollingOut", f"to be restarted, one by one: {names}")
    return condition(STORAGE_UP_TO_DATE, True, "UpToDate", "every storage node runs as specified")
