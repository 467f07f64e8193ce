"""Decide which instance pods to delete and recreate, so that each DBInstance has exactly one working pod.

An instance holds no durable data, and the volume fences a lost one. Its replacement, which has a different name, can
therefore be created while the old pod is still stuck on an unreachable node.

Invariant: pods that are merely unreachable are replaced one at a time, and not while another pod is starting. Pods that
become unreachable together may share a cause that would hit their replacements too, and they may come back. The pods of
a lost zone are replaced one after another.
"""

import hashlib
from collections.abc import Sequence, Set
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.status import InstanceStatus, Role

from borealis_operator.api.instance import Instance
from borealis_operator.plan.facts import Node, Pod
from borealis_operator.plan.storage.zones import real_zones

SILENT_S: Final = 5.0  # no answer at all: the node is gone or frozen
REFUSED_S: Final = 20.0  # the host answers, its agent is starting again
UNHEARD_S: Final = 45.0  # running, but has never reported to this operator
UNPLACED_S: Final = 300.0  # cannot be scheduled where it was put; an autoscaler takes 3 to 4 minutes for a new node
HURRIED_S: Final = 60.0  # the same while the database waits for the pod, or its zone is closed and others are not
COMING_S: Final = 300.0  # a new pod that is not ready by then is not waited for any more
ALPHABET: Final = "bcdfghjklmnpqrstvwxz2456789"


@dataclass(frozen=True, slots=True, kw_only=True)
class Loss:
    """A pod that is to be deleted, and why."""

    pod: Pod
    reason: str
    replaced: bool = True  # False: nothing comes in its place


@dataclass(frozen=True, slots=True, kw_only=True)
class PodReplacement:
    """The instance pods to delete and to create, with the nodes and zones that new pods should avoid."""

    losses: tuple[Loss, ...]
    bare: tuple[Instance, ...]  # DBInstances that need a new pod
    avoid: frozenset[str]  # Kubernetes nodes that new pods must not go to
    full: frozenset[str]  # zones in which a pod was unschedulable


def plan_replacement(
    pods: Sequence[Pod],
    instances: Sequence[Instance],
    nodes: Sequence[Node],
    *,
    now: float,
    cut_off: bool,
    vacant: bool = False,
    in_service: bool = True,
    irreplaceable: Set[str] = frozenset(),
) -> PodReplacement:
    """Decide which instance pods to delete, and which DBInstances need a new one.

    `now` is in seconds since 1970. `cut_off` means that the operator reaches fewer than four storage nodes, so it may
    itself be the one that is isolated. `vacant` means that a needed pod has not been created yet. `in_service` means
    that the cluster has had a writer. The pods in `irreplaceable` are kept for however long they are unreachable.
    """
    wanted = [i for i in instances if not i.deleting]
    dead_nodes = {n.name for n in nodes if not n.ready}
    losses = []
    bare = []
    for pod in pods:
        if pod.instance not in {i.name for i in wanted} and not pod.terminating:
            losses.append(Loss(pod=pod, reason="its DBInstance is gone", replaced=False))
    hurried = _find_hurried(pods, nodes, in_service=in_service)
    spared = _spare(pods, dead_nodes, now=now, vacant=vacant) | irreplaceable
    for instance in wanted:
        own = [p for p in pods if p.instance == instance.name and not p.terminating]
        judged = {
            p.name: judge_pod(p, dead_nodes, now=now, cut_off=cut_off, hurried=p.zone in hurried)
            for p in own
            if p.name not in spared
        }
        lost = {name: reason for name, reason in judged.items() if reason}
        good = sorted((p for p in own if p.name not in lost), key=_keep_priority)
        losses += [Loss(pod=p, reason=lost[p.name]) for p in own if p.name in lost]
        losses += [Loss(pod=p, reason="a better pod of the same DBInstance exists") for p in good[:-1]]
        bare += [] if good else [instance]
    avoid = {p.node for p in pods if p.node and _unreachable(p, dead_nodes)}
    full = frozenset(loss.pod.zone for loss in losses if loss.pod.unschedulable and loss.replaced)
    return PodReplacement(losses=tuple(losses), bare=tuple(bare), avoid=frozenset(avoid), full=full)


