"""Detects members that are slow but still alive (gray failures), from how far and how long they lag the leader.

A member is slow if a message to it has been unanswered for long, or if it often answers late while the others do not.
Lateness is the age of the oldest unanswered message. It is sampled ten times a second while the member is streaming and
averaged over some seconds, which adds no cost to acks. The reported duration grows in steps, so that the status rarely
changes.
"""

import math
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Lsn, MemberId
from borealis_engine.volume.core.journal import NOWHERE
from borealis_engine.volume.core.leading.peer import Peer, PeerStage

SLOW_S: Final = 1.0  # seconds without an answer after which a member counts as slow
LATE_S: Final = 0.05  # mean lateness in seconds from which it counts as slow, if it is also
TIMES: Final = 10  # this many times as late as the third best: what slows all members down makes none of them slow
THIRD: Final = 2
MEAN_S: Final = 10.0  # seconds over which lateness is averaged
MOST_S: Final = 0.2  # cap on a sample while most members are on time, so that a single stall is soon forgotten
STEPS_S: Final = (0, 1, 2, 5, 10, 20, 30, 60)  # seconds that are reported; from a minute on, whole minutes


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberHealth:
    """How well one member keeps up with its leader."""

    name: str
    unanswered: float  # seconds since the oldest unanswered message was sent; 0 if it has answered all
    behind: int | None  # bytes of log that it has not acknowledged; None before it took part in the leadership
    slow: float | None = None  # for how many seconds it has been slow; None if it is not


class FaultDetector:
    """Detects slow members of the volume from the time that they take to answer the leader.

    `since` is the time at which the leader's epoch began.
    """

    def __init__(self, since: float) -> None:
        self._since = since
        self._looked = since  # when the last sample was taken
        self._means: dict[MemberId, float] = {}  # mean lateness in seconds, by member
        self._third = 0.0  # the third lowest of them
        self._slow_since: dict[MemberId, float] = {}  # members whose mean is too high, and since when

    def observe(self, peers: Sequence[Peer], now: float) -> None:
        """Sample the age of each member's oldest unanswered message. Call this regularly with the current members."""
        weight = 1 - math.exp(-max(0.0, now - self._looked) / MEAN_S)
        most = max(MOST_S, 2 * TIMES * self._third)
        self._looked = now
        means = {peer.id: self._means.get(peer.id, 0.0) for peer in peers}
        for peer in peers:
            if peer.connected and peer.stage is PeerStage.STREAMING:
                means[peer.id] += weight * (min(self._unanswered(peer, now), most) - means[peer.id])
        self._means = means
        self._third = sorted(means.values())[: THIRD + 1][-1]  # the highest, if there are fewer
        late = max(LATE_S, TIMES * self._third)
        slow = [peer.id for peer in peers if means[peer.id] >= late]
        self._slow_since = {id: self._slow_since.get(id, now) for id in slow}

    def assess(self, name: str, peer: Peer, *, end: Lsn, now: float) -> MemberHealth:
        """Return how far the member `name` lags behind the leader, and for how long it has been slow.

        `peer` is the leader's replication state for that member, and `end` is the end of the leader's log.
        """
        unanswered = self._unanswered(peer, now)
        spells = [unanswered] if unanswered >= SLOW_S else []
        if peer.id in self._slow_since:
            spells.append(now - self._slow_since[peer.id])
        return MemberHealth(
            name=name,
            unanswered=unanswered,
            behind=end - peer.acked if peer.acked != NOWHERE else None,
            slow=max(spells, default=None),
        )

    def _unanswered(self, peer: Peer, now: float) -> float:
        """Return the seconds since the oldest unanswered message was sent.

        For a member that is not streaming, count from its last answer.
        """
        if peer.beats:
            return max(0.0, now - peer.beats[0][1])
        in_step = peer.connected and peer.stage is PeerStage.STREAMING
        return 0.0 if in_step else max(0.0, now - max(peer.heard, self._since))


def slow_members(members: Iterable[MemberHealth]) -> dict[str, int]:
    """Return the names of the slow members, each with how long it has been slow, in rounded seconds."""
    return {each.name: round_down(each.slow) for each in members if each.slow is not None}


def round_down(seconds: float) -> int:
    """Round a duration down to a coarse step (STEPS_S, or whole minutes), so that the status rarely changes."""
    minutes = int(seconds // 60)
    return 60 * minutes if minutes else STEPS_S[bisect_right(STEPS_S, seconds) - 1]
