"""The status and counters of an instance as Prometheus metrics, rendered when they are scraped.

Invariant: names are stable, and each label has a fixed set of values. The exceptions are the load metrics, whose labels
name the busiest items, and those of slots, databases, sequences and queries. Their cardinality is bounded.
"""

import time
from collections.abc import Callable, Iterator, Sequence

from prometheus_client import CollectorRegistry
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector

from borealis_engine.contract.consumers import SlotStatus
from borealis_engine.contract.load import TOP, Load
from borealis_engine.contract.logins import IdentityKind
from borealis_engine.contract.status import CacheStatus, InstanceStatus, Role
from borealis_engine.instance.agent.monitoring.counters import Counters, ImageCounters
from borealis_engine.instance.agent.monitoring.statistics.metrics import render_statistics
from borealis_engine.instance.logins.attempts import LoginCounters, Refusal
from borealis_engine.instance.sql_engine.values import SessionState
from borealis_engine.service.accept_limiter import Drop
from borealis_engine.volume.client.errors import Cause
from borealis_engine.volume.client.log.latency import BOUNDS_S, Latency
from borealis_engine.volume.core.leading.fault_detection import MemberHealth

GAUGES = {
    "epoch": "Epoch owned or followed. For PostgreSQL it is the timeline.",
    "receive_lsn": "Position up to which the transaction log has been received, in bytes.",
    "replay_lsn": "Position up to which the transaction log has been replayed, in bytes.",
    "durable_lsn": "Durable LSN as known here, in bytes. Everything below it is on four of the six storage nodes.",
    "attached_lsn": "Position at which the server started replay, in bytes. It is that of its page image.",
    "missing_pages": "Pages that have not been fetched to the disk yet. The server waits for one when it reads it.",
    "image_lsn": (
        "Replay start position of the newest complete page image, in bytes; 0 while unknown, and on a reader."
    ),
    "lag_seconds": (
        "Replica lag: the age of the oldest durable byte that is not replayed; absent while unknown, and on a writer."
    ),
    "ready": "1 if the instance serves clients in its role.",
    "tls": "1 if clients can connect by TLS.",
}


