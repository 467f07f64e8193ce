"""Decides whether a reader is fit for clients, and whether it follows the volume. Pure.

Invariant: a reader that has replayed all log offered to it, but stays on an older timeline, attaches again, because
nothing else moves it to the new one. Silent storage nodes are no reason to give a reader up.
"""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.core.history import epoch_of
from borealis_engine.postgres import timelines
from borealis_engine.postgres.errors import AttachFailed
from borealis_engine.postgres.feed import FeedServer
from borealis_engine.postgres.sql import ReplayProgress

FOLLOW_S: Final = 3.0  # seconds on an older timeline after which a reader attaches again
HEARD_S: Final = 1.5  # seconds; storage nodes send at least one message a second


@dataclass(frozen=True, slots=True, kw_only=True)
class Sight:
    """The state of a reader at one moment."""

    passed: Lsn  # end of the log that was sent to PostgreSQL
    whole: Lsn  # end of the last record known to be whole at or below D
    scanned: Lsn  # end of the log that was scanned for records
    epoch: Epoch  # newest known epoch of the volume; `durable` is its D
    durable: Lsn
    replay: Lsn
    timeline: Epoch  # timeline that PostgreSQL streams
    newest: Epoch  # newest timeline that PostgreSQL may know
    heard_at: float  # when a storage node last sent anything


def sight(feed: FeedServer, progress: ReplayProgress) -> Sight:
    """Return the present state of a reader."""
    return Sight(
        passed=feed.passed,
        whole=feed.whole,
        scanned=feed.scanned,
        epoch=epoch_of(feed.history),
        durable=feed.durable,
        replay=progress.replay,
        timeline=feed.timeline,
        newest=timelines.newest(feed.named),
        heard_at=feed.heard_at,
    )


class Watch:
    """Watches one attachment. `durable` is D of `epoch` when it began.

    A reader has caught up when it has replayed that D. D may lie inside a record of any size; then the last record end
    at or below D is enough. That end is known once all log below D was scanned. So no reader has caught up while a
    record that is whole on the volume has arrived only in part. An election may cut off the record at D; then D of the
    new epoch counts.
    """

    def __init__(self, durable: Lsn, epoch: Epoch) -> None:
        self.caught_up = False  # never reset: a reader stays fit for clients
        # The position to reach. A newer epoch replaces it.
        self._durable, self._epoch = durable, epoch
        self._progress = (Lsn(-1), Lsn(-1), Lsn(-1))  # `passed`, `scanned` and `replay` at the last look
        # Since when PostgreSQL takes no log on an older timeline; None while it is well
        self._astray_since: float | None = None

    def observe(self, seen: Sight, *, now: float) -> None:
        """Take the reader's present state.

        Raise AttachFailed if PostgreSQL has taken and replayed no log on an older timeline for FOLLOW_S.
        """
        grown = (seen.passed, seen.scanned, seen.replay) != self._progress
        self._progress = (seen.passed, seen.scanned, seen.replay)
        if seen.epoch > self._epoch:
            self._epoch, self._durable = seen.epoch, seen.durable
        to_last_end = seen.scanned >= self._durable and seen.replay >= seen.whole
        self.caught_up = self.caught_up or seen.replay >= self._durable or to_last_end
        if grown or seen.timeline == seen.newest or now - seen.heard_at > HEARD_S:
            self._astray_since = None
        elif self._astray_since is None:
            self._astray_since = now
        elif now - self._astray_since > FOLLOW_S:
            raise AttachFailed(f"PostgreSQL stays on timeline {seen.timeline}, not {seen.newest}")
