"""Decide which pods of the proxy stay, which leave its Service, and which are deleted.

Invariants: a working pod leaves the Service only after its replacement has joined. It then serves its existing clients
until they disconnect, or for at most DRAIN_S. All state is in the pod's metadata, so the operator may be killed at any
time.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from borealis_operator.api.fields import section
from borealis_operator.api.pods.proxy import ANNOTATION_DRAINING, DRAINING, PROXY_PODS, UNREACHABLE
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.pod_replacement import find_certain_loss
from borealis_operator.plan.instances.quota import find_wrong_fields
from borealis_operator.plan.restarts import describe_stall, describe_upgrade, find_opening, find_outdated
from borealis_operator.render.proxy import request_proxy_pod

SILENT_S: Final = 60.0  # long, since an unreachable pod may still serve clients, and it leaves the Service sooner
DRAIN_S: Final = 3600.0  # pools of applications renew their connections sooner: HikariCP after 30 minutes
UNLISTED_S: Final = 10.0  # how long kube-proxy may still route new clients to a pod that has left the Service
PROXY_CHANGED: Final = "spec.proxy.resources or the placement in spec.instance has changed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Roster:
    """The proxy pods that are not terminating, grouped by the action to take."""

    staying: tuple[Pod, ...] = ()  # at most PROXY_PODS; new ones make up for the rest
    relieved: tuple[Pod, ...] = ()  # they leave the Service now
    waiting: tuple[Pod, ...] = ()  # they leave it once their successors are ready
    unreachable: tuple[Pod, ...] = ()  # those of `staying` and `waiting` that get no new clients until they answer
    draining: tuple[Pod, ...] = ()
    deleted: tuple[tuple[Pod, str], ...] = ()  # each with the reason


def plan_roster(facts: Facts, *, heard: int) -> Roster:
    """Decide which proxy pods keep serving, which stop accepting new clients, and which are deleted.

    `heard` is the number of volume members that the operator can reach. With fewer than a write quorum, the operator
    may itself be cut off, so it neither unlists nor deletes a proxy for being unresponsive.
    """
    present = sorted((pod for pod in facts.proxies if not pod.terminating), key=lambda pod: (pod.created, pod.name))
    deleted = {pod.name: (pod, why) for pod in present if (why := _find_end(facts, pod, heard))}
    kept = [pod for pod in present if pod.name not in deleted]
    listed = [pod for pod in kept if pod.role != DRAINING]
    current = sorted((pod for pod in listed if not _is_due(facts, pod)), key=lambda pod: not is_listed(facts, pod))
    staying = current[:PROXY_PODS]
    zones = [pod.zone for pod in staying if is_listed(facts, pod)]
    spare = sorted((pod for pod in listed if pod not in staying), key=lambda pod: pod.zone not in zones)
    relieved = max(len(zones) + len(spare) - PROXY_PODS, 0) if zones else 0
    waiting = spare[relieved:]
    lasting = (*staying, *waiting)
    may_unlist = heard >= facts.write_quorum and any(is_listed(facts, pod) for pod in lasting)
    return Roster(
        staying=tuple(staying),
        relieved=tuple(spare[:relieved]),
        waiting=tuple(waiting),
        unreachable=tuple(filter(_is_unreachable, lasting)) if may_unlist else (),
        draining=tuple(pod for pod in kept if pod.role == DRAINING),
        deleted=tuple(deleted.values()),
    )


def is_listed(facts: Facts, pod: Pod) -> bool:
    """Return whether a proxy pod is a ready endpoint of the Service and reports that it is serving."""
    conditions = section(facts.live("Pod", pod.name) or {}, "status").get("conditions") or ()
    ready = any((each.get("type"), each.get("status")) == ("Ready", "True") for each in conditions)
    status = pod.proxy_status
    return ready and status is not None and status.ready and pod.role != DRAINING and not pod.terminating


def list_lasting(facts: Facts) -> list[Pod]:
    """Return the proxy pods that a rollout must replace if outdated. Draining and terminating pods are excluded."""
    return [pod for pod in facts.proxies if not pod.terminating and pod.role != DRAINING]


def find_changed_proxies(facts: Facts, pods: Sequence[Pod]) -> list[Pod]:
    """Return the proxy pods in `pods` that were created with different settings than the spec has now."""
    request = request_proxy_pod(facts.cluster)
    return [pod for pod in pods if not request.is_met_by(facts.live("Pod", pod.name) or {})]


def _is_unreachable(pod: Pod) -> bool:
    """Return whether connections to a pod would hang. Kubernetes lists the pods of a dead node for 40 s or more."""
    if pod.role == UNREACHABLE:
        return not pod.answers  # a new operator does not suspect it yet
    return pod.agent.suspect and not pod.agent.refused


def _find_end(facts: Facts, pod: Pod, heard: int) -> str:
    """Return the reason to delete a proxy pod now; empty if it should stay.

    `heard` is the number of volume members that the operator can reach. A pod is deleted for being unresponsive only if
    they form a write quorum.
    """
    if reason := find_certain_loss(pod, {node.name for node in facts.nodes if not node.ready}, now=facts.now):
        return reason
    if pod.agent.suspect and pod.agent.silent_for > SILENT_S and not pod.is_launching and heard >= facts.write_quorum:
        return f"it has not answered for {SILENT_S:.0f} s"
    status = pod.proxy_status
    if pod.role == DRAINING:
        since = section(facts.live("Pod", pod.name) or {}, "metadata", "annotations").get(ANNOTATION_DRAINING, "")
        drained_s = facts.now - (int(since) if since.isdecimal() else pod.created)
        if status and not status.clients and drained_s >= UNLISTED_S:
            return "its clients have left"
        return f"its clients have had {DRAIN_S / 60:.0f} minutes to leave" if drained_s >= DRAIN_S else ""
    idle = pod.phase == "Pending" or pod.agent.refused or (status and not status.ready and not status.clients)
    differs = find_changed_proxies(facts, [pod]) or find_outdated(facts, [pod])
    return "it does not serve, and a new pod would differ" if idle and differs and _may_replace(facts) else ""


def _is_due(facts: Facts, pod: Pod) -> bool:
    """Return whether a proxy pod should be replaced now. Proxies get a new engine image after the instances."""
    if not _may_replace(facts) or find_opening(facts) is not None or describe_stall(facts):
        return False
    upgraded = describe_upgrade(facts, pod) and not describe_upgrade(facts, *facts.instance_pods)
    return bool(upgraded or find_changed_proxies(facts, [pod]))


def _may_replace(facts: Facts) -> bool:
    return bool(facts.cluster.spec.image) and not find_wrong_fields(facts)
