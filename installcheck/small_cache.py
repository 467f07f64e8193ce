"""Leaves the instances of a cluster a cache of about 30 MiB, so that they evict and spill while a suite runs.

The smallest disk would hold all data of the suites. A ballast file takes the space that pages could use.
"""

import os
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event
from typing import Final

from borealis_engine.contract.names import SMALLEST_DISK
from borealis_engine.contract.status import CacheStatus, Role
from borealis_engine.instance.cache.space_limits import SpaceLimits
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_local.local_cluster import LocalCluster
from borealis_local.node.disks import choose_file_system, explain_unenforced
from borealis_local.statuses import StatusReader

from installcheck.report import progress, read_instance_logs, say

BALLAST: Final = "ballast"  # name of the file
LOG_SHARE: Final = 8  # WAL or binlog may grow to this fraction of the disk
LEAST_SPILLED: Final = 1000  # pages
LEAST_REBASES: Final = 3
SCANNED_ROWS: Final = 80_000  # 70 MB, more than the cache holds
SCAN_PAUSE_S: Final = 4.0
_REBASED: Final = "switched the disk cache to page image"  # of agent/rebasing.py


def shrink_caches(local: LocalCluster) -> bool:
    """Put ballast on the disks of the instances and the materializer. Return False if local mode cannot mount."""
    if choose_file_system(SMALLEST_DISK) is None:
        say(f"left out: the small cache, because {explain_unenforced('spec.instance.scratch.size')}")
        return False
    statuses = StatusReader.of(local.client(), local.name)
    for status in (*statuses.instances(), *statuses.materializers()):
        _add_ballast(local.data_volume(status.name), (status.cache or CacheStatus()).used)
    return True


def _add_ballast(volume: Path, pages: int) -> None:
    """Leave the reserve and the share of the log. The `pages` bytes on the disk can use what the log does not."""
    disk = DiskSpace.of(volume)
    assert disk.size <= SMALLEST_DISK, f"{volume} is no disk of its own"
    left = SpaceLimits.of(disk).reserve + max(0, disk.size // LOG_SHARE - pages)
    _write_ballast(volume, disk.free - left)


def divide_cache(volume: Path, divisor: int) -> None:
    """Divide the space that pages can use on a disk by `divisor`. The reserve and the share of the log stay."""
    disk = DiskSpace.of(volume)
    assert disk.size <= SMALLEST_DISK, f"{volume} is no disk of its own"
    cache = disk.size - SpaceLimits.of(disk).reserve - disk.size // LOG_SHARE
    _write_ballast(volume, cache - cache // divisor)


def _write_ballast(volume: Path, size: int) -> None:
    with (volume / BALLAST).open("xb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, size)


@contextmanager
def scanning(local: LocalCluster, table: str) -> Iterator[None]:
    """Scan a table again and again during the block, which displaces the suite's pages from the writer's cache.

    The table is in another database and the scans get no transaction ID, so they hold back no VACUUM of the suite.
    """
    ended = Event()

    def scan() -> None:
        while not ended.wait(SCAN_PAUSE_S):
            local.ask(f"select count(*) from (select from {table} limit {SCANNED_ROWS}) scanned")

    with ThreadPoolExecutor(1) as pool:
        scans = pool.submit(scan)
        try:
            yield
        finally:
            ended.set()
        scans.result()


def has_cycled_pages(local: LocalCluster, *, rebases: bool) -> bool:
    """Print what the caches have done. Return whether the writer has spilled, and with `rebases` re-based, enough."""
    writer = local.status()["writer"]
    counts = Counter[str]()
    for folder, text in read_instance_logs(local):
        counts[folder.rpartition("_")[2]] += text.count(_REBASED)
    spilled = 0
    for status in StatusReader.of(local.client(), local.name).instances():
        cache = status.cache or CacheStatus()
        pages = f"{cache.evicted_pages} pages evicted, {cache.spilled_pages} spilled"
        progress(f"{local.name}: {status.role}: {pages}, {cache.used >> 20} MiB on the disk")
        if status.role is Role.WRITER:
            spilled = cache.spilled_pages
    if rebases:
        progress(f"{local.name}: re-bases of each instance: {dict(counts)}; the writer is {writer}")
    is_enough = spilled >= LEAST_SPILLED and (not rebases or counts[writer] >= LEAST_REBASES)
    if not is_enough:
        say(f"failed: {local.name} has not tested the cache: the writer has hardly spilled or re-based")
    return is_enough
