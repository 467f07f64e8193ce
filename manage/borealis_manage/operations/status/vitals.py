"""A cluster's commits, latency, lag, connections and storage: now from its pods, and earlier from Prometheus."""

import json
import math
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from typing import Final, TypeAlias

import urllib3

from borealis_manage.errors import CommandError, RequestFailed, Unreachable
from borealis_manage.kube.client import TIMEOUT_S, ApiClient, Object
from borealis_manage.operations import pods
from borealis_manage.operations.status.observation import AT_ONCE

Points: TypeAlias = Sequence[tuple[float, float]]  # seconds since 1970, and the value
COUNT, SUM = (f"borealis_instance_commit_seconds_{part}" for part in ("count", "sum"))
LAG, CONNECTIONS, USED = "borealis_instance_lag_seconds", "borealis_instance_connections", "borealis_storage_used_bytes"
_QUERIES: Final = {  # `@` stands for the cluster's labels, and `~` for the span of a rate
    "commits": f"sum(rate({COUNT}@~))",
    "latency": f"sum(rate({SUM}@~)) / sum(rate({COUNT}@~))",
    "lag": f"max({LAG}@)",
    "connections": f"sum({CONNECTIONS}@)",
    "storage": f"max({USED}@)",
    "load": "sum by (wait) (borealis_instance_load_by_wait@)",
}
STEPS: Final = 60  # of a range in Prometheus


@dataclass(frozen=True, slots=True, kw_only=True)
class Vitals:
    """What the pods have answered at one time."""

    time: float
    metrics: Mapping[str, Mapping[str, float]]  # by name and pod, added up over the labels


def read_vitals(client: ApiClient, cluster: Object) -> Vitals | None:
    """Return None if no pod answers. Raise RequestFailed without the privilege to get pods/proxy."""
    asked = [
        pod for pod in pods.list_pods(client, cluster) if pods.label(pod, pods.COMPONENT) in ("instance", "storage")
    ]
    metrics = defaultdict[str, dict[str, float]](dict)
    with ThreadPoolExecutor(AT_ONCE) as pool:
        for pod, lines in zip(asked, pool.map(partial(_read_lines, client), asked), strict=True):
            for line in lines:
                if (name := line.partition(" ")[0].partition("{")[0]) in (COUNT, SUM, LAG, CONNECTIONS, USED):
                    values, own = metrics[name], pod["metadata"]["name"]
                    values[own] = values.get(own, 0.0) + float(line.rpartition(" ")[2])
    return Vitals(time=time.time(), metrics=dict(metrics)) if metrics else None


def _read_lines(client: ApiClient, pod: Object) -> list[str]:
    try:
        return pods.read_metrics(client, pod)
    except CommandError as error:
        if isinstance(error, RequestFailed) and error.status in (401, 403):
            raise
        return []  # the overview says which pods are unreachable


def derive_series(samples: Sequence[Vitals]) -> dict[str, Points]:
    """Return the series that `query_series` would, without the load."""
    rates = [(b.time, _rise(a, b, COUNT), _rise(a, b, SUM), b.time - a.time) for a, b in pairwise(samples)]

    def list_values(name: str) -> Iterator[tuple[float, Sequence[float]]]:
        return ((each.time, list(each.metrics[name].values())) for each in samples if each.metrics.get(name))

    return {
        "commits": [(at, count / seconds) for at, count, _, seconds in rates],
        "latency": [(at, total / count) for at, count, total, _ in rates if count],
        "lag": [(at, max(values)) for at, values in list_values(LAG)],
        "connections": [(at, sum(values)) for at, values in list_values(CONNECTIONS)],
        "storage": [(at, max(values)) for at, values in list_values(USED)],
    }


def _rise(before: Vitals, after: Vitals, name: str) -> float:
    """A counter begins again with its process, so a fall counts as nothing."""
    old = before.metrics.get(name, {})
    return sum(max(0.0, value - old.get(pod, value)) for pod, value in after.metrics.get(name, {}).items())


def query_series(url: str, cluster: Object, since: float, until: float) -> dict[str, dict[str, Points]]:
    """Return each series of a range from Prometheus; the load has one for each wait. Raise Unreachable."""
    own, step = cluster["metadata"], (until - since) / STEPS
    labels = f"{{dbcluster={json.dumps(own['name'])},dbcluster_namespace={json.dumps(own['namespace'])}}}"

    def query(text: str) -> dict[str, Points]:
        spelled = text.replace("~", f"[{max(120, round(step))}s]").replace("@", labels)
        fields = {"query": spelled, "start": str(since), "end": str(until), "step": str(step)}
        try:
            reply = urllib3.request("GET", f"{url}/api/v1/query_range", fields=fields, timeout=TIMEOUT_S, retries=False)
            return {
                each["metric"].get("wait", ""): [
                    (at, float(it)) for at, it in each["values"] if math.isfinite(float(it))
                ]
                for each in reply.json()["data"]["result"]
            }
        except (urllib3.exceptions.HTTPError, ValueError, KeyError, TypeError) as error:
            problem = f"Prometheus does not answer a query ({type(error).__name__})"
            raise Unreachable(problem, remedy="check the console's URL of Prometheus") from error

    with ThreadPoolExecutor(len(_QUERIES)) as pool:
        return dict(zip(_QUERIES, pool.map(query, _QUERIES.values()), strict=True))
