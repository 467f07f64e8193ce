"""The pure state machine of an instance that runs for election, recovers the log, and then leads one epoch.

The name comes from the proposer in Paxos, as does that of Neon's walproposer. One `Proposer` serves one attempt to
become the writer. It campaigns until it is elected, and leads until it is fenced, loses the lease or resigns. It cannot
be reused. Members promise an epoch to a candidate's ID (`owner`), so each `Proposer` needs a new ID, even after a
restart.
"""

from dataclasses import replace
from typing import Final

from borealis_engine.contract.versions import Level
from borealis_engine.contract.volume import Epoch, Lsn, MemberId, VolumeConfig
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.cipher import EpochCipher, NoCipher
from borealis_engine.volume.core.config_gossip import ConfigGossip, config_of, is_newer, notice
from borealis_engine.volume.core.errors import Misuse
from borealis_engine.volume.core.history import extend
from borealis_engine.volume.core.history_cut import SPARED, Spared, cut_history
from borealis_engine.volume.core.journal import NOBODY, NOWHERE
from borealis_engine.volume.core.leading import leader_fastpath
from borealis_engine.volume.core.leading.campaign import EAGER_S, Campaign, CampaignStage
from borealis_engine.volume.core.leading.fault_detection import FaultDetector
from borealis_engine.volume.core.leading.leader import Leader
from borealis_engine.volume.core.leading.leader_fastpath import LeaderProgress, LentLeader
from borealis_engine.volume.core.leading.peer import Peer
from borealis_engine.volume.core.leading.proposer_state import ProposerState
from borealis_engine.volume.core.leading.recovery import Recovery, choose_donor
from borealis_engine.volume.core.lineage import WRITER, Office
from borealis_engine.volume.core.retention import Retention
from borealis_engine.volume.core.tail import LogEnd, Scan

TICK_S: Final = 0.1  # seconds
WINDOW: Final = 64 * 1024 * 1024  # bytes


