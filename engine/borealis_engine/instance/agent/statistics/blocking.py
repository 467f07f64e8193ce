"""Decides from consecutive samples whether sessions are blocked, or their statements keep timing out. Pure.

A client with a timeout never waits long. So besides the longest wait, two other signs count: a transaction that blocks
one waiter after another, and the timeouts themselves. In healthy contention, blockers change and waiters succeed.
"""

from collections import deque
from typing import Final, NamedTuple

from borealis_engine.contract.dangers import CulpritKind, Danger
from borealis_engine.contract.monitoring import Thresholds
from borealis_engine.contract.statistics import ServerFigures
from borealis_engine.instance.agent.statistics import dangers
from borealis_engine.instance.sql_engine.statistics import Culprit

# The lock wait warning stays active while any wait lasts this long. Lock timeouts would otherwise make it flap
STILL_BLOCKED_S: Final = 1.0
ROUNDING_S: Final = 1.0  # MySQL reports ages in whole seconds
REMEMBERED: Final = 20  # blockers
WINDOW: Final = 6  # samples over which timeouts are counted; half of them must have some
FEWEST_TIMEOUTS: Final = 5  # in the window
CLEARING: Final = 2  # samples in a row without its evidence end a warning


class Outcomes(NamedTuple):
    """How the server's work has ended since the previous sample."""

    commits: int
    timeouts: int


class BlockingHistory:
    """The recent blockers and timeouts of one server."""

    def __init__(self) -> None:
        self._blocking_since: dict[str, float] = {}  # by the blocker's name; the latest comes last
        self._outcomes = deque[Outcomes](maxlen=WINDOW)  # since sessions were last blocked
        self._blocked: Danger | None = None

    def judge_sample(
        self, figures: ServerFigures, outcomes: Outcomes, blocker: Culprit | None, limits: Thresholds, *, now: float
    ) -> Danger | None:
        """Record a sample, and return the warning that is due. Blocked sessions explain timeouts, and come first."""
        blocking_s = self._time_blocker(blocker, now) if blocker else 0.0
        threshold_s = STILL_BLOCKED_S if self._blocked else limits.lock_wait_s
        if figures.longest_lock_wait_s >= threshold_s:
            self._blocked = dangers.describe_lock_waits(figures, blocker)
        elif blocker and blocking_s >= limits.lock_wait_s:
            self._blocked = dangers.describe_blocker(blocker, blocking_s)
        else:
            self._outcomes.append(outcomes)
            if not outcomes.timeouts or len(self._outcomes) >= CLEARING:  # one sample may miss very short waits
                self._blocked = None
            return self._blocked or self._judge_timeouts(limits)
        self._outcomes.clear()
        return self._blocked

    def _time_blocker(self, blocker: Culprit, now: float) -> float:
        """Return the seconds since the blocker's present transaction was first seen to block another."""
        since = self._blocking_since.pop(blocker.name, now)
        if not _has_lasted(blocker, now - since):
            since = now
        self._blocking_since[blocker.name] = since
        if len(self._blocking_since) > REMEMBERED:
            del self._blocking_since[next(iter(self._blocking_since))]
        return now - since

    def _judge_timeouts(self, limits: Thresholds) -> Danger | None:
        counts = [each.timeouts for each in self._outcomes]
        timeouts = sum(counts)
        is_lasting = 2 * sum(map(bool, counts)) >= WINDOW and any(counts[-CLEARING:])
        if not is_lasting or timeouts < FEWEST_TIMEOUTS:
            return None
        percent = 100 * timeouts / (timeouts + sum(each.commits for each in self._outcomes))
        return dangers.describe_timeouts(timeouts, len(counts)) if percent >= limits.timeouts_percent else None


def _has_lasted(blocker: Culprit, seconds: float) -> bool:
    """Return whether the blocker was in the same transaction `seconds` ago. A pooled session runs many."""
    if blocker.seconds is None and blocker.kind is CulpritKind.PREPARED:
        return bool(blocker.name)
    return max(blocker.seconds or 0.0, blocker.state_s) + ROUNDING_S > seconds
