"""A storage node's view of the durable LSN: the highest one announced, and how much of the local log it covers.

A durable LSN is valid only for the log of the leader that announced it. A later leader may write different bytes below
that LSN, and those are not yet durable. `Watermark.here` therefore caps the LSN at the start of the next epoch. A node
accepts a leader's durable LSN only after it has synced that leader's epoch-start entry.
"""

from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.core.journal import Committed, DurableState
from borealis_engine.volume.core.messages import History

# Seconds after which an advance of the durable LSN is recorded, for readers and elections after a restart
RECORD_S: Final = 1.0


class Watermark:
    """The highest durable LSN that was announced to the node, in order of (epoch, LSN)."""

    __slots__ = ("_vouched", "due", "epoch", "lsn")

    def __init__(self, state: DurableState) -> None:
        self.epoch: Epoch = state.committed_epoch
        self.lsn: Lsn = state.committed
        self.due: float | None = None  # when to journal the durable LSN; None if it is up to date. Reset by `record`
        self._vouched: tuple[History, Epoch, History] = ((), self.epoch, ())  # last result of `history`, and its inputs

    def announce(self, epoch: Epoch, lsn: Lsn, held: DurableState, now: float) -> None:
        """Record a durable LSN that the leader of `epoch` has announced, if it is higher than the known one.

        It is ignored unless the node's synced state, `held`, has entered that epoch.
        """
        if held.epoch != epoch or lsn < held.history[-1].start:
            return  # a leader that is not established yet has no durable LSN
        if (epoch, lsn) > (self.epoch, self.lsn):
            self.epoch = epoch
            self.rise(lsn, now)

    def rise(self, lsn: Lsn, now: float) -> None:
        """Record a higher durable LSN of the same epoch."""
        self.lsn = lsn
        if self.due is None:
            self.due = now + RECORD_S

    def recall(self, state: DurableState) -> None:
        """Adopt the durable LSN in the journal's `state` if it is higher than the known one.

        That happens when a lagging node discards its log and restarts it at the oldest retained LSN.
        """
        self.epoch, self.lsn = max((self.epoch, self.lsn), (state.committed_epoch, state.committed))

    def here(self, state: DurableState) -> Lsn:
        """Return the LSN up to which the log of `state` is known to be committed."""
        limit = min(self.lsn, state.flush)
        if state.history and state.history[-1].epoch <= self.epoch:
            return limit
        for entry in reversed(state.history):
            if entry.epoch <= self.epoch:
                break
            limit = min(limit, entry.start)
        return limit

    def history(self, state: DurableState) -> History:
        """Return the epoch history of `state`, up to the epoch whose leader announced the known durable LSN.

        Later epochs are omitted, because a future election may still discard them.
        """
        reached = state.held
        if self._vouched[0] is not reached or self._vouched[1] != self.epoch:
            vouched = tuple(entry for entry in reached if entry.epoch <= self.epoch)
            self._vouched = (reached, self.epoch, vouched)
        return self._vouched[2]

    def record(self, state: DurableState) -> Committed | None:
        """Return the journal record that persists the durable LSN, or None if `state` needs no update."""
        self.due = None
        if state.epoch < self.epoch or (self.epoch, self.lsn) <= (state.committed_epoch, state.committed):
            return None
        return Committed(epoch=self.epoch, lsn=self.lsn)
