"""The MySQL driver and SQL statements for the agent's tests. They implement `testing.dialect.Dialect`."""

from collections.abc import Sequence
from typing import Any, Final, Self

import aiomysql
from pymysql.err import MySQLError

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.mysql.sql.session import QuietCursor


class MysqlConnectionError(MySQLError):
    """The server cannot be reached, or has closed the connection."""


class MysqlReadOnlyError(MySQLError):
    """The session may not write."""


class MysqlCancelledError(MySQLError):
    """The statement was cancelled."""


_BY_CODE: Final = {
    **dict.fromkeys((0, 1053, 2003, 2006, 2013, 3032), MysqlConnectionError),
    1290: MysqlReadOnlyError,
    1317: MysqlCancelledError,
}
_DIGITS: Final = f"({' union all '.join(f'select {digit} d' for digit in range(10))})"


class MysqlResult:
    """The rows of one statement."""

    def __init__(self, description: Sequence[object] | None, rows: list[tuple[Any, ...]]) -> None:
        self.description = description
        self._rows = rows

    async def fetchall(self) -> list[tuple[Any, ...]]:
        """Return all rows."""
        return self._rows


class MysqlClient:
    """A test connection that maps the driver's error codes to specific exception classes."""

    def __init__(self, connection: aiomysql.Connection) -> None:
        self._connection = connection

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self._connection.close()

    async def execute(self, query: str, params: Sequence[object] | None = None, /) -> MysqlResult:
        """Run one statement."""
        try:
            cursor = await self._connection.cursor(QuietCursor)
            await cursor.execute(query, params)
        except MySQLError as error:
            raise _classify(error) from error
        return MysqlResult(cursor.description, list(await cursor.fetchall()))


class MysqlDialect:
    """Talks to MySQL through aiomysql."""

    error: type[Exception] = MySQLError
    connection_error: type[Exception] = MysqlConnectionError
    shutdown_error: type[Exception] = MysqlConnectionError
    read_only_error: type[Exception] = MysqlReadOnlyError
    cancelled_error: type[Exception] = MysqlCancelledError
    io_error: type[Exception] = MysqlConnectionError  # InnoDB ends the server

    clock = "select date_format(utc_timestamp(6), '%Y-%m-%dT%H:%i:%s.%fZ')"
    flushed_lsn = ""
    session = "select connection_id()"
    waits_for_volume = (
        "select 1 from performance_schema.processlist where id = %s and state = 'waiting for handler commit'"
    )
    cancel = "kill query %s"
    terminate = "kill %s"
    terminates_at_once = True
    write_filler = f"drop procedure if exists filler /* {'x' * 4_000_000} */"
    tidy = "do 0"
    long_sleep = "select 1 from dual where sleep(60)"
    shutdown_words = "Server shutdown in progress|Lost connection"
    paused = "paused replay to capture"

    async def connect(self, address: str, spec: DatabaseSpec, **options: Any) -> MysqlClient:
        """Connect over TCP as the master user; `options` are aiomysql's."""
        try:
            connection = await aiomysql.connect(
                host=address,
                port=MYSQL.port,
                user=spec.master_username,
                password=spec.master_password,
                db=spec.database_name or None,
                connect_timeout=5,
                autocommit=True,
                **options,
            )
        except MySQLError as error:
            raise _classify(error) from error
        return MysqlClient(connection)

    def prepare(self, name: str, statement: str) -> tuple[str, ...]:
        """Return the statements of an XA transaction."""
        return f"xa start '{name}'", statement, f"xa end '{name}'", f"xa prepare '{name}'"

    def finish_prepared(self, name: str, verb: str) -> str:
        """Return XA COMMIT or XA ROLLBACK."""
        return f"xa {verb} '{name}'"

    def series(self, first: int, last: int) -> str:
        """Return a derived table with the integers `first` to `last` in column `i`, like `generate_series`."""
        places = range(len(str(last - first)))
        number = " + ".join(f"{10**place} * d{place}.d" for place in places)
        tables = ", ".join(f"{_DIGITS} d{place}" for place in places)
        return f"(select {first} + {number} as i from {tables} having i <= {last} order by i) series"

    def checksum(self, column: str) -> str:
        """Return the sum of the column's hashes."""
        return f"sum(crc32({column}))"


def _classify(error: MySQLError) -> MySQLError:
    code = error.args[0] if error.args and isinstance(error.args[0], int) else 0
    cause = " (refused)" if isinstance(error.__cause__, ConnectionRefusedError) else ""
    return _BY_CODE.get(code, MySQLError)(code, f"{error.args[-1]}{cause}")
