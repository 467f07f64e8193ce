"""The interface through which the agent controls one database server on one data directory.

A server is started once (`complete_directory`, `start`), as a read-only replica of the volume. Then:

    a reader or the materializer    observe_replay (and quiesced), stop
    a new writer                    the steps of `Promotion` and `Writer`, stop
    point-in-time recovery          observe_replay, Promotion.end_recovery, check_integrity, shut_down

Invariant: the server accepts no write before its promotion has begun, and never runs crash recovery on files that a
failed server has left.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

from borealis_engine.contract.consumers import Consumers
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.cache.eviction import FindEvictable
from borealis_engine.instance.images.still_point import StillPoint
from borealis_engine.instance.sql_engine.damage import DamageReports
from borealis_engine.instance.sql_engine.promotion import Promotion
from borealis_engine.instance.sql_engine.rebase_guard import RebaseGuard
from borealis_engine.instance.sql_engine.setup import ServerConfiguration
from borealis_engine.instance.sql_engine.statistics import StatisticsSource
from borealis_engine.instance.sql_engine.values import (
    ActiveSession,
    ParameterReport,
    ReplayLimits,
    ReplayProgress,
    SessionCounts,
)
from borealis_engine.service.host.process import ServerProcess
from borealis_engine.volume.client.members import Members

# Called repeatedly, with the reason, while a server replays the log but does not accept connections.
type WhileClosed = Callable[[str], Awaitable[None]]


class Server(Protocol):
    """One database server. Its coroutines raise ServerDied if it has exited or does not respond."""

    crash_report: str  # the server's own message about a crash; empty if it has logged none
    damage: DamageReports  # receives the pages that the server log reports as corrupt
    statistics: StatisticsSource  # only of a server with clients
    find_evictable: FindEvictable  # leaves out the parts of spillable files that the agent reads from the disk
    rebase_guard: RebaseGuard | None  # for re-basing; None if a page image's pages can never replace the server's own

    @property
    def process(self) -> ServerProcess:
        """The running process, by which the agent watches and stops the server. Raise ServerDied before `start`."""

    @property
    def configuration(self) -> ServerConfiguration:
        """The most recently applied configuration."""

    @property
    def tls(self) -> bool:
        """Whether clients can connect by TLS."""

    @property
    def certificate(self) -> str:
        """The hash of the TLS certificate files that the server uses (`TlsFiles.digest`); empty without TLS.

        It changes when a background task installs a renewed certificate.
        """

    @property
    def promotion(self) -> Promotion:
        """The steps by which the server leaves recovery. Raise ServerDied before `start`."""

    @property
    def working_space(self) -> int:
        """The disk space in bytes that this server now needs for its log and caches, in addition to its pages."""

    @property
    def stale_plan(self) -> asyncio.Event:
        """An event that is set when a client's prepared statement fails because its result type has changed.

        The agent clears the event and reports the failure, so that the proxy discards its prepared statements.
        """

    @property
    def replay_failure(self) -> str:
        """A description of the log record whose replay crashed the server, with the error; otherwise empty.

        The same failure produces the same text after a restart, so that a repeated crash can be recognized.
        """

    @property
    def consumers(self) -> Consumers | None:
        """The log that external replication consumers still need, as far as this server knows; None if unknown."""

    def read_limits(self) -> ReplayLimits:
        """Return the current and required values of the parameters that must be at least as high as on the writer.

        An example is max_connections. This call is cheap, and may be made after the server has exited.
        """

    def complete_directory(self) -> None:
        """Add the files that a replica needs, such as its configuration, to the extracted page image. This blocks.

        Remove files that a killed server has left in the run directory. Raise OSError if a write fails.
        """

    async def start(
        self, environment: Mapping[str, str], on_text: Callable[[str], object], while_closed: WhileClosed
    ) -> None:
        """Start the server with additional environment variables, and return once it admits sessions.

        `on_text` receives whole lines of the server's log, with passwords masked, on another thread. Raise StartFailed
        if the server exits or makes no progress. Raise AttachFailed if the volume no longer has the log to replay, or
        if replay needs a higher setting, such as max_connections. `while_closed` is called repeatedly, with the reason,
        while the server replays the log but refuses connections. Its errors propagate.
        """

    async def stop(self, grace: float = ...) -> None:
        """Stop the server immediately, and wait for all its processes to exit. Send SIGKILL after `grace` seconds.

        This is allowed at any time, and more than once.
        """

    async def aclose(self) -> None:
        """Stop the server, and close its tasks and sockets in the agent. The data directory is kept."""

    # --- in every role ----------------------------------------------------------------------------------------

    async def configure(self, configuration: ServerConfiguration) -> None:
        """Apply a configuration, except for parameters that need a restart."""

    async def review_parameters(self) -> ParameterReport:
        """Report the configured parameters that are not in effect. Revert those that prevent client connections."""

    async def count_sessions(self) -> SessionCounts:
        """Count the sessions of clients. Keep no connection open afterwards."""

    def observe_sessions(self) -> AsyncGenerator[Sequence[ActiveSession]]:
        """Yield a fresh list of the active sessions on each iteration, excluding the agent's own."""

    async def has_password(self, role: str, password: str) -> bool:
        """Return whether the role exists and has this password, without attempting a login."""

    async def find_barred_roles(self, roles: Sequence[str]) -> Mapping[str, str]:
        """Return the roles that are missing or may not log in, each with the SQL statement that would fix it."""

    # --- as a replica -----------------------------------------------------------------------------------------

    def observe_replay(self) -> AsyncGenerator[ReplayProgress]:
        """Yield the current replay progress on each iteration. Reconnect if a recovery conflict ends the session."""

    def background_tasks(self, members: Members) -> Sequence[Coroutine[Any, Any, None]]:
        """Return the SQL engine's background tasks for a reader or writer. They are cancelled after it stops."""

    def quiesced(self) -> AbstractAsyncContextManager[StillPoint | None]:
        """Pause replay, so that no file changes during the block.

        The block receives a `StillPoint`: the data files plus the log from its `redo` LSN onward make a consistent
        database. The block receives None if there is no such point yet. Replay resumes afterwards, even after an
        exception.
        """

    # --- after point-in-time recovery -------------------------------------------------------------------------

    async def check_integrity(self, tell: Callable[[str], None]) -> None:
        """Check all tables and indexes for corruption. Raise CommandFailed for the first problem found.

        The server must have left recovery (`Promotion.end_recovery`). `tell` receives progress messages.
        """

    async def shut_down(self, *, is_current: bool = False) -> Lsn:
        """Shut the server down cleanly. Return the lowest LSN at which a new log for its data files may begin.

        `is_current` means that the server has the cluster's latest data, as the writer does. Its sessions are
        terminated. Otherwise it has recovered to an earlier point, and is first prepared to begin a new history there:
        PostgreSQL, for example, disables its subscriptions.
        """
