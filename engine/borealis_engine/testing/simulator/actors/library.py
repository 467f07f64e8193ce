"""A Python model of the native commit fast path (fastpath/leader.c), message by message."""

from collections.abc import Callable

from borealis_engine.contract.volume import Lsn, MemberId
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.leading.leader import ANNOUNCE_S, IN_FLIGHT
from borealis_engine.volume.core.leading.leader_fastpath import LeaderProgress, LentLeader, PeerProgress
from borealis_engine.volume.core.quorum import covered


class Library:
    """Simulates the leader's C fast path, which sends appends to the members and counts their acknowledgements.

    It has the leader's state from `Proposer.lend` until `Proposer.take_back`.
    """

    def __init__(self, lent: LentLeader, send: Callable[[MemberId, m.Message], None]) -> None:
        self.end = lent.end
        self.durable = lent.durable
        self.announce_at = lent.announce_at
        self._lent = lent
        self._send = send
        self._log = b""
        self._beat = lent.beat
        self._streams = {peer.id: peer.stream for peer in lent.peers if peer.streaming}
        self._peers = {
            peer.id: PeerProgress(
                acked=peer.acked,
                next=peer.next,
                durable_sent=peer.durable_sent,
                feeding=peer.feeding,
                beat_answered=0,
                generation=0,
                beats=(),
            )
            for peer in lent.peers
        }

    @property
    def capacity(self) -> int:
        """The number of bytes that may be sent before the durable LSN has to advance."""
        return self._lent.limit - (self.end - self.durable)

    def append_wal(self, data: bytes, now: float) -> None:
        """Send WAL to the members that are caught up. The append also announces the durable LSN."""
        self._beat += 1
        self.announce_at = None
        lsn = self.end
        self.end = Lsn(lsn + len(data))
        self._log += data
        for id, stream in self._streams.items():
            peer = self._peers[id]
            if peer.next != lsn or peer.next - peer.acked >= IN_FLIGHT:
                continue
            append = m.Append(
                epoch=self._lent.epoch, stream=stream, lsn=lsn, durable=self.durable, data=data, beat=self._beat
            )
            beats = [*peer.beats, (self._beat, now)]
            self._peers[id] = peer._replace(next=self.end, durable_sent=self.durable, beats=beats)
            self._send(id, append)

    def acknowledged(self, member: MemberId, ack: m.Ack, generation: int, now: float) -> bool:
        """Process a member's acknowledgement of an append, sent under the configuration `generation`.

        Return True if the fast path must hand control back to Python, because that member has not been sent all log.
        """
        if ack.epoch == self._lent.epoch and (peer := self._peers.get(member)) is not None:
            self._peers[member] = peer._replace(
                acked=max(peer.acked, ack.flush),
                beat_answered=max(peer.beat_answered, ack.beat),
                feeding=ack.feeding,
                generation=generation,
            )
            self._move_durable(now)
        return member in self._streams and self._peers[member].next != self.end

    def _move_durable(self, now: float) -> None:
        held = {id: peer.acked for id, peer in self._peers.items() if peer.acked >= self._lent.start}
        durable = min(covered((held[id] for id in six if id in held), len(six)) for six in self._lent.sixes)
        if durable > self.durable:
            self.durable = Lsn(durable)
            if self.announce_at is None and any(self._peers[id].feeding for id in self._streams):
                self.announce_at = now + ANNOUNCE_S

    @property
    def progress(self) -> LeaderProgress:
        """The leader's progress since it was handed to the fast path."""
        return LeaderProgress(
            log=self._log, durable=self.durable, beat=self._beat, announce_at=self.announce_at, peers=self._peers
        )
