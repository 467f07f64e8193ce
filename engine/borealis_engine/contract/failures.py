"""Reports of failed promotions and lost writers, and the backoff before the next promotion.

The operator uses the same schedule as readers that elect a writer on their own. See
docs/design/commit-and-failover.md#when-promotions-keep-failing.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from borealis_engine.contract.formats import JsonValue

LONGEST_PAUSE_S: Final = 60.0  # each attempt uses up an epoch
YIELD_EVERY: Final = 5  # after this many failures another instance tries, since the fault may be local
RECENT_S: Final = 600.0  # for how long the loss of a writer counts
MOST_LOSSES: Final = 10  # that are kept
SPARING_S: Final = 15.0  # time for a lost writer to come back, before the last reader has to replace its successor


def choose_pause(failures: int) -> float:
    """Return the delay in seconds before the next promotion, after `failures` failed attempts."""
    return min(2.0 ** min(failures, 16), LONGEST_PAUSE_S)


@dataclass(frozen=True, slots=True, kw_only=True)
class WriterFailure(JsonValue):
    """An instance's most recent failure during its promotion or soon afterwards."""

    count: int  # failures of this instance since the cluster last had a stable writer
    epoch: int
    at: float  # seconds since 1970
    error: str  # with the server's own message, if it gave one
    served: bool = False  # the instance had become the writer

    @property
    def pause_s(self) -> float:
        """Return the seconds to wait after this failure before the next promotion attempt.

        There is no delay if the instance served clients before it failed: a writer that keeps crashing still makes the
        database available part of the time.
        """
        return 0.0 if self.served else choose_pause(self.count)

    def yields(self, *, total: int) -> bool:
        """Return whether the next promotion should go to another instance, rather than to the one that failed.

        `total` is the number of failures of all instances together.
        """
        return total <= 1 or self.count % YIELD_EVERY == 0


class LossReason(StrEnum):
    """Why a writer was lost. An agent that outlives its leadership also reports the other causes for which one ends."""

    OUT_OF_MEMORY = "out-of-memory"
    AGENT_LOST = "agent-lost"  # its container has ended, or its pod is unreachable
    OTHER = "other"


@dataclass(frozen=True, slots=True, kw_only=True)
class WriterLoss(JsonValue):
    """An unplanned end of an instance as the writer, however long it had served. Times are seconds since 1970."""

    epoch: int
    promoted_at: float
    at: float  # if the agent was lost too, this is when the next one started
    reason: str  # see LossReason
    error: str
    statements: tuple[str, ...] = ()  # that had run longest at the last sample, without literals; or `load.HIDDEN`


def is_recent(at: float, now: float) -> bool:
    """Return whether a loss at the time `at` still counts. That of a clock which is far ahead does not."""
    return abs(now - at) < RECENT_S
