"""Edits the text of statements that stock MySQL or Aurora runs, and that would otherwise fail or have no effect.

mysqld has not checked the syntax yet. An edit that changes the length applies only to the last statement of a query.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.engines.mysql.plugin import frames, grants, keys
from borealis_engine.engines.mysql.plugin.definitions import Code, TableDefinition, parse_table
from borealis_engine.engines.mysql.plugin.frames import Edit
from borealis_engine.engines.mysql.plugin.lexer import Token, TokenKind, split_tokens
from borealis_engine.engines.mysql.plugin.present import read_columns
from borealis_engine.engines.mysql.plugin.questions import Question
from borealis_engine.engines.mysql.sql.aurora import HOST_STATUS, HOST_STATUS_QUERY, STATUS_VIEW
from borealis_engine.engines.mysql.sql.session import Sessions

_SUBSTITUTED: Final = ("myisam", "memory", "heap")
_LITERAL: Final = "select 1 from information_schema.schemata where schema_name = %s"
_GRANTED: Final = "select 1 from mysql.db where db = %s"


class _FirstStatement:
    """The tokens of a query's first statement, with their places in the query."""

    def __init__(self, question: Question) -> None:
        self.code = list[Token]()
        self._question = question
        self._starts = list[int]()
        at = 0
        for token in split_tokens(question.statement, question.sql_mode):
            if token.key == ";":
                break
            if token.kind not in (TokenKind.SPACE, TokenKind.COMMENT):
                self.code.append(token)
                self._starts.append(at)
            at += len(token.text)

    def edit(self, index: int, text: str) -> Edit:
        """Return the edit that replaces a token, padded to its length. Raise UnicodeError if its place is unknown."""
        charset = self._question.charset
        head = frames.encode_query(self._question.statement[: self._starts[index]], charset)
        old = frames.encode_query(self.code[index].text, charset)
        if not self._question.query.startswith(head + old):
            raise UnicodeError("the query is not valid in the session's character set")
        return Edit(len(head), len(head) + len(old), frames.encode_query(text, charset).ljust(len(old)))


async def find_edits(sessions: Sessions, question: Question) -> list[Edit]:
    """Return the edits for the first statement of a query, in the order of their places."""
    statement = await question.compute(_FirstStatement, question)
    try:
        match statement.code[0].key:
            case "select":
                return _edit_host_status(statement)
            case "grant" | "revoke":
                return await _edit_pattern(
                    sessions, statement, await question.compute(grants.find_pattern, statement.code)
                )
            case _:
                options = await question.compute(list, _find_foreign_options(statement.code))
                blanked = [statement.edit(at, "") for at in options[: frames.MOST_EDITS]]
                return [*await _displace_key(sessions, question, statement), *blanked]
    except UnicodeError:
        return []


def _edit_host_status(statement: _FirstStatement) -> list[Edit]:
    """Turn Aurora's table into a common table expression, since a plugin in C cannot extend information_schema."""
    names = [token.name.lower() for token in statement.code]
    found = [at for at in range(len(names)) if names[at : at + 3] == ["information_schema", ".", HOST_STATUS]]
    if not found:
        return []
    if any(token.key == "?" for token in statement.code):  # mysqld accepts no parameter in a query that was replaced
        return [each for at in found for each in (statement.edit(at, "mysql"), statement.edit(at + 2, STATUS_VIEW))]
    name = statement.code[found[0] + 2].name
    edits = [statement.edit(0, f"with {name} as ({HOST_STATUS_QUERY}) select")]
    for at in found:
        edits += statement.edit(at, ""), statement.edit(at + 1, ""), statement.edit(at + 2, name)
    return edits


async def _edit_pattern(sessions: Sessions, statement: _FirstStatement, at: int | None) -> list[Edit]:
    if at is None or grants.has_wildcard(pattern := statement.code[at].name):
        return []
    # An earlier release has stored grants under the escaped name, and they must stay revocable
    is_literal = _GRANTED if statement.code[0].key == "revoke" else _LITERAL
    if await sessions.rows(is_literal, (pattern,)):
        return []
    return [statement.edit(at, grants.unescape(statement.code[at].text))]


async def _displace_key(sessions: Sessions, question: Question, statement: _FirstStatement) -> list[Edit]:
    table = await question.compute(_parse_unchecked, statement.code, question.database)
    if table is None or not keys.may_displace_generated_key(table):
        return []
    clauses = keys.render_displacement(table, await read_columns(sessions, table.database, table.table))
    name = table.name_end - 1
    return [statement.edit(name, f"{statement.code[name].text} {clauses} ")] if clauses else []


def _parse_unchecked(code: Code, database: str) -> TableDefinition | None:
    try:
        return parse_table(code, database)
    except IndexError, ValueError:  # mysqld is about to report the syntax error
        return None


def _find_foreign_options(code: Code) -> Iterator[int]:
    """Yield the indexes of the tokens of the table options that mean something else to InnoDB than to MyISAM."""
    if "table" not in (token.key for token in code[1:3]):
        return
    options = list(_list_options(code))
    if not any(name == "engine" and value in _SUBSTITUTED for name, value, _ in options):
        return
    engine = next(span.start for name, _, span in options if name == "engine")
    for name, value, span in options:
        if (name, value) in (("row_format", "fixed"), ("row_format", "compressed")) or name == "key_block_size":
            comma = span.stop if span.start < engine else span.start - 1
            yield from sorted([*span, comma] if code[comma].key == "," else span)


def _list_options(code: Code) -> Iterator[tuple[str, str, range]]:
    for at, token in enumerate(code[:-1]):
        if token.key == "select":
            return
        end = at + 2 + (code[at + 1].key == "=")
        if token.depth or end > len(code) or token.key not in ("engine", "row_format", "key_block_size"):
            continue
        value = code[end - 1].name.lower()
        is_of_index = code[0].key == "alter" and code[at - 1].key == ")"
        if token.key != "key_block_size" or (value.isdecimal() and not is_of_index):
            yield token.key, value, range(at, end)
