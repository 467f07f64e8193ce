"""Reports the status of an instance's disk cache: its current usage, and its rates over the last five minutes."""

import logging
import time
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Final

from borealis_engine.contract.status import CacheStatus
from borealis_engine.instance.cache.page_cache import CacheUsage
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.host.disk_space import DiskSpace, find_node_disk
from borealis_engine.service.host.holes import explain_kept_holes

log = logging.getLogger(__name__)
WINDOW_S: Final = 300.0
SAMPLE_S: Final = 5.0
FEWEST_READS: Final = 100  # in the window, for a hit ratio


def describe_cache(now: CacheUsage, before: CacheUsage, seconds: float) -> CacheStatus:
    """Return the status of a cache, with rates computed from the sample `before`, taken `seconds` ago."""
    reads = now.reads - before.reads
    hits = max(0, reads - (now.misses - before.misses))
    return CacheStatus(
        size=now.size,
        used=now.used,
        spilled=now.spilled,
        permanent=now.permanent,
        reads=now.reads,
        misses=now.misses,
        evicted_pages=now.evicted_pages,
        spilled_pages=now.spilled_pages,
        waited_s=round(now.waited_s, 3),
        refusal=now.refusal,
        hit_ratio=round(hits / reads, 3) if reads >= FEWEST_READS else None,
        wait_ratio=round((now.waited_s - before.waited_s) / max(seconds, SAMPLE_S), 3),
        evicting=now.evicted_pages > before.evicted_pages,
    )


class CacheReport:
    """Samples the disk cache of the instance's current replica for the status."""

    def __init__(self, data: Path, spill_limit: Callable[[], int]) -> None:
        self._data = data
        self._spill_limit = spill_limit
        self._read: Callable[[], CacheUsage] | None = None  # None while there is no replica
        self._unfit = ""
        self.ended_by = ""  # why spilling failed for a server that stopped before it was ready; reset once one is
        self._samples: deque[tuple[float, CacheUsage]] = deque(maxlen=int(WINDOW_S / SAMPLE_S) + 1)

    def probe_disk(self) -> None:
        """Test whether the disk's file system can serve as a cache. This blocks."""
        try:
            self._unfit = explain_kept_holes(self._data)
        except OSError as error:
            log.warning("could not test whether the disk frees evicted pages: %s", error)

    @property
    def status(self) -> CacheStatus:
        """Return the current status. Even without a replica, it reports whether the disk is too small."""
        status = CacheStatus()
        if self._read is not None:
            began, before = self._samples[0]
            status = describe_cache(self._read(), before, time.monotonic() - began)
        node_disk = find_node_disk()
        return replace(
            status,
            refusal=status.refusal or self.ended_by,
            spill_limit=self._spill_limit(),
            shortage=DiskSpace.of(self._data).shortage,
            unfit=self._unfit,
            claim=node_disk.size_limit if node_disk else 0,
        )

    @property
    def progress(self) -> object:
        """Return the coarse values whose change triggers a status update. They are constant on an idle instance."""
        status = self.status
        ratios = (round(status.hit_ratio or 0, 2), round(status.wait_ratio, 2)) if status.evicting else None
        return (
            status.spill_limit,
            status.size >> 26,
            status.spilled >> 24,
            status.is_near_limit,
            status.refusal,
            status.shortage,
            status.claim,
            ratios,
        )

    async def follow(self, read: Callable[[], CacheUsage]) -> None:
        """Sample the cache of one replica until cancelled."""
        try:
            while True:
                self._samples.append((time.monotonic(), read()))
                self._read = read
                await sleep_on_grid(SAMPLE_S)
        finally:
            self._read = None
            self._samples.clear()