class Proposer(ProposerState):
    """A candidate, later the leader of an epoch. All times are seconds of one monotonic clock."""

    def __init__(
        self,
        *,
        config: VolumeConfig,
        owner: str,
        lease: float,
        scan: Scan,
        now: float,
        window: int = WINDOW,
        known: Epoch = NOBODY,
        backtrack: m.BacktrackMark | None = None,
        salt: str = "",
        cipher: EpochCipher | None = None,
        eager: bool = False,
        office: Office = WRITER,
        spared: Spared = SPARED,
    ) -> None:
        """Start an election in which `owner` is the candidate.

        `scan` finds the end of the last complete record in a piece of log. `window` limits the log kept in memory, in
        bytes, and `lease` is in seconds. `known` is the epoch whose leader is presumed dead, or 0. `eager` means that
        the current leader is about to resign. `backtrack` marks the new epoch as one that rewinds the database.

        Neither `owner` nor the encryption `salt` may have been used before. One salt suffices for all election rounds,
        because this object writes log in at most one epoch. `office` says whether the leader will write log, copy
        another region's log, or only fence the old leader. The proposer stops once a volume configuration forbids that.
        `spared` sets how many recent entries survive a pruning of the epoch history.
        """
        self.config = config
        # Keeps an established leadership beyond the end of its lease, during which the caller must answer no client.
        # The lease may then resume, because a member acknowledges no epoch below its promise, and promises nothing to
        # others for a lease after each ack.
        self.is_persistent = False
        # The same, but only for one lease after this process was frozen, in which it has had no chance of a renewal
        self.outlasts_freezes = False
        self._thawed_at = float("-inf")
        self._backtrack = backtrack
        self._salt = salt
        self._cipher = cipher or NoCipher()
        self._owner = owner
        self._lease = lease
        self._scan = scan
        self._limit = window
        self._peers = {member.id: Peer(id=member.id) for member in config.everyone}
        self._spared = spared
        self._effects = []
        emit = self._effects.append
        self._campaign = Campaign(
            owner=owner,
            config=config,
            peers=self._peers,
            emit=emit,
            now=now,
            lease=lease,
            known=known,
            eager=eager,
            above=office.find_floor(config),
        )
        self._campaign_tick = EAGER_S if eager else TICK_S
        self._recovery: Recovery | None = None
        self._leader: Leader | None = None
        self.won_under = config  # the configuration whose quorum elected this proposer, once it is elected
        self._image = ""  # the image that this leadership made; empty if it made none
        self._established = False  # whether a quorum ever acked; if so, losing the leadership is final
        self._over = False
        self._resignation: m.Resign | None = None
        self._ticked = now
        self._lateness = FaultDetector(since=now)
        self._gossip = ConfigGossip()
        self._office = office
        self._heed_office()

    # --- inputs -------------------------------------------------------------------------------------------------

    def connected(self, member: MemberId, now: float) -> None:
        """Record a new connection to `member`. An older one counts as closed."""
        peer = self._peers.get(member)
        if peer is None:
            return  # the configuration does not name it any more, or not yet
        self.disconnected(member, now)
        peer.connected = True
        peer.stream += 1
        if self._over:
            return
        if self._leader is not None:
            self._leader.ask_to_prepare(peer, now)
        else:
            self._campaign.connected(peer, now)

    def disconnected(self, member: MemberId, now: float) -> None:
        """Record that the connection to `member` is closed."""
        peer = self._peers.get(member)
        if peer is None or not peer.connected:
            return
        peer.connected = False
        peer.drop()
        if self._over:
            return
        if self._recovery is not None and self._recovery.donor == member:
            self._abandon(f"donor {member} went away", now)
        elif self._leader is not None:
            self._leader.disconnected(peer, now)

    def receive(self, member: MemberId, envelope: m.Envelope, now: float) -> None:
        """Process a message that came on the connection to `member`."""
        peer = self._peers.get(member)
        if peer is None or not peer.connected:
            return
        if self._over:
            if self._resignation and envelope.sender == member and _is_behind(envelope.message, self.config):
                self._effects.append(fx.SendTo(member=member, message=self._resignation))
            return
        if envelope.sender != member:
            self._effects.append(fx.Reconnect(member=member, reason=f"{envelope.sender} answers at its address"))
            return
        message = envelope.message
        if type(message) is m.Ack and self._leader is not None:
            if message.epoch == self._leader.epoch:
                peer.generation = envelope.generation
            self._leader.acknowledged(peer, message, now)
            if not self._established:
                self._conclude(self._leader, now)
            return
        if isinstance(message, m.Refused) and message.reason is m.Reason.CONFIG:
            self._learn_config(peer, message)
        if self._over:
            return
        if self._leader is None:
            self._campaign.receive(peer, message, now)
            if self._campaign.stage is CampaignStage.WON:
                self._become_leader(now)
        else:
            self._hear_as_leader(self._leader, peer, message, now)

    def append_wal(self, lsn: Lsn, data: bytes, now: float) -> None:
        """Encrypt log from the database server, and send it to the members.

        Raise Misuse if the election has not finished, or if `lsn` is not the current end of the log.
        """
        if self._leader is None or not self._leader.history:
            raise Misuse("log was offered before the election")
        if not self._over:
            self._leader.append_wal(lsn, self._cipher.crypt(self._leader.history, lsn, data), now)

    def lend(self) -> LentLeader | None:
        """Hand the leader's state to the C fast path. `take_back` must be called before any other event is processed.

        Return None if the fast path cannot be used now (see leader_fastpath.py).
        """
        if self._leader is None or not self._established or self._over or self._effects:
            return None  # these effects must be carried out before anything that the library does
        return leader_fastpath.lend(self._leader)

    def take_back(self, progress: LeaderProgress, now: float) -> None:
        """Update the leader's state with the appends and acknowledgements that the C fast path has handled.

        Raise SafetyViolated if they break the protocol's rules.
        """
        if self._leader is not None:
            leader_fastpath.take_back(self._leader, progress, now)

    def retain(self, plan: Retention) -> None:
        """Let the members drop the log and the images that `plan` (core.retention) does not keep.

        Raise Misuse if no write quorum has entered this leader's epoch yet, or if the plan's retention floor lies above
        the durable LSN.
        """
        if self._leader is None or not self._established or plan.floor > self._leader.durable:
            raise Misuse(f"cannot drop log below {plan.floor}: the durable LSN is {self.durable}")
        if not self._over:
            self._leader.retention.follow(plan, self._leader.electorate.peers)

    def image_made(self, image: str, extent: fx.ImageExtent, now: float, *, salt: str = "", key_id: str = "") -> None:
        """Record that the caller has created the initial page image, as `NeedImage` asked. The caller also uploads it.

        `salt` and `key_id` identify the encryption key of the log that is embedded in the image (epoch 1). Raise Misuse
        if `key_id` is not the volume's data key.
        """
        if key_id != self._cipher.key_id:
            raise Misuse("image 0 is not encrypted with the volume's key")
        if self._leader is not None and not self._leader.history and self._recovery is None:
            self._image = image
            first = m.EpochStart(epoch=Epoch(1), start=extent.start, image=image, salt=salt, key_id=key_id)
            if (copied := self._office.copies) is not None:
                first = replace(first, timeline=copied.timeline, salt=copied.salt)
            self._leader.open_log(self._extend((first,), extent.end), 0, extent, now)

    def image_stored(self, member: MemberId, now: float) -> None:
        """Record that `member` has stored the initial page image.

        The call is unnecessary if the member's `ImageStored` message was passed to `receive`.
        """
        if self._leader is not None and not self._over and member in self._peers:
            self._peers[member].stored = True
            self._leader.join(self._peers[member], now)

    def resign(self, now: float) -> None:
        """Resign the campaign or the leadership, so that the next candidate need not wait for the lease.

        The database server must already be stopped. A member that has not adopted the current configuration yet refuses
        the resignation, which is then sent to it again.
        """
        if self._resignation is None and self.epoch != NOBODY:
            resign = self._resignation = m.Resign(epoch=self.epoch, owner=self._owner, void=self._void)
            connected = [peer.id for peer in self._peers.values() if peer.connected]
            self._effects += [fx.SendTo(member=id, message=resign) for id in connected]
        self._over = True
        self._ticked = now

    def configure(self, config: VolumeConfig) -> None:
        """Adopt a newer configuration and continue under it. No election is needed.

        Members that it no longer names are forgotten; the caller connects to new ones. The durable LSN never falls, and
        from now on only the quorums of the new configuration advance it. All members are notified of the configuration,
        because each may be the last to learn it.
        """
        if not is_newer(config, self.config):
            return
        risen = config.generation > self.config.generation
        self.config = config
        now = self._ticked
        wanted = {member.id: Peer(id=member.id) for member in config.everyone}
        for gone in [id for id in self._peers if id not in wanted]:
            self.disconnected(gone, now)
            del self._peers[gone]
        for id, peer in wanted.items():
            self._peers.setdefault(id, peer)
        if risen:  # a member that adopts it before the next append arrives does not refuse that append
            connected = [peer.id for peer in self._peers.values() if peer.connected]
            self._effects += [fx.SendTo(member=id, message=notice(config)) for id in connected]
        self._heed_office()
        self._campaign.configure(config)
        if self._leader is not None and not self._over:
            self._leader.configure(config, list(self._peers.values()), now)
            self._conclude(self._leader, now)

    def tick(self, now: float) -> None:
        """Run the timers that are due. Call this no later than `next_deadline()`."""
        if self.outlasts_freezes and self._ticked < min(self.lease_until, now - self._lease / 2):
            self._thawed_at = now
        self._ticked = now
        if self._over:
            return
        if self._leader is None:
            self._campaign.tick(now)
            if self._campaign.stage is CampaignStage.WON:
                self._become_leader(now)
            return
        self._leader.tick(now, outlasts_lease=self._outlasts_lease)
        self._lateness.observe([self._peers[member.id] for member in self.config.members], now)
        self._conclude(self._leader, now)

    def announce(self, *, to_all: bool = False) -> None:
        """Send the durable LSN to the members that have not received it with an append.

        Without `to_all`, only members that stream log to readers get it. Call this at the time given by the property
        `announce_at`; `tick` also sends the LSN.
        """
        if self._leader is not None and not self._over:
            self._leader.announce(to_all=to_all)

    def next_deadline(self) -> float:
        """Return when `tick` has something to do. It is never later than the end of the leadership."""
        due = self._ticked + TICK_S
        if self._over:
            return due
        if self._leader is None:
            return self._ticked + self._campaign_tick
        if not self._outlasts_lease:
            due = min(due, self._leader.lease_until)
        soon = self._leader.announce_at
        return max(self._ticked, due if soon is None else min(due, soon))

    def effects(self) -> list[fx.ProposerEffect]:
        """Return, in order, the I/O actions and notifications that the state machine emitted since the last call."""
        drained = self._effects[:]
        self._effects.clear()
        return drained

    # --- from candidate to owner --------------------------------------------------------------------------------

    def _become_leader(self, now: float) -> None:
        """Become the leader of the epoch that four members have promised, and find the end of its log."""
        promises = dict(self._campaign.promises)
        self.won_under = self.config
        self._lateness = FaultDetector(since=now)
        for peer in self._peers.values():
            peer.enlist()
        self._leader = Leader(
            epoch=self.epoch,
            owner=self._owner,
            config=self.config,
            peers=list(self._peers.values()),
            emit=self._effects.append,
            lease=self._lease,
            limit=self._limit,
        )
        donor = choose_donor(self._campaign.voters)
        self._leader.found = promises[donor].rank if donor is not None else (0, 0)
        for member, position in promises.items():
            self._peers[member].heard = self._campaign.asked[member]
            if self._peers[member].connected:
                self._leader.promised(self._peers[member], position, now)
        if donor is None:
            self._effects.append(fx.NeedImage(epoch=self.epoch))
        elif not self._peers[donor].connected:
            self._abandon(f"donor {donor} went away", now)
        else:
            self._recovery = Recovery(
                donor=donor, position=promises[donor], scan=self._scan, cipher=self._cipher, emit=self._effects.append
            )
            self._recovered(self._leader, now)
        if self._leader is not None:
            self._leader.tick(now)

    def _recovered(self, leader: Leader, now: float) -> None:
        recovery = self._recovery
        if recovery is None:
            return
        if recovery.failure:
            self._abandon(recovery.failure, now)
        elif recovery.end is not None:
            self._recovery = None
            end: LogEnd = recovery.end
            history = self._extend(recovery.history, end.end)
            if self.config.level >= Level.SAFEGUARDS:
                history = cut_history(history, leader.retention.floor, spared=self._spared)
            leader.open_log(history, end.padding, None, now)

    def _extend(self, history: m.History, start: Lsn) -> m.History:
        """Return the epoch `history` with a new entry for this leader's epoch, which begins at the LSN `start`."""
        key_id = self._cipher.key_id
        entry = m.EpochStart(epoch=self.epoch, start=start, backtrack=self._backtrack, salt=self._salt, key_id=key_id)
        return extend(history, self._office.name_origin(entry, history))

    def _heed_office(self) -> None:
        """Stop leading if the region's role has changed: a writer leads a primary's volume, a gateway a secondary's.

        Such a change increments the configuration's generation, so no quorum accepts a leader that has missed it.
        """
        if not self._over and (objection := self._office.find_objection(self.config)):
            self._over = True
            self._effects.append(fx.Fenced(reason=objection))

    def _hear_as_leader(self, leader: Leader, peer: Peer, message: m.Message, now: float) -> None:
        if isinstance(message, m.ImageStored):
            if message.image == self._image:
                peer.stored = True
                leader.join(peer, now)
        elif (
            self._recovery is not None
            and peer.id == self._recovery.donor
            and isinstance(message, m.LogData | m.Refused)
        ):
            self._recovery.receive(message)
            self._recovered(leader, now)
        else:
            leader.receive(peer, message, now)
        self._conclude(leader, now)

    def _conclude(self, leader: Leader, now: float) -> None:
        """If `leader` was deposed, retry the election, or stop for good if a write quorum had entered its epoch."""
        self._established = self._established or leader.durable != NOWHERE
        if leader.deposed is None or self._over or self._leader is None:
            return
        if not self._established:
            self._abandon(leader.deposed.reason, now)
            return
        self._over = True
        reason = leader.deposed.reason
        self._effects.append(fx.Fenced(reason=reason) if leader.deposed.fenced else fx.LeaseLost(reason=reason))

    def _abandon(self, reason: str, now: float) -> None:
        void = self._void
        recovery = self._recovery
        self._leader = None
        self._recovery = None
        self._image = ""
        self._campaign.abandon(reason, now, void=void)
        if recovery is not None and self._peers[recovery.donor].connected:
            self._reconnect(recovery.donor, "log of an abandoned recovery may still come")

    def _reconnect(self, member: MemberId, reason: str) -> None:
        """Request a new connection to `member`, and ignore further messages on the current one."""
        self._effects.append(fx.Reconnect(member=member, reason=reason))
        self._peers[member].connected = False
        self._peers[member].drop()

    def _learn_config(self, peer: Peer, refused: m.Refused) -> None:
        """Adopt the configuration in a member's refusal if it is newer, or send the member ours if that is newer."""
        config = config_of(refused)
        if config is None or config.cluster_uid != self.config.cluster_uid:
            return
        if self._gossip.accepts(config, self.config, peer.id):
            self._effects.append(fx.ConfigLearned(config=config))
            self.configure(config)
        elif config.generation < self.config.generation:
            self._effects.append(fx.SendTo(member=peer.id, message=notice(self.config)))


def _is_behind(message: m.Message, config: VolumeConfig) -> bool:
    """Return whether `message` is a refusal from a member whose configuration is older than `config`."""
    if not isinstance(message, m.Refused):
        return False
    return message.reason is m.Reason.CONFIG and message.generation < config.generation
