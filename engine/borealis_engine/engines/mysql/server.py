"""MySQL's implementation of `Server`: a stock mysqld that replicates from the agent's feed until it is promoted.

Invariant: each object starts mysqld once, with `super_read_only`, and with a server id of its own.
"""

import asyncio
import secrets
import shutil
import time
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any, Final

from borealis_engine.contract.audit import LogEvent, RecordKind, render_time
from borealis_engine.contract.consumers import Consumers
from borealis_engine.contract.versions import Level
from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql import settings
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.creation import expects_keyless_tables, read_creation_options
from borealis_engine.engines.mysql.damage import find_damage
from borealis_engine.engines.mysql.formats.binlog import FEED_ID
from borealis_engine.engines.mysql.history.cuts import write_cuts
from borealis_engine.engines.mysql.history.delivery import deliver_files
from borealis_engine.engines.mysql.history.files import BinlogFiles
from borealis_engine.engines.mysql.image_files import drop_redo, find_evictable, has_space_for_all, is_of_other_version
from borealis_engine.engines.mysql.log.comparison import ReplicaComparison
from borealis_engine.engines.mysql.log.doubts import Doubts
from borealis_engine.engines.mysql.log.feed import BinlogFeed
from borealis_engine.engines.mysql.log.promotion import MysqlPromotion
from borealis_engine.engines.mysql.log.purge import purge_logs
from borealis_engine.engines.mysql.log.reapplier import Reapplier
from borealis_engine.engines.mysql.log.replay import observe_replay
from borealis_engine.engines.mysql.log.still import WITHOUT_REDO, quiesced
from borealis_engine.engines.mysql.log.throttle import tell_backlog
from borealis_engine.engines.mysql.mysqld import (
    Mysqld,
    describe_replay_crash,
    find_complaint,
    find_crash,
    find_errors,
    render_command,
)
from borealis_engine.engines.mysql.plugin.host import ClusterTerms, PluginHost
from borealis_engine.engines.mysql.rules import MysqlRules
from borealis_engine.engines.mysql.server_uuid import choose_uuid, write_uuid
from borealis_engine.engines.mysql.sql.active_sessions import observe_sessions
from borealis_engine.engines.mysql.sql.activity import count_sessions
from borealis_engine.engines.mysql.sql.checksums import require_intact
from borealis_engine.engines.mysql.sql.passwords import has_password
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.engines.mysql.sql.tls import reload_certificate
from borealis_engine.engines.mysql.sql.variables import Variables
from borealis_engine.engines.mysql.statistics.source import MysqlStatistics
from borealis_engine.instance.cache.eviction import FindEvictable
from borealis_engine.instance.images.starting_image import StartingImage
from borealis_engine.instance.images.still_point import StillPoint
from borealis_engine.instance.sql_engine.damage import DamageReports
from borealis_engine.instance.sql_engine.rebase_guard import RebaseGuard
from borealis_engine.instance.sql_engine.server import WhileClosed
from borealis_engine.instance.sql_engine.server_certificate import CERTIFICATE, KEY, ServerCertificate
from borealis_engine.instance.sql_engine.setup import MIB, InstanceSetup, Purpose, ServerConfiguration
from borealis_engine.instance.sql_engine.statistics import StatisticsSource
from borealis_engine.instance.sql_engine.values import (
    ActiveSession,
    ParameterReport,
    ReplayLimits,
    ReplayProgress,
    SessionCounts,
)
from borealis_engine.service.host.account import make_private, own
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import ServerDied, StartFailed, StatementFailed
from borealis_engine.service.host.process import STOP_GRACE_S
from borealis_engine.service.paths import exists
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

START_S: Final = 600.0  # startup timeout; mysqld reads a page of each table before it accepts connections
SHUT_DOWN_S: Final = 600.0
# Replay work credited for a data dictionary upgrade, so that a page image is due immediately
UPGRADE_S: Final = 86400.0
POLL_S: Final = 0.01
LAST_PIECES: Final = 20  # chunks of the error log that are kept to explain a failed start
RESERVED: Final = 5  # sessions of the agent on a server with clients
# Bytes of log that the feed sends ahead. An image waits until they are applied, and a reader knows its lag only so far.
WINDOW: Final = {Purpose.CLIENTS: 256 * MIB, Purpose.IMAGES: 8 * MIB, Purpose.RECOVERY: 32 * MIB}


