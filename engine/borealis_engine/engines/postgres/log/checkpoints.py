"""The checkpoint policy: frequent checkpoints let replay from a new page image start near the end of the WAL.

Replay from a page image starts at a checkpoint of the writer. Borealis's preloaded library provides light checkpoints,
which write no buffers and cost little more than their WAL record. So the agent requests one every few seconds, whether
a page image follows or not (docs/design/images.md#light-checkpoints).

Without that library, each checkpoint writes all dirty buffers. The agent then sets `max_wal_size` according to the
permitted replay time, so that PostgreSQL starts the checkpoints itself and spreads their writes over time. No I/O.
"""

from typing import Final

from borealis_engine.contract.volume import REPLAY_TARGET_S, VolumeConfig
from borealis_engine.instance.images.pace import most_log
from borealis_engine.instance.images.replay_rate import MIB

SHARE: Final = 0.5  # of the log between two images: the rest is for the log that comes while an image is made
LEAST: Final = 16 * MIB  # four segments; below that PostgreSQL would make one checkpoint after the other
SCATTERED: Final = 64 << 10  # bytes of log that may take a tenth of a second, if each record names another page
LATE_S: Final = 0.5  # tolerance for a late poll
CHANGED: Final = 1.25  # a limit within this factor of the current one is not worth a reload
LIGHT_LIMIT: Final = 1024 * MIB  # `max_wal_size` beside light checkpoints, which come long before half of it
LIGHT_STEP: Final = 8 * MIB  # bytes of WAL after which a light checkpoint is due regardless of time


def choose_log_limit(config: VolumeConfig, replay_rate: float) -> int:
    """Return `max_wal_size` in bytes, given the replay rate that was measured for the newest page image."""
    return max(LEAST, int(SHARE * most_log(config, replay_rate)) // MIB * MIB)


def is_other(limit: int, in_force: int) -> bool:
    """Return whether a new `max_wal_size` differs enough from the current one to justify a reload."""
    return max(limit, in_force) > CHANGED * min(limit, in_force)


def is_overdue(config: VolumeConfig, *, seconds: float, written: int) -> bool:
    """Return whether a regular checkpoint is due, given the time elapsed and the WAL written since the last one.

    `max_wal_size` alone does not bound a new instance's replay time. Small changes to many different pages write little
    WAL, but replay must fetch each of those pages. `max_wal_size` is lowered for such a workload only after the next
    page image has been made.
    """
    return seconds >= config.replay_target - LATE_S and written >= SCATTERED * config.replay_target


def is_light_due(config: VolumeConfig, *, seconds: float, written: int) -> bool:
    """Return whether a light checkpoint, which writes no buffers, is due.

    The interval between light checkpoints has an upper bound, even if the configured replay time would allow a longer
    one. A page image may be requested at any moment, and needs a recent checkpoint to start from.
    """
    period = min(config.replay_target, REPLAY_TARGET_S)
    return written >= LIGHT_STEP or (seconds >= period - LATE_S and written >= SCATTERED * period)
