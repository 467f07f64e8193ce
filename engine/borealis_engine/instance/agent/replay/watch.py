"""Decides whether a reader has caught up enough to serve clients, and whether it is stuck on an old epoch. No I/O.

Invariant: a reader that has replayed all log offered to it, but stays on an older epoch, restarts from a page image,
because nothing else moves it to the newest epoch. Unreachable storage nodes are no reason to restart a reader.
"""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.sql_engine.values import ReplayProgress, Wait
from borealis_engine.service.host.errors import AttachFailed
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.history import epoch_of, timeline_of

FOLLOW_S: Final = 3.0  # seconds on an older epoch after which a reader attaches again
HEARD_S: Final = 1.5  # seconds; storage nodes send at least one message a second


@dataclass(frozen=True, slots=True, kw_only=True)
class Sight:
    """A snapshot of a reader's replay state, used to decide whether it has caught up with the volume."""

    passed: Lsn  # end of the log that was sent to the server
    whole: Lsn  # end of the last complete record at or below the durable LSN
    scanned: Lsn  # end of the log that was scanned for records
    epoch: Epoch  # newest known epoch of the volume; `durable` is its durable LSN
    durable: Lsn
    replay: Lsn
    streamed: Epoch  # timeline that the server streams; 0 before the first one
    newest: Epoch  # newest timeline that the server may know
    heard_at: float  # when a storage node last sent anything
    is_busy: bool = False  # replay has log left, and waits for something else, such as space on the disk


def sight(records: RecordStream, progress: ReplayProgress) -> Sight:
    """Return a reader's current LSNs and epochs, from its incoming log stream and its server's replay progress."""
    return Sight(
        passed=records.passed,
        whole=records.whole,
        scanned=records.scanned,
        epoch=epoch_of(records.history),
        durable=records.durable,
        replay=progress.replay,
        streamed=progress.epoch,
        newest=timeline_of(records.begun),
        heard_at=records.heard_at,
        is_busy=progress.replay < records.passed and progress.wait is not Wait.LOG and not progress.error,
    )


class Watch:
    """Decides when a new replica has caught up with the volume.

    The target is `durable`, the durable LSN in `epoch` when the replica started. If the target lies inside a log
    record, it is enough to replay all records before that one. Where they end is known only once the replica has
    received and parsed all log below the target. So a partly received record, however large, never makes the replica
    count as caught up too early.

    If an election truncates the log at the target, the new epoch's durable LSN becomes the target. A server that has
    never requested log has not caught up, even if its page image is already at the target.
    """

    def __init__(self, durable: Lsn, epoch: Epoch) -> None:
        self.caught_up = False  # never reset: a reader stays fit for clients
        # The position to reach. A newer epoch replaces it.
        self._durable = durable
        self._epoch = epoch
        self._progress = (Lsn(-1), Lsn(-1), Lsn(-1))  # `passed`, `scanned` and `replay` at the last check
        # Since when the server has been idle on an older epoch; None while it is healthy
        self._stuck_since: float | None = None

    def observe(self, seen: Sight, *, now: float) -> None:
        """Update `caught_up` from the reader's current state.

        Raise AttachFailed if the server has been idle on an older epoch for FOLLOW_S.
        """
        grown = (seen.passed, seen.scanned, seen.replay) != self._progress
        self._progress = (seen.passed, seen.scanned, seen.replay)
        if seen.epoch > self._epoch:
            self._epoch = seen.epoch
            self._durable = seen.durable
        to_last_end = seen.scanned >= self._durable and seen.replay >= seen.whole
        reached = seen.replay >= self._durable or to_last_end
        self.caught_up = self.caught_up or (reached and seen.streamed > 0)
        if grown or seen.is_busy or seen.streamed == seen.newest or now - seen.heard_at > HEARD_S:
            self._stuck_since = None
        elif self._stuck_since is None:
            self._stuck_since = now
        elif now - self._stuck_since > FOLLOW_S:
            raise AttachFailed(f"the server stays in epoch {seen.streamed}, not {seen.newest}")