class MysqlServer:
    """Manages the mysqld of one data directory, together with its replication feed, global variables and plugin."""

    def __init__(
        self,
        binaries: MysqlBinaries,
        setup: InstanceSetup,
        configuration: ServerConfiguration,
        *,
        data: Path,
        image: StartingImage,
        records: RecordStream,
    ) -> None:
        self._binaries = binaries
        self._setup = setup
        self._data = data
        self._purpose = configuration.purpose
        self.working_space = settings.measure_working_space(setup.place, configuration)
        self.find_evictable: FindEvictable = partial(
            find_evictable, find_unread=lambda: self.promotion.unread if self._running else None
        )
        self.rebase_guard: RebaseGuard | None = None  # each mysqld lays its pages out differently
        self.damage = DamageReports()
        self.stale_plan = asyncio.Event()  # never set: MySQL prepares a statement again by itself
        self.replay_failure = ""
        self.crash_report = ""
        self._folder = setup.run / "mysql"  # its sockets; the run directory may be a volume that all can enter
        self.sessions = sessions = Sessions(self._folder / "sql")
        self.statistics: StatisticsSource = MysqlStatistics(sessions, lambda: self.process.pid)
        self._variables = Variables(sessions, configuration, settings.choose_defaults(setup.place))
        comparison = ReplicaComparison(sessions, lambda: self._purpose is Purpose.CLIENTS or has_space_for_all(data))
        self._disk = DiskSpace.of(setup.data).size
        self.feed = BinlogFeed(
            records,
            sessions,
            start=image.end,
            version=binaries.version,
            window=settings.bound_log(WINDOW[self._purpose], self._disk),
            comparison=None if self._purpose is Purpose.RECOVERY else comparison,
            reapplier=Reapplier(records, sessions, configuration.leniency, Doubts(sessions, binaries, self._folder)),
        )
        self.binlog = BinlogFiles(data, setup.account, records, image.end, configuration.binlog_retention)
        self._own_binlog = data  # the first file that mysqld writes; `complete_directory` sets it
        self._plugin = PluginHost(binaries, setup, self._folder, sessions)
        self._certificate = ServerCertificate(setup.server_tls, data, setup.account)
        self._options: dict[str, str] = {}  # empty until `complete_directory`
        self._running: tuple[Mysqld, MysqlRules, MysqlPromotion] | None = None  # None until `start`
        self._stack = AsyncExitStack()  # closes the tasks and sockets that accompany mysqld

    @property
    def process(self) -> Mysqld:
        """Return the running mysqld, or raise ServerDied if it was not started."""
        return self._require_started()[0]

    @property
    def promotion(self) -> MysqlPromotion:
        """Return the object that promotes this server, or raise ServerDied if mysqld was not started."""
        return self._require_started()[2]

    @property
    def configuration(self) -> ServerConfiguration:
        """Return the most recently requested configuration."""
        return self._variables.configuration

    @property
    def tls(self) -> bool:
        """Return whether the server has a usable certificate."""
        return bool(self._certificate.digest)

    @property
    def certificate(self) -> str:
        """Return the digest of the certificate that mysqld has read; empty if there is no usable one."""
        return self._certificate.digest

    @property
    def consumers(self) -> Consumers | None:
        """Return the oldest LSN that binlog retention needs, or None before mysqld has started."""
        return Consumers(needed_lsn=self.binlog.needed_lsn) if self._running else None

    def read_limits(self) -> ReplayLimits:
        """Return empty limits: unlike WAL replay, applying the binlog requires no minimum parameter values."""
        return ReplayLimits()

    def complete_directory(self) -> None:
        """Prepare the data directory and the command-line options for starting mysqld.

        This creates the directories for sockets and temporary files, and installs the TLS certificate and the plugin.
        """
        setup = self._setup
        configuration = self.configuration
        shutil.rmtree(self._folder, ignore_errors=True)
        make_private(self._folder, setup.account)
        (self._data / settings.TEMPORARY).mkdir()
        if is_of_other_version(self._data, self._binaries.version):
            self.feed.applier.worked_s = UPGRADE_S
        created = self._variables.created = read_creation_options(self._data)
        self._options = {
            **settings.choose_options(setup.place, self._purpose, configuration.parameters, created),
            **settings.choose_log_files(self._purpose, self._disk),
            **(settings.WITHOUT_WAITS if configuration.leniency else {}),
            **self._plugin.install(),
            **({"ssl_cert": CERTIFICATE, "ssl_key": KEY} if self._certificate.install() else {}),
            "require_secure_transport": "ON" if self.tls and configuration.admission.tls_required else "OFF",
            "socket": str(self.sessions.socket),
            "server_id": str(FEED_ID + 1 + secrets.randbelow((1 << 32) - FEED_ID - 1)),
        }
        self._plugin.admit(configuration.admission)
        self._own_binlog = self.binlog.lay_out(has_clients=self._purpose is Purpose.CLIENTS)
        if self._purpose is Purpose.CLIENTS and configuration.volume:
            write_uuid(self._data, choose_uuid(configuration.volume, self.feed.records.history, setup.place.name))
        own(self._data, setup.account)

    async def start(
        self, environment: Mapping[str, str], on_text: Callable[[str], object], while_closed: WhileClosed
    ) -> None:
        """Start mysqld as a replica, with the agent as the replication source that serves the volume's log.

        `on_text` receives the server's log output. MySQL does not use the startup callback `while_closed`.
        """
        setup = self._setup
        sessions = self.sessions
        stack = self._stack
        marks = self.feed.applier.marks
        tail = deque[str](maxlen=LAST_PIECES)

        def pass_on(text: str) -> None:
            on_text(text)
            tail.append(text)
            self.crash_report = self.crash_report or find_crash(text)
            if self.crash_report and marks.applied < marks.sent:
                self.replay_failure = describe_replay_crash(self.crash_report)
            for page in find_damage(text):
                self.damage.add(page)
            if setup.logs is not None:
                setup.logs.add([LogEvent(time=render_time(time.time()), kind=RecordKind.MESSAGE, message=text)])

        stack.push_async_callback(sessions.aclose)
        terms = ClusterTerms(
            adjusts_appliers=lambda: self.configuration.level() >= Level.ASSURANCES,
            is_new=expects_keyless_tables(self._variables.created),
        )

        async def prove_definitions(client: int) -> None:
            await self.promotion.prove_definitions(client)

        await stack.enter_async_context(self._plugin.serve(terms, prove_definitions))
        stack.push_async_callback(self.feed.aclose)
        rules = MysqlRules(self._folder)
        command = render_command(self._binaries, self._data, setup.account, self._options)
        await stack.enter_async_context(deliver_files(rules.files, self.binlog.build))
        variables = rules.extend({**environment, **self._plugin.environment})
        process = Mysqld.start(command, self._data, setup.account, variables, pass_on)
        promotion = MysqlPromotion(sessions, self.feed, self._variables, rules, data=self._data, pid=process.pid)
        self._running = process, rules, promotion
        stack.callback(promotion.close)
        try:
            await self._become_replica()
        except (ServerDied, StatementFailed) as error:
            await process.stop()
            said = "\n".join(tuple(tail))
            raise StartFailed(f"{error}: {find_complaint(said)[-400:]}", find_errors(said)) from error
        kept = settings.bound_log(settings.KEPT_BINLOG, self._disk) if self._purpose is Purpose.CLIENTS else 0

        held = self._disk // settings.LOG_SHARE

        def trim() -> str | None:
            unread = promotion.unread
            return self.binlog.trim(promotion.logged, kept=kept, held=held, unread=unread[0] if unread else None)

        purging = purge_logs(sessions, self._data, trim, self._variables.show_retention)
        stack.push_async_callback(stop_tasks, start_task(purging, "the purge of the binlog"))

    async def stop(self, grace: float = STOP_GRACE_S) -> None:
        """Kill mysqld, if it was started."""
        if self._running is not None:
            await self.process.stop(grace)

    async def aclose(self) -> None:
        """Kill mysqld, and close the agent's replication stream, commit socket and SQL sessions."""
        await self.stop()
        await self._stack.aclose()

    async def configure(self, configuration: ServerConfiguration) -> None:
        """Set the global variables, and tell the plugin who may log in."""
        self._plugin.admit(configuration.admission)
        await self._variables.apply(configuration)

    async def review_parameters(self) -> ParameterReport:
        """Return the parameters that SET GLOBAL rejected, and those that need a restart."""
        return self._variables.report

    async def count_sessions(self) -> SessionCounts:
        """Count client sessions by state, using the performance schema."""
        return await count_sessions(self.sessions)

    def observe_sessions(self) -> AsyncGenerator[Sequence[ActiveSession]]:
        """Yield samples of the active sessions, from the performance schema and InnoDB's transaction list."""
        return observe_sessions(self.sessions)

    async def has_password(self, role: str, password: str) -> bool:
        """Return whether `password` matches the role's hash in mysql.user."""
        return await has_password(self.sessions, role, password)

    async def find_barred_roles(self, roles: Sequence[str]) -> Mapping[str, str]:
        """Return the roles that cannot log in by token, each with the SQL statement that would enable it."""
        return await self._plugin.find_barred_roles(roles)

    def observe_replay(self) -> AsyncGenerator[ReplayProgress]:
        """Yield the replay progress, derived from mysqld's `gtid_executed`."""
        return observe_replay(self.sessions, self.feed, self.process, measure=self._purpose is Purpose.IMAGES)

    def background_tasks(self, members: Members) -> Sequence[Coroutine[Any, Any, None]]:
        """Return tasks that report this reader's replay lag to the storage nodes and reload a renewed certificate."""
        feed = self.feed
        promotion = self.promotion

        def where() -> tuple[Lsn, Lsn] | None:
            return None if promotion.begun else (feed.applier.marks.applied, feed.records.durable)

        renewals = self._certificate.follow_secret(lambda: reload_certificate(self.sessions))
        return tell_backlog(members, self._setup.place.name, where), renewals

    def quiesced(self) -> AbstractAsyncContextManager[StillPoint | None]:
        """Freeze mysqld between two transactions, right after a checkpoint."""
        process, rules, _ = self._require_started()
        return quiesced(self.sessions, self.feed, process, rules, self.binlog)

    async def check_integrity(self, tell: Callable[[str], None]) -> None:
        """Run CHECK TABLE on every table."""
        await require_intact(self.sessions, tell)

    async def shut_down(self, *, is_current: bool = False) -> Lsn:
        """Shut mysqld down cleanly, and return the lowest LSN at which the volume's log may continue.

        The result is always 0, because the LSNs in InnoDB's pages are unrelated to the volume's LSNs.

        `is_current` means that the server is the writer. Otherwise its database was restored to a past point, and an
        empty transaction is committed first, so that existing binlog clients get an error instead of diverged data.
        """
        if not is_current:
            await _mark_branch(self.sessions)
        await self.sessions.aclose()
        await self.process.shut_down(None if is_current else SHUT_DOWN_S)  # a writer's files may be the only copy
        if self.process.alive or self.process.died.result():
            raise ServerDied("MySQL did not shut down cleanly")
        await asyncio.to_thread(drop_redo, self._data)
        write_cuts(self._data, (), b"")  # the cuts refer to a log that will not be continued
        return Lsn(0)

    def _require_started(self) -> tuple[Mysqld, MysqlRules, MysqlPromotion]:
        if self._running is None:
            raise ServerDied("MySQL was not started")
        return self._running

    async def _become_replica(self) -> None:
        sessions = self.sessions
        process = self.process
        until = time.monotonic() + START_S
        while not exists(self._data / settings.PID_FILE):  # it is written just before the server accepts sessions
            if not process.alive:
                raise ServerDied(f"MySQL ended with {process.died.result()}")
            if time.monotonic() > until:
                raise ServerDied(f"MySQL admits no session after {START_S:g} s")
            await asyncio.sleep(POLL_S)
        await sessions.reserve(RESERVED if self._purpose is Purpose.CLIENTS else 1)
        await self._plugin.require_loaded()
        await self._variables.apply(self.configuration)
        await sessions.rows(WITHOUT_REDO)
        await self._variables.show_retention()
        if self._purpose is not Purpose.CLIENTS:
            [(executed,)] = await sessions.rows("select @@global.gtid_executed")
            self.binlog.note_cut(self.feed.applier.marks.applied, executed)
        await self.feed.start(await asyncio.to_thread(self._own_binlog.read_bytes))


async def _mark_branch(sessions: Sessions) -> None:
    """Mark a restore or backtrack by committing an empty transaction that no binlog will contain.

    A replication client that read the binlog before the restore lacks that transaction's GTID and gets error 1236,
    instead of continuing with diverged data.
    """
    [(server,)] = await sessions.rows("select @@global.server_uuid")
    async with sessions.open(logged=True) as session:
        await session.rows("set gtid_next = %s", (f"{server}:1",))
        await session.rows("commit")
        await session.rows("set gtid_next = automatic")
