"""What the proxy costs. The same clients take turns at one of its pods and at the writer of one cluster."""

from dataclasses import replace

from benchmarks.cluster import Cluster
from benchmarks.pgbench import PgBench
from benchmarks.rounds import Say, compare
from benchmarks.security import CLIENTS


def measure(cluster: Cluster, bench: PgBench, *, pairs: int, seconds: float, say: Say) -> dict[str, float]:
    """Return the ratio of the rates, with the proxy on meanwhile. Both ways have TLS, as it has to the writer."""

    def is_ready() -> bool:
        return any((c["type"], c["reason"]) == ("ProxyReady", "Ready") for c in cluster.status()["conditions"])

    def take_turn(proxied: bool) -> float:
        return bench.measure(through if proxied else direct, clients=CLIENTS, seconds=seconds).tps

    cluster.change({"proxy": {"enabled": True}})
    cluster.until(is_ready, "the proxy is not ready")
    direct = replace(cluster.database, sslmode="require")
    through = replace(cluster.instance(cluster.status()["proxies"][0]), sslmode="require")
    take_turn(True)  # warms the caches and fills the pool
    found = compare("proxy.tps_ratio", (True, False), take_turn, pairs, say)
    cluster.change({"proxy": None})
    cluster.until(lambda: not cluster.status().get("proxies") and not cluster.has_ending_pods(), "the proxy stays")
    return found
