"""Queries Prometheus for a cluster's main metrics, for periods longer than the built-in performance history."""

import json
import math
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Final

import urllib3
from borealis_engine.contract.insights import Figure

from borealis_manage.errors import Unreachable
from borealis_manage.kube.client import TIMEOUT_S, Object

type Points = Mapping[float, float]  # values by the seconds since 1970
COUNT, SUM = (f"borealis_instance_commit_seconds_{part}" for part in ("count", "sum"))
LAG = "borealis_instance_lag_seconds"
CONNECTIONS = "borealis_instance_connections"
USED = "borealis_storage_used_bytes"
_QUERIES: Final = {  # `@` stands for the cluster's labels, and `~` for the span of a rate
    Figure.GROUP_COMMITS: f"sum(rate({COUNT}@~))",
    Figure.COMMIT_LATENCY: f"sum(rate({SUM}@~)) / sum(rate({COUNT}@~))",
    Figure.LAG: f"max({LAG}@)",
    Figure.CONNECTIONS: f"sum({CONNECTIONS}@)",
    Figure.STORAGE: f"max({USED}@)",
    Figure.LOAD: "sum by (wait) (borealis_instance_load_by_wait@)",
}
STEPS: Final = 60  # of a range in Prometheus


def query_series(url: str, cluster: Object, since: float, until: float) -> dict[Figure, dict[str, Points]]:
    """Query Prometheus for each metric in a time range, with the load by wait event. Raise Unreachable on failure."""
    own = cluster["metadata"]
    step = (until - since) / STEPS
    labels = f"{{dbcluster={json.dumps(own['name'])},dbcluster_namespace={json.dumps(own['namespace'])}}}"

    def query(text: str) -> dict[str, Points]:
        spelled = text.replace("~", f"[{max(120, round(step))}s]").replace("@", labels)
        fields = {"query": spelled, "start": str(since), "end": str(until), "step": str(step)}
        try:
            reply = urllib3.request("GET", f"{url}/api/v1/query_range", fields=fields, timeout=TIMEOUT_S, retries=False)
            return {
                each["metric"].get("wait", ""): {at: float(it) for at, it in each["values"] if math.isfinite(float(it))}
                for each in reply.json()["data"]["result"]
            }
        except (urllib3.exceptions.HTTPError, ValueError, KeyError, TypeError) as error:
            problem = f"Prometheus does not answer a query ({type(error).__name__})"
            raise Unreachable(problem, remedy="check the console's URL of Prometheus") from error

    with ThreadPoolExecutor(len(_QUERIES)) as pool:
        return dict(zip(_QUERIES, pool.map(query, _QUERIES.values()), strict=True))
