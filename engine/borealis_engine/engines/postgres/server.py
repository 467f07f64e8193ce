"""PostgreSQL's implementation of `Server`: a hot standby that streams from the agent's feed until it is promoted.

Invariant: each object starts PostgreSQL once, and only in a directory with `standby.signal`.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, aclosing, closing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from borealis_engine.contract.consumers import Consumers
from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres import directory, recovery, shared_memory
from borealis_engine.engines.postgres.amcheck import require_intact
from borealis_engine.engines.postgres.audit.collector import Collector, choose_audit_library
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.configuration_file import ConfigurationFile
from borealis_engine.engines.postgres.damage import find_invalid_pages
from borealis_engine.engines.postgres.extensions.descriptions import find_installation
from borealis_engine.engines.postgres.extensions.parameters import list_replay_libraries
from borealis_engine.engines.postgres.hba import report_plaintext
from borealis_engine.engines.postgres.limits import INSUFFICIENT, Limits
from borealis_engine.engines.postgres.log.feed import FeedServer
from borealis_engine.engines.postgres.log.promotion import PostgresPromotion
from borealis_engine.engines.postgres.log.replay import observe_replay
from borealis_engine.engines.postgres.log.restartpoint import quiesced
from borealis_engine.engines.postgres.log.segments import Segments
from borealis_engine.engines.postgres.log.standby_feedback import tell_feedback
from borealis_engine.engines.postgres.log.wal_cache import WalCache, choose_share
from borealis_engine.engines.postgres.postmaster import START_S, Postmaster, clear_sockets, is_ready
from borealis_engine.engines.postgres.preload import LIBRARY
from borealis_engine.engines.postgres.rebase_guard import PostgresRebaseGuard
from borealis_engine.engines.postgres.serverlog import STALE_PLAN, CrashReport, RedoFailure
from borealis_engine.engines.postgres.settings import PostgresConfiguration, command_line
from borealis_engine.engines.postgres.slots import library as slot_library
from borealis_engine.engines.postgres.slots.lasting import LastingSlots
from borealis_engine.engines.postgres.slots.watch import Slots
from borealis_engine.engines.postgres.sql.active_sessions import count_backends, observe_sessions
from borealis_engine.engines.postgres.sql.login_roles import find_barred_roles
from borealis_engine.engines.postgres.sql.master_role import has_password
from borealis_engine.engines.postgres.sql.session import SqlAddress, session, sql_errors
from borealis_engine.engines.postgres.statistics.source import PostgresStatistics
from borealis_engine.engines.postgres.writer_rules import WriterRules, preload
from borealis_engine.instance.cache.eviction import FindEvictable
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.cache.space_limits import SpaceLimits
from borealis_engine.instance.images.starting_image import StartingImage
from borealis_engine.instance.images.still_point import StillPoint
from borealis_engine.instance.sql_engine.damage import DamageReports
from borealis_engine.instance.sql_engine.rebase_guard import RebaseGuard
from borealis_engine.instance.sql_engine.server import WhileClosed
from borealis_engine.instance.sql_engine.server_certificate import ServerCertificate
from borealis_engine.instance.sql_engine.setup import InstanceSetup, Purpose, ServerConfiguration
from borealis_engine.instance.sql_engine.statistics import StatisticsSource
from borealis_engine.instance.sql_engine.values import (
    ActiveSession,
    ParameterReport,
    ReplayLimits,
    ReplayProgress,
    SessionCounts,
)
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.host import shared_lease
from borealis_engine.service.host.account import own
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import AttachFailed, CommandFailed, ServerDied, StartFailed
from borealis_engine.service.host.process import STOP_GRACE_S
from borealis_engine.service.paths import exists
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

CLOSED: Final = "waits for a transaction with more than 64 subtransactions: a standby sees nothing before it has ended"
CLOSED_S: Final = 1.0  # seconds for which a consistent PostgreSQL admits no session before CLOSED is the reason
POLL_S: Final = 0.01
LAST_LINES: Final = 3  # lines of PostgreSQL's log that explain a failed start


class PostgresServer:
    """Manages the PostgreSQL of one data directory, together with its WAL feed, configuration and replication slots."""

    def __init__(
        self,
        binaries: Binaries,
        setup: InstanceSetup,
        configuration: ServerConfiguration,
        *,
        data: Path,
        image: StartingImage,
        records: RecordStream,
    ) -> None:
        may_be_slow = partial(_may_be_slow, configuration.purpose, setup.data)
        self.sql_address = SqlAddress(
            sockets=str(setup.run), port=setup.place.port, major=binaries.major, may_be_slow=may_be_slow
        )
        self.feed = FeedServer(records, identifier=image.system_identifier, version=binaries.version)
        self.feed.on_cut = partial(directory.delete_histories, data)
        self._redo = image.redo
        plain = PostgresConfiguration(place=setup.place, major=binaries.major, lz4=binaries.lz4)
        first = plain.with_choices(configuration)
        self.file = ConfigurationFile(first, data, setup.account, self.sql_address)
        self.slots = Slots(self.sql_address, lambda: self.file.current)
        self._statistics = PostgresStatistics(self.sql_address, data, lambda: self.slots.standing_session)
        self.statistics: StatisticsSource = self._statistics
        self.rebase_guard: RebaseGuard | None = PostgresRebaseGuard(self.sql_address)
        self.stale_plan = asyncio.Event()
        self.replay_failure = ""
        self._limits = Limits(data)
        self.crash_report = ""
        self.find_evictable: FindEvictable = lambda path: None
        self.damage = DamageReports()
        self._certificate = ServerCertificate(setup.server_tls, data, setup.account)
        self._binaries = binaries
        self._setup = setup
        self._data = data
        self._consistent = image.end
        self._postmaster: Postmaster | None = None  # None until `start`
        self._promotion: PostgresPromotion | None = None  # likewise
        self._watches: list[asyncio.Task[None]] = []  # bound the WAL and the replication slots while PostgreSQL runs
        self._stack = AsyncExitStack()  # closes the feed

    @property
    def process(self) -> Postmaster:
        """Return the running PostgreSQL, or raise ServerDied if it was not started."""
        if self._postmaster is None:
            raise ServerDied("PostgreSQL was not started")
        return self._postmaster

    @property
    def promotion(self) -> PostgresPromotion:
        """Return the object that promotes this server, or raise ServerDied if PostgreSQL was not started."""
        if self._promotion is None:
            raise ServerDied("PostgreSQL was not started")
        return self._promotion

    @property
    def configuration(self) -> PostgresConfiguration:
        """Return the configuration from which the current postgresql.conf was rendered."""
        return self.file.current

    @property
    def tls(self) -> bool:
        """Return whether the data directory has a usable certificate."""
        return self.file.current.tls

    @property
    def certificate(self) -> str:
        """Return the digest of the certificate that PostgreSQL has read; empty if there is no usable one."""
        return self._certificate.digest

    @property
    def working_space(self) -> int:
        """Return the disk space in bytes to reserve for flushing shared buffers, and for WAL between checkpoints."""
        return self.file.current.working_space

    @property
    def consumers(self) -> Consumers | None:
        """Return the replication slots."""
        return self.slots.consumers

    def read_limits(self) -> ReplayLimits:
        """Return the server's limits, such as max_connections, and the values that pg_control requires for replay."""
        return self._limits.read(self.file.current)

    def complete_directory(self) -> None:
        """Write certificate, configuration, history files and `standby.signal`."""
        setup = self._setup
        records = self.feed.records
        clear_sockets(setup.run)
        self.file.current = self._limits.choose(self.file.current)
        # A restartpoint is to be complete before the WAL since the last one is evicted
        log_limit = min(self.file.current.log_limit, choose_share(DiskSpace.of(self._data), used=0) // 2)
        self.file.current = replace(self.file.current, log_limit=log_limit)
        libraries = (
            choose_audit_library(self._binaries, setup),
            *list_replay_libraries(find_installation(self._binaries)),
        )
        self.file.current = replace(self.file.current, library=",".join(filter(None, libraries)))
        if self._certificate.install():
            self.file.enable_tls()
        directory.complete(
            self._data,
            history=records.history,
            start=self._redo,
            durable=records.durable,
            configuration=self.file.current,
            binaries=self._binaries,
        )
        own(self._data, setup.account)

    async def start(
        self, environment: Mapping[str, str], on_text: Callable[[str], object], while_closed: WhileClosed
    ) -> None:
        """Start PostgreSQL as a standby that streams WAL from the agent, and wait until it accepts connections.

        `on_text` receives the lines of the server log. `while_closed` is called repeatedly, with the reason, while the
        server replays WAL but refuses connections.
        """
        if not directory.startable(self._data):
            raise AttachFailed(f"{self._data} is not the data directory of a standby; it would open read-write")
        setup = self._setup
        tail = deque[str](maxlen=LAST_LINES)
        loop = asyncio.get_running_loop()
        first = self.file.current
        redo_failure = RedoFailure()
        crash = CrashReport()
        segments = Segments(self.sql_address, self.feed.records, self._data, setup.account)
        wal = WalCache(self._data, setup.run, self.feed.records, segments, lambda: self.process.halt(STOP_GRACE_S))
        arguments = _choose_arguments(setup, first)

        def pass_on(text: str) -> None:
            on_text(text)
            redo_failure.read(text)
            self.replay_failure = redo_failure.reason
            crash.read(text)
            wal.full_disk.read(text)
            self._statistics.note_log(text)
            for page in find_invalid_pages(text, self._data):
                self.damage.add(page)
            self.crash_report = crash.text
            if self._promotion is None or not self._promotion.begun:
                self._limits.note_text(text)
                if INSUFFICIENT in text:  # a standby with sessions pauses there
                    loop.call_soon_threadsafe(_give_up_if_lacking, self)
            if STALE_PLAN in text and not self.stale_plan.is_set():
                loop.call_soon_threadsafe(self.stale_plan.set)
            report_plaintext(text, self.file.current.admission)
            lines = text.rsplit("\n", 2 * LAST_LINES)[-2 * LAST_LINES :]
            tail.extend(line for line in lines if not line.startswith("LOCATION:"))

        try:
            command = [self._binaries.path("postgres"), "-D", str(self._data), *arguments]
            await asyncio.to_thread(_prepare_memory, self.file, setup, self._data, command)
            await self._stack.enter_async_context(self.feed.serve(setup.run))
            if lasting := _prepare_slots(self, setup, self._data, environment):
                await self._stack.enter_async_context(lasting.serve())
                segments.find_landing = lasting.find_landing
                environment = {**environment, **lasting.library.environment}
            await self._stack.enter_async_context(wal.serve())
            self._spawn(arguments, {**environment, **wal.environment}, pass_on)
            self._watches.append(start_task(wal.run(), "the pg_wal monitor"))
            await _await_session(self, self._data, self._consistent, while_closed)
            self.slots.lasting = lasting if lasting and lasting.library.is_preloaded else None
        except ServerDied as error:
            if too_low := self._limits.explain_end(first):
                raise too_low from error
            if _give_up_if_lacking(self):
                raise AttachFailed(self.feed.records.gone) from error
            raise StartFailed(str(error), crash.text or "; ".join(tuple(tail))) from error
        self._watches.append(start_task(self.slots.keep_bounded(), "the replication slot monitor"))

    async def stop(self, grace: float = STOP_GRACE_S) -> None:
        """Stop PostgreSQL by an immediate shutdown."""
        if self._postmaster is not None:
            await self._postmaster.stop(grace)

    async def aclose(self) -> None:
        """Stop PostgreSQL, and close the feed."""
        await stop_tasks(*self._watches)
        await self.stop()
        await self._stack.aclose()

    async def configure(self, configuration: ServerConfiguration) -> None:
        """Write postgresql.conf, and reload it."""
        with sql_errors():
            await self.file.change(lambda current: current.with_choices(configuration))

    async def review_parameters(self) -> ParameterReport:
        """Return the parameters that PostgreSQL has rejected, and those that need a restart."""
        with sql_errors():
            return await self.file.review()

    async def count_sessions(self) -> SessionCounts:
        """Count client sessions by state, using pg_stat_activity.

        If possible, the query runs in the session that already polls the replication slots. Opening a session each time
        would fork a backend, and keeping a second one open would use up a reserved connection.
        """
        with sql_errors():
            if (standing := self.slots.standing_session) is not None:
                return await count_backends(standing)
            async with session(self.sql_address) as connection:
                return await count_backends(connection)

    def observe_sessions(self) -> AsyncGenerator[Sequence[ActiveSession]]:
        """Yield samples of the active sessions from pg_stat_activity, over a single connection."""
        return observe_sessions(self.sql_address)

    async def has_password(self, role: str, password: str) -> bool:
        """Return whether `password` matches the role's SCRAM verifier in pg_authid."""
        return await has_password(self.sql_address, role, password)

    async def find_barred_roles(self, roles: Sequence[str]) -> Mapping[str, str]:
        """Return the roles that are missing or cannot log in, each with the SQL statement that would fix that."""
        return await find_barred_roles(self.sql_address, roles)

    async def observe_replay(self) -> AsyncGenerator[ReplayProgress]:
        """Yield the standby's replay progress on each iteration, over a single connection."""
        is_imaging = self.file.current.purpose is Purpose.IMAGES
        async with aclosing(observe_replay(self.sql_address, self.feed, measure=is_imaging)) as looks:
            async for seen in looks:
                lowered_s = self._limits.measure_lowering(seen.epoch) if is_imaging else 0.0
                yield replace(seen, repeated_s=seen.repeated_s + lowered_s)

    def background_tasks(self, members: Members) -> Sequence[Coroutine[Any, Any, None]]:
        """Return the background tasks that forward hot standby feedback and reload a renewed TLS certificate."""

        async def reload() -> None:
            with sql_errors():
                await self.file.change(lambda current: replace(current, tls=True))

        return (
            tell_feedback(self.feed, members, self._setup.place.name, lambda: self.promotion.begun),
            self._certificate.follow_secret(reload),
        )

    def quiesced(self) -> AbstractAsyncContextManager[StillPoint | None]:
        """Pause replay right after a restartpoint."""
        return quiesced(self.sql_address)

    async def check_integrity(self, tell: Callable[[str], None]) -> None:
        """Run amcheck on every database, passing progress messages to `tell`."""
        with sql_errors():
            await require_intact(self.sql_address, tell=tell)

    async def shut_down(self, *, is_current: bool = False) -> Lsn:
        """Shut PostgreSQL down cleanly, and return the LSN of the shutdown checkpoint.

        `is_current` means that the server is the writer. Otherwise it holds a restored copy of the database, whose
        logical replication subscriptions are disabled first.
        """
        if is_current:
            await recovery.flush_buffers(self.sql_address)
        else:
            with sql_errors():
                await recovery.disable_subscriptions(self.sql_address)
        checkpoint = await recovery.shut_down(self.process, self._data, is_writer=is_current)
        await stop_tasks(*self._watches)  # pg_upgrade renames files that they read
        return checkpoint

    def _spawn(self, arguments: Sequence[str], variables: Mapping[str, str], on_text: Callable[[str], object]) -> None:
        """Start the postmaster.

        If the server may later be promoted, also set up the preloaded library's durability checks (`WriterRules`).
        """
        loop = asyncio.get_running_loop()
        setup = self._setup
        given_up = asyncio.Event()
        rules = WriterRules(setup.run, self._data) if shared_lease.VARIABLE in variables else None
        is_recovering = self.file.current.purpose is Purpose.RECOVERY and exists(LIBRARY)  # for `with_transaction_id`
        if rules or is_recovering or (is_available() and exists(LIBRARY)) or slot_library.VARIABLE in variables:
            variables = preload({**variables, **(rules.environment if rules else {})})
        program = self._binaries.path("postgres")
        on_given_up = partial(loop.call_soon_threadsafe, given_up.set)
        on_end = ExitStack()
        self._stack.enter_context(on_end)  # in case no postmaster is started
        if setup.logs is not None:
            collector = on_end.enter_context(closing(Collector(setup.logs, setup.run, on_text, on_given_up)))
            collector.open(setup.account)
            arguments = [*arguments, *collector.arguments]
            on_text = collector.pass_on_text
        self._postmaster = Postmaster.start(
            program,
            self._data,
            setup.account,
            on_text,
            on_given_up,
            arguments=arguments,
            variables=variables,
            on_end=on_end.close,
        )
        self._promotion = PostgresPromotion(
            self.sql_address,
            self.feed,
            self.file,
            self.slots,
            data=self._data,
            account=setup.account,
            process=self._postmaster,
            given_up=given_up,
            rules=rules,
            installation=find_installation(self._binaries),
        )


async def _await_session(server: PostgresServer, data: Path, consistent: Lsn, while_closed: WhileClosed) -> None:
    """Wait until PostgreSQL accepts connections, which requires replay to reach the end of the page image.

    It may still refuse them after that, if the WAL begins while a transaction has more than 64 subtransactions
    (PGPROC_MAX_CACHED_SUBXIDS). A standby can build a snapshot only once that transaction has ended
    (ProcArrayApplyRecoveryInfo, procarray.c). If its writer is dead, this never happens before a promotion.
    """
    clock = asyncio.get_running_loop().time
    process = server.process
    feed = server.feed
    records = server.feed.records
    reached = (Lsn(0), Lsn(0), "")
    since = clock()
    patience, reason = (CLOSED_S, CLOSED) if server.file.current.is_hot else (0.0, "starts with lower limits")
    backoff = Backoff(POLL_S)
    while clock() - since < START_S:
        if not process.alive:
            raise ServerDied(f"PostgreSQL ended with {process.died.result()}")
        if records.gone:
            raise AttachFailed(records.gone)
        if is_ready(data):  # PostgreSQL logs each session that it refuses
            with suppress(ServerDied):
                async with session(server.sql_address):
                    return
            await backoff.wait()
        if (now := (records.passed, feed.applied, process.replayed_segment)) != reached:
            reached = now
            since = clock()
        elif feed.applied >= max(consistent, records.whole) and clock() - since > patience:
            await while_closed(reason)
            since = clock() - patience
        await asyncio.sleep(POLL_S)
    raise ServerDied(f"PostgreSQL admits no session, and has made no progress for {START_S:g} s")


def _may_be_slow(purpose: Purpose, folder: Path) -> bool:
    """Return whether the agent should keep waiting when PostgreSQL is slow to accept its connection.

    That is so if the server serves no clients, or is short of disk space. Otherwise a restart is faster than waiting.
    """
    disk = DiskSpace.of(folder)
    return purpose is not Purpose.CLIENTS or disk.free < SpaceLimits.of(disk).ample


def _prepare_slots(
    server: PostgresServer, setup: InstanceSetup, data: Path, environment: Mapping[str, str]
) -> LastingSlots | None:
    """Set up the preservation of replication slots across failovers.

    Return None if the server can neither become the writer nor makes page images, or if Borealis's LD_PRELOAD library
    is missing.
    """
    keeps_slots = shared_lease.VARIABLE in environment or server.configuration.purpose is Purpose.IMAGES
    if not (keeps_slots and exists(LIBRARY)):
        return None
    library = slot_library.SlotLibrary(setup.run)
    return LastingSlots(server.sql_address, library, server.feed.records, data, setup.account)


def _give_up_if_lacking(server: PostgresServer) -> bool:
    """Trigger a restart of a hot standby if the WAL requires a higher max_connections or similar setting.

    Return whether a restart was triggered.
    """
    lacking = server.read_limits().lacking if server.configuration.is_hot else {}
    if lacking:
        needs = ", ".join(f"{name} = {value}" for name, value in lacking.items())
        server.feed.records.gone = f"the server restarts, because the WAL requires {needs}"
    return bool(lacking)


def _choose_arguments(setup: InstanceSetup, first: PostgresConfiguration) -> list[str]:
    arguments = command_line(first.major, has_clients=bool(setup.place.addresses), is_hot=first.is_hot)
    return arguments + shared_memory.claim_posix_memory() if setup.owns_shared_memory else arguments


def _prepare_memory(file: ConfigurationFile, setup: InstanceSetup, data: Path, command: Sequence[str]) -> None:
    """Turn huge pages on if they suffice. Raise ServerDied if the user's parameters would get the pod killed."""
    first = file.current
    is_users_choice = first.parameters and first.limits == first.wanted_limits  # else the log needs these limits
    if not is_users_choice and not setup.huge_pages:
        return
    try:
        size = shared_memory.measure_shared_memory(command, setup.account, data=data)
    except CommandFailed as error:
        raise ServerDied(str(error)) from error
    if is_users_choice and (lacking := shared_memory.explain_shortage(size, buffers=first.buffers)):
        raise ServerDied(lacking)
    if setup.huge_pages and shared_memory.fits_huge_pages(size, limit=setup.huge_pages):
        file.enable_huge_pages()
