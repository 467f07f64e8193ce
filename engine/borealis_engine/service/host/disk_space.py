"""Computes how much disk space an instance may use.

A dedicated volume belongs to the instance alone. On a Kubernetes node's disk, it gets a share (`node_disk`).
"""

import os
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final, Self

from borealis_engine.contract.names import ENV_DATA_DIR, ENV_DATA_LIMIT, ENV_DATA_SHARED, SMALLEST_DISK
from borealis_engine.service.host.node_disk import NodeDisk

_SMALLEST_FILE_SYSTEM: Final = SMALLEST_DISK * 85 // 100  # the journal and the inodes take the rest of a volume
_TOO_SMALL: Final = f"its disk is smaller than {SMALLEST_DISK >> 20} MiB: increase spec.instance.scratch.size"


@cache
def find_node_disk() -> NodeDisk | None:
    """Return the disk that this process shares with its Kubernetes node; None if it has a volume of its own."""
    if os.environ.get(ENV_DATA_SHARED) != "true":
        return None
    return NodeDisk(Path(os.environ[ENV_DATA_DIR]), int(os.environ.get(ENV_DATA_LIMIT) or 0))


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskSpace:
    """The current space on a data directory's file system. All sizes are in bytes."""

    size: int  # the space that the instance may use. On a node's disk, it varies with other pods' usage
    free: int  # of the whole file system, as statvfs(3) reports it
    kept: int = 0  # space that must stay free, to avoid eviction by the kubelet
    shortage: str = ""  # why the space is below the minimum, and the remedy; empty if there is enough

    @classmethod
    def of(cls, data: Path) -> Self:
        """Measure the file system that contains a directory."""
        disk = os.statvfs(data)
        size = disk.f_blocks * disk.f_frsize
        free = disk.f_bavail * disk.f_frsize
        node_disk = find_node_disk()
        if node_disk is None:
            return cls(size=size, free=free, shortage=_TOO_SMALL if size < _SMALLEST_FILE_SYSTEM else "")
        share = node_disk.find_share(size, free)
        return cls(size=share.size, free=free, kept=share.kept, shortage=share.shortage)

    @property
    def spare(self) -> int:
        """Return the free bytes that can be used before the kubelet would start evicting pods for disk pressure."""
        return max(0, self.free - self.kept)

    def needed(self, database: int, working_space: int) -> int:
        """Return the disk space in bytes that a server needs in addition to its data files of `database` bytes.

        The space is for the transaction log, for temporary files, and for pages that a checkpoint writes.
        `working_space` is the SQL engine's own estimate of it. The result is at least that, but at most half of the
        disk.
        """
        return min(max(self.size * 15 // 100, working_space), max(database // 4, working_space), self.size // 2)

    def reserve(self, database: int, working_space: int) -> int:
        """Return the bytes of disk that must stay free when the instance caches pages from the storage nodes.

        This covers the kubelet's eviction margin, and the log, temporary files and checkpoints of a database of
        `database` bytes. `working_space` is the SQL engine's own estimate of the bytes that the server needs besides
        its pages.
        """
        return self.kept + self.needed(database, working_space)
