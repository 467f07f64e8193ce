"""The metrics of a proxy pod."""

from collections.abc import Callable, Iterator

from prometheus_client import CollectorRegistry
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from borealis_engine.contract.proxy import ProxyStatus
from borealis_engine.engines.postgres.proxy.pgbouncer import PoolUsage


class _ProxyCollector(Collector):
    def __init__(self, read: Callable[[], tuple[ProxyStatus, PoolUsage, float]]) -> None:
        self._read = read

    def collect(self) -> Iterator[Metric]:
        status, usage, held_s = self._read()
        gauges = (
            ("clients", "Clients that are connected to this pod of the proxy.", usage.clients),
            ("waiting_clients", "Clients that wait for a connection to the writer.", usage.waiting),
            ("busy_connections", "Connections to the writer that are in a transaction.", usage.busy),
            ("idle_connections", "Connections to the writer that no client uses.", usage.idle),
            ("epoch", "Epoch of the writer to which this pod leads.", status.epoch),
        )
        for name, meaning, value in gauges:
            yield GaugeMetricFamily(f"borealis_proxy_{name}", meaning, value=value)
        meaning = "Time for which clients were held back, in switchovers and without a writer."
        yield CounterMetricFamily("borealis_proxy_paused_seconds", meaning, value=held_s)


def make_proxy_registry(read: Callable[[], tuple[ProxyStatus, PoolUsage, float]]) -> CollectorRegistry:
    """Return the Prometheus registry with a proxy pod's metrics.

    `read` returns the proxy's status, its connection counts, and the seconds for which it has made clients wait.
    """
    registry = CollectorRegistry()
    registry.register(_ProxyCollector(read))
    return registry
