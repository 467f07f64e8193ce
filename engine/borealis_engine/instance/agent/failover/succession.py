"""Failover without the operator: a reader starts an election when the writer is gone.

`core.leading.elector` makes the decision, and this module does the I/O.

Invariant: a reader campaigns only if it is caught up, has not diverged, and has the operator's permission (`Turn`).
That permission survives a container restart, except in a global database, where another region may have taken over.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterable
from typing import Final

from borealis_engine.contract.status import Role, Turn, Vacancy
from borealis_engine.contract.volume import Member, MemberId
from borealis_engine.instance.agent.attachment import WRITER_MIB, Attachment
from borealis_engine.instance.agent.failover.failures import EpochWatch, OwnFailures, choose_turn
from borealis_engine.instance.agent.failover.long_watch import LongWatch
from borealis_engine.instance.agent.failover.losses import OwnLosses
from borealis_engine.instance.agent.failover.writer_endpoint import WriterEndpoint
from borealis_engine.instance.agent.replay.reading import UNDECIDED
from borealis_engine.instance.agent.settings.kept_settings import keep_value, read_kept_value
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.rest import stir
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.log.committed_end import NOBODY, ask_pre_vote
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.history import needs_election
from borealis_engine.volume.core.leading.elector import Elector, Stand
from borealis_engine.volume.core.messages import WATCH, PreVote, PreVoteReply, Reason
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
KEPT: Final = "turn.json"
UNCONFIRMED: Final = "waiting for the election that confirms the new branch of the log"


class Succession:
    """Monitors the writer from a reader, and starts a candidacy in the failover order that the operator has set."""

    def __init__(
        self,
        attachment: Attachment,
        members: Members,
        setup: InstanceSetup,
        losses: OwnLosses,
        *,
        lease: float,
        stand: Callable[[], bool],
        on_change: Callable[[], None],
    ) -> None:
        """Set up a reader's monitoring of the writer, for failover without the operator.

        `stand` is called to make this instance a candidate for writer. It returns False if the instance must not write.
        """
        self.turn = read_kept_value(setup.run / KEPT, Turn) or Turn()
        self._attachment = attachment
        self._members = members
        self._kept = setup.run / KEPT
        self._lease = lease
        self._stand = stand
        self._on_change = on_change
        self._elector = Elector(lease=lease, now=time.monotonic())
        self.failures = OwnFailures(setup.run)
        self.endpoint = WriterEndpoint(setup, attachment.state)
        self.endpoint.confirm_move(self.turn.endpoint_moved)
        self._losses = losses
        self._epochs = EpochWatch()
        self._connections = Connections(members)
        self._asking: dict[MemberId, asyncio.Task[None]] = {}  # at most one pending pre-vote per member
        self._vacancy: Vacancy | None = None  # the writer loss that started a candidacy; `take_vacancy` resets it

    def set_turn(self, turn: Turn) -> None:
        """Apply and save the operator's decision on whether, and in which order, this reader may campaign."""
        self.turn = turn
        self.endpoint.confirm_move(turn.endpoint_moved)
        self.keep_turn()
        self._on_change()

    def keep_turn(self) -> None:
        """Save this reader's place in the failover order, so that it survives a container restart.

        In a global database the default is saved instead, because another region may take over in the meantime.
        """
        regions = self._members.config.regions
        keep_value(self._kept, Turn() if regions and regions.peers else self.turn)

    def note_promotion(self, epoch: int) -> None:
        """Record that this instance is the writer of `epoch`, before its status says so."""
        self.endpoint.note_promotion(epoch)
        self._losses.note_promotion(epoch)
        self._elector.note_promotion()

    def find_promotion_problem(self) -> str:
        """Return why this reader would probably fail as the writer (a nearly full disk), or an empty string.

        Such a reader is still promoted as a last resort. If its server then exits, the instance restarts with a new
        data directory, which frees the disk.
        """
        if self._attachment.state.role is not Role.WRITER and self._attachment.is_disk_full:
            return f"would fail, so other readers take over first: its disk has less than {WRITER_MIB} MiB free"
        return ""

    def take_vacancy(self) -> Vacancy | None:
        """Return and clear the details of the writer failure that made this reader a candidate.

        Return None if the operator requested the promotion instead.
        """
        vacancy, self._vacancy = self._vacancy, None
        return vacancy

    async def watch_writer(self) -> None:
        """Poll the storage nodes for the writer's liveness, until the replica stops or becomes the writer itself."""
        seen = self._attachment.where
        long_watch = LongWatch(self._connections, self._note_reply)
        try:
            while self._attachment.state.role is not Role.WRITER:
                await sleep_on_grid(self._elector.interval)
                replica = self._attachment.replica
                if replica and self._elector.has_witness and await long_watch.rest(replica.records):
                    self._elector.end_rest(time.monotonic())
                if seen != self._attachment.where:
                    seen = self._attachment.where
                    epoch, _ = seen
                    if epoch == self._find_followed():  # a later one without log says nothing of that leader
                        self._note_leader()
                if self._is_eligible():
                    wanted = self._elector.look(self._members.config, self._attachment.where, time.monotonic())
                    self._ask(wanted, WATCH if len(wanted) == 1 else NOBODY)  # only a witness is asked alone
        finally:
            asking, self._asking = self._asking, {}
            self._vacancy = None
            await stop_tasks(*asking.values())
            await long_watch.aclose()
            self._connections.close()

    async def await_election(self, wanted: asyncio.Event) -> None:
        """Wait without a replica while the volume `needs_election`, or until this instance is `wanted` as a candidate.

        The instance that has written the branch normally campaigns at once, but its pod may have ended.
        """
        attachment = self._attachment
        attachment.crashes.forget()
        attachment.state.become(Role.STARTING, UNCONFIRMED)
        began = time.monotonic()
        while not wanted.is_set() and needs_election(*await attachment.find_volume(wanted)):
            if self.turn.allowed and time.monotonic() - began > (1 + self.turn.place) * self._lease:
                self._stand()
            await attachment.pause(wanted)

    def _find_followed(self) -> int:
        """Return the last epoch in which log is known to have been written. A failed promotion's epoch may be empty."""
        if (replica := self._attachment.replica) is None:
            return 0
        records = replica.records
        return max((entry.epoch for entry in records.begun if entry.start < records.durable), default=0)

    def _note_leader(self) -> None:
        """Record that the current leader is alive. Once it has proved stable, clear this instance's past failures."""
        has_lasted = self._epochs.note_leader(self._find_followed(), time.monotonic())
        if has_lasted and self._attachment.state.role is Role.READER:
            had_failed = self.failures.last is not None
            self.failures.clear()
            if had_failed:
                self._on_change()

    def _is_eligible(self) -> bool:
        state = self._attachment.state
        replica = self._attachment.replica
        progress = self._attachment.following.progress
        sound = replica is not None and not (replica.records.gone or progress.error or progress.differing)
        is_current = (state.fit or state.message == UNDECIDED) and not state.draining
        return self.turn.allowed and state.role is Role.READER and is_current and not state.paused and sound

    def _ask(self, wanted: Iterable[MemberId], question: PreVote = NOBODY) -> None:
        if not (due := set(wanted) - self._asking.keys()):
            return
        for member in self._members.config.everyone:
            if member.id in due:
                polling = self._poll_member(member, question)
                self._asking[member.id] = start_task(polling, f"the poll of {member.name} for the writer's state")

    async def _poll_member(self, member: Member, question: PreVote) -> None:
        try:
            reply = await ask_pre_vote(self._connections, member, question)
        finally:
            self._asking.pop(member.id, None)
        if reply is None or not self._is_eligible():
            return
        self._ask(self._elector.receive(self._members.config, member.id, reply, time.monotonic()))
        if not self._elector.has_witness:
            stir()
        self._note_reply(reply)
        followed = self._find_followed()
        lost = max((loss.epoch for loss in self._losses.recent), default=0)
        if self._epochs.must_wait(self.turn, self.failures.last, followed=followed, lost=lost, now=time.monotonic()):
            return
        turn = choose_turn(self.turn, followed=followed, lost=lost)
        lag_s = self._attachment.following.lag_seconds or 0.0
        stand = self._elector.decide(turn, lag_s=lag_s, unhealthy=bool(self.find_promotion_problem()))
        if stand is not None and self._stand():
            self._record_candidacy(stand)

    def _note_reply(self, reply: PreVoteReply) -> None:
        self._epochs.note_epoch(reply.promised, time.monotonic())
        if reply.reason is Reason.LEASE and reply.promised == self._find_followed():
            self._note_leader()

    def _record_candidacy(self, stand: Stand) -> None:
        turn = self.turn
        replayed = self._attachment.following.progress.replay
        choice = f"promotion tier {turn.tier}, turn {turn.place + 1} of {turn.places}, replayed {replayed}"
        log.info("starting a failover, the storage nodes have had no writer for %.1f s: %s", stand.waited_s, choice)
        self._vacancy = Vacancy(
            seen_at=time.time() - stand.waited_s, silent_s=stand.silent_s, waited_s=stand.waited_s, choice=choice
        )
