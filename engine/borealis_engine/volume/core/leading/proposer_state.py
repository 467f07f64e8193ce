"""The read-only properties of `Proposer`, the state machine of a candidate for the volume's leadership."""

from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn, MemberId, VolumeConfig
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core.journal import NOWHERE
from borealis_engine.volume.core.leading.campaign import Campaign
from borealis_engine.volume.core.leading.fault_detection import FaultDetector, MemberHealth
from borealis_engine.volume.core.leading.leader import BEATS_PER_LEASE, Leader
from borealis_engine.volume.core.leading.peer import Peer, PeerStage

SLACK_S: Final = 0.002  # seconds; a timer may fire a millisecond early, and the heartbeat would not be due yet


class ProposerState:
    """The read-only properties of the state machine of a candidate or leader.

    The networking code may read them whenever the state machine is not processing an event.
    """

    config: VolumeConfig
    is_persistent: bool
    _established: bool
    _ticked: float
    _thawed_at: float
    _campaign: Campaign
    _leader: Leader | None  # from the election on
    _peers: dict[MemberId, Peer]
    _over: bool  # the proposer was deposed or has resigned
    _lateness: FaultDetector
    _lease: float
    _effects: list[fx.ProposerEffect]

    @property
    def epoch(self) -> Epoch:
        """The epoch that the proposer campaigns for or leads; 0 before it has asked for a promise."""
        return self._campaign.epoch

    @property
    def over(self) -> bool:
        """Whether the proposer has stopped because it was deposed or has resigned."""
        return self._over

    @property
    def durable(self) -> Lsn:
        """The durable LSN; 0 until the leadership is established."""
        return self._leader.durable if self._leader else NOWHERE

    @property
    def end(self) -> Lsn:
        """The LSN of the next byte to append; 0 before recovery is done."""
        return self._leader.window.end if self._leader else NOWHERE

    @property
    def floor(self) -> Lsn:
        """The highest known LSN below which members may have dropped log (the retention floor); 0 until elected."""
        return self._leader.retention.floor if self._leader else NOWHERE

    @property
    def capacity(self) -> int:
        """Bytes of log that may be appended now. At 0, stop reading from the server until the durable LSN advances."""
        return self._leader.capacity if self._leader and not self._over else 0

    @property
    def horizon(self) -> Lsn | None:
        """The LSN up to which a write quorum has disk space for log; None if too few members have reported their space.

        Only members that have caught up, and so receive the leader's appends, are counted.
        """
        return self._leader.electorate.horizon if self._leader and not self._over else None

    @property
    def lease_until(self) -> float:
        """The time at which the leader's lease expires unless a quorum renews it; minus infinity if not leading.

        The database server must have stopped answering clients by that time.
        """
        return self._leader.lease_until if self._leader and not self._over else float("-inf")

    def member_health(self, now: float) -> tuple[MemberHealth, ...]:
        """Return the health of each member, in the order of the configuration; nothing before the election."""
        leader = self._leader
        peers = self._peers
        if leader is None or self._over:
            return ()
        known = [(member.name, peers[member.id]) for member in self.config.members if member.id in peers]
        return tuple(self._lateness.assess(name, peer, end=leader.window.end, now=now) for name, peer in known)

    @property
    def announce_at(self) -> float | None:
        """The time at which to send members the new durable LSN in a separate message, or None if none is needed.

        No such message is needed once a regular log append has carried that LSN.
        """
        return self._leader.announce_at if self._leader is not None and not self._over else None

    @property
    def rests_until(self) -> float | None:
        """The time until which an idle leader needs no `tick` unless an input arrives.

        None means that the leader is not idle, and `next_deadline()` applies.
        """
        if self._leader is None or self._over or self._effects:
            return None
        return _find_rest(self._leader, lease=self._lease)

    @property
    def _outlasts_lease(self) -> bool:
        """Whether the leadership continues if its lease has expired at the last tick."""
        return self._established and (self.is_persistent or self._ticked < self._thawed_at + self._lease)

    @property
    def _void(self) -> bool:
        """Whether the epoch was never started on any member, so that members may cancel their votes for it."""
        return self._leader is None or not self._leader.history


def _find_rest(leader: Leader, *, lease: float) -> float | None:
    """Return when the next heartbeat is due, if all members have acked the whole log. Return None otherwise.

    `lease` is the lease period in seconds, from which the heartbeat interval is derived.

    The leader of an idle volume can sleep until then. That delays no heartbeat, and never outlasts the lease.
    """
    peers = leader.electorate.peers
    end = leader.window.end
    owing = any(peer.stage is not PeerStage.STREAMING or peer.beats or peer.acked != end for peer in peers)
    if owing or leader.announce_at is not None:
        return None
    return min(min(peer.beat_at for peer in peers) + lease / BEATS_PER_LEASE + SLACK_S, leader.lease_until)
