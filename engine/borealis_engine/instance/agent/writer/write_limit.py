"""How fast a writer may produce log, so that the materializer keeps up. Pure.

Invariant: writes are limited only while the materializer reports that it is replaying or capturing a page image.
Slowing the writer down would not help a materializer that is dead, unreachable or stuck.

See docs/design/commit-and-failover.md#back-pressure.
"""

import math
from collections import deque
from typing import Final

from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.instance.images.pace import most_log
from borealis_engine.instance.images.replay_rate import ASSUMED
from borealis_engine.volume.core.space_limit import MIB

LEAST_ALLOWED: Final = 128 * MIB
CLAIM_SHARE: Final = 1 / 16
BURST: Final = 8  # times the engine's worthwhile log, which is allowed unless a replay target is given
WATCHED_SHARE: Final = 1 / 4  # of the allowed backlog; with less, the materializer may be waiting for log
LEAST_RATE: Final = 1.0 * MIB  # bytes a second
LEAST_FACTOR: Final = 0.5  # of the materializer's rate
WINDOW_S: Final = 30.0  # over which that rate is measured, with the pauses for page images
STUCK_S: Final = 10.0  # without an advance


def find_smallest_claim(config: VolumeConfig) -> int:
    """Return the size in bytes of the smallest member's PVC, rounded to GiB."""
    return min(member.weight for member in config.members) << 30


def choose_allowed_backlog(config: VolumeConfig, replay_rate: float, *, worthwhile_log: int) -> float:
    """Return the bytes of log by which the materializer may lag before writes are throttled.

    If the user has set a target for replay time, the result is twice the log allowed between two page images. Otherwise
    it is a multiple of `worthwhile_log`, the bytes of log that take a few seconds to replay. `replay_rate` is ignored
    then because it varies too much: random updates replay a hundred times more slowly than a batch job.
    """
    wanted = BURST * worthwhile_log if config.paced_by_cost else 2 * most_log(config, replay_rate)
    return max(LEAST_ALLOWED, min(wanted, CLAIM_SHARE * find_smallest_claim(config)))


class WriteLimit:
    """Computes the writer's log rate limit from the materializer's progress. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._advances = deque[tuple[float, Lsn]]()  # each new position since it has been behind
        self._captured_at = -math.inf  # when a capture was last reported
        self._skipped_s = 0.0  # of long captures; the times of `_advances` leave them out

    def observe(
        self, now: float, *, replayed: Lsn, durable: Lsn, allowed: float, is_capturing: bool = False
    ) -> float | None:
        """Return the limit in bytes per second, or None for no limit. `replayed` is 0 if no materializer has reported.

        Throttling begins when the materializer lags by `allowed` bytes. The limit tightens as the lag grows, and equals
        the materializer's own replay rate when the lag is twice `allowed`.
        """
        backlog = durable - replayed
        if not replayed or backlog < WATCHED_SHARE * allowed:
            self._advances.clear()
            return None
        if is_capturing:
            self._captured_at = now
        if is_capturing and self._advances:
            self._skipped_s = max(self._skipped_s, now - self._advances[-1][0] - STUCK_S / 2)
        rate = self._measure(now - self._skipped_s, replayed)
        if rate is None and now - self._captured_at < STUCK_S / 2:  # it fell behind during the capture
            rate = ASSUMED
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
