"""Choose the zones of a volume: two storage nodes in each of three.

Unless the user names the zones, the operator takes those with the most Kubernetes nodes that can host a storage pod and
its disk. With fewer than three zones, stand-ins are used instead: placeholder names with no Kubernetes zone behind
them, whose pods are only spread over nodes. The zones are chosen once, and stored in the volume configuration.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Final

from borealis_engine.contract.volume import MEMBERS, VolumeConfig

from borealis_operator.api.cluster import PROFILE
from borealis_operator.api.pods.placement import ZONES, ZONES_FIELD
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Node

STAND_INS: Final = ("stand-in-1", "stand-in-2", "stand-in-3")


def real_zones(nodes: Sequence[Node]) -> tuple[str, ...]:
    """Return the zones that have a ready, schedulable node, those with the most nodes first."""
    count = Counter(n.zone for n in nodes if n.zone and n.ready and n.schedulable)
    return tuple(sorted(count, key=lambda zone: (-count[zone], zone)))


def find_candidates(facts: Facts) -> tuple[Node, ...]:
    """Return the Kubernetes nodes from whose zones the three zones of a new volume are chosen.

    These are the nodes that can run storage pods. If there are none yet, an autoscaler may add them later, so the other
    nodes are used to learn which zones exist. The result is empty if the StorageClass picks each disk's zone before
    scheduling, because a pod that is bound to a different zone would never start.
    """
    storage_class = facts.storage_class
    if storage_class and storage_class.immediate and storage_class.zonal:
        return ()
    return facts.storage_hosts or tuple(n for n in facts.nodes if not storage_class or storage_class.reaches(n.labels))


def choose_volume_zones(nodes: Sequence[Node], named: Sequence[str] = ()) -> tuple[str, ...]:
    """Choose a zone for each of the six members, two in each of three zones.

    The zones are those that the user has `named`, or else three zones of `nodes`. If there are fewer than three,
    placeholder names are used.
    """
    zones = named or real_zones(nodes)[:ZONES]
    chosen = sorted(zones if len(zones) == ZONES else STAND_INS)
    return tuple(chosen[index % ZONES] for index in range(MEMBERS))


def choose_next_zone(facts: Facts, config: VolumeConfig) -> str:
    """Choose the zone of the next member of a volume that grows to six; empty if too few zones have nodes."""
    used = [member.zone for member in config.members]
    if len(used) >= ZONES:
        return used[len(used) - ZONES]
    offered = facts.cluster.spec.availability_zones or real_zones(find_candidates(facts))
    free = [zone for zone in (STAND_INS if is_stand_in(used[0]) else offered) if zone not in used]
    return free[0] if len(used) + len(free) >= ZONES else ""


def is_stand_in(zone: str) -> bool:
    """Return whether `zone` is a placeholder name rather than a real Kubernetes zone."""
    return zone in STAND_INS


def zones_condition(facts: Facts) -> Condition:
    """Return the ThreeZones condition: whether the volume is spread over three real zones."""
    if facts.member_count < MEMBERS:
        return condition("ThreeZones", False, "Development", _describe_development(facts))
    if facts.volume:
        zones = sorted({m.zone for m in facts.volume.config.members})
    else:
        zones = sorted(set(choose_volume_zones(find_candidates(facts), facts.cluster.spec.availability_zones)))
    if len(zones) == ZONES and not any(is_stand_in(z) for z in zones):
        return condition("ThreeZones", True, "Placed", f"two storage nodes in each of {', '.join(zones)}")
    effect = "so Kubernetes nodes stand in for zones and the loss of a zone may stop writes"
    storage_class = facts.storage_class
    if storage_class and storage_class.immediate and storage_class.zonal:
        message = (
            f"StorageClass {storage_class.name} makes each disk in a zone of its own choice, {effect}; create a new "
            "cluster whose spec.storage.className has volumeBindingMode: WaitForFirstConsumer"
        )
    else:
        message = (
            f"fewer than {ZONES} zones had nodes for storage pods when the cluster was made, {effect}; have such nodes "
            "in three zones, by the label topology.kubernetes.io/zone "
            f"(now: {', '.join(real_zones(facts.storage_hosts)) or 'none'}), and create a new cluster; "
            + (_describe_excluded(facts) or f"where nodes come on demand, name the zones in {ZONES_FIELD}")
        )
    return condition("ThreeZones", False, "StandIns", message)


def _describe_development(facts: Facts) -> str:
    if not facts.cluster.spec.storage.development:
        return f"the volume has {facts.member_count} of {MEMBERS} copies so far; see condition StorageReplacement"
    return (
        "this development cluster has one copy of its data, which is lost if that disk is lost; "
        f"set {PROFILE} to production for six copies"
    )


def describe_misplacement(facts: Facts, pod: str) -> str:
    """Return the remedy for an unschedulable storage pod; empty unless its zone or StorageClass is the cause."""
    config = facts.volume.config if facts.volume else None
    zone = next((node.zone for node in (config.storage_nodes if config else ()) if node.name == pod), None)
    if zone is None:
        return ""
    nodes = [node for node in facts.nodes if is_stand_in(zone) or node.zone == zone]
    storage_class = facts.storage_class
    claim = facts.claim(pod)
    if nodes and not any(node in facts.storage_hosts for node in nodes):
        return _explain_exclusion(facts, nodes[0])
    if not nodes and not facts.sealed and not facts.nodes_error:
        return f"add a Kubernetes node to zone {zone}, or recreate the DBCluster with other {ZONES_FIELD}"
    unused = not facts.sealed or (config is not None and config.joining and config.joining.member.name == pod)
    if unused and storage_class and storage_class.immediate and claim and claim.phase == "Bound":
        return (
            f"add capacity in zone {zone}; or, if the disk lies in another zone: StorageClass {storage_class.name} "
            "made it without regard to the pod; make the DBCluster with one that has "
            "volumeBindingMode: WaitForFirstConsumer"
        )
    return ""


def _describe_excluded(facts: Facts) -> str:
    """Describe a zone in which no node admits storage pods, with the remedy; empty if there is none."""
    admitted = {node.zone for node in facts.storage_hosts}
    node = next((node for node in facts.nodes if node.zone and node.zone not in admitted), None)
    return f"for zone {node.zone}, {_explain_exclusion(facts, node)}" if node else ""


def _explain_exclusion(facts: Facts, node: Node) -> str:
    """Describe the change that would let storage pods run on this Kubernetes node."""
    storage_class = facts.storage_class
    if storage_class and not storage_class.reaches(node.labels):
        return f"use a StorageClass whose allowedTopologies include node {node.name}, unlike {storage_class.name}"
    if not facts.cluster.spec.storage_placement.admits(node.labels, (), name=node.name):
        return f"let spec.storage.nodeSelector and spec.storage.affinity match a node such as {node.name}"
    keys = ", ".join(str(taint.get("key")) for taint in node.taints)
    return f"add a node without taints, or tolerate those of {node.name} ({keys}) in spec.storage.tolerations"
