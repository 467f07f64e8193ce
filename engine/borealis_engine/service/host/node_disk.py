"""Computes an instance's share of the Kubernetes node's disk that holds its emptyDir.

The kubelet evicts pods when that disk is nearly full, and any pod that exceeds its ephemeral storage limit. The share
avoids both. It shrinks when other pods fill the disk, but never below an instance's minimum disk size: the kubelet's
threshold may be lower than the default, and a database must not stop because of a guess.
"""

import logging
import math
import os
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.contract.names import SMALLEST_DISK

log = logging.getLogger(__name__)
THRESHOLD: Final = 15  # percent: the default of imagefs.available, above nodefs.available (pkg/kubelet/eviction)
OTHER_FILES: Final = 64 << 20  # bytes of a pod's limit that are left for its container log and /tmp
_STALE_S: Final = 10.0
_BUSY_FACTOR: Final = 20  # measuring takes at most this fraction of the time while the free space changes,
_IDLE_FACTOR: Final = 500  # and this fraction while it does not


@dataclass(frozen=True, slots=True, kw_only=True)
class Share:
    """An instance's share of its Kubernetes node's disk, in bytes."""

    size: int  # the total size that the instance's files may have
    kept: int  # the free space of the disk at which they have that size
    shortage: str = ""  # why the disk does not have space for the smallest share; empty if it does


def decide_share(*, size: int, free: int, used: int, allowed: int, size_limit: int = 0) -> Share:
    """Compute how much of its Kubernetes node's disk an instance may use without causing pod evictions.

    `size` and `free` describe the disk, and `used` is the size of the instance's files, all in bytes. `allowed` is the
    container's ephemeral storage limit, or else the node's allocatable amount. `size_limit` is the emptyDir's
    `sizeLimit`. For both limits, 0 means none.
    """
    available = free + used
    # The margin lets a new instance take the smallest share before the others have evicted a page
    threshold = size * THRESHOLD // 100 + max(size // 100, SMALLEST_DISK)
    if allowed == size:  # nothing is subtracted from the allocatable amount, so the kubelet has no threshold (kind)
        threshold = min(threshold, available // 2)
    share = available - threshold
    shortage = ""
    if share < SMALLEST_DISK:
        share = min(SMALLEST_DISK, available)
        shortage = (
            f"the disk of its Kubernetes node has less than {SMALLEST_DISK >> 20} MiB free above the kubelet's default "
            f"eviction threshold of {THRESHOLD} %: free space on that node, or set spec.instance.scratch"
        )
    for limit, name in ((allowed, "limit of ephemeral storage"), (size_limit, "emptyDir's sizeLimit")):
        if limit:
            share = min(share, max(limit - max(OTHER_FILES, limit // 32), 0))
        if 0 < limit < SMALLEST_DISK:
            shortage = (
                f"its {name} is {limit >> 20} MiB, and an instance needs {SMALLEST_DISK >> 20} MiB: "
                "raise that limit, or set spec.instance.scratch"
            )
    return Share(size=share, kept=available - share, shortage=shortage)


def measure_usage(folder: Path) -> int:
    """Return the bytes of the files in a folder, with the deleted ones that this process has open. This blocks."""
    blocks = {found.st_ino: found.st_blocks for found in (*_list_named(folder), *_list_deleted(folder))}
    return 512 * sum(blocks.values())


def _list_named(folder: Path) -> Iterator[os.stat_result]:
    for parent, _, names in os.walk(folder):
        for name in (".", *names):
            with suppress(FileNotFoundError):
                yield os.lstat(f"{parent}/{name}")


def _list_deleted(folder: Path) -> Iterator[os.stat_result]:
    prefix = f"{folder.resolve()}/"
    for entry in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):
            target = os.readlink(f"/proc/self/fd/{entry}")
            if target.startswith(prefix) and target.endswith(" (deleted)"):
                yield os.stat(f"/proc/self/fd/{entry}")


class NodeDisk:
    """Tracks how much of its Kubernetes node's disk this instance may use, measuring usage in the background.

    The result does not depend on the instance's own writes, only on the disk usage of other pods. So a stale
    measurement only delays the response to those pods.
    """

    def __init__(self, folder: Path, allowed: int) -> None:
        self.size_limit = 0  # of the emptyDir, as the operator has reported it; 0: none
        self._folder = folder
        self._allowed = allowed
        self._measured: tuple[int, int] | None = None  # the free and the used bytes at one time
        self._measured_at = -math.inf
        self._took_s = 0.0
        self._measuring = threading.Lock()

    def find_share(self, size: int, free: int) -> Share:
        """Return how much of its Kubernetes node's disk this instance may use, based on the last measured usage.

        `size` and `free` are the disk's total and free bytes. A new measurement starts in the background if one is due.
        """
        free_then, used = self._measured or (free, 0)
        share = decide_share(size=size, free=free_then, used=used, allowed=self._allowed, size_limit=self.size_limit)
        if abs(free - free_then) > share.size // 32:
            pause = _BUSY_FACTOR * self._took_s
        else:
            pause = max(_IDLE_FACTOR * self._took_s, _STALE_S)
        is_due = time.monotonic() - self._measured_at > pause
        if is_due and self._measuring.acquire(blocking=False):
            threading.Thread(target=self._measure, name="disk usage", daemon=True).start()
        return share

    def _measure(self) -> None:
        began = time.monotonic()
        try:
            with suppress(FileNotFoundError):  # the pod is being deleted
                before = os.statvfs(self._folder)
                used = measure_usage(self._folder)
                after = os.statvfs(self._folder)
                self._measured = ((before.f_bavail + after.f_bavail) * after.f_frsize // 2, used)
        except OSError as error:
            log.warning("could not measure disk usage, keeping the previous value: %s", error)
        finally:
            self._measured_at = time.monotonic()
            self._took_s = self._measured_at - began
            self._measuring.release()
