"""MySQL's `StatisticsSource`. It uses the agent's open sessions, so it works with all connections taken."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager

from borealis_engine.contract.monitoring import MetricQuery
from borealis_engine.contract.statistics import ServerFigures
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.engines.mysql.statistics import accounts, culprits, monitor, schemas
from borealis_engine.engines.mysql.statistics.figures import COUNT_ROLLBACKS, read_figures
from borealis_engine.instance.sql_engine.statistics import (
    ClientGroup,
    Culprit,
    LimitUse,
    LockWait,
    MonitorSession,
    SequenceBatch,
)


class MysqlStatistics:
    """The statistics of one mysqld."""

    def __init__(self, sessions: Sessions, pid: Callable[[], int]) -> None:
        self._sessions = sessions
        self._pid = pid
        self._figures: ServerFigures | None = None  # the most recent sample

    async def read_figures(self) -> ServerFigures:
        """Return a sample of mysqld's statistics, from its status variables, InnoDB metrics and thread list."""
        if self._figures is None:
            await self._sessions.rows(COUNT_ROLLBACKS)
        self._figures = await read_figures(self._sessions, self._pid())
        return self._figures

    async def list_holders(self) -> Sequence[Culprit]:
        """Return the oldest and the prepared transactions, which hold back purge.

        The query is skipped if the last sample had no transaction that was prepared or at least a second old.
        """
        if self._figures and not (self._figures.oldest_transaction_s or self._figures.prepared_transactions):
            return ()
        return await culprits.list_holders(self._sessions)

    async def find_oldest_database(self, *, by_multixacts: bool) -> str:
        """Return an empty string: InnoDB's 48-bit transaction IDs pose no wraparound risk."""
        return ""

    async def list_lock_waits(self) -> Sequence[LockWait]:
        """Return the waits for row locks, metadata locks and flushes."""
        return await culprits.list_lock_waits(self._sessions)

    async def find_blocker(self, session: int) -> Culprit | None:
        """Return the root blocker of a session."""
        return await culprits.find_blocker(self._sessions, session)

    async def find_largest_group(self) -> ClientGroup | None:
        """Return the user and database with the most client connections."""
        return await culprits.find_largest_group(self._sessions)

    async def list_limit_uses(self) -> Sequence[LimitUse]:
        """Return the connections of the users that have MAX_USER_CONNECTIONS. A database has no limit."""
        return await accounts.list_limit_uses(self._sessions)

    async def find_lock_user(self) -> Culprit | None:
        """Return None: mysqld has no lock table of a fixed size."""
        return None

    async def find_temp_user(self) -> Culprit | None:
        """Return the session that probably uses the most temporary disk space."""
        return await culprits.find_temp_user(self._sessions, self._figures.temp_used_bytes if self._figures else 0)

    async def list_databases(self) -> Mapping[str, str]:
        """Return the directory name of each user database."""
        return await schemas.list_databases(self._sessions)

    async def read_sequences(self, database: str, first: str, count: int) -> SequenceBatch:
        """Return the AUTO_INCREMENT usage of up to `count` tables, starting at the table `first`."""
        return await schemas.read_auto_increments(self._sessions, database, first, count)

    async def keep_monitor_role(self) -> None:
        """Create an account that may read the performance schema."""
        await monitor.keep_monitor_account(self._sessions)

    def open_monitor(self, query: MetricQuery) -> AbstractAsyncContextManager[MonitorSession]:
        """Open a session of the monitoring account for `query`, over the agent's Unix socket."""
        return monitor.open_monitor(self._sessions, query)
