"""An instance that serves clients: it runs as a reader, may be promoted to writer, and restarts as a reader afterwards.

Invariants:
- The status reports the role `writer` only after a write quorum has stored the instance's first commit.
- Once the server was told to leave recovery, any error discards the server and its data directory.
- The server is stopped before the epoch is given up.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import (
    WRITING,
    BacktrackRequest,
    DatabaseSpec,
    InstanceStatus,
    PromotionTimes,
    Role,
)
from borealis_engine.contract.volume import Epoch, Lsn, VolumeConfig, format_lsn
from borealis_engine.instance.agent.attachment import OTHER_VERSION_S, Attachment, InstanceIdentity
from borealis_engine.instance.agent.failover import takeover
from borealis_engine.instance.agent.failover.failures import outlast_failures
from borealis_engine.instance.agent.failover.losses import OwnLosses
from borealis_engine.instance.agent.failover.succession import Succession
from borealis_engine.instance.agent.failover.writer_endpoint import REFUSING
from borealis_engine.instance.agent.replay.reading import serve_as_reader, start_replica_tasks
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.roles import Campaigning, InstanceRole, Reading, Writing
from borealis_engine.instance.agent.serverless.auto_pause import AutoPause
from borealis_engine.instance.agent.settings.libraries import Libraries
from borealis_engine.instance.agent.supervisor import Supervisor
from borealis_engine.instance.agent.switchover.closing import close_relayed_sessions
from borealis_engine.instance.agent.switchover.preparation import Preparation
from borealis_engine.instance.agent.switchover.resignation import Resignation
from borealis_engine.instance.agent.travel.backtrack import Backtracker
from borealis_engine.instance.agent.travel.branching import Branching
from borealis_engine.instance.agent.travel.first_attempts import FirstAttempts
from borealis_engine.instance.agent.travel.origin import OpenOrigin
from borealis_engine.instance.agent.travel.resync import Resync, find_resync_blocker
from borealis_engine.instance.agent.upgrade.departure import Departure
from borealis_engine.instance.agent.writer.keepers import Keepers
from borealis_engine.instance.agent.writer.optional_tasks import OptionalTasks
from borealis_engine.instance.agent.writer.password_watch import PasswordWatch
from borealis_engine.instance.agent.writer.provision import Provision
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.host.errors import OtherVersion, PromotionFailed, StandbyClosed, WritingUnsafe
from borealis_engine.volume.client.borrowing import Borrower
from borealis_engine.volume.client.errors import Cause, LeadershipEnded
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.effects import Elected
from borealis_engine.volume.core.history import branch_start, needs_election
from borealis_engine.volume.core.journal import NOBODY
from borealis_engine.volume.core.leading.fault_detection import MemberHealth, slow_members
from borealis_engine.volume.core.messages import History

log = logging.getLogger(__name__)
DRAIN_S: Final = 2.0  # how long a reader keeps serving after SIGTERM, until the endpoints stop sending it clients
# How long a writer keeps serving after SIGTERM, to allow a switchover. A forced deletion leaves 2 s until SIGKILL.
SWITCHOVER_S: Final = 1.0
UNANNOUNCED_S: Final = 0.5  # the first part of that time, in which only the operator pauses the proxy
# How long a former writer neither exits nor starts a server, while the writer endpoint may still point to it. A closed
# port makes clients try again at once, whereas a missing address would not answer at all.
LINGER_S: Final = 2.0
RESTORE_S: Final = 5.0  # seconds until the source is read again after an error
WRITE_PROTECTION: Final = {"BOREALIS_WRITE_PROTECTED": "1"}  # for the server's preloaded library
POLITE_S: Final = 5.0  # seconds for the server to end its sessions after DRAIN_S


class Instance:
    """A reader that becomes the writer at the operator's request, or by itself when the writer has failed."""

    def __init__(
        self,
        engine: SqlEngine,
        setup: InstanceSetup,
        identity: InstanceIdentity,
        members: Members,
        on_change: Callable[[], None],
        settings: Settings | None = None,
        open_origin: OpenOrigin | None = None,
    ) -> None:
        """Create an instance that serves clients, initially as a reader.

        `open_origin` opens the source of a clone or restore. It is None if a new volume starts with an empty database.
        """
        self._engine = engine
        self._setup = setup
        self._identity = identity
        self._members = members
        self._on_change = on_change
        self.attachment = Attachment(
            engine,
            setup,
            identity,
            members,
            on_change,
            settings,
            created=lambda: self._leadership.creation.image if self._leadership else None,
        )
        self._state = self.attachment.state
        images = self.attachment.images
        self._losses = OwnLosses(setup.run, engine.hide_literals)
        self.attachment.counters.load.on_sample = self._losses.note_sample
        self.succession = Succession(
            self.attachment,
            members,
            setup,
            self._losses,
            lease=identity.lease,
            stand=self.want_promotion,
            on_change=on_change,
        )
        self._failures = self.succession.failures
        self._optional = OptionalTasks(on_change)
        self._provision = Provision(on_change, lambda: self.where, self._optional, lambda: _read_history(self.writing))
        self._password = PasswordWatch(
            on_change, lambda: members.config.is_secondary or self._state.role is Role.WRITER
        )
        branching = Branching(identity, members, images)
        self._backtracker = Backtracker(
            engine, setup, identity, members, images, branching, self.attachment.trash, on_change
        )
        self._resync = Resync(engine, setup, self.attachment, branching, on_change)
        self.attachment.repair.end_writer = partial(_end_damaged, self, self._resync, self._backtracker)
        self.departure = Departure(lambda: self.writing, on_change)
        self._returns = False  # the last incarnation ended with a resynchronization, so campaign immediately
        self._borrower = Borrower(members, images, setup.data, on_change)
        self._first = FirstAttempts(open_origin, engine, setup, members, self.attachment, zone=identity.zone)
        self._libraries = Libraries(engine, setup.run)
        self._state.set_refusal = self._libraries.set_refusal
        self.preparation = Preparation(setup.place, self._libraries, lambda: self.writing)
        self._resignation = Resignation(setup, identity.tls, self.preparation, on_change)
        self.auto_pause: AutoPause | None = None  # set before `run` in a serverless cluster
        self._role: InstanceRole = Reading()
        self._wanted = asyncio.Event()  # a promotion is requested; cleared when it ends, and with the incarnation
        self._succeeds = NOBODY  # in a switchover, the epoch of the resigning writer; the next candidacy resets it
        self._predecessor = ""  # the address of the writer of that epoch; reset likewise
        self._unsafe = ""  # why this process refuses each promotion, or empty; nothing resets it

    @property
    def _leadership(self) -> Leadership | None:
        return None if isinstance(self._role, Reading) else self._role.leadership

    @property
    def writing(self) -> Writing | None:
        """Return the state that exists only on the writer; None on a reader, or while the writer is being stopped."""
        return self._role if isinstance(self._role, Writing) and self._state.role is Role.WRITER else None

    # --- requests ---------------------------------------------------------------------------------------------

    @property
    def where(self) -> tuple[int, Lsn]:
        """Return the epoch that the instance owns or follows, and the highest known durable LSN; 0 while unknown."""
        epoch, durable = self.attachment.where
        owner = self._leadership
        return (owner.epoch, max(durable, owner.durable)) if owner else (epoch, durable)

    @property
    def status(self) -> InstanceStatus:
        """Return the status for the operator."""
        epoch, durable = self.where
        status = self.attachment.status
        unable = f"is refused: {self._unsafe}" if self._unsafe else self.succession.find_promotion_problem()
        is_refusing = self._state.fit and self._state.refuses_clients and not self._state.paused
        status = replace(
            status,
            epoch=epoch,
            durable_lsn=durable,
            database=self._provision.digest,
            access=self._provision.fault,
            password=self._password.result,
            extensions=self._provision.extensions,
            declared=self._provision.declared,
            collations=self._provision.collations,
            keyless=self._provision.keyless,
            slow=slow_members(self.member_health),
            faults={**status.faults, **({WRITING: unable} if unable else {})},
            fetch_error=status.fetch_error or self._borrower.problem,
            failure=self._failures.last,
            losses=self._losses.publish(with_statements=self.attachment.counters.load.is_public()),
            former_epoch=self.succession.endpoint.former_epoch,
            message=status.message or (REFUSING if is_refusing else ""),
            suspended=self._optional.is_suspended,
            backtrack=self._backtracker.status,
            resync=self._resync.status,
            departure=self.departure.status,
            drain_rehearsal=self.departure.rehearsal,
            departing=self.departure.is_under_way or self._resignation.is_under_way,
            holds_clients=self._resignation.holds_clients,
            turn=self.succession.turn,
            topology=self.attachment.tuning.topology if self._engine.has_topology and status.ready else None,
            reason="" if status.ready else self._first.reason,
            missing_libraries=self._libraries.missing,
            serverless=self.auto_pause.status if self.auto_pause else None,
        )
        return self.writing.describe(status) if self.writing else status

    @property
    def member_health(self) -> tuple[MemberHealth, ...]:
        """Return the health of the volume's members as the writer sees it. It is empty on a reader."""
        return self.writing.leadership.member_health if self.writing else ()

    def want_promotion(self, succeeds: Epoch = NOBODY, predecessor: str = "") -> bool:
        """Request promotion to writer. Return False if the instance is stopping, or must not write.

        In a switchover, the writer of epoch `succeeds`, at the address `predecessor`, is about to resign.
        """
        if self._unsafe or self._state.draining or self._state.role is Role.STOPPED:
            return False
        if self._members.config.is_secondary:
            return False
        if self._state.role not in (Role.WRITER, Role.PROMOTING):
            self._succeeds = succeeds
            self._predecessor = predecessor
        if self.writing is None:
            self._wanted.set()
        return True

    def want_resignation(self, successor: str = "") -> None:
        """Resign as the writer, or withdraw a candidacy. Clients are relayed to the address `successor`, if given."""
        self._wanted.clear()
        if successor and (writing := self.writing) is not None:
            self._resignation.begin(
                writing, self._libraries.closing, successor=successor, is_serverless=self.auto_pause is not None
            )
        elif self._leadership is not None:
            self._leadership.end("asked to resign", Cause.RESIGNED)

    def want_backtrack(self, request: BacktrackRequest) -> bool:
        """Request a backtrack, an in-place rewind of the database. Return False if this instance cannot carry it out.

        Normally only the writer can. So that a cluster without a writer can be recovered, an instance also accepts if
        its replay has stopped, or if it has failed as the writer. Progress appears in the status.
        """
        if (writing := self.writing) is not None and not writing.leadership.ended.done():
            self._backtracker.request(request, writing.leadership)
            return True
        self._resync.abandon_failed()
        is_stranded = self.attachment.is_stranded
        has_failed = self._failures.last is not None and self._state.role is Role.READER and not self._wanted.is_set()
        if not (isinstance(self._role, Reading) and (is_stranded or has_failed)) or self._members.config.is_secondary:
            return False
        is_due = self._backtracker.request_alone(request, is_stranded=is_stranded)
        if is_due and (replica := self.attachment.replica) is not None:
            replica.records.gone = f"this instance carries out backtrack {request.name}"
        return True

    def want_resync(self, lsn: Lsn) -> bool:
        """Request that all replicas be rebuilt from the writer's files, because one has stopped replaying at `lsn`.

        The writer's files become the next page image. Return False if this instance is not the writer.
        """
        if (writing := self.writing) is None:
            return False
        self._resync.request(lsn, writing.leadership.elected.result().history)
        return True

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Adopt a volume configuration if it is newer than the current one. Return the newer of the two."""
        kept = self._members.configure(config)
        self.succession.keep_turn()
        if self._leadership is not None:
            self._leadership.configure(kept)
        return kept

    async def apply(self, spec: DatabaseSpec) -> bool:
        """Apply the operator's specification of roles and databases. Return False if this instance cannot commit.

        A reader accepts a specification that is `inherited` from another region, and only checks its password.
        """
        if self._state.role in (Role.READER, Role.WRITER) and (replica := self.attachment.replica):
            self._password.restart(replica.server, spec)
            if self._state.role is Role.READER:
                return spec.inherited
        if self.writing is None or self.status.held:  # a held change of an account blocks all of MySQL's logins
            return False
        writer = self.writing.writer
        return await self._provision.apply(
            writer.provisioner, spec, lambda: self.writing is not None and self.writing.writer is writer
        )

    # --- one incarnation (`supervisor.Supervised`) ------------------------------------------------------------

    async def run(self, stopping: asyncio.Event) -> bool:
        """Serve until `stopping` is set, and return True; or return False if a new process is needed."""
        async with self.auto_pause.running() if self.auto_pause else nullcontext():
            has_stopped = await Supervisor(self).run(stopping)
        await self._resignation.await_relays()
        return has_stopped

    async def serve(self) -> None:
        """Serve as a reader until a promotion succeeds, and then as the writer until the leadership ends."""

        async def serve() -> None:
            if await self._resync.resume() or await self._serve_until_resync():
                self._returns = True
                raise LeadershipEnded("the replicas are resynchronized", Cause.BACKTRACK)

        await (self.auto_pause.serve(serve) if self.auto_pause else serve())

    async def _serve_until_resync(self) -> bool:
        attachment = self.attachment
        await self._finish_branching()
        while not isinstance(self._role, Writing):
            if attachment.replica is None:
                # Without a history, the volume is to be created here
                history, durable = await attachment.find_volume(self._wanted)
                if needs_election(history, durable) and not self._backtracker.is_busy:
                    await self.succession.await_election(self._wanted)
                elif history:
                    try:
                        with suppress(StandbyClosed):  # once elected, the instance can promote it all the same
                            await self._attach(history, durable)
                    except OtherVersion:  # an election finds the newest history
                        await attachment.pause(self._wanted, seconds=OTHER_VERSION_S)
                elif self._first.has_source and not await self._first.restore_source():
                    self._wanted.clear()
                    await attachment.pause(seconds=RESTORE_S)
            is_promoted = self._wanted.is_set() and await self._become_writer()
            if not is_promoted and attachment.replica is not None:
                await serve_as_reader(attachment, attachment.replica, self._wanted)
        if await self._resync.serve(self._role, lambda: find_resync_blocker(self.status, self._backtracker.is_busy)):
            return True
        self._role.leadership.ended.result()
        return False

    async def _finish_branching(self) -> None:
        """Finish a backtrack or replica resynchronization begun before the last restart, then seek promotion."""
        backtracker = self._backtracker
        returns, self._returns = self._returns, False
        if backtracker.is_busy and not backtracker.is_prepared:
            self._state.become(Role.PROMOTING, "restoring the point of a backtrack")
            await backtracker.prepare_alone()
        if backtracker.is_prepared:
            self._state.become(Role.PROMOTING, "writing a backtrack into the log")
            await backtracker.switch()
            self._failures.clear()
        elif not returns:
            return
        owner = self._leadership if await self._become_writer() else None
        await backtracker.abandon(owner.elected.result().history if owner else ())

    async def drain(self, serving: asyncio.Task[None]) -> None:
        """Drain after SIGTERM. A reader serves until it has left the endpoints; a writer waits for a switchover."""
        replica = self.attachment.replica
        if replica is not None and (failed_at := replica.only_copy.failed_at):
            self.want_resync(failed_at)  # no operator may be running to request it
        if self._resync.status is not None:
            self._resync.hurry()
            await asyncio.wait({serving})  # for as long as Kubernetes allows: no other pod has all commits
        elif isinstance(self._role, Writing):
            self.preparation.begin()
            await asyncio.wait({serving}, timeout=UNANNOUNCED_S)
            self._role = replace(self._role, departing=True)
            self._on_change()
            await asyncio.wait({serving}, timeout=SWITCHOVER_S - UNANNOUNCED_S)
            if not serving.done() and (writing := self.writing) is not None:
                ending = self._resignation.begin(
                    writing, self._libraries.closing, is_serverless=self.auto_pause is not None
                )
                await asyncio.wait({serving, ending}, return_when=asyncio.FIRST_COMPLETED)
        elif self._state.role is Role.READER and replica is not None:
            self._state.begin_draining()
            await asyncio.wait({serving}, timeout=DRAIN_S)
            if not serving.done() and self._state.role is Role.READER and self.attachment.replica is replica:
                await replica.server.process.shut_down(POLITE_S)

    async def end(self, reason: str, cause: Cause) -> None:
        """Stop the database server, give up the volume's leadership if held, and delete the data directory.

        The steps run in this order. The instance's state is then reset, so that it can restart as a reader.
        """
        attachment = self.attachment
        wrote = isinstance(self._role, Writing)
        if wrote:
            attachment.counters.leaderships_ended[cause] += 1
        self._losses.note_end(reason, Cause.RESIGNED if self._members.config.is_secondary else cause)
        await attachment.halt(reason)
        crash = attachment.replica.server.crash_report if attachment.replica else ""
        if crash and self._leadership is not None:
            self._losses.note_crash(self._leadership.epoch, crash)
        self._failures.note_end(f"{reason}: {crash}" if crash else reason, cause, served=wrote, crashed=bool(crash))
        if self._leadership is not None:
            await self._leadership.aclose(resign=True)
        await attachment.detach()
        if cause is not Cause.BACKTRACK:
            await self._backtracker.abandon()
        self._role = Reading()
        self._resync.forget()
        self._provision.end()
        self._optional.resume()
        self._password.end()
        self._wanted.clear()
        attachment.counters.latency.forget()
        is_succeeded = cause not in (Cause.BACKTRACK, Cause.PAUSED) and self.succession.turn.has_successor
        has_relayed = await self._resignation.finish()
        if wrote and not has_relayed and (is_succeeded or cause in (Cause.STOPPED, Cause.RESIGNED)):
            await asyncio.sleep(LINGER_S)

    # --- attaching --------------------------------------------------------------------------------------------

    async def _attach(self, history: History, durable: Lsn) -> Replica:
        replica = await self.attachment.attach(history, durable, self._launch, leads=self._leadership is not None)
        active = self.auto_pause.active if self.auto_pause else None
        start_replica_tasks(
            self.attachment, replica, self._engine, self._members, active, fill_delay_s=self.departure.cutover_left_s
        )
        admission = self.succession.endpoint.admit_after_move(self.attachment.serving, self._libraries.count_refused)
        self.attachment.accompany(self.succession.watch_writer(), admission)
        return replica

    async def _launch(self, replica: Replica) -> None:
        """Create the replica's data directory, and start its database server with the preloaded libraries.

        After a promotion, these libraries let the server answer clients only while the writer's lease is valid.
        """
        await replica.lay_out()
        environment = {**self._libraries.create_tables(), **await replica.note_changes()}
        environment |= self.auto_pause.listener.environment if self.auto_pause else {}
        environment |= WRITE_PROTECTION if replica.server.configuration.write_protected else {}
        await replica.start(environment=environment, while_closed=partial(self._while_closed, replica))
        self._libraries.check_loaded()

    async def _while_closed(self, replica: Replica, reason: str) -> None:
        """Handle a standby that does not accept connections yet. Promote it if this instance was elected the writer.

        The promotion uses no SQL session: the standby needs more log from the failed writer before it accepts
        connections, and that log will never come.

        `reason` says why the server accepts no connections. Raise StandbyClosed if this instance is to become the
        writer, but has not been elected yet.
        """
        leadership = self._leadership
        server = replica.server
        if leadership is None and self._wanted.is_set():
            raise StandbyClosed(reason)
        if leadership is None:
            await self.attachment.while_closed(reason)
            return
        if leadership.ended.done():
            leadership.ended.result()
        if not server.promotion.begun:
            elected = leadership.elected.result()
            takeover.halt_at_end(server, leadership, lease=self._identity.lease)
            await server.promotion.begin_without_session(elected.epoch, elected.end)

    # --- promotion --------------------------------------------------------------------------------------------

    async def _become_writer(self) -> bool:
        """Campaign and take over. Return False if another candidate won or the candidacy failed; the old role stays."""
        began = time.monotonic()
        was_serving = self._state.fit and not self._state.paused
        leadership = self._new_leadership()
        lease = self._identity.lease
        self._role = Campaigning(leadership=leadership)
        vacancy = self.succession.take_vacancy()
        predecessor = self._predecessor
        self._predecessor = ""
        self._state.become(Role.PROMOTING, "asking the storage nodes")
        try:
            elected = await takeover.campaign(leadership, lease=lease)
            won = time.monotonic()
            where = {"epoch": elected.epoch, "lsn": format_lsn(elected.end)}
            log.info("elected as the writer", extra=where)
            self._failures.note_election(elected.epoch)
            replica = await self._attach_elected(leadership, elected)
            self._state.become(Role.PROMOTING, f"elected for epoch {elected.epoch}, replaying")
            await takeover.prepare(replica, leadership, elected)
            if not replica.server.promotion.begun and self.attachment.tuning.protect_slots(replica.server):
                raise PromotionFailed("the server first restarts with the parameters that its replication slots need")
        except (LeadershipEnded, PromotionFailed, OtherVersion) as error:
            await self._withdraw(leadership, error)
            return False
        replayed = time.monotonic()
        counters = self.attachment.counters
        preloaded = self._libraries.share_lease(leadership)
        try:
            writer = await takeover.take_over(
                replica.server, leadership, elected, lease=lease, latency=counters.latency, preloaded=preloaded
            )
        except WritingUnsafe as error:
            self._unsafe = str(error)
            raise
        done = time.monotonic()
        log.info("promoted to writer after %.2f s", done - began, extra=where)
        promoted = PromotionTimes(
            election_s=won - began,
            replay_s=replayed - won,
            promotion_s=done - replayed,
            vacancy=vacancy,
            resumed=self._state.paused,
        )
        self._wanted.clear()
        keepers = Keepers(
            self.attachment, replica, leadership, self._members, self._libraries.pressure, self._on_change
        )
        if was_serving:
            self._optional.yield_to_logins()
        if self._failures.suspension_s:
            self._optional.suspend()
        self.attachment.accompany(outlast_failures(self._failures, self._optional, self._on_change))
        keepers.start(writer, self._optional, enforces_lease=preloaded)
        self.attachment.accompany(self._borrower.run())
        if predecessor and (closing := self._libraries.closing) is not None:
            self.attachment.accompany(close_relayed_sessions(writer, closing, predecessor, self._identity.tls))
        counters.promotions += 1
        self.succession.note_promotion(elected.epoch)
        takeover.record_takeover(self._setup.logs, elected.history, copied=self._first.has_source)
        self._role = Writing(leadership=leadership, writer=writer, keepers=keepers, promoted=promoted)
        self._state.become(Role.WRITER, "", ready=True)
        return True

    def _new_leadership(self) -> Leadership:
        records = self.attachment.replica and self.attachment.replica.records
        succeeds, self._succeeds = self._succeeds, NOBODY
        return Leadership(
            config=self._members.config,
            tls=self._identity.tls,
            lease=self._identity.lease,
            log=records.log if records else self._engine.log,
            keys=self._members.keys,
            make_image=self._first.maker.make,
            # The request for this candidacy may predate an election of the last few seconds. It is meant to replace
            # the leader from before that election.
            known=succeeds or (records.epoch_before(self._identity.lease) if records else NOBODY),
            eager=bool(succeeds),
        )

    async def _attach_elected(self, leadership: Leadership, elected: Elected) -> Replica:
        """Return the replica to promote after winning an election, restarting from a page image if necessary.

        A new replica is started if none is running, if the database was rewound by a backtrack, or if promoting the
        current server would drop logical slots. It is also started to lower a setting such as max_connections, because
        a writer records its startup values in the log, and all replicas must then match them.

        The start is cancelled when the leadership ends, because the new replica may be waiting for a durable LSN that
        only this leadership announces.
        """
        replica = self.attachment.replica
        if replica is not None:
            needs_restart = self.attachment.tuning.protect_slots(replica.server) or replica.server.read_limits().excess
            if replica.image.end > branch_start(elected.history) and not needs_restart:
                return replica
            await self.attachment.detach()
        try:
            return await takeover.unless_ended(leadership, self._attach(elected.history, elected.end))
        except LeadershipEnded:
            await self.attachment.detach()
            raise

    async def _withdraw(self, leadership: Leadership, error: Exception) -> None:
        log.info("this instance was not promoted: %s", error)
        self._wanted.clear()
        self._role = Reading()
        await leadership.aclose(resign=True)
        if (replica := self.attachment.replica) is not None:
            if replica.server.promotion.begun or not replica.server.process.alive:
                raise error
            await replica.server.promotion.stay_replica()
        # An instance of another major version has not failed: it makes way for its replacement
        cause = Cause.RESIGNED if isinstance(error, OtherVersion) else getattr(error, "cause", Cause.OTHER)
        self._failures.note_end(str(error), cause, served=False)
        self._state.become(Role.READER if replica else Role.STARTING, str(error))


def _end_damaged(instance: Instance, resync: Resync, backtracker: Backtracker, reason: str) -> None:
    """Make the writer step down because its data directory has a damaged page.

    Do nothing while a resynchronization or a backtrack is under way.
    """
    if (writing := instance.writing) is not None and not (resync.is_running or backtracker.is_busy):
        writing.leadership.end(reason, Cause.DAMAGED_PAGE)


def _read_history(writing: Writing | None) -> History:
    return writing.leadership.elected.result().history if writing else ()
