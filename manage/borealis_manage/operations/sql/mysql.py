"""A session with MySQL, and the statements of its scripts."""

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

import pymysql
from pymysql.constants import CLIENT, FIELD_TYPE
from pymysql.cursors import Cursor

from borealis_manage.errors import OperationFailed, Unavailable
from borealis_manage.mysql_uri import MysqlUri, describe_error, parse_mysql_uri
from borealis_manage.operations.access import Login
from borealis_manage.operations.sql.session import Answer, ValueKind
from borealis_manage.operations.trust import Trust
from borealis_manage.phrases import see

CONNECT_S: Final = 20.0
SERVERS: Final = 32  # connections that a cancel tries; the reader endpoint spreads them over up to 15 readers
# The lexical structure of MySQL. A quote or comment that does not end takes the rest. `/*!` and `/*+` are no comments.
_TOKEN: Final = r"""(?P<comment>(?:\#|--(?=\s|\Z))[^\n]* | /\*(?![!+]).*?\*/) | /\*.*?(?:\*/|\Z)
    | '(?:[^'\\]|\\.)*'? | "(?:[^"\\]|\\.)*"? | `[^`]*`? | \w+ | \S"""
_DELIMITER: Final = re.compile(r"delimiter[ \t]+(\S+)[^\n]*", re.IGNORECASE)
_AS_JSON: Final = frozenset(
    getattr(FIELD_TYPE, name) for name in ("TINY", "SHORT", "INT24", "LONG", "LONGLONG", "FLOAT", "DOUBLE", "JSON")
)


class ScriptSplitter:
    """Cuts a script into statements as the client `mysql` does, whose command DELIMITER it obeys."""

    def __init__(self) -> None:
        self._delimiter = ";"

    def split(self, script: str) -> tuple[list[str], str]:
        """Return the complete statements without their delimiters, and the rest from its first word on."""
        statements, position = list[str](), 0
        start: int | None = None  # of the present statement's first word
        while found := re.compile(_TOKEN, re.VERBOSE | re.DOTALL).search(script, position):
            position = found.end()
            if found["comment"]:
                continue
            if start is None and (command := _DELIMITER.match(script, found.start())):
                self._delimiter, position = command[1], command.end()
            elif script.startswith(self._delimiter, found.start()):
                statements += [] if start is None else [script[start : found.start()].rstrip()]
                start, position = None, found.start() + len(self._delimiter)
            elif start is None:
                start = found.start()
        return statements, "" if start is None else script[start:]


class MysqlSession(ScriptSplitter):
    """A `SqlSession` by PyMySQL. Statements run in a thread, because Ctrl-C in the driver would end the connection."""

    def __init__(self, uri: MysqlUri, connection: pymysql.Connection, thread: ThreadPoolExecutor) -> None:
        super().__init__()
        self._uri, self._connection, self._thread = uri, connection, thread
        self._server, self._id = _identify(connection)

    @property
    def usable(self) -> bool:
        """Whether it can run another statement."""
        return self._connection.open

    def run(self, text: str) -> list[Answer]:
        """Run one or more statements; CommandError has the server's error."""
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
        with self._connection.cursor() as cursor:
            cursor.execute(text.encode(errors="surrogateescape"))  # type: ignore[call-overload]
            answers = [_read_answer(cursor)]
            while cursor.nextset():
                answers.append(_read_answer(cursor))
            return answers

    def _cancel(self) -> None:
        """Cancel the statement from another session. On another server, its id would be somebody else's."""
        for _ in range(SERVERS):
            with self._uri.connect(seconds=CONNECT_S, answer_s=CONNECT_S) as other:
                if _identify(other)[0] == self._server:
                    other.query(f"KILL QUERY {self._id}")
                    return


def _identify(connection: pymysql.Connection) -> tuple[str, int]:
    """Return the UUID of the server, and the id of the session."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT @@server_uuid, CONNECTION_ID()")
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
    """Open a session. Unlike the client `mysql`, it verifies the name in the certificate at any address."""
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
    """Return whether a server answers the login, and is a writer, or else a reader."""
    try:
        with parse_mysql_uri(login.uri).connect(seconds=3, answer_s=3) as connection, connection.cursor() as cursor:
            cursor.execute("SELECT @@super_read_only")
            return cursor.fetchone() == (int(not writer),)
    except pymysql.Error:
        return False
