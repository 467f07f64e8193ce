"""Chooses the spares: members that receive the log of many commits in one append. This module does no I/O.

A commit needs acknowledgements from four of the six members. If the members share CPUs or a disk, batching the appends
to two of them makes the other four answer sooner. Otherwise it slows commits down, because they can no longer use the
fastest four of six. So commit latency is measured with and without spares, in periods of TURN commit groups, and spares
are used unless they are clearly slower. The clearer the result, the less often the other mode is tried.

A spare receives its log after at most SPARE_S seconds, and immediately if a commit group is overdue. Durability still
requires four acknowledgements.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from borealis_engine.contract.volume import WRITE_QUORUM, Lsn, MemberId
from borealis_engine.volume.core.leading.leader_fastpath import LentLeader, LentPeer

SPARE_S: Final = 0.025  # seconds for which log is kept from a spare, at most
OVERDUE_GROUPS: Final = 3  # a group is overdue after so many mean times of a group,
OVERDUE_S: Final = 0.001  # but not before so many seconds
TOLERANCE: Final = 1.1  # factor by which spares may lengthen a group, since they save a third of the sends and syncs
TURN: Final = 64  # groups
CLEAR: Final = 3  # the lead of the faster way counts up to here; each step doubles the turns between two trials
FIRST_TRIAL: Final = 4  # turns until a trial while neither way leads


class Sparing:
    """Chooses which members get batched appends, from the commit latency measured with and without batching."""

    def __init__(self) -> None:
        self._lead = 0  # trials that sparing has won, less those that it has lost
        self._turns = 0  # since the last trial
        self._usual_s = 0.0  # mean time of a group in the turn before this one
        self._groups = 0  # in this turn
        self._seconds = 0.0  # total latency of those groups
        # How often the durable LSN moved without a member, in the last turn without spares
        self._late = Counter[MemberId]()
        self._counting = Counter[MemberId]()  # the same, in this turn
        self._earlier = Lsn(0)  # the durable LSN at the start of the last lending in which it moved

    @property
    def is_on(self) -> bool:
        """Return whether spares (members that get batched appends) are used in the current measurement period."""
        return (self._lead > 0) != self._is_trial

    @property
    def _is_trial(self) -> bool:
        return self._turns >= FIRST_TRIAL << abs(self._lead)

    def choose(self, leader: LentLeader) -> Sequence[MemberId]:
        """Return the members that are to receive log in delayed batches, because a quorum does not need them.

        Members that have fallen behind are preferred, and then those whose acknowledgements were most often late. A
        member that streams log to a reader is never chosen.
        """
        if not self.is_on or len(leader.sixes) > 1:
            return ()

        def rank(peer: LentPeer) -> tuple[bool, bool, int]:
            return peer.acked >= self._earlier, peer.feeding, -self._late[peer.id]

        in_step = sorted((peer for peer in leader.peers if peer.streaming and peer.next == leader.end), key=rank)
        return [peer.id for peer in in_step[:-WRITE_QUORUM] if not peer.feeding]

    def note(self, *, first: Lsn, groups: int, seconds: float, late: Mapping[MemberId, int]) -> None:
        """Add the C fast path's commit statistics to the measurement that decides whether to use spares.

        Starting at the durable LSN `first`, the fast path has made `groups` commit groups durable, with a total latency
        of `seconds`. `late` counts each member's late acknowledgements.
        """
        if not groups:
            return
        self._earlier = first
        self._groups += groups
        self._seconds += seconds
        self._counting.update(late)
        if self._groups >= TURN:
            self._end_turn(self._seconds / self._groups)

    def _end_turn(self, mean_s: float) -> None:
        was_on = self.is_on
        if not was_on:
            self._late = self._counting
        if self._is_trial:
            on_s, off_s = (mean_s, self._usual_s) if was_on else (self._usual_s, mean_s)
            step = 1 if on_s < TOLERANCE * off_s else -1
            self._lead = max(-CLEAR, min(CLEAR, self._lead + step))
            self._turns = 0
        else:
            self._usual_s = mean_s
            self._turns += 1
        self._groups = 0
        self._seconds = 0.0
        self._counting = Counter()
