"""Extracts column definitions and CHECK constraints from CREATE TABLE and ALTER TABLE. No I/O.

mysqld has parsed a statement before it comes here, so this relies on its grammar, and validates nothing.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise, takewhile
from typing import Final

from borealis_engine.engines.mysql.plugin.lexer import Token, TokenKind, split_code

type Code = Sequence[Token]
# Reserved words, so no column has such a name without quotes
_NO_COLUMNS: Final = (
    "check", "constraint", "foreign", "fulltext", "index", "key", "like", "partition", "primary", "spatial", "unique",
)  # fmt: skip
_BEFORE_NAMES: Final = ("after", "references", "constraint", ".")


@dataclass(frozen=True, slots=True, kw_only=True)
class Column:
    """A column as a statement defines it. Names are in lower case."""

    name: str
    was: str | None  # the name of the column that it replaces; None for a new one
    type: str
    numbered: bool  # AUTO_INCREMENT
    primary: bool  # its definition makes it the primary key
    unique: bool
    required: bool  # NOT NULL
    default: Code  # an expression in parentheses
    stored: Code  # the expression of a stored generated column
    virtual: Code


@dataclass(frozen=True, slots=True, kw_only=True)
class PresentColumn:
    """A column of the existing table, before ALTER TABLE runs."""

    name: str  # in lower case
    type: str
    numbered: bool
    in_key: bool  # part of the clustered index
    invisible: bool = False
    expression: str = ""  # of a generated column
    stored: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TableDefinition:
    """The facts about a table that are parsed from one CREATE TABLE or ALTER TABLE statement."""

    database: str
    table: str
    exists: bool  # the statement is ALTER TABLE
    columns: Sequence[Column]
    checks: Sequence[Code]
    unique_keys: Sequence[Code]  # the parts of each UNIQUE constraint of CREATE TABLE
    names: frozenset[str]  # all possible identifiers after the table's name, in lower case
    name_end: int  # the number of tokens up to the end of the table's name
    names_key: bool  # it adds or drops a primary key
    names_algorithm: bool  # other than DEFAULT
    copies: bool  # ALGORITHM = COPY
    sets_counter: bool  # AUTO_INCREMENT = n
    partitioned: bool  # PARTITION BY
    selects: bool  # CREATE TABLE ... SELECT, or ... TABLE
    like: tuple[str, str] | None  # the database and the table of CREATE TABLE ... LIKE


def parse_table(code: Code, selected: str) -> TableDefinition | None:
    """Parse CREATE TABLE or ALTER TABLE. Return None for any other statement, including CREATE TEMPORARY TABLE.

    `selected` is the session's database.
    """
    keys = [token.key for token in code[:5]]
    if keys[:2] not in (["create", "table"], ["alter", "table"]):
        return None
    exists = keys[0] == "alter"
    name, *rest = code[5 if keys[2] == "if" else 2 :]
    database = selected
    if rest and rest[0].key == ".":
        database = name.name
        name, *rest = rest[1:]
    found = _find_altered(rest) if exists else ((None, each) for each in split_list(enclosed(rest, 0)))
    columns = [_parse_column(each, was) for was, each in found if each[1:] and each[0].key not in _NO_COLUMNS]
    algorithms = [clause[-1].name.lower() for clause in split_list(rest) if clause[0].key == "algorithm"]
    outer = [token.key for token in rest if not token.depth]
    names_key = any(each.primary for each in columns) or any(each.key == "primary" for each in rest)
    return TableDefinition(
        database=database,
        table=name.name,
        exists=exists,
        columns=columns,
        names_algorithm=algorithms[-1:] not in ([], ["default"]),
        copies=algorithms[-1:] == ["copy"],
        names=frozenset(each.name.lower() for each in rest if each.kind is not TokenKind.SIGN and each.text[0] != "'"),
        name_end=len(code) - len(rest),
        names_key=names_key,
        sets_counter=any(
            key == "auto_increment" and (then == "=" or then.isdecimal()) for key, then in pairwise(outer)
        ),
        partitioned=("partition", "by") in pairwise(outer),
        selects=not exists and any(each.key in ("select", "table") for each in rest),
        like=None if exists else _find_model(enclosed(rest, 0) or rest, selected),
        unique_keys=() if exists else list(_find_unique_keys(enclosed(rest, 0))),
        checks=[enclosed(rest, at + 1) for at, token in enumerate(rest) if token.key == "check"],
    )


def include_virtual(table: TableDefinition, present: Sequence[PresentColumn]) -> TableDefinition:
    """Return `table` with each virtual column's expression appended to the stored columns and checks that use it."""
    virtual: dict[str, Code] = {column.name: split_code(column.expression) for column in present if not column.stored}
    virtual |= {column.name: column.virtual for column in table.columns}

    def extend(expression: Code) -> Code:
        unused = dict(virtual)
        whole = list(expression)
        for token in whole:  # it grows
            if used := unused.pop(token.name.lower(), ()):
                whole += Token(TokenKind.SIGN, ",", 0), *used
        return whole

    columns = [replace(column, stored=extend(column.stored)) if column.stored else column for column in table.columns]
    return replace(table, columns=columns, checks=[extend(check) for check in table.checks])


