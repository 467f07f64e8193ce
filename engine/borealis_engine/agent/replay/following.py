"""The state of a replica: what its server reports about replay, and what follows from that."""

from typing import Final

from borealis_engine.agent.replay.lag import Lag
from borealis_engine.agent.replay.stall import ReplayState, Stall
from borealis_engine.agent.replay.watch import Watch, sight
from borealis_engine.client.log.record_stream import RecordStream
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.core.history import epoch_of
from borealis_engine.sql_engine.values import ReplayProgress

SILENCE_S: Final = 5.0  # seconds without a message from any storage node, after which the lag is unknown
UNKNOWN: Final = ReplayProgress(receive=Lsn(0), replay=Lsn(0), epoch=Epoch(0), connected=False)


class Following:
    """The replay progress of one replica. Each replica has a new object."""

    def __init__(self) -> None:
        self.progress = UNKNOWN  # as of the last `observe`
        self.lag_seconds: float | None = None  # None while unknown
        self.stall = Stall()
        self._lag = Lag()
        self._watch: Watch | None = None

    @property
    def caught_up(self) -> bool:
        """Return whether the replica has replayed everything that was durable when `begin` was called."""
        return self._watch is not None and self._watch.caught_up

    def begin(self, records: RecordStream) -> None:
        """Remember the present D as the position to reach."""
        self._watch = Watch(records.durable, epoch_of(records.history))

    def observe(self, progress: ReplayProgress, records: RecordStream, now: float) -> None:
        """Take the progress at a time of the monotonic clock. Raise AttachFailed if the server does not follow."""
        self.progress = progress
        lag = self._lag.observe(target=records.whole, replay=progress.replay, now=now)
        self.lag_seconds = None if now - records.heard_at > SILENCE_S else lag
        if self._watch is not None:
            self._watch.observe(sight(records, progress), now=now)
        self.stall.observe(
            ReplayState(
                at=now, durable=records.durable, scanned=records.scanned, whole=records.whole,
                receive=progress.receive, replay=progress.replay, connected=progress.connected, wait=progress.wait,
                error=progress.error,
            )
        )  # fmt: skip
