"""Reads the metrics of the operator, an instance, a storage node, a proxy and a gateway from their registries."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.proxy import ProxyStatus
from borealis_engine.contract.regions import GatewayStatus, GlobalConfig, PeerStatus
from borealis_engine.contract.status import InstanceStatus, Role, StorageState, StorageStatus
from borealis_engine.engines.postgres.proxy.metrics import make_proxy_registry
from borealis_engine.engines.postgres.proxy.pgbouncer import PoolUsage
from borealis_engine.instance.agent.monitoring.counters import Counters
from borealis_engine.instance.agent.monitoring.metrics import make_registry
from borealis_engine.offsite.regions.metrics import make_gateway_registry
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_operator.observe import peer_identity
from borealis_operator.reconcile import metrics
from prometheus_client import REGISTRY
from prometheus_client.metrics_core import Metric

NAME: Final = re.compile(r"\bborealis_(?:operator|instance|storage|proxy|global)_\w+")


@dataclass(frozen=True, slots=True, kw_only=True)
class Known:
    """A metric as its registry describes it."""

    type: str
    help: str
    labels: frozenset[str]
    values: Mapping[str, tuple[str, ...]]  # of each label whose series exist from the start


def read_metrics() -> Mapping[str, Known]:
    """Return every metric of Borealis by name; a counter's name is that of its samples."""
    metrics.ACTIONS.labels("Create")
    peer_identity.DISBELIEVED.labels(peer_identity.IDENTITY)
    status = InstanceStatus(name="i", role=Role.READER, lag_seconds=0.0)
    storage = StorageMetrics()
    storage.watch(lambda: StorageStatus(name="s", member="m", state=StorageState.CURRENT), lambda: 0.0)
    families = [*REGISTRY.collect(), *make_registry(lambda: status, Counters()).collect(), *storage.registry.collect()]
    families += make_proxy_registry(lambda: (ProxyStatus(name="p"), PoolUsage(), 0.0)).collect()
    place = GlobalConfig(region="r")
    seen = GatewayStatus(peers=(PeerStatus(name="p", lag_s=0.0, lag_bytes=0),))
    families += make_gateway_registry(lambda: (place, seen, 0, 0)).collect()
    return {_name(family): _describe(family) for family in families if NAME.match(family.name)}


def _name(family: Metric) -> str:
    return f"{family.name}_total" if family.type == "counter" else family.name


def _describe(family: Metric) -> Known:
    sampled = {label for sample in family.samples for label in sample.labels} - {"le"}
    # The operator's registry is global, and gains series for clusters and actions while it runs
    fixed = set() if family.name.startswith(("borealis_operator_cluster", "borealis_operator_actions")) else sampled
    fixed = fixed - {"region"}  # users name them
    values = {label: tuple(dict.fromkeys(sample.labels[label] for sample in family.samples)) for label in fixed}
    labels = frozenset(sampled | set(getattr(family, "_labelnames", ())))
    return Known(type=family.type, help=family.documentation, labels=labels, values=values)
