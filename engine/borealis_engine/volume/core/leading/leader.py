"""The leader of an epoch: catches members up, streams log to them, counts their acks and maintains the lease.

The durable LSN is the LSN up to which four members have acknowledged the log. Acks below the epoch's start LSN do not
count. The next append announces the new durable LSN. If no append follows within ANNOUNCE_S, an empty one is sent to
the members that stream log to readers. The lease counts from the time at which an acknowledged message was *sent*. The
CPU cost does not depend on the number of log records, and memory use is bounded by the log buffer (`window`).

During a member replacement, a quorum is four of the old six members and four of the new six (`quorum`). The new member
may enter the epoch only once four of the old six have sent an ack under the joint configuration. From then on, no older
configuration can form a quorum, and the epoch that the new member promises is at least as high as any that a quorum
promised before.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn, VolumeConfig
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.errors import Misuse
from borealis_engine.volume.core.history import common_point
from borealis_engine.volume.core.journal import NOBODY, NOWHERE
from borealis_engine.volume.core.leading.electorate import Electorate
from borealis_engine.volume.core.leading.leader_retention import LeaderRetention
from borealis_engine.volume.core.leading.peer import NEVER, Peer, PeerStage
from borealis_engine.volume.core.leading.window import Window
from borealis_engine.volume.core.quorum import blocks
from borealis_engine.volume.core.space_limit import UNBOUNDED

RETRY_S: Final = 0.5  # seconds after which an unanswered Prepare is repeated
ADOPT_S: Final = 0.05  # seconds that a member has to adopt a newer configuration before it is asked again
PIECE: Final = 256 * 1024  # bytes of one append to a member that is behind
IN_FLIGHT: Final = 8 * 1024 * 1024  # bytes that may be sent to a member and not be acked
# Limit on bytes sent but not yet durable. Far below IN_FLIGHT, so that all members stay in sync during a bulk load
UNDER_WAY: Final = 2 * 1024 * 1024
LEASE_SHARE: Final = 0.8  # the leader's part of the nodes' lease: it ends first, which leaves time to stop the server
BEATS_PER_LEASE: Final = 8
# Seconds that the durable LSN waits for an append to announce it: saves a message per member and commit
ANNOUNCE_S: Final = 0.001


@dataclass(frozen=True, slots=True, kw_only=True)
class Deposed:
    """The reason why a leader has lost its leadership.

    `fenced` means that members have promised a higher epoch. Otherwise, either no quorum answered within the lease, or
    the log that the leader recovered after its election lacks acknowledged commits.
    """

    reason: str
    fenced: bool


def outreached(peer: Peer, position: m.Position, found: tuple[int, int]) -> Deposed | None:
    """Return `Deposed` if `peer` knows of commits beyond the log that the new leader recovered, or else None.

    `found` is the last epoch and the end LSN of the recovered log. The check also applies to a member that refused to
    vote for this leader, because it may be the only remaining member that knows of those commits.
    """
    if not position.durable or position.known <= found:
        return None
    return Deposed(reason=f"{peer.id} knows a durable LSN beyond the end of the recovered log", fenced=False)


class Leader:
    """The state machine of a leader after it has won the election for its epoch.

    It sends heartbeats to maintain its lease immediately, but knows where its log starts only after `open_log`.
    """

    def __init__(
        self,
        *,
        epoch: Epoch,
        owner: str,
        config: VolumeConfig,
        peers: list[Peer],
        emit: Callable[[fx.ProposerEffect], None],
        lease: float,
        limit: int,
    ) -> None:
        self.epoch = epoch
        self.history: m.History = ()  # empty until `open_log`; its last entry is this epoch's
        self.found = (0, 0)  # rank of the log that this leadership continues
        self.durable: Lsn = NOWHERE  # the durable LSN; 0 until four members hold the entry; never falls
        self.window = Window(NOWHERE, limit)
        self.deposed: Deposed | None = None  # set once; then the leadership is over
        self.announce_at: float | None = None  # when to send the durable LSN; None if an append has announced it
        self._owner = owner
        self._emit = emit
        self._lease_held = NEVER  # end of the lease that an older configuration's quorum has given
        self.electorate = Electorate(config, peers)
        self._lease = lease
        self._limit = limit
        self.under_way = min(limit // 2, UNDER_WAY)
        self.retention = LeaderRetention(epoch, emit)
        self._image: fx.ImageExtent | None = None  # set if this leadership made the image
        self._zeros = 0  # bytes of padding below the entry's start
        self._whole_at = NEVER  # when a member that answers last held all log below the entry
        self.beat = 0  # number of the last message that wants an ack

    # --- state --------------------------------------------------------------------------------------------------

    @property
    def lease_until(self) -> float:
        """The time at which the leader's lease expires, unless further acknowledgements extend it."""
        return max(self._lease_held, self.electorate.heard + LEASE_SHARE * self._lease)

    @property
    def capacity(self) -> int:
        """How many bytes may be appended now, given the limit on non-durable log and the members' free space."""
        if not self.durable:
            return 0
        capacity = self.under_way - (self.window.end - self.durable)
        horizon = self.electorate.horizon
        return max(0, capacity if horizon is None else min(capacity, horizon - self.window.end))

    def open_log(self, history: m.History, zeros: int, image: fx.ImageExtent | None, now: float) -> None:
        """Start this epoch's log at `history[-1].start`, and ask the members that voted for it to enter the epoch.

        The last `zeros` bytes before that LSN are padding, which members generate themselves. If this leader has
        initialized the volume, `image` is the LSN range of the log in the initial page image.
        """
        self.history = history
        self._zeros = zeros
        self._image = image
        self.window = Window(history[-1].start, self._limit)
        self._whole_at = now
        self._join_waiting(now)

    # --- configuration ------------------------------------------------------------------------------------------

    def configure(self, config: VolumeConfig, peers: list[Peer], now: float) -> None:
        """Switch to a new configuration and its peers. The durable LSN is kept, and only the new quorums advance it.

        The lease that the old quorum granted also remains valid. That is safe, because any later election needs the
        vote of a member of that quorum, which refuses to vote until the lease has expired.
        """
        self._lease_held = self.lease_until
        gone = [peer for peer in self.electorate.peers if peer not in peers]
        self.electorate = Electorate(config, peers)
        for peer in gone:
            self.disconnected(peer, now)
        self.count_acks(now)

    # --- members ------------------------------------------------------------------------------------------------

    def promised(self, peer: Peer, position: m.Position, now: float) -> None:
        """Record that `peer` has voted for this leader with its log at `position`, and ask it to enter the epoch."""
        peer.stage = PeerStage.PROMISED
        peer.position = position
        self.retention.learn_floor(position.start, self.electorate.peers)
        if not self.durable and (end := outreached(peer, position, self.found)):
            self.deposed = end
        else:
            self.join(peer, now)

    def ask_to_prepare(self, peer: Peer, now: float) -> None:
        """Send Prepare to a member that connected late or whose state is unknown, to learn where its log ends."""
        peer.stage = PeerStage.OUT
        peer.asked_at = now
        self._emit(fx.SendTo(member=peer.id, message=m.Prepare(epoch=self.epoch, owner=self._owner)))

    def disconnected(self, peer: Peer, now: float) -> None:
        """Handle the loss of `peer`: members that were fetching missing log from it are directed to another member."""
        for other in self.electorate.peers:
            if other.stage is PeerStage.JOINING and other.begin is not None and other.begin.donor == peer.id:
                other.stage = PeerStage.PROMISED
        self._join_waiting(now)

    def _join_waiting(self, now: float) -> None:
        for peer in self.electorate.peers:
            self.join(peer, now)

    def join(self, peer: Peer, now: float) -> None:
        """Ask a member that voted for this leader to enter the epoch, by sending it `BeginEpoch`.

        This is postponed if the member lacks log that no other member can supply yet.
        """
        if not self.history or peer.stage is not PeerStage.PROMISED or peer.position is None:
            return
        if peer.joiner and not self.electorate.in_force:
            return
        start = self.history[-1].start
        common = common_point(peer.position.history, peer.position.flush, self.history)
        if common is None and peer.stored and self._image is not None:
            common = self._image.end
        has_all = common is not None and common >= start - self._zeros
        late = max(common or start, start) < self.window.start
        donor = self.electorate.donor(self.window.start)
        if donor is None and (late or not has_all):
            return
        upto = donor.acked if donor is not None and late else NOWHERE
        peer.begin = m.BeginEpoch(
            epoch=self.epoch,
            history=self.history,
            donor=donor.id if donor is not None else "",
            zeros=self._zeros,
            upto=upto,
            stream=peer.stream,
            floor=self.retention.floor,
        )
        peer.stage = PeerStage.JOINING
        peer.asked_at = now
        self._emit(fx.SendTo(member=peer.id, message=peer.begin))

    # --- messages -----------------------------------------------------------------------------------------------

    def receive(self, peer: Peer, message: m.Message, now: float) -> None:
        """Process an answer of a member, other than an ack."""
        match message:
            case m.EpochBegun(epoch=epoch, flush=flush):
                if epoch == self.epoch and self.history:
                    self._begun(peer, flush, now)
            case m.Promise(epoch=epoch) if epoch == self.epoch:
                self._promise(peer, message, now)
            case m.SpaceLeft(epoch=epoch, upto=upto):
                if epoch == self.epoch:
                    peer.upto = upto
                    self.pump(peer, now)
            case m.Refused():
                self._refused(peer, message, now)
            case _:
                pass

    def acknowledged(self, peer: Peer, ack: m.Ack, now: float) -> None:
        """Process a member's acknowledgement of stored log. This runs for every member on every commit."""
        epoch, flush, beat, feeding = ack
        if epoch == self.epoch:
            peer.feeding = feeding
            peer.answered(beat)
            self._acked(peer, flush, now)

    def _promise(self, peer: Peer, promise: m.Promise, now: float) -> None:
        if not promise.granted and not self.durable and (end := outreached(peer, promise.position, self.found)):
            self.deposed = end
        elif promise.promised > self.epoch:
            self._outbid(peer, promise.promised)
        elif promise.granted and peer.stage is PeerStage.OUT:
            peer.outbid = NOBODY
            self.promised(peer, promise.position, now)

    def _begun(self, peer: Peer, flush: Lsn, now: float) -> None:
        joins = peer.stage in (PeerStage.JOINING, PeerStage.PROMISED)  # the latter if its donor went away meanwhile
        if joins and flush <= self.window.end:
            peer.stage = PeerStage.STREAMING
            peer.next = flush
            self.retention.tell(peer)
        self._acked(peer, flush, now)
        self._join_waiting(now)

    def _acked(self, peer: Peer, flush: Lsn, now: float) -> None:
        if flush > self.window.end:  # it would count for later commits
            self._emit(fx.Reconnect(member=peer.id, reason=f"it claims log up to {flush}, beyond what was written"))
            return
        if flush > peer.acked:
            peer.acked = flush
            if flush > self.durable:
                self.count_acks(now)
        if peer.next != self.window.end:
            self.pump(peer, now)

    def _refused(self, peer: Peer, refused: m.Refused, now: float) -> None:
        if refused.promised > self.epoch:
            self._outbid(peer, refused.promised)
        elif refused.reason in (m.Reason.GAP, m.Reason.STALE) and peer.stage is PeerStage.STREAMING:
            self.ask_to_prepare(peer, now)
        elif refused.reason is m.Reason.UNKNOWN and peer.stage is PeerStage.JOINING:
            peer.stage = PeerStage.OUT
            peer.asked_at = now
        elif (
            refused.reason is m.Reason.CONFIG
            and refused.generation == self.electorate.generation
            and peer.stage is not PeerStage.OUT
        ):
            # The member refused the messages in flight when the generation changed: resume from its position.
            self.ask_to_prepare(peer, now)
            self.disconnected(peer, now)
        elif refused.reason in (m.Reason.UNFIT, m.Reason.CONFIG, m.Reason.FULL):
            peer.stage = PeerStage.OUT
            peer.asked_at = now - RETRY_S + ADOPT_S if refused.reason is m.Reason.CONFIG else now
            self.disconnected(peer, now)

    def _outbid(self, peer: Peer, promised: Epoch) -> None:
        peer.outbid = promised
        peer.stage = PeerStage.OUT
        lost = [p for p in self.electorate.peers if p.outbid]
        if blocks(self.electorate.sixes, [p.id for p in lost]):
            names = ", ".join(f"{p.id} promised {p.outbid}" for p in lost)
            self.deposed = Deposed(reason=f"epoch {self.epoch} is outbid: {names}", fenced=True)

    # --- durable LSN --------------------------------------------------------------------------------------------

    def count_acks(self, now: float) -> None:
        """Advance the durable LSN to what a quorum has acknowledged. The first advance establishes the leadership."""
        if not self.history or (durable := self.electorate.covered(self.history[-1].start)) <= self.durable:
            return
        if not self.durable:
            self._emit(fx.Elected(epoch=self.epoch, history=self.history, end=self.history[-1].start))
        self.durable = durable
        self._emit(fx.DurableAdvanced(lsn=durable))
        self.window.trim(durable)
        if self.announce_at is None and any(peer.feeding for peer in self.electorate.peers):
            self.announce_at = now + ANNOUNCE_S
        for peer in self.electorate.peers:
            if peer.next != self.window.end:
                self.pump(peer, now)

    def announce(self, *, to_all: bool = False) -> None:
        """Send the durable LSN in an empty append to the members that serve readers and have not received it.

        The remaining members get it with the next append, or immediately if `to_all` is set.
        """
        self.announce_at = None
        for peer in self.electorate.peers:
            if (
                (to_all or peer.feeding)
                and peer.stage is PeerStage.STREAMING
                and peer.durable_sent < self.durable
                and peer.next == self.window.end
            ):
                self._send(peer, peer.next, b"", beat=0)

    # --- log ----------------------------------------------------------------------------------------------------

    def append_wal(self, lsn: Lsn, data: bytes, now: float) -> None:
        """Append log and send it to the streaming members. Raise Misuse if the leadership is not established."""
        if not self.durable:
            raise Misuse("log was offered before the leadership is established")
        if data:
            self.window.append(lsn, data)
            self.announce_at = None  # this append announces the durable LSN; lagging members learn it as they catch up
            for peer in self.electorate.peers:
                self.pump(peer, now)

    def pump(self, peer: Peer, now: float) -> None:
        """Send `peer` the log that it lacks, as far as its free space and the bytes in flight allow."""
        if peer.stage is not PeerStage.STREAMING:
            return
        if peer.next < self.window.start:
            self.ask_to_prepare(peer, now)
            return
        upto = UNBOUNDED if peer.upto is None else peer.upto
        while peer.next < min(self.window.end, upto) and peer.next - peer.acked < IN_FLIGHT:
            data = self.window.piece(peer.next, min(PIECE, upto - peer.next))
            self._send(peer, peer.next, data, beat=self._next_beat(peer, now))
            peer.next = Lsn(peer.next + len(data))

    def _send(self, peer: Peer, lsn: Lsn, data: bytes, *, beat: int) -> None:
        peer.durable_sent = self.durable
        append = m.Append(epoch=self.epoch, stream=peer.stream, lsn=lsn, durable=self.durable, data=data, beat=beat)
        self._emit(fx.SendTo(member=peer.id, message=append))

    def _next_beat(self, peer: Peer, now: float) -> int:
        self.beat += 1
        peer.beats.append((self.beat, now))
        peer.beat_at = now
        return self.beat

    # --- time ---------------------------------------------------------------------------------------------------

    def tick(self, now: float, *, outlasts_lease: bool = False) -> None:
        """Send heartbeats, repeat Prepare for members that have not joined, and check the lease."""
        if now >= self.lease_until and not outlasts_lease:
            self.deposed = Deposed(
                reason=f"no quorum answered what was sent after {self.lease_until:.3f}", fenced=False
            )
            return
        if self.history and not self.durable and self._image is None:
            if self.electorate.has_log(self.history, Lsn(self.history[-1].start - self._zeros)):
                self._whole_at = now
            elif now >= self._whole_at + self._lease:
                # No quorum ever held this log, so the next candidate can continue without it
                self.deposed = Deposed(reason="no reachable member holds the end of the recovered log", fenced=False)
                return
        if self.announce_at is not None and now >= self.announce_at:
            self.announce()
        for peer in self.electorate.peers:
            if peer.connected:
                self._attend(peer, now)
        self._join_waiting(now)

    def _attend(self, peer: Peer, now: float) -> None:
        if peer.beats and now - peer.beats[0][1] >= self._lease:
            self._emit(fx.Reconnect(member=peer.id, reason="it did not respond within the lease period"))
            peer.beats.clear()
        elif peer.stage is PeerStage.OUT:
            if now - peer.asked_at >= RETRY_S:  # also if it has promised a higher epoch: that promise may prove void
                self.ask_to_prepare(peer, now)
        elif now - peer.beat_at >= self._lease / BEATS_PER_LEASE:
            self._send(peer, self.window.end, b"", beat=self._next_beat(peer, now))
