"""Keep all instances and materializers of a cluster on one CPU architecture.

Pages are not portable: up to PostgreSQL 17, an index of pg_trgm that was written on amd64 gives wrong results on arm64.
Storage nodes do not interpret pages, and run anywhere.

See docs/design/operator-pods.md#cpu-architecture.
"""

from collections import Counter

from borealis_operator.api.names import LABEL_ARCHITECTURE
from borealis_operator.plan.facts import Facts, Pod


def choose_architecture(facts: Facts) -> str:
    """Return the architecture of new instances and materializers; empty while no Kubernetes node can take them.

    In order of precedence: the user's nodeSelector, the architecture that wrote the pages, and that of most nodes.
    """
    spec = facts.cluster.spec
    known = (
        spec.instance_placement.node_selector.get(LABEL_ARCHITECTURE),
        _recorded(facts),
        find_architecture(facts, facts.leader),
        spec.origin.architecture if spec.origin else "",
    )
    return next(filter(None, known), "") or _choose_first(facts)


def render_architecture(facts: Facts) -> str | None:
    """Return `status.architecture`, the CPU architecture on which the database's pages are written.

    It changes only once the volume's leader, normally the writer, runs on the newly chosen architecture. It is None
    until a leader has first done so.
    """
    chosen = choose_architecture(facts)
    return (chosen if chosen == find_architecture(facts, facts.leader) else _recorded(facts)) or None


def find_strays(facts: Facts) -> frozenset[str]:
    """Return the names of the instance pods that run on another architecture than the chosen one."""
    chosen = choose_architecture(facts)
    return frozenset(p.name for p in facts.instance_pods if chosen and find_architecture(facts, p) not in ("", chosen))


def describe_mismatch(facts: Facts) -> str:
    """Return an error message if no eligible Kubernetes node has the cluster's CPU architecture; otherwise empty."""
    chosen = choose_architecture(facts)
    offered = {node.labels.get(LABEL_ARCHITECTURE, chosen) for node in facts.instance_hosts}
    if not offered or chosen in offered:
        return ""
    return (
        f"the cluster runs on {chosen}, and no node for instances does; add one, or move the cluster with "
        f"{LABEL_ARCHITECTURE}: {min(offered)} in spec.instance.nodeSelector"
    )


def find_architecture(facts: Facts, pod: Pod | None) -> str:
    """Return the architecture of a pod's Kubernetes node; empty if it has none."""
    return next((node.labels.get(LABEL_ARCHITECTURE, "") for node in facts.nodes if pod and node.name == pod.node), "")


def _recorded(facts: Facts) -> str:
    return facts.cluster.status.architecture


def _choose_first(facts: Facts) -> str:
    """Choose a cluster's initial CPU architecture: the one with most of its instances, then most eligible nodes."""
    nodes = Counter(filter(None, (node.labels.get(LABEL_ARCHITECTURE) for node in facts.instance_hosts)))
    pods = Counter(find_architecture(facts, pod) for pod in facts.instance_pods)
    return min(nodes, key=lambda name: (-pods[name], -nodes[name], name), default="")