def split_list(code: Code) -> Iterator[Code]:
    """Yield the items of a comma-separated list of tokens."""
    begin = 0
    for at, token in enumerate(code):
        if token.key == "," and token.depth == code[0].depth:
            yield code[begin:at]
            begin = at + 1
    if code[begin:]:
        yield code[begin:]


def enclosed(code: Code, at: int) -> Code:
    """Return the tokens inside the parentheses that open at index `at`; empty if no parenthesis opens there."""
    if at >= len(code) or code[at].key != "(":
        return ()
    return list(takewhile(lambda token: token.depth > code[at].depth, map(code.__getitem__, range(at + 1, len(code)))))


def _find_unique_keys(definitions: Code) -> Iterator[Code]:
    for each in split_list(definitions):
        head = [token.key for token in takewhile(lambda token: token.key != "(", each)]
        if "unique" in head and head[0] in _NO_COLUMNS:
            yield enclosed(each, len(head))


def _find_model(code: Code, selected: str) -> tuple[str, str] | None:
    if not code or code[0].key != "like":
        return None
    return (code[1].name, code[3].name) if code[3:] and code[2].key == "." else (selected, code[1].name)


def _find_altered(clauses: Code) -> Iterator[tuple[str | None, Code]]:
    """Yield (name of the replaced column or None, definition) for each ADD, MODIFY and CHANGE of ALTER TABLE."""
    for verb, *rest in split_list(clauses):
        body = rest[1:] if rest and rest[0].key == "column" else rest
        if verb.key == "add":
            yield from ((None, each) for each in split_list(enclosed(body, 0) or body))
        elif verb.key in ("modify", "change") and body:  # else it is a name in a list, as of DROP PARTITION
            yield body[0].name.lower(), body[1:] if verb.key == "change" else body


def _parse_column(code: Code, was: str | None) -> Column:
    own = {  # the positions of its keywords
        token.key: at
        for at, token in enumerate(code)
        if at and token.depth == code[0].depth and (at == 1 or code[at - 1].key not in _BEFORE_NAMES)
    }
    defaults = (enclosed(code, at + 1) for at, token in enumerate(code) if token.key == "default")
    return Column(
        name=code[0].name.lower(),
        was=was,
        type=code[1].key,
        numbered="auto_increment" in own or "serial" in own,
        primary="primary" in own or ("key" in own and code[own["key"] - 1].key != "unique"),
        unique="unique" in own,
        required="null" in own and code[own["null"] - 1].key == "not",
        default=[token for each in defaults for token in each],
        stored=enclosed(code, own["as"] + 1) if "as" in own and "stored" in own else (),
        virtual=enclosed(code, own["as"] + 1) if "as" in own and "stored" not in own else (),
    )
