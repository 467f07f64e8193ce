"""A session with MySQL."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

import pymysql
from pymysql.constants import CLIENT, FIELD_TYPE
from pymysql.cursors import Cursor

from borealis_manage.errors import OperationFailed, Unavailable
from borealis_manage.mysql_script import SYNTAX_VARIABLES, ScriptSplitter, Syntax, may_change_syntax
from borealis_manage.mysql_uri import MysqlUri, describe_error, parse_mysql_uri
from borealis_manage.operations.access import Login
from borealis_manage.operations.sql.session import Answer, ValueKind
from borealis_manage.operations.trust import Trust
from borealis_manage.phrases import see

CONNECT_S: Final = 20.0
SERVERS: Final = 32  # connections that a cancel tries; the reader endpoint spreads them over up to 15 readers
_AS_JSON: Final = frozenset(
    getattr(FIELD_TYPE, name) for name in ("TINY", "SHORT", "INT24", "LONG", "LONGLONG", "FLOAT", "DOUBLE", "JSON")
)


class MysqlSession:
    """An SQL session that uses PyMySQL.

    Statements run in a separate thread, because PyMySQL closes the connection if Ctrl-C interrupts it.
    """

    def __init__(self, uri: MysqlUri, connection: pymysql.Connection, thread: ThreadPoolExecutor) -> None:
        self._uri = uri
        self._connection = connection
        self._thread = thread
        self._server, self._id = _identify(connection)
        self._splitter = ScriptSplitter()
        self._read_syntax()

    @property
    def usable(self) -> bool:
        """Whether the session can run another statement."""
        return self._connection.open

    def split(self, script: str) -> tuple[list[str], str]:
        """Split a script into complete statements and the rest, using the session's character set and sql_mode."""
        return self._splitter.split(script)

    def run(self, text: str) -> list[Answer]:
        """Run one or more statements. Raise CommandError with the server's message if one fails."""
        try:
            running = self._thread.submit(self._execute, text)
            try:
                return running.result()
            except KeyboardInterrupt:
                self._cancel()
                running.exception()
                raise
        except pymysql.Error as error:
            raise OperationFailed(describe_error(error)) from error

    def _execute(self, text: str) -> list[Answer]:
        statement = text.encode(errors="surrogateescape")
        with self._connection.cursor() as cursor:
            cursor.execute(statement)  # type: ignore[call-overload]
            answers = [_read_answer(cursor)]
            while cursor.nextset():
                answers.append(_read_answer(cursor))
        if may_change_syntax(statement):
            self._read_syntax()
        return answers

    def _read_syntax(self) -> None:
        with self._connection.cursor() as cursor:
            cursor.execute("SET character_set_results = utf8mb4")  # the driver decodes all answers as UTF-8
            cursor.execute(f"SELECT {SYNTAX_VARIABLES} LIMIT 1")
            self._splitter.syntax = Syntax(*cursor.fetchall()[0])

    def _cancel(self) -> None:
        """Cancel the running statement with KILL QUERY from a second connection.

        The endpoint may balance over several servers, so reconnect until it reaches the one that runs the statement.
        """
        for _ in range(SERVERS):
            with self._uri.connect(seconds=CONNECT_S, answer_s=CONNECT_S) as other:
                if _identify(other)[0] == self._server:
                    other.query(f"KILL QUERY {self._id}")
                    return


def _identify(connection: pymysql.Connection) -> tuple[str, int]:
    """Return the identity of the server and the connection's ID, which are needed to cancel its statements.

    The identity includes server_id as well as server_uuid, because an instance's server_id changes when it restarts.
    """
    with connection.cursor() as cursor:
        cursor.execute("SELECT CONCAT(@@server_uuid, ' ', @@server_id), CONNECTION_ID()")
        [(server, session)] = cursor.fetchall()
    return server, int(session)


def _read_answer(cursor: Cursor) -> Answer:
    def read(value: str | bytes | None) -> str | None:
        return f"0x{value.hex().upper()}" if isinstance(value, bytes) else value

    def count(number: int, noun: str) -> str:
        return f"{number} {noun}{'' if number == 1 else 's'}"

    warnings = f", {count(cursor.warning_count, 'warning')}" if cursor.warning_count else ""
    columns = cursor.description or ()
    return Answer(
        tag=f"Query OK, {count(cursor.rowcount, 'row')} affected{warnings}",
        columns=tuple(column[0] for column in columns),
        kinds=tuple(ValueKind.JSON if column[1] in _AS_JSON else ValueKind.TEXT for column in columns),
        rows=tuple(tuple(map(read, row)) for row in cursor.fetchall()),
    )


@contextmanager
def open_session(login: Login, trust: Trust | None) -> Iterator[MysqlSession]:
    """Open a MySQL session. If `trust` is given, verify the server's certificate against its CA and host name.

    Unlike the `mysql` client, this can verify the name even when it connects to another address, such as a tunnel.
    """
    uri = parse_mysql_uri(login.uri)
    if trust:
        uri = replace(uri, ssl_mode="VERIFY_IDENTITY", ssl_ca=str(trust.authority), certified=trust.host)
    try:
        # Without converters, values stay as the server writes them
        with (
            uri.connect(seconds=CONNECT_S, conv={}, client_flag=CLIENT.MULTI_STATEMENTS) as connection,
            ThreadPoolExecutor(1) as thread,
        ):
            yield MysqlSession(uri, connection, thread)
    except pymysql.Error as error:
        raise Unavailable(f"cannot connect ({describe_error(error)})", remedy=see("status")) from None


def has_role(login: Login, *, writer: bool) -> bool:
    """Return whether the login succeeds, and the server is a writer if `writer` is set, or a reader if not."""
    try:
        with parse_mysql_uri(login.uri).connect(seconds=3, answer_s=3) as connection, connection.cursor() as cursor:
            cursor.execute("SELECT @@super_read_only")
            return cursor.fetchone() == (int(not writer),)
    except pymysql.Error:
        return False
