"""Decide whether a storage pod may be evicted: one at a time, and only while all others are caught up.

A PodDisruptionBudget counts ready pods, but a storage pod is ready while it still catches up. So `minAvailable` is all
pods but one only while every storage node is caught up, and all pods otherwise.

Invariant: a pass raises `minAvailable` before it creates a storage pod. Only the operator creates these pods, so the
replacement of an evicted pod cannot allow another eviction before it has caught up, however late the pass comes.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from borealis_operator.plan.facts import Pod
from borealis_operator.plan.storage.assessment import StorageAssessment
from borealis_operator.plan.storage.member_health import Fate, MemberHealth, find_lacking


@dataclass(frozen=True, slots=True, kw_only=True)
class Allowance:
    """Which pods of one component may be evicted now."""

    min_available: int
    evicts_unready: bool = False  # a pod that is not ready may go, whatever the others do
    exempt: frozenset[str] = frozenset()  # names of pods that may go beyond the budget
    waits_for: str = ""  # why no ready pod may go; empty if one may


def allow_storage_evictions(a: StorageAssessment) -> Allowance:
    """Decide which storage pods may be evicted. Page nodes and a joining member count like members."""
    config = a.configuration.config
    pods = {pod.name: pod for pod in a.facts.storage_pods if not pod.terminating}
    if config is None or not a.members:
        return Allowance(
            min_available=max(len(pods), a.facts.member_count), waits_for="the volume's configuration is missing"
        )
    judged = [*a.members, *([a.joining] if a.joining else []), *a.page_nodes]
    names = {node.name for node in config.storage_nodes} | pods.keys()
    lacking = find_lacking(judged)
    current = {h.member.name for h in judged if h.good and h.fate is not Fate.LOST and h not in lacking} & pods.keys()
    if a.joining:
        current.discard(a.joining.member.name)  # until it is a member, it stands in for no other
    behind = names - current
    if not behind:
        return Allowance(min_available=len(names) - 1)
    unhealthy = [h for h in judged if h.member.name in behind]
    known = len(unhealthy) == len(behind)
    return Allowance(
        min_available=len(names),
        evicts_unready=known and len(unhealthy) == 1 and _is_broken(unhealthy[0], pods),
        exempt=_find_neighbours(a, judged, unhealthy, pods) if known else frozenset(),
        waits_for=f"{', '.join(sorted(behind))} {'is' if len(behind) == 1 else 'are'} not current",
    )


def _is_broken(health: MemberHealth, pods: Mapping[str, Pod]) -> bool:
    """Return whether a storage node's pod is running but not working, so that evicting it does no harm."""
    pod = pods.get(health.member.name)
    return pod is not None and pod.phase == "Running" and not health.good and health.fate is not Fate.OPEN


def _find_neighbours(
    a: StorageAssessment, judged: Sequence[MemberHealth], behind: Sequence[MemberHealth], pods: Mapping[str, Pod]
) -> frozenset[str]:
    """Return the storage pods that may be evicted from a cordoned Kubernetes node although one is already down.

    If the zone has no other Kubernetes node, the first evicted pod stays Pending until this node is back. With only one
    eviction at a time, the drain would never finish. Further evictions are allowed if the storage nodes on other hosts
    are caught up, form a write quorum, and include a complete zone, which has all pages.
    """
    host = behind[0].node
    cordoned = any(node.name == host and not node.schedulable for node in a.facts.nodes)
    stranded = any(pods[h.member.name].unschedulable for h in behind if h.member.name in pods)
    if not cordoned or not stranded or any(h.node != host for h in behind):
        return frozenset()
    there = [h for h in judged if h.node == host]
    staying = [h for h in a.members if h.node != host]
    whole_zones = {h.member.zone for h in a.members} - {h.member.zone for h in there}
    if len(staying) < a.facts.write_quorum or not whole_zones:
        return frozenset()
    return frozenset(h.member.name for h in there if h.member.name in pods and pods[h.member.name].node == host)
