"""The Prometheus gauges of each DBCluster, taken from its status and from its last reconcile pass.

The series are generated at each scrape, so they disappear with their cluster, and a condition has a series only for its
current reason. Pods and messages are never labels, so the number of series per cluster is bounded.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, dataclass, field
from typing import Final

from borealis_engine.contract.dbcluster.phases import PAUSE_PHASES, STOP_PHASES, Phase
from borealis_engine.contract.progress import Progress
from borealis_engine.contract.volume import MEMBERS
from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from borealis_operator.api.cluster import ClusterKey
from borealis_operator.api.failover import FailoverReason
from borealis_operator.api.fields import Raw, section
from borealis_operator.plan.cluster.measures import Measures

PREFIX: Final = "borealis_operator_cluster_"
LABELS: Final = ("dbcluster_namespace", "dbcluster")
GAUGES: Final[Mapping[str, str]] = {
    "epoch": "Epoch of the last writer known.",
    "readers_ready": "Readers in service.",
    "readers_wanted": "Desired number of readers.",
    "storage_members": "Storage nodes that keep the log: six, or one in a development cluster.",
    "storage_members_current": "Those of them that hold all that they should; a majority is needed to commit.",
    "storage_replacing": "1 while a storage node is being replaced.",
    "storage_used_ratio": "Fraction of its disk that the fullest storage node has used.",
    "storage_nodes": "Storage nodes of the volume: the six members and any page nodes.",
    "storage_claimed_bytes": "Size of the claims of all storage nodes together.",
    "log_kept_bytes": "Size of one copy of the retained WAL or binlog.",
    "pages_bytes": "Size of one copy of the page images.",
    "blobs_missing": "Parts of page images that storage nodes have yet to fetch from each other.",
    "image_timestamp_seconds": "Time at which the newest page image was made.",
    "backup_lag_seconds": "Age of the latest restorable time of the backup.",
    "reader_lag_seconds": "Age of the oldest durable byte that the slowest reader has not replayed.",
    "cache_size_bytes": "Space for pages on the disk of the instance that has the least.",
    "cache_hit_ratio": "Lowest cache hit ratio of the last five minutes among the instances that evict pages; else 1.",
    "cache_wait_ratio": "Seconds per second that writes wait for disk space, on the instance where they wait longest.",
    "spilled_bytes": "Size of one copy of the pages that instances and materializers have spilled to storage nodes.",
    "declarations_failing": "Databases and DatabaseRoles that are not applied until a user corrects something.",
    "backtracks_failed": "Backtracks that have failed since the last completed one.",
    "snapshots_unusable": "Snapshots that have not been taken yet, or that have lost their data.",
    "global_secondary": "1 while the cluster is a secondary of a global database, 0 while it is the primary.",
    "global_lag_seconds": "Lag of a secondary at its last contact; of a primary, that of its slowest secondary.",
    "failover_seconds": "Seconds without a writer in the last failover or switchover that this operator observed.",
    "certificate_expiry_timestamp_seconds": "Time at which the first of the cluster's certificates expires.",
    "last_pass_timestamp_seconds": "Time at which the last complete reconciliation finished.",
}
WORK_GAUGES: Final[Mapping[str, tuple[str, str]]] = {  # the field of `Progress`, and its meaning
    "work_advancing": ("advancing", "1 if long work has made progress in the last ten minutes, else 0."),
    "work_progress_ratio": ("ratio", "Completed share of the current step of long work."),
    "work_remaining_seconds": ("remaining_s", "Estimated time until the current step of long work ends."),
    "work_elapsed_seconds": ("elapsed_s", "Duration of the current attempt at long work."),
}
# A stopped cluster has no other gauges, so no alert takes its missing pods for a fault
WHILE_STOPPED: Final = (
    "epoch",
    "storage_nodes",
    "storage_claimed_bytes",
    "certificate_expiry_timestamp_seconds",
    "last_pass_timestamp_seconds",
)
Numbers = dict[str, float]


@dataclass(slots=True, kw_only=True)
class _Seen:
    """The metric values last recorded for one cluster."""

    phase: str = ""
    conditions: dict[str, tuple[str, bool]] = field(default_factory=dict)  # type to (reason, whether it holds)
    numbers: Numbers = field(default_factory=dict)  # by name of the gauge; a missing one has no series
    work: tuple[Progress, ...] = ()
    failovers: int = 0  # changes of writer that this operator saw; never falls
    members: frozenset[str] = frozenset()  # identities of the six
    replaced: int = 0  # members whose place a new one took; never falls
    down_since: float | None = None  # when this operator first saw no writer; None while there is one

    @property
    def stopped(self) -> bool:
        """Whether the cluster is stopped or paused, so that no database server is expected to run."""
        return self.conditions.get("Ready", ("", False))[0] in ("Stopped", "Paused")

    @property
    def secondary(self) -> bool:
        """Whether the cluster is meant to have no writer, because another region writes."""
        return bool(self.numbers.get("global_secondary"))

    def set_gauges(self, numbers: Mapping[str, float | None]) -> None:
        """Set the given gauges, and remove the series of those whose value is None."""
        for name, value in numbers.items():
            self.numbers.pop(name, None)
            if value is not None:
                self.numbers[name] = float(value)

    def shows(self, gauge: str) -> bool:
        """Return whether a gauge is exported for this cluster. A stopped cluster exports only a few.

        The storage member gauges are among those while its storage nodes still run for clones or the backup.
        """
        of_running = gauge.startswith("storage_members") and "StorageHealthy" in self.conditions
        return gauge in self.numbers and (not self.stopped or gauge in WHILE_STOPPED or of_running)


class ClusterGauges(Collector):
    """The Prometheus collector for the gauges of all clusters. `clock` returns monotonic seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._seen: dict[ClusterKey, _Seen] = {}

    def read(self, key: ClusterKey, raw: Raw) -> None:
        """Update the gauges of a cluster from its live DBCluster."""
        status = section(raw, "status")
        seen = self._seen.setdefault(key, _Seen())
        before = seen.numbers.get("epoch", 0.0)
        epoch = float(status.get("epoch") or 0)
        was_secondary = seen.secondary
        seen.set_gauges(_measure_regions(status))
        changed = bool(before) and epoch > before and not (was_secondary or seen.secondary)  # a relay has epochs too
        seen.failovers += 1 if changed and seen.phase not in (*STOP_PHASES, *PAUSE_PHASES) else 0
        seen.phase = str(status.get("status") or Phase.CREATING)
        seen.conditions = {
            str(c["type"]): (str(c.get("reason", "")), c["status"] == "True") for c in status.get("conditions") or ()
        }
        seen.numbers |= {"epoch": epoch, "readers_ready": float(status.get("readers") or 0)}
        current, _, count = str(status.get("storage") or f"0/{MEMBERS}").partition("/")
        seen.numbers["storage_members_current"] = float(current)
        seen.numbers["storage_members"] = float(count or MEMBERS)
        seen.numbers["storage_replacing"] = float("StorageReplacement" in seen.conditions)
        nodes = (status.get("storageNodes") or ())[: int(count or MEMBERS)]  # one that joins comes after the members
        members = frozenset(str(node.get("id")) for node in nodes)
        seen.replaced += len(seen.members - members) if seen.members and members else 0
        seen.members = members or seen.members
        if changed:
            seen.numbers |= _time_switchover(section(status, "lastFailover"), epoch)
        self._time_failover(seen, began=bool(before))

    def count(self, key: ClusterKey, measures: Measures, *, expiry: float | None, now: float) -> None:
        """Update the gauges of a cluster from a complete reconcile pass.

        `expiry` is when the first of the cluster's certificates expires. It and `now` are in seconds since 1970.
        """
        if seen := self._seen.get(key):
            numbers = {
                **asdict(measures),
                "certificate_expiry_timestamp_seconds": expiry,
                "last_pass_timestamp_seconds": now,
            }
            del numbers["work"]
            seen.work = measures.work
            seen.set_gauges(numbers)

    def forget(self, key: ClusterKey) -> None:
        """Drop the series of a cluster that is gone."""
        self._seen.pop(key, None)

    def collect(self) -> Iterator[Metric]:
        """Yield the metric families of all clusters, including empty families that have no series yet."""
        yield from self._states()
        yield from self._describe_work()
        counted: dict[str, tuple[str, Callable[[_Seen], int]]] = {
            "failovers": ("Failovers and switchovers that this operator has observed.", lambda seen: seen.failovers),
            "storage_replacements": ("Storage nodes that were replaced.", lambda seen: seen.replaced),
        }
        for name, (text, count) in counted.items():
            counter = CounterMetricFamily(PREFIX + name, text, labels=LABELS)
            for key, seen in self._seen.items():
                counter.add_metric(_of(key), count(seen))
            yield counter
        for name, text in GAUGES.items():
            family = GaugeMetricFamily(PREFIX + name, text, labels=LABELS)
            for key, seen in self._seen.items():
                if seen.shows(name):
                    family.add_metric(_of(key), seen.numbers[name])
            yield family

    def _describe_work(self) -> Iterator[Metric]:
        for name, (attribute, text) in WORK_GAUGES.items():
            family = GaugeMetricFamily(PREFIX + name, text, labels=[*LABELS, "work"])
            for key, seen in self._seen.items():
                for progress in seen.work:
                    if (value := getattr(progress, attribute)) is not None:
                        family.add_metric([*_of(key), progress.work], float(value))
            yield family

    def _states(self) -> Iterator[Metric]:
        phases = GaugeMetricFamily(
            f"{PREFIX}phase", "1 for the phase that the cluster is in.", labels=[*LABELS, "phase"]
        )
        text = "1 if the condition is True, else 0, labelled with its current reason."
        conditions = GaugeMetricFamily(f"{PREFIX}condition", text, labels=[*LABELS, "condition", "reason"])
        for key, seen in self._seen.items():
            for phase in Phase:
                phases.add_metric([*_of(key), phase], float(phase == seen.phase))
            for kind, (reason, holds) in seen.conditions.items():
                conditions.add_metric([*_of(key), kind, reason], float(holds))
        yield phases
        yield conditions

    def _time_failover(self, seen: _Seen, *, began: bool) -> None:
        """Measure a failover's duration, from the first status without a writer to the next status with a writer.

        A failover that was already in progress when this operator started is not measured. Neither is the time without
        a writer while a cluster is being created (`began` is False), is stopped, or is a secondary region.
        """
        _, writes = seen.conditions.get("WriterAvailable", ("", False))
        if seen.phase in (*STOP_PHASES, *PAUSE_PHASES) or seen.secondary:
            seen.down_since = None
        elif not writes:
            seen.down_since = self._clock() if began and seen.down_since is None else seen.down_since
        elif seen.down_since is not None:
            seen.numbers["failover_seconds"] = self._clock() - seen.down_since
            seen.down_since = None


def _measure_regions(status: Raw) -> dict[str, float | None]:
    role = section(status, "global").get("role")
    replication = section(status, "replication")
    lagging = [replication] if role == "secondary" else replication.get("peers") or ()
    lags = [each["lagSeconds"] for each in lagging if role and "lagSeconds" in each]
    return {"global_secondary": role == "secondary" if role else None, "global_lag_seconds": max(lags, default=None)}


def _time_switchover(record: Raw, epoch: float) -> Numbers:
    """Return the duration gauge of the switchover that began `epoch`, from `record`, the `status.lastFailover`.

    A failover is timed by how long the status shows no writer, but during a switchover it always shows one.
    """
    planned = record.get("reason") != FailoverReason.WRITER_LOST and record.get("newEpoch") == epoch
    total = section(record, "seconds").get("total")
    return {"failover_seconds": float(total)} if planned and total is not None else {}


def _of(key: ClusterKey) -> list[str]:
    return [key.namespace, key.name]
