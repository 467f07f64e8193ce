"""The monitoring role, and the sessions in which user-defined metric queries run.

Invariant: a session logs in as that role, so RESET ROLE gives it no further privileges. The session runs one SELECT in
a read-only transaction, which is never committed.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.contract.monitoring import (
    LONGEST_LABEL,
    MONITOR_ROLE,
    MOST_ROWS,
    VALUE,
    WITHHELD,
    MetricQuery,
    render_subquery,
)
from borealis_engine.engines.postgres.formats.lexer import split_tokens
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, rows, session
from borealis_engine.service.host.errors import SessionLost, StatementFailed

_EXISTS: Final = "select from pg_roles where rolname = %s"
# Server functions whose errors name only objects and commands. A SQLSTATE does not tell: any cast may raise 42P01
_QUOTING_NO_ROW: Final = (
    "aclcheck_error",
    "check_enable_rls",
    "exec_parse_message",
    "PreventCommandIfReadOnly",
    "ProcessInterrupts",
)
# With row_security off, a query fails if a policy might hide rows from it
_BEGIN: Final = "begin isolation level read committed, read only; set local row_security = off"
_COLUMN: Final = sql.SQL(f"pg_catalog.left(metric.{{}}::pg_catalog.text, {LONGEST_LABEL})")


@dataclass(frozen=True, slots=True)
class PostgresMonitor:
    """PostgreSQL's `MonitorSession`: runs one user-defined metric query."""

    connection: Session
    pid: int
    query: MetricQuery
    end_backend: Callable[[int], Awaitable[None]]

    async def fetch_series(self) -> Sequence[Sequence[object]]:
        """Run the user's metric query, and return its rows.

        Binary results are requested to force the extended protocol, which rejects a text with several statements.
        """
        columns = sql.SQL(", ").join(_COLUMN.format(sql.Identifier(name)) for name in (*self.query.labels, VALUE))
        subquery = render_subquery((text, kind == "comment") for kind, text in split_tokens(self.query.sql))
        statement = f"select {columns.as_string(self.connection)} from {subquery} limit {MOST_ROWS + 1}"
        try:
            await self.connection.execute(_BEGIN)
            cursor = await self.connection.execute(statement.encode(), binary=True)
            return await cursor.fetchall()
        except psycopg.Error as error:
            if _may_quote_row(error.diag):
                raise StatementFailed(f"SQLSTATE {error.sqlstate}, {type(error).__name__}; {WITHHELD}") from None
            raise _translate(error) from error

    async def terminate(self) -> None:
        """Terminate the backend that runs the query."""
        await self.end_backend(self.pid)


async def keep_monitor_role(sql_address: SqlAddress) -> None:
    """Create the monitoring role if necessary. It has no password, so only the agent's Unix socket can use it."""
    async with session(sql_address) as connection:
        if not await rows(connection, _EXISTS, (MONITOR_ROLE,)):
            await connection.execute(OWN_AGAIN)
            await connection.execute(f"create role {MONITOR_ROLE} login in role pg_monitor".encode())


@asynccontextmanager
async def open_monitor(
    sql_address: SqlAddress, query: MetricQuery, end_backend: Callable[[int], Awaitable[None]]
) -> AsyncIterator[PostgresMonitor]:
    """Yield a session of the monitoring role in which to run one user-defined metric query.

    The session uses the agent's application_name, so it is not counted as a client session. `end_backend` terminates
    the backend with a given process ID.
    """
    options = f"-c statement_timeout={query.timeout_s + 1:g}s -c client_encoding=UTF8 -c client_min_messages=error"
    conninfo = sql_address.conninfo(query.database or "postgres")
    try:
        connection = await psycopg.AsyncConnection.connect(
            conninfo, autocommit=True, user=MONITOR_ROLE, options=options
        )
    except psycopg.Error as error:
        raise _translate(error) from error
    try:
        yield PostgresMonitor(connection, connection.info.backend_pid, query, end_backend)
    finally:
        await connection.close()


def _may_quote_row(error: psycopg.errors.Diagnostic) -> bool:
    """Return whether an error message might contain row data.

    Parser errors, which have a position in the query, and driver errors, which have no SQLSTATE, cannot.
    """
    is_of_parser = bool(error.statement_position) and not error.context
    return bool(error.sqlstate) and not is_of_parser and error.source_function not in _QUOTING_NO_ROW


def _translate(error: psycopg.Error) -> SessionLost | StatementFailed:
    """Convert a psycopg error, keeping the server's message but not the statement or the socket path."""
    message = error.diag.message_primary or str(error).rpartition("FATAL:")[2]
    kind = SessionLost if isinstance(error, psycopg.errors.AdminShutdown) else StatementFailed
    return kind(message.strip().partition("\n")[0] or type(error).__name__)
