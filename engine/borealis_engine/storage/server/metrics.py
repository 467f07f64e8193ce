"""A storage node's Prometheus metrics: counters, and gauges that are read from its status at each scrape.

Names are stable, and every label has a fixed set of values.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate
from typing import Final

from prometheus_client import CollectorRegistry, Counter, disable_created_metrics
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector

from borealis_engine.contract.status import StorageState, StorageStatus
from borealis_engine.service.accept_limiter import Drop
from borealis_engine.volume.core.messages import Reason
from borealis_engine.volume.core.spill import Loss

PREFIX: Final = "borealis_storage_"
GAUGES: Final = {  # name: field of the status, meaning
    "flush_lsn": ("flush_lsn", "End of the transaction log that is durable on this node, in bytes."),
    "durable_lsn": ("durable_lsn", "Durable LSN as known here, in bytes."),
    "promised_epoch": ("promised", "Highest epoch promised."),
    "epoch": ("epoch", "Last epoch whose entry is held."),
    "used_bytes": ("bytes_used", "Disk space used by the transaction log, page images and spilled pages, in bytes."),
    "free_bytes": ("bytes_free", "Bytes that are free on the disk."),
    "page_bytes": ("page_bytes", "Disk space used by the blobs of page images, in bytes."),
    "spilled_bytes": ("spilled_bytes", "Disk space used by the pages that instances have spilled, in bytes."),
    "images": ("images", "Page images that the node knows."),
    "pages_missing": ("pages_missing", "Blobs that belong on this node and are not here yet."),
    "pages_leaving": ("pages_leaving", "Blobs that are here and belong on other nodes now."),
    "scrub_timestamp_seconds": (
        "scrubbed_at",
        "Time at which the last scrub of the whole disk finished; 0 before the first.",
    ),
    "scrub_progress_ratio": ("scrub_progress", "Share of the files that the current scrub has verified."),
    "damaged_files": ("damaged", "Files with damage that is not repaired yet."),
}

SYNC_SECONDS: Final = (0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0)

disable_created_metrics()  # type: ignore[no-untyped-call]  # a series beside each counter, which nobody asks for


class StorageMetrics(Collector):
    """Counters of one storage node in a registry of their own."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self._syncs = [0] * (len(SYNC_SECONDS) + 1)  # by bucket
        self._sync_seconds = 0.0
        self._bytes = 0
        self.corrupt = Counter(
            "borealis_storage_corrupt_reads", "Reads that found damaged bytes.", registry=self.registry
        )
        self._refused = Counter(
            "borealis_storage_refused", "Requests that this node refused.", ["reason"], registry=self.registry
        )
        for reason in Reason:
            self._refused.labels(reason.name.lower())
        self._pulled = Counter(
            "borealis_storage_pulled_bytes",
            "Bytes of transaction log fetched from other nodes to catch up.",
            registry=self.registry,
        )
        self._fetched = Counter(
            "borealis_storage_fetched_page_bytes", "Bytes of blobs fetched from other nodes.", registry=self.registry
        )
        self._scrubbed = Counter(
            "borealis_storage_scrubbed_bytes", "Bytes of the disk read and verified.", registry=self.registry
        )
        self._repaired = Counter(
            "borealis_storage_repaired",
            "Damaged places that were repaired, mostly from other nodes.",
            registry=self.registry,
        )
        self._dropped = Counter(
            "borealis_storage_connections_dropped",
            "Connections that were dropped, most of them without a certificate.",
            ["reason"],
            registry=self.registry,
        )
        for why in Drop:
            self._dropped.labels(why.value)
        self._spill_dropped = Counter(
            "borealis_storage_spill_dropped_bytes",
            "Bytes of spilled pages that this node deleted although their instance had not released them.",
            ["reason"],
            registry=self.registry,
        )
        for loss in Loss:
            self._spill_dropped.labels(loss.value)
        self.registry.register(self)

    def synced(self, size: int, seconds: float) -> None:
        """Count one sync of `size` bytes of log.

        This is on the commit path, so the histogram is built at scrape time.
        """
        self._syncs[bisect_left(SYNC_SECONDS, seconds)] += 1
        self._sync_seconds += seconds
        self._bytes += size

    def syncs(self, counts: Sequence[int], size: int, seconds: float) -> None:
        """Add several journal syncs to the metrics, which together wrote `size` bytes and took `seconds`.

        `counts` has the number of syncs in each bucket of the duration histogram.
        """
        for bucket, count in enumerate(counts[: len(self._syncs)]):
            self._syncs[bucket] += count
        self._sync_seconds += seconds
        self._bytes += size

    def refused(self, reason: Reason) -> None:
        """Count a refused request."""
        self._refused.labels(reason.name.lower()).inc()

    def dropped(self, reason: Drop) -> None:
        """Count a connection that was dropped."""
        self._dropped.labels(reason.value).inc()

    def pulled(self, size: int) -> None:
        """Count log that came from a peer."""
        self._pulled.inc(size)

    def fetched(self, size: int) -> None:
        """Count bytes of a blob that came from another node."""
        self._fetched.inc(size)

    def spill_dropped(self, reason: Loss, size: int) -> None:
        """Count bytes of spilled pages that were deleted although their instance had not released them."""
        self._spill_dropped.labels(reason.value).inc(size)

    def scrubbed(self, size: int) -> None:
        """Count bytes of the disk that were read and verified."""
        self._scrubbed.inc(size)

    def repaired(self) -> None:
        """Count a damaged range that was repaired."""
        self._repaired.inc()

    def watch(self, status: Callable[[], StorageStatus], stalled: Callable[[], float]) -> None:
        """Register gauges for the node's status and for the seconds during which its process was stalled."""
        self.registry.register(StatusCollector(status, stalled))

    def collect(self) -> Iterator[Metric]:
        """Yield the histogram of journal sync durations, and the counter of log bytes made durable."""
        syncs = HistogramMetricFamily(
            f"{PREFIX}sync_seconds", "Duration of one write and fsync of the journal, in seconds."
        )
        bounds = [*(str(bound) for bound in SYNC_SECONDS), "+Inf"]
        syncs.add_metric([], list(zip(bounds, accumulate(self._syncs), strict=True)), self._sync_seconds)
        yield syncs
        yield CounterMetricFamily(
            f"{PREFIX}log_bytes", "Bytes of transaction log made durable on this node.", value=self._bytes
        )


class StatusCollector(Collector):
    """A Prometheus collector that turns the storage node's current status into gauges at each scrape."""

    def __init__(self, status: Callable[[], StorageStatus], stalled: Callable[[], float]) -> None:
        self._status = status
        self._stalled = stalled

    def collect(self) -> Iterator[Metric]:
        """Return one gauge for each number of the status, and one for each state."""
        status = self._status()
        for name, (attribute, text) in GAUGES.items():
            value = getattr(status, attribute)
            yield GaugeMetricFamily(PREFIX + name, text, value=float(len(value) if isinstance(value, tuple) else value))
        out = status.state in (StorageState.DISK_LOST, StorageState.FAILED)
        yield GaugeMetricFamily(f"{PREFIX}in_service", "1 if the node is an active member.", value=float(not out))
        text = "Seconds for which this process was starved of CPU."
        yield GaugeMetricFamily(f"{PREFIX}stalled_seconds", text, value=self._stalled())
        states = GaugeMetricFamily(f"{PREFIX}state", "1 for the state that the node is in.", labels=["state"])
        for state in StorageState:
            states.add_metric([state.value], float(state is status.state))
        yield states
