"""A leader's voting members: four of six, or four of both the old and new six during a replacement."""

from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.volume.core.history import common_point
from borealis_engine.volume.core.journal import NOWHERE
from borealis_engine.volume.core.leading.peer import NEVER, Peer, PeerStage
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.core.quorum import covered, covered_time, elects, joiner, sixes


class Electorate:
    """The members of one configuration, grouped into one voting set, or two during a member replacement."""

    def __init__(self, config: VolumeConfig, peers: list[Peer]) -> None:
        self.generation = config.generation
        self.sixes = sixes(config)
        self.peers = peers
        self._peers = tuple([peer for peer in peers if peer.id in six] for six in self.sixes)  # by six
        for peer in peers:
            peer.joiner = peer.id == joiner(config)

    @property
    def in_force(self) -> bool:
        """Whether this configuration has taken effect, so that no older configuration can form a quorum any more.

        That is the case once a quorum has acknowledged the leader's messages under this configuration's generation.
        During a member replacement, it must be a quorum of the old set of members.
        """
        return elects(self.sixes[:1], [peer.id for peer in self.peers if peer.generation >= self.generation])

    @property
    def heard(self) -> float:
        """The time from which the leader's lease is counted: when it sent the newest message that a quorum answered.

        During a member replacement, both the old and the new set of members must have such a quorum.
        """
        return min(
            covered_time((peer.heard if peer.acked or not peer.joiner else NEVER for peer in peers), len(peers))
            for peers in self._peers
        )

    @property
    def horizon(self) -> Lsn | None:
        """The LSN up to which a write quorum has disk space for log; None if too few members have reported their space.

        Only members that have caught up, and so receive the leader's appends, are counted.
        """
        ends = [
            covered((peer.upto for peer in peers if peer.upto and peer.stage is PeerStage.STREAMING), len(peers))
            for peers in self._peers
        ]
        return Lsn(min(ends)) if min(ends) else None

    def covered(self, start: Lsn) -> Lsn:
        """Return the LSN that a quorum of each voting set has acknowledged, in an epoch that begins at `start`.

        A member whose log ends below `start` has not stored the start of this epoch yet, so it is not counted. This is
        the rule that figure 8 of the Raft paper explains.
        """
        durable = min(covered((p.acked for p in peers if p.acked >= start), len(peers)) for peers in self._peers)
        return Lsn(durable)

    def has_log(self, history: History, upto: Lsn) -> bool:
        """Return whether any connected member holds the log up to the LSN `upto`, on the epoch history `history`."""
        for peer in self.peers:
            if peer.connected and peer.stage is not PeerStage.OUT and peer.position is not None:
                common = common_point(peer.position.history, peer.position.flush, history)
                if max(peer.acked, common or NOWHERE) >= upto:
                    return True
        return False

    def donor(self, start: Lsn) -> Peer | None:
        """Return the best member from which another can fetch the log from `start` on, or None if there is none.

        That is the member with the most log among those that receive the leader's appends. A member that is still
        joining the volume is never chosen.
        """
        streaming = [p for p in self.peers if p.connected and p.stage is PeerStage.STREAMING and not p.joiner]
        return max((p for p in streaming if p.acked >= start), key=lambda peer: peer.acked, default=None)
