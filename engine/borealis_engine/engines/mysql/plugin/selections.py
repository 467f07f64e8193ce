"""Finds the column definitions that CREATE TABLE ... SELECT may copy.

The SELECT is not parsed, so every word in it is treated as a possible table or column name.
"""

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from borealis_engine.engines.mysql.plugin import frames
from borealis_engine.engines.mysql.plugin.definitions import Code
from borealis_engine.engines.mysql.plugin.lexer import TokenKind, split_code
from borealis_engine.engines.mysql.plugin.logged_text import SourceColumn
from borealis_engine.engines.mysql.plugin.questions import Question
from borealis_engine.engines.mysql.sql.session import Sessions

_NAME: Final = re.compile(r"[\x01-\uffff]{1,64}")
_SOURCES: Final = """
    select column_name, column_type, coalesce(character_set_name, ''), coalesce(column_default, ''), column_comment
    from information_schema.columns where table_schema in ({0}) and table_name in ({0})
"""


def list_temporary_sources(question: Question, selection: Code) -> list[Code]:
    """Return the statements that have defined the temporary tables in `selection`, and those that they came from."""
    wanted = {token.name.lower() for token in selection}
    found = list[Code]()
    for statement in reversed(question.temporary.split(b"\0")[1:]):
        code = split_code(frames.decode_query(statement, question.charset, "replace"), question.sql_mode)
        rest = [token for token in code[2:] if token.key not in ("table", "if", "not", "exists")][:3]
        name = rest[2:] if rest[1:] and rest[1].key == "." else rest[:1]
        is_renamed = any(token.key == "rename" for token in code) and code[-1].name.lower() in wanted
        if name and (is_renamed or name[0].name.lower() in wanted):
            found.append(code[code.index(name[0]) + 1 :])
            wanted.update(token.name.lower() for token in code)
            if code[0].key == "create" and code[3].key != "if":
                wanted.discard(name[0].name.lower())  # earlier tables of this name were dropped
    return found


async def list_sources(sessions: Sessions, question: Question, selections: Sequence[Code]) -> list[SourceColumn]:
    """Return the columns of permanent tables and views that `selections` may copy."""
    words, takes_all = await question.compute(_read_selections, selections)
    names = [question.database, *words]
    folded = {word.lower() for word in words}
    rows = await sessions.rows(_SOURCES.format(", ".join(["%s"] * len(names))), 2 * names)
    return [
        SourceColumn(name=name, type=kind, charset=charset, default=default, comment=comment)
        for name, kind, charset, default, comment in rows
        if takes_all or name.lower() in folded
    ]


def _read_selections(selections: Sequence[Code]) -> tuple[list[str], bool]:
    """Return the words that may be names, and whether all columns of a table may be selected."""
    code = [token for selection in selections for token in selection]
    words = {token.name for token in code if token.kind is not TokenKind.SIGN and token.text[0] != "'"}
    has_star = any(token.key == "*" and before.key != "(" for before, token in pairwise(code))
    takes_all = has_star or any(token.key == "table" for token in code)
    return list(filter(_NAME.fullmatch, words)), takes_all or any(each[0].key == "like" for each in selections if each)
