"""Counts PostgreSQL's sessions, samples the active ones, and masks the literals in their statements."""

import re
from collections.abc import AsyncGenerator, Iterator, Sequence
from typing import Final, cast

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.engines.postgres.formats.lexer import split_tokens
from borealis_engine.engines.postgres.sql.session import (
    AGENT,
    Session,
    SqlAddress,
    parse_integer,
    rows,
    session,
    sql_errors,
)
from borealis_engine.instance.sql_engine.statement_shape import READ, Lexeme, decode_statement, render_shape
from borealis_engine.instance.sql_engine.values import ActiveSession, SessionCounts, SessionState
from borealis_engine.service.rest import is_resting

# Names and statements are in the encoding of their own database. The send functions return their bytes unchecked.
# With synchronous_commit = local, PostgreSQL shows a session as idle while its acknowledgment waits for the volume.
_ACTIVE: Final = f"""
    select coalesce(wait_event_type || ':' || wait_event, 'CPU'), namesend(coalesce(usename, '')),
           namesend(coalesce(datname, '')), substr(textsend(coalesce(query, '')), 1, {READ})
    from pg_stat_activity
    where (state in ('active', 'fastpath function call') or wait_event = 'SyncRep')
      and usename is distinct from '{SUPERUSER}'
      and backend_type in ('client backend', 'parallel worker', 'autovacuum worker')
"""
_NAME: Final = re.compile(r'"[^"\']{1,63}"')  # any other may be a stray quote with literals behind it
_LEXEMES: Final = {"comment": Lexeme.SPACE, "space": Lexeme.SPACE, "sign": Lexeme.SIGN}
STATES: Final = {  # by `state` of pg_stat_activity
    "active": SessionState.ACTIVE,
    "idle": SessionState.IDLE,
    "idle in transaction": SessionState.IDLE_IN_TRANSACTION,
    "idle in transaction (aborted)": SessionState.IDLE_IN_ABORTED_TRANSACTION,
}
_COUNTS: Final = """
    select state, count(*), count(*) filter (where wait_event = 'SyncRep')
    from pg_stat_activity where backend_type = 'client backend' and application_name <> %s group by state
"""


async def observe_sessions(sql_address: SqlAddress) -> AsyncGenerator[Sequence[ActiveSession]]:
    """Yield a sample of the active sessions on each iteration. One connection is reused, to avoid forking backends.

    While the instance is idle, the query is skipped: the last sample was empty, and no backend has run since.
    """
    with sql_errors():
        async with session(sql_address) as connection:
            while True:
                found = cast("list[tuple[str, bytes, bytes, bytes]]", await rows(connection, _ACTIVE))
                yield [ActiveSession.decode(*row) for row in found]
                while is_resting():
                    yield ()


def hide_literals(statement: bytes) -> str:
    """Return a statement without its literals and comments."""
    return render_shape(_classify(decode_statement(statement)), truncated=len(statement) >= READ)


def _classify(statement: str) -> Iterator[tuple[Lexeme, str]]:
    for kind, text in split_tokens(statement):
        if kind == "constant":
            # A backslash escapes the quote if the session has turned standard_conforming_strings off, or if this
            # string continues one with E before it
            yield Lexeme.DOUBT if "\\'" in text and text[0] not in "eE$" else Lexeme.STRING, text
        elif text[0] == '"':
            yield Lexeme.NAME if _NAME.fullmatch(text) else Lexeme.DOUBT, text
        else:
            yield _LEXEMES.get(kind, Lexeme.WORD), text


async def count_backends(connection: Session) -> SessionCounts:
    """Count client sessions by state, and those waiting for a commit, from pg_stat_activity."""
    counted = await rows(connection, _COUNTS, (AGENT,))
    found = dict.fromkeys(SessionState, 0)
    for state, number, _ in counted:
        found[STATES.get(str(state), SessionState.OTHER)] += parse_integer(number)
    return SessionCounts(by_state=found, commits_waiting=sum(parse_integer(waiting) for *_, waiting in counted))
