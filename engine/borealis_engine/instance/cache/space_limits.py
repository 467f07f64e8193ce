"""The free space thresholds of an instance's disk: the reserve for the log, and when eviction starts. Pure."""

from dataclasses import dataclass
from typing import Self

from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.volume.core.space_limit import MIB


@dataclass(frozen=True, slots=True, kw_only=True)
class SpaceLimits:
    """Levels of a disk's free space, in bytes."""

    ample: int  # below this, pages are evicted in the background
    reserve: int  # below this, the server's writes of pages wait
    fetches: int  # below this, fetches wait. They continue while spilling fails, since clean pages can be evicted
    own_reserve: int  # `reserve` without the space kept free for the kubelet, which never makes a write fail
    least: int  # below this, the writes of the log wait too

    @property
    def critical(self) -> int:
        """The level below which reads and writes are about to fail."""
        return (self.own_reserve + self.least) // 2

    @classmethod
    def of(cls, disk: DiskSpace) -> Self:
        """Return the free space thresholds for a disk of this size.

        The space reserved for the log need not hold all of it, because pages are evicted as the log grows. It only has
        to hold the log that is written until eviction catches up.
        """
        reserve = _clamp(disk.size // 8, min(64 * MIB, disk.size // 3), 1024 * MIB)
        return cls(
            ample=disk.kept + reserve + reserve // 2,
            reserve=disk.kept + reserve,
            fetches=disk.kept + reserve * 3 // 4,
            own_reserve=reserve,
            least=reserve // 2,
        )


def choose_least_cache(disk: DiskSpace) -> int:
    """Return the minimum cache size in bytes, kept even if other files fill the disk, so the server can advance."""
    return min(32 * MIB, disk.size // 16)


def _clamp(value: int, lowest: int, highest: int) -> int:
    return max(lowest, min(value, highest))
