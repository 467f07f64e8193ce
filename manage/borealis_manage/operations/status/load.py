"""Reads the database load (average active sessions) from a cluster's instances, and sums it.

For an instance that reports no load data, the result gives the reason.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from enum import StrEnum
from functools import partial
from itertools import zip_longest
from typing import Any, Final

from borealis_engine.contract.load import RECENT_STEPS, STEP_S, Load, LoadReport, rank
from borealis_engine.contract.names import LOAD

from borealis_manage.errors import CommandError, NotInstalled, RequestFailed
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, pods
from borealis_manage.operations.pods import list_instance_pods, name_instance
from borealis_manage.operations.status.observation import MAX_CONCURRENT

NO_SUCH_PATH: Final = "404: Not Found"  # an agent's answer; the API server's for a pod that is gone names the pod


class Sampling(StrEnum):
    """Whether an instance reports the session samples from which database load is computed, and if not, why."""

    ON = "sampling"
    STARTING = "no-samples"
    OFF = "off"
    OLDER = "older-release"
    SILENT = "not-responding"


REASONS: Final = {
    Sampling.STARTING: "has no sample of the last minute: it starts, or its server does not answer",
    Sampling.OFF: "does not sample its sessions: spec.enablePerformanceInsights is false",
    Sampling.OLDER: "runs an older release, which does not sample its sessions: it needs a newer engine image",
    Sampling.SILENT: f"does not answer: see `borealis status`. If it is healthy, {pods.FIREWALL}",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceLoad:
    """The load report of one instance, and its sampling state."""

    name: str
    role: str
    sampling: Sampling
    report: LoadReport

    def to_object(self) -> dict[str, Any]:
        """Return the instance's entry in the JSON output of `borealis top`."""
        recent = self.report.recent
        reason = REASONS.get(self.sampling)
        message = f"{self.name} {reason}" if reason else ""
        load = recent.total if recent else None
        return {"name": self.name, "role": self.role, "state": self.sampling.value, "load": load, "message": message}


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterLoad:
    """The load of some or all instances of a DBCluster."""

    name: str
    namespace: str
    instances: Sequence[InstanceLoad]

    @property
    def recent(self) -> Load | None:
        """The total database load of all instances in the last minute; None if no instance has taken a sample."""
        loads = [each.report.recent for each in self.instances if each.report.recent]
        if not loads:
            return None
        return Load(
            total=round(sum(each.total for each in loads), 3),
            waits=_add(each.waits for each in loads),
            statements=_add(each.statements for each in loads),
            users=_add(each.users for each in loads),
            databases=_add(each.databases for each in loads),
        )

    @property
    def history(self) -> list[dict[str, float] | None]:
        """The total load of all instances by wait event, for each time step, oldest first.

        The instances' series are aligned by their latest step rather than by their clocks.
        """
        steps = zip_longest(*(reversed(each.report.history) for each in self.instances))
        known = [[waits for waits in step if waits is not None] for step in steps]
        return [_add(step) if step else None for step in reversed(known)]

    def to_object(self) -> dict[str, Any]:
        """Return the JSON of `borealis top`. Rankings are lists, because JSON's objects have no order."""
        recent = self.recent
        rankings = {kind: parts for kind, parts in asdict(recent or Load()).items() if kind != "total"}
        return {
            "name": self.name,
            "namespace": self.namespace,
            "seconds": STEP_S * RECENT_STEPS,
            "load": recent.total if recent else None,
            **{kind: [{"name": name, "load": parts[name]} for name in parts] for kind, parts in rankings.items()},
            "instances": [each.to_object() for each in self.instances],
            "history": {"stepSeconds": STEP_S, "waits": self.history},
        }


def read_load(client: ApiClient, name: str, instance: str = "") -> ClusterLoad:
    """Read the load of all instances of a DBCluster, or of those whose name or role is `instance`.

    Raise NotFound if none matches, RequestFailed without permission to get pods/proxy, and CommandError if the cluster
    is stopped.
    """
    cluster = clusters.select_cluster(client, client.namespace, name)
    clusters.require_running(cluster)
    own = cluster["metadata"]
    chosen = list_instance_pods(client, cluster, instance)
    with ThreadPoolExecutor(MAX_CONCURRENT) as pool:
        instances = list(pool.map(partial(_read_instance, client), chosen))
    return ClusterLoad(name=own["name"], namespace=own["namespace"], instances=instances)


def _read_instance(client: ApiClient, pod: Object) -> InstanceLoad:
    report = LoadReport()
    try:
        report = LoadReport.from_json("".join(pods.read_probe(client, pod, LOAD)))
        if not report.enabled:
            sampling = Sampling.OFF
        elif report.recent:
            sampling = Sampling.ON
        else:
            sampling = Sampling.STARTING
    except RequestFailed as error:
        if error.status in (401, 403):
            raise
        sampling = Sampling.OLDER if NO_SUCH_PATH in str(error) else Sampling.SILENT
    except CommandError:  # the API server waits longer than this client for a pod whose node is down
        sampling = Sampling.SILENT
    except (TypeError, ValueError) as error:
        raise NotInstalled(
            f"cannot read the answer of {name_instance(pod)} ({error})", remedy="install a newer command"
        ) from error
    return InstanceLoad(name=name_instance(pod), role=pods.label(pod, pods.ROLE), sampling=sampling, report=report)


def _add(rankings: Iterable[Mapping[str, float]]) -> dict[str, float]:
    total = defaultdict[str, float](float)
    for ranking in rankings:
        for name, part in ranking.items():
            total[name] += part
    return {name: round(part, 3) for name, part in rank(total).items()}
