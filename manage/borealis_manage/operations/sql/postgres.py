"""The built-in client's PostgreSQL session, and the splitting of PostgreSQL scripts into statements."""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import psycopg
from psycopg.pq.abc import PGresult

from borealis_manage.errors import NotInstalled, OperationFailed, Unavailable
from borealis_manage.operations.access import Login
from borealis_manage.operations.sql.session import Answer, ValueKind
from borealis_manage.phrases import see
from borealis_manage.programs import PSQL

# PostgreSQL's tokens. An unterminated quote matches the rest of the text. `_scan` finds the end of a block comment.
_TOKEN: Final = re.compile(
    r"""--[^\n]* | /\* | [Ee]'(?:[^'\\]|\\.|'')*'? | '[^']*'? | "[^"]*"?
    | (?P<tag>\$(?:[^\W\d]\w*)?\$).*?(?:(?P=tag)|\Z) | [^\W\d][\w$]* | \S""",
    re.VERBOSE | re.DOTALL,
)
_ROUTINE: Final = re.compile(r"create (or replace )?(function|procedure) ")
_NESTING: Final = {"(": 1, ")": -1}
_BLOCKS: Final = {"begin": 1, "case": 1, "end": -1}  # of a routine's BEGIN ATOMIC, which may hold semicolons
KINDS: Final = {  # by the OID of a type
    16: ValueKind.BOOLEAN,
    **dict.fromkeys((20, 21, 23, 26, 114, 700, 701, 3802), ValueKind.JSON),  # integers, floats, json and jsonb
}


class PostgresSession:
    """A `SqlSession` using psycopg."""

    def __init__(self, connection: psycopg.Connection[Any]) -> None:
        self._connection = connection

    @property
    def usable(self) -> bool:
        """Whether the session can run another statement."""
        return not self._connection.closed

    def split(self, script: str) -> tuple[list[str], str]:
        """Split a script into complete statements and the rest."""
        return split_statements(script)

    def run(self, text: str) -> list[Answer]:
        """Run one or more statements. Raise CommandError with the server's message if one fails."""
        try:
            cursor = self._connection.execute(text.encode(errors="surrogateescape"), prepare=False)
            return [_read_answer(each.pgresult) for each in cursor.results() if each.pgresult]
        except psycopg.Error as error:
            if self._connection.info.transaction_status != psycopg.pq.TransactionStatus.ACTIVE:
                raise OperationFailed(f"{error.diag.severity or 'ERROR'}:  {str(error).strip()}") from error
            self._connection.close()
            raise NotInstalled("COPY from or to the client needs psql", remedy=PSQL.remedy) from error


def _read_answer(result: PGresult) -> Answer:
    def read(value: bytes | None) -> str | None:
        return None if value is None else value.decode(errors="replace")

    fields = range(result.nfields)
    return Answer(
        tag=read(result.command_status) or "",
        columns=tuple(read(result.fname(column)) or "" for column in fields),
        kinds=tuple(KINDS.get(result.ftype(column), ValueKind.TEXT) for column in fields),
        rows=tuple(tuple(read(result.get_value(row, column)) for column in fields) for row in range(result.ntuples)),
    )


@contextmanager
def open_session(uri: str, notify: Callable[[str], None]) -> Iterator[PostgresSession]:
    """Open a session; `notify` receives the server's notices. A transaction that is open at the end is rolled back."""
    try:
        connection = psycopg.connect(uri, autocommit=True, connect_timeout=20, client_encoding="UTF8")
    except psycopg.Error as error:
        raise Unavailable(f"cannot connect ({' '.join(str(error).split())})", remedy=see("status")) from None
    connection.add_notice_handler(lambda notice: notify(f"{notice.severity}:  {notice.message_primary}"))
    try:
        yield PostgresSession(connection)
    finally:
        connection.close()  # `with connection` would commit


def split_statements(script: str) -> tuple[list[str], str]:
    """Split a script into its semicolon-terminated statements and the remaining text.

    The remaining text is "" if it consists only of comments and whitespace.
    """
    statements = list[str]()
    start = 0
    words = list[str]()
    depth = 0
    for token, end in _scan(script):
        words += [token.lower()] if len(words) < 5 else []
        depth += _NESTING.get(token, 0)
        depth += _BLOCKS.get(token.lower(), 0) if _ROUTINE.match(" ".join(words)) else 0
        if token == ";" and depth <= 0:
            statements += [script[start:end].strip()] if len(words) > 1 else []
            start = end
            words = []
            depth = 0
    return statements, script[start:] if words else ""


def _scan(script: str) -> Iterator[tuple[str, int]]:
    """Yield each token with its end offset. Skip comments, except for an unterminated one."""
    position = 0
    while found := _TOKEN.search(script, position):
        position = found.end()
        open_comments = int(found[0] == "/*")
        while open_comments:
            if not (mark := re.compile(r"/\*|\*/").search(script, position)):
                yield "/*", len(script)
                return
            position = mark.end()
            open_comments = open_comments + (1 if mark[0] == "/*" else -1)
        if not found[0].startswith(("--", "/*")):
            yield found[0], position


def has_role(login: Login, *, writer: bool) -> bool:
    """Return whether the login succeeds, and the server is a writer if `writer` is set, or a reader if not."""
    try:
        with psycopg.connect(login.uri, connect_timeout=3) as connection:
            return connection.execute("SELECT pg_is_in_recovery()").fetchone() == (not writer,)
    except psycopg.Error:
        return False
