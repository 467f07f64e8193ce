"""Choose the zones of new instance pods: spread evenly, the writer's zone last."""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.plan.facts import Facts, Node, Pod
from borealis_operator.plan.instances.pod_replacement import PodReplacement
from borealis_operator.plan.storage.hosts import name_hosts
from borealis_operator.plan.storage.zones import STAND_INS, real_zones


def choose_instance_zone(
    volume_zones: Collection[str],
    nodes: Sequence[Node],
    taken: Sequence[str],
    *,
    writer_zone: str,
    full: Collection[str] = (),
) -> str:
    """Choose the zone of a new instance pod: the volume's zone that has the fewest instances.

    `taken` has the zone of each existing instance pod. In a tie, the writer's zone is avoided, and then the name
    decides. Zones in `full`, where scheduling has recently failed or which seem to be down, are chosen only if no other
    zone has a schedulable node. Zones without a schedulable node come last.
    """
    usable = set(real_zones(nodes)) | set(STAND_INS)
    count = Counter(taken)
    return min(sorted(set(volume_zones)), key=lambda z: (z not in usable, z in full, count[z], z == writer_zone, z))


def find_silent_zones(storage_pods: Sequence[Pod]) -> set[str]:
    """Return the zones whose storage nodes are all unreachable, and which are therefore probably down.

    New pods must avoid them explicitly, because Kubernetes keeps scheduling pods onto dead nodes for 45 seconds.
    """
    silent = [p for p in storage_pods if p.agent.status is not None and p.agent.suspect and not p.agent.refused]
    return {p.zone for p in silent} - {p.zone for p in storage_pods if p not in silent}


def divide_hosts(facts: Facts, silent: Collection[str]) -> tuple[tuple[Node, ...], frozenset[str]]:
    """Return the Kubernetes nodes on which a new instance pod may run, and the host names that it must avoid.

    `silent` names the nodes on which pods have become unreachable. They are avoided only if some other node is ready
    and schedulable, because the new pod would otherwise remain Pending.
    """
    others = tuple(node for node in facts.instance_hosts if node.name not in silent)
    if not any(node.ready and node.schedulable for node in others):
        return facts.instance_hosts, frozenset()
    return others, name_hosts(facts, silent)


@dataclass(frozen=True, slots=True, kw_only=True)
class Ground:
    """The zones and Kubernetes nodes available to the instance pods that one pass creates."""

    zones: tuple[str, ...]  # of the volume
    nodes: tuple[Node, ...]  # that admit instances, less those to avoid
    avoid: frozenset[str]  # host names of Kubernetes nodes that do not answer
    full: frozenset[str]
    writer_zone: str
    placed: list[str]  # zones of the instance pods that stay; grows with each new pod

    @classmethod
    def survey(cls, facts: Facts, config: VolumeConfig, plan: PodReplacement, lost: Collection[str]) -> Ground:
        """Find the zones and Kubernetes nodes for new instance pods. `lost` names the pods that this pass deletes."""
        nodes, avoid = divide_hosts(facts, plan.avoid)
        return cls(
            zones=tuple(m.zone for m in config.members),
            nodes=nodes,
            avoid=avoid,
            full=plan.full | find_silent_zones(facts.storage_pods),
            writer_zone=facts.writer.zone if facts.writer else "",
            placed=[p.zone for p in facts.instance_pods if p.name not in lost and not p.terminating],
        )

    def take_zone(self) -> str:
        """Choose the zone of a new instance pod, and remember the choice so that further pods are spread evenly."""
        zone = choose_instance_zone(self.zones, self.nodes, self.placed, writer_zone=self.writer_zone, full=self.full)
        self.placed.append(zone)
        return zone
