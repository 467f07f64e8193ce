"""Reads PostgreSQL's statistics for monitoring, as an implementation of `StatisticsSource`.

Short queries reuse a session that the agent keeps open, so they work even when max_connections is reached.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from borealis_engine.contract.monitoring import MONITOR_ROLE, MetricQuery
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.statistics import ServerFigures
from borealis_engine.engines.postgres.serverlog import count_timeouts
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, parse_integer, rows, session, sql_errors
from borealis_engine.engines.postgres.statistics import culprits, monitor
from borealis_engine.engines.postgres.statistics.figures import (
    IS_VALID,
    list_lock_waits,
    measure_temp_files,
    read_figures,
)
from borealis_engine.engines.postgres.statistics.sequences import read_sequences
from borealis_engine.instance.sql_engine.statistics import (
    ClientGroup,
    Culprit,
    LimitUse,
    LockWait,
    MonitorSession,
    SequenceBatch,
)

_DATABASES: Final = f"""
    select namesend(datname), oid, datallowconn from pg_database where not datistemplate and {IS_VALID} order by oid
"""
_OLDEST: Final = f"""
    select namesend(datname) from pg_database where {IS_VALID}
    order by case when %s then mxid_age(datminmxid) else age(datfrozenxid) end desc, oid desc limit 1
"""
_OWN_DATABASE: Final = f"""
    select xact_commit, exists (
        select from pg_stat_activity where datname = 'postgres' and client_port > 0 and usename <> '{SUPERUSER}'
    ) from pg_stat_database where datname = 'postgres'
"""
_TERMINATE: Final = "select pg_terminate_backend(pid) from pg_stat_activity where pid = %s and usename = %s"


class PostgresStatistics:
    """The statistics of one PostgreSQL."""

    def __init__(self, sql_address: SqlAddress, data: Path, standing: Callable[[], Session | None]) -> None:
        """Prepare to collect statistics from the server at `sql_address`, whose data directory is `data`.

        `standing` returns an already open session that short queries may borrow, or None if no such session is open.
        """
        self._sql_address = sql_address
        self._data = data
        self._standing = standing
        self._temp_files = Counter[int]()  # bytes by process, at the last `read_figures`
        self._closed = set[str]()  # databases that allowed no connections at the last `list_databases`
        self._timeouts = 0
        self._home_commits = 0  # in the database `postgres`, at the last `read_figures`
        self._own_commits = 0  # those of them that no client has made

    def note_log(self, text: str) -> None:
        """Count the timeouts in the next lines of the server log. No statistics view has them."""
        self._timeouts += count_timeouts(text)

    async def read_figures(self) -> ServerFigures:
        """Read the cumulative statistics and the activity, and measure the temporary files."""
        async with self._session() as connection:
            figures = await read_figures(connection)
            await self._count_own_commits(connection)
        self._temp_files = await asyncio.to_thread(measure_temp_files, self._data)
        ended = figures.totals.commits - self._own_commits + figures.totals.rollbacks  # a pool rolls its reads back
        totals = replace(figures.totals, timeouts=self._timeouts, successes=ended - self._timeouts)
        return replace(figures, totals=totals, temp_used_bytes=self._temp_files.total())

    async def list_holders(self) -> Sequence[Culprit]:
        """Return the sessions, prepared transactions and slots that hold back vacuum."""
        async with self._session() as connection:
            return await culprits.list_holders(connection)

    async def find_oldest_database(self, *, by_multixacts: bool) -> str:
        """Return the database with the highest XID age, or multixact age. On a tie, prefer a user database."""
        async with self._session() as connection:
            [(name,)] = await rows(connection, _OLDEST, (by_multixacts,))
        return culprits.decode_name(name)

    async def list_lock_waits(self) -> Sequence[LockWait]:
        """Return the waits in pg_locks."""
        async with self._session() as connection:
            return await list_lock_waits(connection)

    async def find_blocker(self, session: int) -> Culprit | None:
        """Return the root blocker of a session, using pg_blocking_pids."""
        async with self._session() as connection:
            return await culprits.find_blocker(connection, session)

    async def find_largest_group(self) -> ClientGroup | None:
        """Return the user, database and application with the most client connections."""
        async with self._session() as connection:
            return await culprits.find_largest_group(connection)

    async def list_limit_uses(self) -> Sequence[LimitUse]:
        """Return the connections of the roles and databases that have a CONNECTION LIMIT."""
        async with self._session() as connection:
            return await culprits.list_limit_uses(connection)

    async def find_lock_user(self) -> Culprit | None:
        """Return the session or prepared transaction with the most rows in pg_locks."""
        async with self._session() as connection:
            return await culprits.find_lock_user(connection)

    async def find_temp_user(self) -> Culprit | None:
        """Return the session that uses the most temporary file space. A parallel worker is reported as its leader."""
        if not self._temp_files:
            return None
        [(pid, _)] = self._temp_files.most_common(1)
        async with self._session() as connection:
            leaders = await rows(connection, "select coalesce(leader_pid, pid) from pg_stat_get_activity(%s)", (pid,))
            return await culprits.find_session(connection, parse_integer(leaders[0][0])) if leaders else None

    async def list_databases(self) -> Mapping[str, str]:
        """Return the directory of each database. A database has only one, because users cannot create tablespaces."""
        async with self._session() as connection:
            found = await rows(connection, _DATABASES)
        self._closed = {culprits.decode_name(name) for name, _, is_open in found if not is_open}
        return {culprits.decode_name(name): f"base/{oid}" for name, oid, _ in found}

    async def read_sequences(self, database: str, first: str, count: int) -> SequenceBatch:
        """Return how much of their range up to `count` sequences have used, from the cursor `first` (empty to start).

        Each call opens a new session, so that the backend's caches are freed afterwards.
        """
        if database in self._closed:
            return SequenceBatch((), "")
        with sql_errors():
            return await read_sequences(self._sql_address, database, first, count)

    async def keep_monitor_role(self) -> None:
        """Create the monitoring role, a member of pg_monitor, if it does not exist."""
        with sql_errors():
            await monitor.keep_monitor_role(self._sql_address)

    def open_monitor(self, query: MetricQuery) -> AbstractAsyncContextManager[MonitorSession]:
        """Open a session of the monitoring role for `query`, using peer authentication."""
        return monitor.open_monitor(self._sql_address, query, self._end_monitor)

    async def _count_own_commits(self, connection: Session) -> None:
        """Count the agent's polls, which would hide the timeouts of a few clients. Clients may share its database."""
        found: list[Any] = await rows(connection, _OWN_DATABASE)
        [(commits, has_clients)] = found
        if not has_clients:
            self._own_commits += commits - self._home_commits
        self._home_commits = commits

    async def _end_monitor(self, pid: int) -> None:
        async with self._session() as connection:
            await rows(connection, _TERMINATE, (pid, MONITOR_ROLE))

    @asynccontextmanager
    async def _session(self) -> AsyncIterator[Session]:
        with sql_errors():
            if (standing := self._standing()) is not None:
                yield standing
            else:
                async with session(self._sql_address) as connection:
                    yield connection