class InstanceCollector(Collector):
    """Reads the instance's status and counters at each scrape."""

    def __init__(
        self,
        status: Callable[[], InstanceStatus],
        counters: Counters,
        member_health: Callable[[], Sequence[MemberHealth]],
    ) -> None:
        self._status = status
        self._counters = counters
        self._member_health = member_health

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics of the instance."""
        yield from _of_status(self._status())
        yield from _of_counters(self._counters)
        yield from _of_load(self._counters.load.publish(time.monotonic()))
        yield from _of_members(self._member_health())
        yield from render_statistics(self._counters.statistics)


def make_registry(
    status: Callable[[], InstanceStatus],
    counters: Counters,
    member_health: Callable[[], Sequence[MemberHealth]] = tuple,
) -> CollectorRegistry:
    """Return a new registry with the metrics of an instance."""
    registry = CollectorRegistry()
    registry.register(InstanceCollector(status, counters, member_health))
    return registry


def _of_status(status: InstanceStatus) -> Iterator[Metric]:
    for name, text in GAUGES.items():
        value = getattr(status, name)
        yield _gauge(name, text, None if value is None else float(value))
    yield _gauge("refused_parameters", "Parameters that the server rejects.", len(status.refused))
    yield _gauge("pending_restart", "Parameters that wait for a restart of the server.", len(status.pending_restart))
    yield _gauge("replay_stopped", "1 if replay has stopped at a transaction that fails.", bool(status.replay_error))
    yield _gauge("differing_tables", "Tables whose rows differ from the writer's, up to 20.", len(status.differing))
    yield _gauge("commits_held", "1 while commits wait, because all secondary regions lag.", bool(status.held))
    compared = "When a table was last compared with the writer's, in seconds since 1970; absent before that."
    yield _gauge("compared_timestamp_seconds", compared, status.compared_at or None)
    roles = GaugeMetricFamily("borealis_instance_role", "1 for the role that the instance has.", labels=["role"])
    for role in Role:
        roles.add_metric([role.value], float(role is status.role))
    yield roles
    yield from _of_slots(status.consumers.slots if status.consumers else ())
    yield from _of_cache(status.cache or CacheStatus())


def _of_cache(cache: CacheStatus) -> Iterator[Metric]:
    """Yield the metrics of the disk cache. The counters restart with each data directory."""
    yield _gauge("cache_size_bytes", "Disk space that pages may take; absent without a server.", cache.size or None)
    yield _gauge("cache_used_bytes", "Disk space that pages take.", cache.used)
    text = "Share of the last five minutes' file reads that needed no storage node; absent if there were few."
    yield _gauge("cache_hit_ratio", text, cache.hit_ratio)
    yield _counter("cache_reads", "File reads of the server.", cache.reads)
    yield _counter("cache_misses", "File reads of the server that waited for a storage node.", cache.misses)
    yield _counter("cache_wait_seconds", "Seconds for which writes have waited for disk space.", cache.waited_s)
    yield _counter("spilled_pages", "Changed pages that were uploaded to free disk space.", cache.spilled_pages)
    yield _gauge("spilled_bytes", "Size of one copy of the spilled pages on the storage nodes.", cache.spilled)
    yield _gauge("spill_limit_bytes", "Spilled bytes above which statements fail.", cache.spill_limit or None)
    yield _gauge("spill_refused", "1 while statements that enlarge files fail.", bool(cache.refusal))


def _of_slots(slots: Sequence[SlotStatus]) -> Iterator[Metric]:
    """Yield the metrics of the writer's replication slots, whose number `max_replication_slots` bounds."""
    lost = sum(bool(slot.invalidated or slot.dropped) for slot in slots)
    yield _gauge("slots_lost", "Replication slots that are invalidated, or were dropped within the last hour.", lost)
    for name, text in (
        ("lag", "WAL that the consumer of a replication slot has not confirmed; on the writer only."),
        ("retained", "WAL that a replication slot keeps; on the writer only."),
        ("limit", "WAL above which a replication slot is dropped; on the writer only."),
    ):
        sizes = GaugeMetricFamily(f"borealis_instance_slot_{name}_bytes", text, labels=["slot"])
        for slot in slots:
            if not slot.dropped:
                sizes.add_metric([slot.name], getattr(slot, name))
        yield sizes


def _of_counters(counters: Counters) -> Iterator[Metric]:
    yield _counter(
        "attachments", "Times that the database server has started on a new data directory.", counters.attachments
    )
    yield _counter("damaged_pages", "Pages that were found damaged on the instance's disk.", counters.damaged_pages)
    yield _counter(
        "evicted_pages", "Pages evicted from a disk that is smaller than the database.", counters.evicted_pages
    )
    text = "Rounds of eviction that have failed, usually because a read or write of the database server took too long."
    yield _counter("failed_evictions", text, counters.failed_evictions)
    yield _counter("promotions", "Leaderships begun by this process.", counters.promotions)
    yield _counter("log_bytes", "Bytes of transaction log sent to the volume as the writer.", counters.latency.bytes)
    text = "Seconds for which sessions have paused because the materializer was behind, all together."
    yield _counter("throttled_seconds", text, counters.throttled_s)
    text = "Rate of transaction log to which the writer is throttled for the materializer; absent without a limit."
    yield _gauge("write_limit_bytes_per_second", text, counters.write_limit)
    yield from _of_images(counters.images)
    yield from _of_logins(counters.logins)
    for name, text in (
        ("leaderships_ended", "Leaderships ended, by cause."),
        ("reigns_ended", "Deprecated: use borealis_instance_leaderships_ended_total, which has the same values."),
    ):
        ended = CounterMetricFamily(f"borealis_instance_{name}", text, labels=["cause"])
        for cause in Cause:
            ended.add_metric([cause.value], counters.leaderships_ended[cause])
        yield ended
    dropped = CounterMetricFamily(
        "borealis_instance_connections_dropped",
        "Connections to the agent's ports that were dropped, most of them without a certificate.",
        labels=["reason"],
    )
    for reason in Drop:
        dropped.add_metric([reason.value], counters.dropped[reason])
    yield dropped
    states = GaugeMetricFamily(
        "borealis_instance_connections", "Client connections, by session state.", labels=["state"]
    )
    for state in SessionState:
        states.add_metric([state.value], counters.sessions.by_state.get(state, 0))
    yield states
    yield _gauge("commits_waiting", "Sessions whose commit waits for the volume.", counters.sessions.commits_waiting)
    yield _histogram(counters.latency)


