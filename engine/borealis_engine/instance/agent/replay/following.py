"""Tracks the replay progress that a replica's server reports, and derives its lag and readiness."""

from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.agent.replay.lag import Lag
from borealis_engine.instance.agent.replay.stall import ReplayState, Stall
from borealis_engine.instance.agent.replay.standstill import Standstill
from borealis_engine.instance.agent.replay.watch import Watch, sight
from borealis_engine.instance.sql_engine.values import ReplayProgress
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.history import epoch_of, timeline_of

SILENCE_S: Final = 5.0  # seconds without a message from any storage node, after which the lag is unknown
REST_S: Final = 0.9  # minimum interval between polls of a server that has replayed all log
ELECTION_S: Final = 15.0  # seconds for which a new reader waits for an election to decide where the commits end
UNKNOWN: Final = ReplayProgress(receive=Lsn(0), replay=Lsn(0), epoch=Epoch(0), connected=False)


class Following:
    """The replay progress of one replica server. It is not reused when the instance starts a new server."""

    def __init__(self) -> None:
        self.progress = UNKNOWN  # as of the last `observe`
        self.lag_seconds: float | None = None  # None while unknown
        self.rested_s = 0.0  # how long an idle sleep has delayed the next `observe`, which resets it
        self.stall = Stall()
        self.standstill = Standstill()
        self.proven = Lsn(0)  # every commit below it was replayed, or is in the image, and no difference was known then
        # The epoch and durable LSN that cover all commits before the replica's start; None while being determined
        self.last_commit: tuple[Epoch, Lsn] | None = Epoch(0), Lsn(0)
        self._is_certain = True  # False: `last_commit` comes from one node, and later log may contain commits
        self._caught_up_at: float | None = None
        self._begun: tuple[Epoch, Lsn] | None = None  # the epoch and durable LSN at `begin`
        self._lag = Lag()
        self._watch: Watch | None = None
        # What the server had replayed at the last `observe`, and when that was; None if it had more to do
        self._replayed: tuple[tuple[Epoch, Lsn, Lsn], float] | None = None

    @property
    def caught_up(self) -> bool:
        """Return whether replay has reached the volume's last commit and durable LSN as of the replica's start."""
        return self._watch is not None and self._watch.caught_up

    @property
    def has_replayed_all(self) -> bool:
        """Return whether, at the last poll, the server was following the volume and had replayed all available log."""
        return self._replayed is not None

    def aim_at(self, epoch: Epoch, durable: Lsn, *, is_certain: bool) -> None:
        """Set the epoch and LSN that the replica must replay before it counts as caught up.

        `is_certain` is False if the volume might hold later commits that could not be determined.
        """
        self.last_commit = epoch, durable
        self._is_certain = is_certain
        self._watch = None

    def may_serve(self, now: float) -> bool:
        """Return whether a new replica has caught up far enough to serve clients.

        If the volume's last commit could not be determined with certainty, the replica first waits long enough for an
        election to settle that. If no writer is elected, it then serves with the commits that it knows.
        """
        if not self.caught_up or self._caught_up_at is None:
            return False
        return self._is_certain or now - self._caught_up_at >= ELECTION_S

    def begin(self, records: RecordStream) -> None:
        """Record the current durable LSN as the position to catch up to."""
        self._begun = (epoch_of(records.history), records.durable)
        self._watch = None

    def is_at_rest(self, records: RecordStream, now: float) -> bool:
        """Return whether the next query for the server's replay position can be skipped.

        That is the case if the server had replayed all log a moment ago, and no log has arrived since.
        """
        if self._replayed is None or records.gone:
            return False
        end, at = self._replayed
        return end == _find_end(records) and now - at < REST_S

    def observe(self, progress: ReplayProgress, records: RecordStream, now: float) -> None:
        """Record the replay progress at the monotonic time `now`.

        Raise AttachFailed if the server stays on an older epoch instead of following the current writer.
        """
        records.learn_lent()  # otherwise the server may seem to have replayed beyond the durable LSN
        self.progress = progress
        self.rested_s = 0.0
        target = records.durable if records.is_held else records.whole
        lag = self._lag.observe(target=target, replay=progress.replay, now=now)
        self.lag_seconds = None if now - records.heard_at > SILENCE_S else lag
        if self._watch is None and self._begun is not None and self.last_commit is not None:
            epoch, durable = max(self._begun, self.last_commit)
            self._watch = Watch(durable, epoch)
        if self._watch is not None:
            self._watch.observe(sight(records, progress), now=now)
        if self.caught_up and self._caught_up_at is None:
            self._caught_up_at = now
        follows = self.caught_up and progress.connected and progress.epoch == timeline_of(records.begun)
        is_done = follows and not progress.error and progress.replay >= max(records.whole, records.durable)
        self._replayed = (_find_end(records), now) if is_done else None
        if not progress.differing:
            self.proven = progress.replay
        state = ReplayState(
            at=now,
            durable=records.durable,
            scanned=records.scanned,
            whole=records.whole,
            receive=progress.receive,
            replay=progress.replay,
            connected=progress.connected,
            wait=progress.wait,
            error=progress.error,
        )
        self.stall.observe(state)
        self.standstill.observe(state)


def _find_end(records: RecordStream) -> tuple[Epoch, Lsn, Lsn]:
    return epoch_of(records.history), records.durable, records.whole