def judge_pod(pod: Pod, dead_nodes: set[str], *, now: float, cut_off: bool, hurried: bool) -> str:
    """Return why an instance pod must be replaced; empty if it can stay.

    `cut_off` means that the operator may itself be isolated, so a pod that merely times out is kept. `hurried` shortens
    the time for which a pod may stay unschedulable.
    """
    if reason := find_certain_loss(pod, dead_nodes, now=now, hurried=hurried):
        return reason
    if _is_silent(pod) and (pod.agent.refused or not cut_off):
        return f"it has not answered for {_silence_timeout(pod):.0f} s"
    return ""


def find_certain_loss(pod: Pod, dead_nodes: set[str], *, now: float, hurried: bool = False) -> str:
    """Return why the Kubernetes status of the pod or its node requires a replacement; empty if it does not.

    `hurried` shortens the time for which a pod may stay unschedulable.
    """
    if pod.over:
        return f"it is {pod.phase}"
    timeout_s = HURRIED_S if hurried else UNPLACED_S
    if pod.unschedulable and now - pod.created > timeout_s:
        return f"no node of zone {pod.zone} has taken it for {timeout_s:.0f} s"
    if pod.agent.suspect and pod.node in dead_nodes:
        return f"node {pod.node} is not ready and the pod does not answer"
    if pod.phase == "Pending" and pod.node in dead_nodes:  # without an address it is never suspected
        return f"node {pod.node} is not ready and has not started the pod"
    return ""


def _find_hurried(pods: Sequence[Pod], nodes: Sequence[Node], *, in_service: bool) -> set[str]:
    """Return the zones in which an unschedulable pod is replaced early, without waiting for a node autoscaler.

    While no instance is up, this applies to all zones. Otherwise it applies to the zones whose nodes are all cordoned
    or dead, provided that another zone has a schedulable node.
    """
    if in_service and not any(p.plays(role) for p in pods for role in (Role.WRITER, Role.PROMOTING, Role.READER)):
        return {pod.zone for pod in pods}
    usable = set(real_zones(nodes))
    return {node.zone for node in nodes} - usable if usable else set()


def _silence_timeout(pod: Pod) -> float:
    if pod.agent.status is None:
        return UNHEARD_S
    return REFUSED_S if pod.agent.refused else SILENT_S


def _is_silent(pod: Pod) -> bool:
    return pod.agent.suspect and pod.agent.silent_for > _silence_timeout(pod) and not pod.is_launching


def _spare(pods: Sequence[Pod], dead_nodes: set[str], *, now: float, vacant: bool) -> set[str]:
    """Return the names of the unreachable pods whose replacement must wait.

    Only the pod that has been unreachable the longest is replaced, and only if no other pod is missing or starting.
    `vacant` means that a pod is missing.
    """
    held = [p for p in pods if not p.terminating and not find_certain_loss(p, dead_nodes, now=now)]
    silent = sorted((p for p in held if _is_silent(p)), key=lambda p: (-p.agent.silent_for, p.name))
    turn = silent[:1] if not vacant and not any(_is_starting(p, now) for p in held if p not in silent[:1]) else []
    return {p.name for p in silent if p not in turn}


def _is_starting(pod: Pod, now: float) -> bool:
    """Return whether a pod is still starting: it was created recently, and its last status was not ready."""
    status = pod.agent.status
    ready = isinstance(status, InstanceStatus) and status.ready
    return not ready and now - pod.created < COMING_S


def pod_suffix(entropy: str, instance: str) -> str:
    """Return a pseudo-random pod name suffix of five characters, which differs for each pass and instance."""
    digest = hashlib.sha256(f"{entropy}/{instance}".encode()).digest()
    return "".join(ALPHABET[byte % len(ALPHABET)] for byte in digest[:5])


def _keep_priority(pod: Pod) -> tuple[bool, bool, int, float]:
    status = pod.instance_status
    ready = status is not None and status.ready
    return (pod.plays(Role.WRITER), ready, status.epoch if status else 0, pod.created)


def _unreachable(pod: Pod, dead_nodes: set[str]) -> bool:
    silent = pod.agent.suspect and not pod.agent.refused and pod.agent.silent_for > SILENT_S
    return pod.node in dead_nodes or (silent and pod.phase == "Running")
