"""The agent's own sessions on its mysqld, as the superuser over the private unix socket.

Invariants:
- User-set session defaults do not apply here, and nothing is written to the binlog unless the caller asks for it. On a
  replica, a logged statement would get an errant GTID.
- Sessions are pooled. mysqld reserves one connection for the agent; users may take all others.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path
from typing import Any, Final, Self

import aiomysql
from pymysql.constants import CLIENT
from pymysql.err import MySQLError

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.service.host.errors import ServerDied, SessionLost, StatementFailed
from borealis_engine.volume.transport.tasks import STEP_S, expect_within

AGENT: Final = "borealis agent"  # program_name
AGENT_HOST: Final = "localhost"  # names are not resolved, so only the unix socket has this one
CONNECT_S: Final = 30.0
BATCH: Final = 1000  # rows that are read in one turn of the event loop
LOCK_TIMEOUT: Final = 1205  # ER_LOCK_WAIT_TIMEOUT
_CLIENT_ERRORS: Final = range(2000, 3000)  # of the driver: the connection is gone
_ENDING: Final = (0, 1053)  # no code, and ER_SERVER_SHUTDOWN
# Under STRICT_ALL_TABLES, SET GLOBAL would refuse a number that mysqld rounds or bounds at its start
_OWN_WAY: Final = """
    set session sql_log_bin = 0, sql_mode = 'STRICT_TRANS_TABLES', sql_notes = 0, time_zone = '+00:00',
    lock_wait_timeout = 2, innodb_lock_wait_timeout = 2, wait_timeout = 31536000, max_execution_time = 0,
    transaction_read_only = 0, transaction_isolation = 'REPEATABLE-READ', sql_safe_updates = 0, sql_big_selects = 1,
    completion_type = 0, sql_select_limit = 18446744073709551615, long_query_time = 31536000,
    information_schema_stats_expiry = 0, show_gipk_in_create_table_and_information_schema = 1
"""
type Row = tuple[Any, ...]


class MysqlRefusal(StatementFailed):
    """mysqld has answered a statement with an error."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"MySQL refuses: {message} (error {code})")
        self.code = code
        self.reason = message


class QuietCursor(aiomysql.Cursor):  # type: ignore[misc]
    """Does not ask for a statement's warnings, which the driver would print."""

    async def _show_warnings(self, connection: object) -> None:
        return


class _PacedConnection(aiomysql.Connection):  # type: ignore[misc]
    """A connection that yields to the event loop between batches of rows of a large result.

    The driver would otherwise parse everything that has arrived without letting other tasks run.
    """

    packets = 0  # packets read for the current statement; `Session.rows` resets it

    async def open(self) -> Self:
        """Connect and log in."""
        await self._connect()
        return self

    async def _read_packet(self, *given: Any) -> Any:
        self.packets += 1
        if not self.packets % BATCH:
            try:
                await asyncio.sleep(0)
            except asyncio.CancelledError:
                self.close()  # the next statement would get the rest of this result
                raise
        return await super()._read_packet(*given)


class Session:
    """One connection in autocommit mode."""

    def __init__(self, connection: _PacedConnection) -> None:
        self._connection = connection
        self.id: int = connection.thread_id()

    async def rows(self, query: str, params: Sequence[object] | None = None, *, seconds: float = STEP_S) -> list[Row]:
        """Run a statement and return all rows. If it takes longer than `seconds`, its task is reported as stalled."""
        task = asyncio.current_task()
        try:
            with expect_within(f"an SQL statement of {task.get_name() if task else 'the agent'}", seconds):
                self._connection.packets = 0
                cursor = await self._connection.cursor(QuietCursor)
                await cursor.execute(query, params)
                return list(await cursor.fetchall())
        except (MySQLError, OSError) as error:
            raise _translate(error, SessionLost) from None

    async def quit(self) -> None:
        """Close the connection with COM_QUIT, so that mysqld does not count it as aborted."""
        try:
            await self._connection.ensure_closed()
        except (MySQLError, OSError) as error:
            raise _translate(error, SessionLost) from None

    def close(self) -> None:
        """Close the socket immediately, without sending COM_QUIT."""
        self._connection.close()


class Sessions:
    """The agent's connection pool for one mysqld. Its methods raise ServerDied or MysqlRefusal."""

    def __init__(self, socket: Path) -> None:
        self.socket = socket
        self._idle: list[Session] = []
        self._closed = False

    @asynccontextmanager
    async def open(self, *, logged: bool = False, reused: bool = True) -> AsyncIterator[Session]:
        """Yield a pooled session. The caller must end its transaction. With `logged`, changes reach the binlog.

        If `reused` is False, a new session is opened, and closed afterwards.
        """
        session = self._idle.pop() if self._idle and reused else await self._connect()
        try:
            if logged:
                await session.rows("set sql_log_bin = 1")
            yield session
            if not reused:
                session.close()
                return
            if logged:
                await session.rows("set sql_log_bin = 0")
        except BaseException:
            session.close()
            raise
        self._idle.append(session)
        if self._closed:
            await self.aclose()

    @asynccontextmanager
    async def open_once(self, *, logged: bool = False) -> AsyncIterator[Session]:
        """Yield a new session that is closed afterwards, so the caller may change its session variables."""
        with closing(await self._connect()) as session:
            await session.rows("set sql_log_bin = %s", (logged,))
            yield session

    async def rows(self, query: str, params: Sequence[object] | None = None, *, seconds: float = STEP_S) -> list[Row]:
        """Run one statement with binary logging off, and return all rows."""
        async with self.open() as session:
            try:
                return await session.rows(query, params, seconds=seconds)
            except MysqlRefusal as error:
                refusal = error  # the session is still good
        raise refusal

    async def reserve(self, count: int) -> None:
        """Open `count` pooled sessions now, before clients can use up all connections."""
        async with AsyncExitStack() as stack:
            for _ in range(count):
                await stack.enter_async_context(self.open())

    async def aclose(self) -> None:
        """Close the idle sessions now, and the others when they are returned to the pool."""
        self._closed = True
        while self._idle:
            self._idle.pop().close()

    async def connect_as(self, user: str) -> Session:
        """Return a new session of another account, with default settings and multi-statement queries disabled."""
        return await self._connect(user)

    async def _connect(self, user: str = SUPERUSER) -> Session:
        try:
            async with asyncio.timeout(CONNECT_S):
                connection = _PacedConnection(
                    unix_socket=str(self.socket),
                    user=user,
                    autocommit=True,
                    charset="utf8mb4",
                    init_command=_OWN_WAY if user == SUPERUSER else None,
                    program_name=AGENT,
                )
                if user != SUPERUSER:
                    connection.client_flag &= ~CLIENT.MULTI_STATEMENTS
                return Session(await connection.open())
        except (MySQLError, OSError) as error:  # TimeoutError is an OSError
            raise ServerDied(str(_translate(error, ServerDied))) from None


def _translate(error: Exception, lost: type[ServerDied]) -> ServerDied | MysqlRefusal:
    code = error.args[0] if isinstance(error, MySQLError) and error.args and isinstance(error.args[0], int) else 0
    if code in _ENDING or code in _CLIENT_ERRORS:
        return lost(f"MySQL does not answer: {str(error) or type(error).__name__}")
    return MysqlRefusal(code, str(error.args[-1]))
