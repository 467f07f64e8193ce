"""A candidate's election campaign: rounds of pre-vote and prepare, until a quorum has promised it an epoch.

Pre-votes are not binding, so a round that fails at that stage uses up no epoch number. A candidate requests each epoch
only once. If it does not win, it resigns the epoch, so that other candidates need not wait for its lease to expire.
`quorum` counts the answers under the current configuration, which may change during a round.

Four answers are not enough if the best log among them may lack acknowledged commits (`recovery.doubt`). The candidate
then waits for more answers, and the round fails if those do not resolve the question. Likewise, four empty logs do not
prove that the volume is new if an epoch was promised before, because an earlier candidate may have initialized it on
the other members. So all members are asked first (docs/design/log-protocol.md#election-checks).
"""

from collections.abc import Callable, Mapping
from enum import Enum
from typing import Final
from zlib import crc32

from borealis_engine.contract.switchover import RESIGNATION_S
from borealis_engine.contract.volume import Epoch, MemberId, VolumeConfig
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.history import epoch_of
from borealis_engine.volume.core.journal import NOBODY
from borealis_engine.volume.core.leading.peer import Peer
from borealis_engine.volume.core.leading.recovery import doubt
from borealis_engine.volume.core.quorum import Sixes, blocks, elects, joiner, sixes, voters

ROUND_S: Final = 1.0  # seconds that members have to answer in a round
SETTLE_S: Final = 0.2  # seconds that the other members have to answer before four empty logs make a new volume
POLL_S: Final = 0.2  # seconds between rounds without enough pre-votes; the pause grows with each lost prepare round
EAGER_S: Final = 0.02  # the same after refused pre-votes, if the leader is about to resign
FIRST_EPOCH: Final = 2  # epoch 1 belongs to the image


class CampaignStage(Enum):
    """The phase that a candidate's election has reached."""

    PAUSED = "paused"  # the time of the next round
    PRE_VOTE = "pre-vote"  # answers to PreVote
    PREPARE = "prepare"  # answers to Prepare
    WON = "won"  # nothing: the epoch is promised to it alone