def _of_images(images: ImageCounters) -> Iterator[Metric]:
    """Yield the materializer's page image counters."""
    yield _counter("images", "Page images that this materializer has published.", images.made)
    yield _counter("images_failed", "Failed attempts to make a page image.", images.failed)
    yield _counter("image_bytes", "Bytes added by page images, as stored.", images.bytes)
    yield _counter("image_paused_seconds", "Seconds for which replay was paused for page images.", images.paused_s)
    yield _counter(
        "image_publish_seconds",
        "Seconds from the capture of page images until they were committed.",
        images.published_s,
    )
    yield _counter("images_compared", "Page images that were compared with the data directory.", images.compared)
    yield _counter(
        "image_differences", "Files in which a page image differed from the data directory.", images.differences
    )


def _of_logins(logins: LoginCounters) -> Iterator[Metric]:
    accepted = CounterMetricFamily(
        "borealis_instance_tokens_accepted", "Tokens that were accepted for a login, by identity.", labels=["kind"]
    )
    for kind in IdentityKind:
        if kind is not IdentityKind.OIDC_GROUP:  # its members log in as users
            accepted.add_metric([kind.value], logins.accepted[kind])
    yield accepted
    refused = CounterMetricFamily(
        "borealis_instance_logins_refused", "Logins refused for their token, or for lack of TLS.", labels=["reason"]
    )
    for reason in Refusal:
        refused.add_metric([reason.value], logins.refused[reason])
    yield refused


def _of_load(load: Load | None) -> Iterator[Metric]:
    """Yield the database load of the last minute as gauges.

    Counters are not used, because they would need a permanent time series for every statement that was ever busy.
    """
    text = "Database load: active sessions, on average over the last minute; absent while they are not sampled."
    yield _gauge("load", text, None if load is None else load.total)
    load = load or Load()
    for label, what, parts in (
        ("wait", "wait events", load.waits),
        ("statement", "statements without their literals", load.statements),
        ("user", "users", load.users),
        ("database", "databases", load.databases),
    ):
        text = f"That load for the top {TOP} {what}, and the rest as `(other)`."
        ranking = GaugeMetricFamily(f"borealis_instance_load_by_{label}", text, labels=[label])
        for name, part in parts.items():
            ranking.add_metric([name], part)
        yield ranking


def _of_members(member_health: Sequence[MemberHealth]) -> Iterator[Metric]:
    """Yield the metrics of the volume's members. Their label is the member's index in the configuration, 0 to 5."""
    unanswered = GaugeMetricFamily(
        "borealis_instance_member_unanswered_seconds",
        "Age of the oldest message that a member of the volume has not answered; on the writer only.",
        labels=["member"],
    )
    behind = GaugeMetricFamily(
        "borealis_instance_member_behind_bytes",
        "Transaction log that a member of the volume has not acknowledged; on the writer only.",
        labels=["member"],
    )
    for number, each in enumerate(member_health):
        unanswered.add_metric([str(number)], each.unanswered)
        if each.behind is not None:
            behind.add_metric([str(number)], each.behind)
    yield unanswered
    yield behind


def _histogram(latency: Latency) -> Metric:
    text = "Seconds from sending a transaction log write to the volume until a quorum has stored it."
    total = 0
    buckets = []
    for bound, count in zip((*map(str, BOUNDS_S), "+Inf"), latency.counts, strict=True):
        total += count
        buckets.append((bound, float(total)))
    return HistogramMetricFamily("borealis_instance_commit_seconds", text, buckets=buckets, sum_value=latency.seconds)


def _gauge(name: str, text: str, value: float | None) -> Metric:
    """Return a gauge. With None as its value it has a description but no sample."""
    return GaugeMetricFamily(f"borealis_instance_{name}", text, value=value)


def _counter(name: str, text: str, value: float) -> Metric:
    return CounterMetricFamily(f"borealis_instance_{name}", text, value=value)
