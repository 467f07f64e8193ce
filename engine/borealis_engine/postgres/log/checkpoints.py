"""When PostgreSQL makes checkpoints: so often that an image can always begin near the end of the log.

An image begins at a checkpoint of the writer. PostgreSQL begins one early enough that the log since the last one stays
below `max_wal_size`, and spreads its writing until then. So this one parameter follows from the time that replay may
take. Once the log rests, after a load perhaps, a checkpoint and an image disturb nobody, and instances that start then
have little to replay. Pure.
"""

from typing import Final

from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.images.pace import most_log
from borealis_engine.images.replay_rate import MIB

SHARE: Final = 0.5  # of the log between two images: the rest is for the log that comes while an image is made
LEAST: Final = 16 * MIB  # four segments; below that PostgreSQL would make one checkpoint after the other
SCATTERED: Final = 64 << 10  # bytes of log that may take a tenth of a second, if each record names another page
LATE_S: Final = 0.5  # by which the last look may have been late
CHANGED: Final = 1.25  # a limit that differs by less from the one in force is not worth a reload


def choose_log_limit(config: VolumeConfig, replay_rate: float) -> int:
    """Return `max_wal_size` in bytes. `replay_rate` is that of the newest image."""
    return max(LEAST, int(SHARE * most_log(config, replay_rate)) // MIB * MIB)


def is_other(limit: int, in_force: int) -> bool:
    """Return whether a limit differs enough from the one in force."""
    return max(limit, in_force) > CHANGED * min(limit, in_force)


def is_overdue(config: VolumeConfig, *, seconds: float, written: int) -> bool:
    """Return whether to ask for a checkpoint, so many seconds and bytes of log after the last one.

    Scattered changes write little log for each page that a new instance has to fetch, and the limit follows only from
    the next image on.
    """
    return seconds >= config.replay_target - LATE_S and written >= SCATTERED * config.replay_target
