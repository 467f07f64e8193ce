"""Runs user-defined metric queries on MySQL, under a dedicated monitoring account.

Invariant: each session logs in as the monitoring account, and runs one SELECT in a read-only transaction that is never
committed.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.monitoring import (
    LONGEST_LABEL,
    MONITOR_ROLE,
    MOST_ROWS,
    VALUE,
    WITHHELD,
    MetricQuery,
    render_subquery,
)
from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.engines.mysql.plugin.lexer import TokenKind, split_tokens
from borealis_engine.engines.mysql.sql.blockers import kill
from borealis_engine.engines.mysql.sql.session import AGENT_HOST, MysqlRefusal, Session, Sessions
from borealis_engine.service.host.errors import StatementFailed

ACCOUNT: Final = f"'{MONITOR_ROLE}'@'{AGENT_HOST}'"
_QUOTING_NO_ROW: Final = (  # errors that name only objects, or parts of the query
    *(1044, 1142, 1143, 1227, 1356, 1370),  # a privilege is missing
    *(1046, 1049, 1052, 1054, 1060, 1146, 1305),  # a name is unknown or ambiguous
    *(1055, 1064, 1140, 1242, 1792),  # the query is malformed, or writes
    *(1205, 1317, 3024),  # it was interrupted
)
_IS_COMPLETE: Final = "select 1 from mysql.user where user = %s and host = %s and process_priv = 'Y'"
_CREATION: Final = (
    f"create user if not exists {ACCOUNT} password expire never",
    f"grant select on performance_schema.* to {ACCOUNT}",
    f"grant process on *.* to {ACCOUNT}",
)


@dataclass(frozen=True, slots=True)
class MysqlMonitor:
    """MySQL's `MonitorSession`: runs one user-defined metric query."""

    session: Session
    query: MetricQuery
    sessions: Sessions  # of the agent

    async def fetch_series(self) -> Sequence[Sequence[object]]:
        """Run the user-defined metric query read-only, and return one row of labels and value for each time series."""
        query = self.query
        names = map(quote_name, (*query.labels, VALUE))
        columns = ", ".join(f"left(cast(metric.{name} as char), {LONGEST_LABEL})" for name in names)
        subquery = render_subquery((each.text, each.kind is TokenKind.COMMENT) for each in split_tokens(query.sql))
        await self.session.rows("set max_execution_time = %s", (int(1000 * (query.timeout_s + 1)),))
        if query.database:
            await self.session.rows(f"use {quote_name(query.database)}")
        await self.session.rows("start transaction read only")
        try:
            return await self.session.rows(f"select {columns} from {subquery} limit {MOST_ROWS + 1}")
        except MysqlRefusal as error:
            if error.code in _QUOTING_NO_ROW:
                raise
            raise StatementFailed(f"error {error.code}; {WITHHELD}") from None

    async def terminate(self) -> None:
        """Kill the session's connection."""
        await kill(self.sessions, "connection", [self.session.id], f"query {self.query.name} exceeds its timeout")


async def keep_monitor_account(sessions: Sessions) -> None:
    """Create the monitoring account if necessary. It can log in only through the agent's Unix socket."""
    if not await sessions.rows(_IS_COMPLETE, (MONITOR_ROLE, AGENT_HOST)):
        async with sessions.open(logged=True) as session:
            for statement in _CREATION:
                await session.rows(statement)


@asynccontextmanager
async def open_monitor(sessions: Sessions, query: MetricQuery) -> AsyncIterator[MysqlMonitor]:
    """Yield a session of the monitoring account for one metric query, and close it afterwards."""
    with closing(await sessions.connect_as(MONITOR_ROLE)) as session:
        yield MysqlMonitor(session, query, sessions)
        await session.quit()
