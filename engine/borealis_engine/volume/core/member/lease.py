"""The storage node's side of the leader's lease, which decides whether the node may vote for another candidate.

A leader serves reads only while four nodes have heard from it within the lease period. For that period after each
contact, a node grants other candidates neither a pre-vote nor a promise. So two leaders never both hold a lease. A
restarted node does not know when it last heard from the leader, and counts the period from its own startup.
"""

from typing import Final, NamedTuple

from borealis_engine.contract.volume import Epoch
from borealis_engine.volume.core.journal import DurableState, Resigned, Withdrawn
from borealis_engine.volume.core.messages import Position, PreVote, PreVoteReply, Reason, Resign

HOLD: Final = 7 / 32  # of a lease; less than `elector.FRESH`, after which a reader asks all nodes
LONGEST_HOLD_S: Final = 1.0  # a reader waits 2 s for an answer


class ReplacedPromise(NamedTuple):
    """A node's earlier election vote, kept so that it can be restored if the newer vote is cancelled."""

    epoch: Epoch
    owner: str
    resigned: bool
    heard_at: float


class Lease:
    """Tracks when the node last heard from the leader that it voted for. Times are monotonic seconds."""

    __slots__ = ("_before", "_lease", "heard_at")

    def __init__(self, *, lease: float, now: float) -> None:
        self._lease = lease
        self._before: list[ReplacedPromise] = []  # promises that were replaced since this process started
        self.heard_at = now  # when the promised owner was last heard, or the promise was given

    def expired(self, state: DurableState, now: float) -> bool:
        """Return whether no leader holds a lease here: the node never voted, or its leader resigned or timed out."""
        return not state.promised or state.resigned or now - self.heard_at >= self._lease

    def choose_hold(self, state: DurableState, now: float) -> float:
        """Return for how many seconds to delay the answer to a reader that asks whether the leader is still alive.

        Readers send that question as a long poll. The delay never extends beyond the end of the leader's lease.
        """
        return min(HOLD * self._lease, LONGEST_HOLD_S, self.seconds_left(state, now))

    def seconds_left(self, state: DurableState, now: float) -> float:
        """Return for how long the lease lasts unless the leader renews it; 0 if it has expired."""
        return 0.0 if self.expired(state, now) else self.heard_at + self._lease - now

    def admits(self, owner: str, state: DurableState, now: float) -> bool:
        """Return whether an epoch may be promised to `owner`: it already holds the lease, or the lease has expired."""
        return owner == state.owner or self.expired(state, now)

    def answer(self, pre_vote: PreVote, state: DurableState, position: Position, now: float) -> PreVoteReply:
        """Return whether this node would vote for the candidate of `pre_vote`. The answer is not binding.

        The answer includes `position`, which describes the extent of the node's log.
        """
        reason = None
        if not self.admits(pre_vote.owner, state, now):
            reason = Reason.LEASE
        elif pre_vote.epoch <= state.promised:
            reason = Reason.EPOCH
        granted = reason is None
        promised = state.promised
        return PreVoteReply(epoch=pre_vote.epoch, granted=granted, reason=reason, promised=promised, position=position)

    def remember_promise(self, state: DurableState) -> None:
        """Save the node's current vote before a new vote replaces it, in case the new vote is cancelled later."""
        # An epoch that has begun is never void, so no promise before it comes back into force
        self._before = [promise for promise in self._before if promise.epoch >= state.epoch]
        self._before.append(ReplacedPromise(state.promised, state.owner, state.resigned, self.heard_at))

    def resign(self, resign: Resign, state: DurableState, *, joining: bool) -> Resigned | Withdrawn | None:
        """Return the journal record for a candidate's or leader's resignation, or None if it changes nothing.

        If the candidate never started its epoch, the record is `Withdrawn`. That restores the node's previous vote, so
        that the previous leader can use the node again. Otherwise, and always while the node is `joining` the epoch,
        the record is `Resigned`.
        """
        named = (resign.epoch, resign.owner)
        if resign.void:
            self._before = [p for p in self._before if (p.epoch, p.owner) != named]
        if named != (state.promised, state.owner) or state.resigned:
            return None
        if not resign.void or not self._before or joining:
            return Resigned(epoch=resign.epoch)
        epoch, owner, resigned, self.heard_at = self._before.pop()
        return Withdrawn(epoch=resign.epoch, promised=epoch, owner=owner, resigned=resigned)