class Campaign:
    """Runs a candidate's election: rounds of non-binding pre-votes and binding votes, until it wins a quorum."""

    def __init__(
        self,
        *,
        owner: str,
        config: VolumeConfig,
        peers: dict[MemberId, Peer],
        emit: Callable[[fx.ProposerEffect], None],
        now: float,
        lease: float,
        known: Epoch = NOBODY,
        eager: bool = False,
        above: Epoch = NOBODY,
    ) -> None:
        """Start an election campaign for the candidate `owner`.

        `known` is the epoch of the previous leader, which is presumed dead; with 0, a leader of any epoch is presumed
        dead. `lease` is the number of seconds for which members refuse to replace a silent leader. `eager` means that
        the previous leader is alive and about to resign. The campaign requests only epochs higher than `above`.
        """
        self.stage = CampaignStage.PAUSED
        self.epoch = NOBODY  # the epoch for which promises were asked last
        self.promises: dict[MemberId, m.Position] = {}  # granted in the latest prepare round, which resets it
        self.asked: dict[MemberId, float] = {}  # when each member was first asked for its promise; reset as `promises`
        self._owner = owner
        self._peers = peers
        self._emit = emit
        self._sixes: Sixes = sixes(config)
        self._joiner = joiner(config)
        self._highest = above  # the highest promised epoch that any member has reported; never reset
        self._pre_voted = NOBODY  # the epoch of the latest pre-vote round
        self._willing: dict[MemberId, m.Position] = {}  # pre-votes of this round that do not object
        self._heard: dict[MemberId, m.Position] = {}  # all answers of this round, granted or not
        self._burnt = False  # whether any epoch was promised before this round's
        self._refusals: dict[MemberId, str] = {}  # why members refused in this round
        self._deadline = now  # of the round or of the pause
        self._known = known
        self._round = now  # when the current round began
        self._patience = lease + RESIGNATION_S if eager else lease  # a leader active for this long is alive
        self._poll = EAGER_S if eager else POLL_S  # the pause after refused pre-votes
        self._leased: dict[MemberId, float] = {}  # since when each member has refused because of a leader's lease
        self._living = set[MemberId]()  # members in contact with a live leader other than the one presumed dead
        self._lost = 0  # prepare rounds lost so far; never reset

    def configure(self, config: VolumeConfig) -> None:
        """Switch the election to a new volume configuration, and discard the answers of members that have left."""
        self._sixes = sixes(config)
        self._joiner = joiner(config)
        for answers in (self._willing, self.promises, self._heard, self._refusals):
            for gone in [member for member in answers if member not in self._peers]:
                del answers[gone]

    @property
    def voters(self) -> Mapping[MemberId, m.Position]:
        """The promises that count towards the quorum, by member."""
        return voters(self.promises, self._joiner)

    def connected(self, peer: Peer, now: float) -> None:
        """Send the current round's request to a member that has just connected.

        Also forget the member's earlier refusals. It may have restarted, and a restarted member refuses all candidates
        for one lease period even if the leader is dead. Continued refusals would thus be no evidence of a live leader.
        """
        self._leased.pop(peer.id, None)
        self._living.discard(peer.id)
        self._ask(peer, now)

    def _ask(self, peer: Peer, now: float) -> None:
        if self.stage is CampaignStage.PRE_VOTE:
            self._emit(fx.SendTo(member=peer.id, message=m.PreVote(epoch=self._pre_voted, owner=self._owner)))
        elif self.stage is CampaignStage.PREPARE:
            self.asked.setdefault(peer.id, now)
            self._emit(fx.SendTo(member=peer.id, message=m.Prepare(epoch=self.epoch, owner=self._owner)))

    def receive(self, peer: Peer, message: m.Message, now: float) -> None:
        """Count an answer of a member; answers to earlier rounds are ignored."""
        match message:
            case m.PreVoteReply():
                self._pre_vote_reply(peer, message, now)
            case m.Promise():
                self._promise(peer, message, now)
            case m.Refused(reason=reason, promised=promised, message=why):
                self._highest = max(self._highest, promised)
                if reason in (m.Reason.CONFIG, m.Reason.UNFIT):
                    self._refused(peer, f"{reason.name.lower()}: {why}", now)
            case _:
                pass

    def abandon(self, reason: str, now: float, *, void: bool) -> None:
        """Abandon the current election round: resign the requested epoch, and pause before the next round.

        `void` means that the epoch was never started on any member, so the members may cancel their votes for it.
        """
        for peer in self._peers.values():
            if peer.connected:
                self._emit(fx.SendTo(member=peer.id, message=m.Resign(epoch=self.epoch, owner=self._owner, void=void)))
        self._lost += 1
        chance = 0.5 + crc32(f"{self._owner}/{self.epoch}".encode()) / 2**32
        self._pause(reason, now, POLL_S * 2 ** min(self._lost, 4) * chance)

    def tick(self, now: float) -> None:
        """Start the next round, or end the current round if it has timed out."""
        if now < self._deadline:
            return
        match self.stage:
            case CampaignStage.PAUSED:
                self._start_pre_vote(now)
            case CampaignStage.PRE_VOTE:
                doubt = self._doubt(self._willing)
                self._pause(doubt or f"{len(self._willing)} pre-votes in time{self._why()}", now, POLL_S)
            case CampaignStage.PREPARE:
                self._end_of_round(now)
            case CampaignStage.WON:
                pass

    def _end_of_round(self, now: float) -> None:
        """Decide the round of binding votes, using the votes that arrived before its deadline."""
        doubt = self._doubt(self.promises)
        if not doubt and elects(self._sixes, self.voters):
            self.stage = CampaignStage.WON
        else:
            self.abandon(doubt or f"{len(self.promises)} promises in time{self._why()}", now, void=True)

    def _doubt(self, answers: Mapping[MemberId, m.Position]) -> str:
        """Return why it would be unsafe to elect a leader with these votes, such as that commits could be lost.

        Return an empty string if it is safe, or if `answers` do not form a quorum anyway.
        """
        votes = voters(answers, self._joiner)
        return doubt(votes, self._heard) if elects(self._sixes, votes) else ""

    def _start_pre_vote(self, now: float) -> None:
        self.stage = CampaignStage.PRE_VOTE
        self._deadline = now + ROUND_S
        self._round = now
        self._pre_voted = Epoch(max(self._highest + 1, FIRST_EPOCH))
        self._willing = {}
        self._heard = {}
        self._refusals = {}
        for peer in self._peers.values():
            if peer.connected:
                self._ask(peer, now)

    def _pre_vote_reply(self, peer: Peer, reply: m.PreVoteReply, now: float) -> None:
        self._highest = max(self._highest, reply.promised)
        if reply.epoch == self._pre_voted:
            self._note_lease(peer, reply, now)
            self._heard[peer.id] = reply.position  # also during the prepare round: the position remains valid
        if self.stage is not CampaignStage.PRE_VOTE or reply.epoch != self._pre_voted:
            return
        if not reply.granted and reply.reason is not m.Reason.EPOCH:  # a low epoch can be raised
            self._refused(peer, "the writer was heard within its lease", now)
            return
        self._willing[peer.id] = reply.position
        if elects(self._sixes, voters(self._willing, self._joiner)) and not self._doubt(self._willing):
            self._prepare(now)

    def _note_lease(self, peer: Peer, reply: m.PreVoteReply, now: float) -> None:
        """Track whether a member's refusals of pre-votes show that the volume has a live leader.

        A member refuses while its leader's lease is running, which it also does just after that leader has died. The
        leader therefore counts as alive only if its epoch is newer than the one presumed dead, or if the refusals have
        continued for a whole lease period.
        """
        if reply.granted or reply.reason is not m.Reason.LEASE:
            self._leased.pop(peer.id, None)
            self._living.discard(peer.id)
            return
        since = self._leased.setdefault(peer.id, now)
        newer = NOBODY < self._known < epoch_of(reply.position.history)
        if newer or self._round - since >= self._patience:
            self._living.add(peer.id)

    def _prepare(self, now: float) -> None:
        self.stage = CampaignStage.PREPARE
        self._deadline = now + ROUND_S
        self._burnt = self._highest != NOBODY
        self.epoch = Epoch(max(self._highest + 1, FIRST_EPOCH))
        self._highest = self.epoch
        self.promises = {}
        self.asked = {}
        self._refusals = {}
        for peer in self._peers.values():
            if peer.connected:
                self._ask(peer, now)

    def _promise(self, peer: Peer, promise: m.Promise, now: float) -> None:
        self._highest = max(self._highest, promise.promised)
        if self.stage is not CampaignStage.PREPARE or promise.epoch != self.epoch:
            return
        self._heard[peer.id] = promise.position
        if not promise.granted:
            self._refused(peer, f"epoch {promise.promised} is promised", now)
            return
        self.promises[peer.id] = promise.position
        self._judge(now)

    def _judge(self, now: float) -> None:
        """Win the election if a quorum has promised and its best log contains all acknowledged commits.

        If all voters have empty logs but an earlier election took place, wait for the remaining members before
        initializing the volume, because they may hold data.
        """
        votes = self.voters
        if not elects(self._sixes, votes) or self._doubt(self.promises):
            return
        creating = not any(position.history for position in votes.values())
        if not (creating and self._burnt) or self._peers.keys() <= self.promises.keys() | self._refusals.keys():
            self.stage = CampaignStage.WON
        else:
            self._deadline = min(self._deadline, now + SETTLE_S)

    def _refused(self, peer: Peer, why: str, now: float) -> None:
        self._refusals[peer.id] = why
        if not blocks(self._sixes, self._refusals):
            if self.stage is CampaignStage.PREPARE:
                self._judge(now)
            return
        if self.stage is CampaignStage.PRE_VOTE:
            self._pause(f"no pre-vote{self._why()}", now, self._poll)
        elif self.stage is CampaignStage.PREPARE:
            self.abandon(f"no promise{self._why()}", now, void=True)

    def _why(self) -> str:
        return "; " + "; ".join(f"{who}: {why}" for who, why in self._refusals.items()) if self._refusals else ""

    def _pause(self, reason: str, now: float, seconds: float) -> None:
        self.stage = CampaignStage.PAUSED
        self._deadline = now + seconds
        outlived = blocks(self._sixes, self._living)
        self._emit(fx.Waiting(reason=reason, until=self._deadline, outlived=outlived))
