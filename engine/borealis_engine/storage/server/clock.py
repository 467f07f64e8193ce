"""A monotonic clock that does not advance while this process is stalled.

A peer's silence counts only while this process could have received its messages. A process that was frozen, starved or
blocked finds that little time has passed, so a node that missed the leader's heartbeats does not consider the leader
dead. The clock is never faster than real time, so a lease measured with it may be honored too long, but never too
briefly.
"""

import time
from collections.abc import Callable

BEAT_S = 0.05  # while log comes fast, or the node catches up
CALM_BEAT_S = 0.1  # while little log comes
IDLE_BEAT_S = 0.5  # waking up is most of what an idle node costs
IDLE_AFTER_S = 1.0  # seconds without a write, after which a node is idle
FAST = 256 << 10  # bytes of log between two beats, from which it comes fast
MOST_S = 0.25  # time that may pass between two beats before the rest counts as a stall
LATE_S = 0.1  # the same beyond a longer pause


def choose_idle_beat(lease: float) -> float:
    """Return the seconds between the clock ticks of an idle node.

    A stall of this process may be counted as elapsed time for up to one tick interval. The interval is therefore
    limited to a fraction of the leader's `lease`, so that a stall cannot make the lease appear to have expired.
    """
    return min(max(lease / 8, CALM_BEAT_S), IDLE_BEAT_S)


class StallFreeClock:
    """A clock that counts only the seconds during which the event loop was running."""

    def __init__(self, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        began = monotonic()
        # Real time of the last beat, our time then, and by how much ours may advance: one value for all threads
        self.read = (began, began, MOST_S)
        self.stalled = 0.0  # seconds left out so far

    def now(self) -> float:
        """Return the current time in seconds, excluding stalls of this process. Any thread may call this."""
        last, base, most = self.read
        return base + min(self._monotonic() - last, most)

    def beat(self, pause: float = BEAT_S) -> None:
        """Advance the clock, and record that the event loop is running.

        `pause` is the expected number of seconds until the next call. If that call comes much later, the process is
        considered to have stalled, and the clock does not count the excess time.
        """
        now = self._monotonic()
        last, base, most = self.read
        self.read = (now, base + min(now - last, most), max(MOST_S, pause + LATE_S))
        self.stalled += max(0.0, now - last - most)
