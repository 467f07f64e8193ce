"""How fast a writer may produce log, so that the materializer keeps up (decision 134). Pure.

Invariant: there is a limit only while the materializer is seen to advance. A slower writer would not help one that is
dead, silent or stuck.
"""

from collections import deque
from typing import Final

from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.core.room import MIB
from borealis_engine.images.pace import most_log

LEAST_ALLOWED: Final = 128 * MIB
CLAIM_SHARE: Final = 1 / 16
WATCHED_SHARE: Final = 1 / 4  # of the allowed backlog; with less, the materializer may be waiting for log
LEAST_RATE: Final = 1.0 * MIB  # bytes a second
LEAST_FACTOR: Final = 0.5  # of the materializer's rate
WINDOW_S: Final = 30.0  # over which that rate is measured, with the pauses for page images
STUCK_S: Final = 10.0  # without an advance


def find_smallest_claim(config: VolumeConfig) -> int:
    """Return the bytes of the smallest claim of a member, rounded to GiB."""
    return min(member.weight for member in config.members) << 30


def choose_allowed_backlog(config: VolumeConfig, replay_rate: float) -> float:
    """Return the bytes of log by which the materializer may be behind without a limit: those of two page images."""
    return max(LEAST_ALLOWED, min(2 * most_log(config, replay_rate), CLAIM_SHARE * find_smallest_claim(config)))


class WriteLimit:
    """Follows the reports of the materializer. Times are seconds of one monotonic clock."""

    def __init__(self) -> None:
        self._advances = deque[tuple[float, Lsn]]()  # each new position since it has been behind

    def observe(self, now: float, *, replayed: Lsn, durable: Lsn, allowed: float) -> float | None:
        """Return the limit in bytes a second, or None. `replayed` is 0 if no materializer was heard.

        The limit falls from infinity at the `allowed` backlog to the materializer's own rate at twice as much.
        """
        backlog = durable - replayed
        if not replayed or backlog < WATCHED_SHARE * allowed:
            self._advances.clear()
            return None
        rate = self._measure(now, replayed)
        if rate is None or backlog <= allowed:
            return None
        return max(LEAST_RATE, rate * max(LEAST_FACTOR, allowed / (backlog - allowed)))

    def _measure(self, now: float, replayed: Lsn) -> float | None:
        advances = self._advances
        if advances and replayed < advances[-1][1]:  # another materializer has begun at the last image
            advances.clear()
        if not advances or replayed > advances[-1][1]:
            advances.append((now, replayed))
        while len(advances) > 1 and now - advances[0][0] > WINDOW_S:
            advances.popleft()
        if len(advances) < 2 or now - advances[-1][0] >= STUCK_S:
            return None
        began, first = advances[0]
        return (replayed - first) / (now - began)
