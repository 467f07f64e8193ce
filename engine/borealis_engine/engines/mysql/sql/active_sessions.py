"""Samples the active sessions of a mysqld, and masks the literals in their statements.

The thread state serves as the wait event. Wait instrumentation is off, because it would slow down every statement.
"""

import re
from collections.abc import AsyncGenerator, Sequence
from typing import Final

from borealis_engine.engines.mysql.plugin.lexer import Token, TokenKind, split_tokens
from borealis_engine.engines.mysql.sql.blockers import IS_CLIENT
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.instance.sql_engine.statement_shape import READ, Lexeme, decode_statement, render_shape
from borealis_engine.instance.sql_engine.values import ActiveSession

ROW_LOCK: Final = "waiting for row lock"  # mysqld has no state for it
RUN_BY_ALL: Final = 80400  # each supported mysqld runs the text of a versioned comment up to this version
_ACTIVE: Final = f"""
    select processlist_id, coalesce(nullif(processlist_state, ''), 'executing'),
           cast(coalesce(processlist_user, '') as binary), cast(coalesce(processlist_db, '') as binary),
           left(cast(coalesce(processlist_info, '') as binary), {READ})
    from performance_schema.threads where {IS_CLIENT.format("threads")}
      and (processlist_command in ('Query', 'Prepare', 'Execute', 'Fetch') or name = 'thread/sql/event_worker')
"""
_LOCKED: Final = "select trx_mysql_thread_id from information_schema.innodb_trx where trx_state = 'LOCK WAIT'"
_PLAIN_NAME: Final = re.compile(r"`[\w$-]+`")
_LEXEMES: Final = {TokenKind.WORD: Lexeme.WORD, TokenKind.SIGN: Lexeme.SIGN}


async def observe_sessions(sessions: Sessions) -> AsyncGenerator[Sequence[ActiveSession]]:
    """Yield a fresh sample of the active sessions on each iteration."""
    while True:
        found = await sessions.rows(_ACTIVE)
        locked = {number for (number,) in await sessions.rows(_LOCKED)} if found else set()
        yield [ActiveSession.decode(ROW_LOCK if number in locked else state, *rest) for number, state, *rest in found]


def hide_literals(statement: bytes) -> str:
    """Return a statement without literals and comments. This is safe for any sql_mode and character set."""
    lexemes = ((_classify(token), token.text) for token in split_tokens(decode_statement(statement)))
    return render_shape(lexemes, truncated=len(statement) >= READ)


def _classify(token: Token) -> Lexeme:
    """Classify an SQL token, so that the statement's literals can be masked.

    Return DOUBT if the server may end the token elsewhere. For example, in GBK, Big5 and SJIS, a backslash or backtick
    may be the second byte of a character.
    """
    text = token.text
    if text.startswith("/*!") and int(text[3:] or 0) > RUN_BY_ALL:
        return Lexeme.DOUBT
    if token.kind is not TokenKind.QUOTED:
        return _LEXEMES.get(token.kind, Lexeme.SPACE)
    if text[0] == "`":
        return Lexeme.NAME if _PLAIN_NAME.fullmatch(text) else Lexeme.DOUBT
    return Lexeme.DOUBT if f"\\{text[0]}" in text else Lexeme.STRING  # NO_BACKSLASH_ESCAPES would end it there
