"""Compute the per-cluster gauges for `/metrics` that cannot be read from the DBCluster's status."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.certificates import CERTIFICATE_FILE
from borealis_engine.contract.progress import Progress
from borealis_engine.contract.status import Role

from borealis_operator.api.autoscaling import MAX_READERS
from borealis_operator.api.backtrack import COMPLETED, FAILED
from borealis_operator.api.fields import Manifest, Raw
from borealis_operator.api.live import read_secret
from borealis_operator.api.names import INSTANCE
from borealis_operator.api.tls.pem import read_certificates
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.cache import list_caches
from borealis_operator.plan.instances.instance_set import count_added
from borealis_operator.plan.progress import find_slowest
from borealis_operator.plan.storage.disks import read_disks

# Condition reasons that may not resolve without manual action
_OF_DECLARATIONS: Final = ("Refused", "ConfigInvalid", "NameTaken", "PasswordUnusable")
_OF_SNAPSHOTS: Final = ("NoWriter", "Unconfirmed", "Pinning", "Replaying", "NotRestored", "ObjectsMissing")


@dataclass(frozen=True, slots=True, kw_only=True)
class Measures:
    """The gauge values from one pass. Each field is named after its gauge, and is None if no pod reports it."""

    readers_wanted: int
    reader_lag_seconds: float | None  # of the reader that is furthest behind
    storage_used_ratio: float | None  # of the fullest storage node, 0 to 1
    storage_nodes: int  # that have a place in the volume: members and page nodes
    storage_claimed_bytes: int  # of their claims, in sum
    log_kept_bytes: int  # one copy
    pages_bytes: int  # one copy
    blobs_missing: int  # parts of images that storage nodes still fetch
    image_timestamp_seconds: float | None  # when the newest image was made, in seconds since 1970
    backup_lag_seconds: float | None  # age of the newest time to which the backup can restore
    cache_size_bytes: int | None  # the smallest of the instances that serve clients, as are the next two
    cache_hit_ratio: float | None  # the lowest of those that evict pages; 1 if none does
    cache_wait_ratio: float | None  # the highest
    spilled_bytes: int | None  # one copy, of all pods
    declarations_failing: int
    snapshots_unusable: int
    backtracks_failed: int
    work: tuple[Progress, ...] = ()  # one of each kind, for the gauges `work_*`


def measure_cluster(a: Assessment) -> Measures:
    """Compute a cluster's gauge values from the assessment of one pass."""
    lags = [
        status.lag_seconds
        for pod in a.facts.instance_pods
        if (status := pod.instance_status) and status.role is Role.READER and status.lag_seconds is not None
    ]
    config = a.storage.configuration.config
    pages = a.storage.pages
    disks = read_disks(a.facts, config) if config else ()
    added = count_added(a.facts.instances)
    backup = a.instances.backup
    caches = list(list_caches(a.facts))
    serving = [cache for pod, cache in caches if pod.component == INSTANCE and cache.size]
    hit_ratios = [cache.hit_ratio for cache in serving if cache.evicting and cache.hit_ratio is not None]
    return Measures(
        readers_wanted=max(0, min(a.facts.cluster.spec.wanted_readers, MAX_READERS - added)) + added,
        reader_lag_seconds=max(lags, default=None),
        storage_used_ratio=a.storage.space.used,
        storage_nodes=len(config.storage_nodes) if config else 0,
        storage_claimed_bytes=sum(disk.claim.bytes for disk in disks),
        log_kept_bytes=pages.log,
        pages_bytes=pages.copy,
        work=tuple(progress for _, progress in find_slowest(a.facts).values()),
        blobs_missing=pages.missing,
        image_timestamp_seconds=pages.newest.made_at if pages.newest else None,
        backup_lag_seconds=max(a.facts.now - backup.latest, 0.0) if backup and backup.latest else None,
        cache_size_bytes=min((cache.size for cache in serving), default=None),
        cache_hit_ratio=min(hit_ratios, default=1.0) if serving else None,
        cache_wait_ratio=max((cache.wait_ratio for cache in serving), default=None),
        spilled_bytes=sum(cache.spilled for _, cache in caches) if caches else None,
        declarations_failing=sum(_has_reason(each.status, _OF_DECLARATIONS) for each in a.facts.declarations),
        snapshots_unusable=sum(_has_reason(each.status, _OF_SNAPSHOTS) for each in a.facts.snapshots),
        backtracks_failed=_count_failed_backtracks(a.facts),
    )


def _count_failed_backtracks(facts: Facts) -> int:
    """Count the failed Backtracks since the cluster's creation or its last completed Backtrack."""
    since = max([facts.cluster.created, *(each.created for each in facts.backtracks if each.phase == COMPLETED)])
    return sum(each.phase == FAILED and each.created >= since for each in facts.backtracks)


def _has_reason(status: Raw, reasons: tuple[str, ...]) -> bool:
    return any(each.get("reason") in reasons for each in status.get("conditions") or ())


def first_expiry(objects: Mapping[tuple[str, str], Manifest]) -> float | None:
    """Return when the first certificate in the Secrets expires, in seconds since 1970; None if there is none."""
    texts = (read_secret(live, CERTIFICATE_FILE) for (kind, _), live in objects.items() if kind == "Secret")
    return min((each.ends for text in texts for each in read_certificates(text)), default=None)
