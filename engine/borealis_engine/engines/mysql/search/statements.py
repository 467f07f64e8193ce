"""Finds what a statement in the binlog does to tables. mysqld has accepted it, so its syntax is not checked. Pure."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import groupby, pairwise
from typing import Final, Self

from pymysql.charset import charset_by_id

from borealis_engine.contract.tracing import UNDO_STAGING, AlteredColumn, LoggedTransaction
from borealis_engine.contract.transactions import ChangeKind, TableChange
from borealis_engine.engines.mysql.formats.query_context import read_context
from borealis_engine.engines.mysql.formats.row_events import read_statement
from borealis_engine.engines.mysql.plugin.frames import decode_sql_mode
from borealis_engine.engines.mysql.plugin.keys import GENERATED
from borealis_engine.engines.mysql.plugin.lexer import Token, split_code

type TableName = tuple[str, str]  # database and table
_NO_COLUMNS: Final = ("index", "key", "primary", "foreign", "check", "constraint")
_NO_NAMES: Final = (*_NO_COLUMNS, "unique", "fulltext", "spatial", "partition")  # after ADD, ALTER and DROP
_KINDS: Final = ("table", "index", "view", "procedure", "function", "trigger", "event")
_OTHER_KINDS: Final = ("database", "schema", "user", "role", "tablespace", "server", "instance", "resource", "system")
_REWRITING: Final = ("modify", "change", "convert", "force", "engine", "reorganize")
_OTHER_DROPS: Final = {
    "view": ChangeKind.DROP_VIEW,
    "procedure": ChangeKind.DROP_ROUTINE,
    "function": ChangeKind.DROP_ROUTINE,
    "trigger": ChangeKind.DROP_TRIGGER,
    "event": ChangeKind.DROP_EVENT,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class LoggedStatement:
    """The content of a QUERY event."""

    database: str  # of the session
    code: Sequence[Token]
    is_transactional: bool  # False for DROP ... IF EXISTS of what does not exist

    @classmethod
    def parse(cls, event: bytes) -> Self:
        """Parse a QUERY event."""
        context = read_context(event)
        code = split_code(_decode(read_statement(event), context.client_collation), decode_sql_mode(context.sql_mode))
        return cls(database=context.database, code=code, is_transactional=context.is_transactional)

    @property
    def verb(self) -> tuple[str, ...]:
        """The statement's first two words in lower case, such as ("drop", "table")."""
        return tuple(token.key for token in self.code[:2])

    def describe(self, commit: LoggedTransaction) -> LoggedTransaction:
        """Return the statement's commit with all that an undo needs to know about the statement."""
        clauses = _split(self._read_name(self.code[2:])[1]) if self.verb == ("alter", "table") else []
        # mysqldump writes DISABLE KEYS and ENABLE KEYS, which InnoDB ignores
        is_idle = [[token.key for token in clause[1:]] for clause in clauses] == [["keys"]]
        subjects = [] if is_idle else list(self._list_subjects())
        is_own = any(name.startswith(UNDO_STAGING) for _, _, name in subjects)
        return replace(
            commit,
            changes=tuple(each for each in self.list_changes() if not each.database.startswith(UNDO_STAGING)),
            is_undo=self.database.startswith(UNDO_STAGING),
            renamed=tuple(name for pair in self.list_renames() for name in pair),
            subjects=() if is_own else tuple(subjects),
            columns=tuple(column for clause in clauses for column in _list_columns(clause)),
            converts=any(clause[0].key == "convert" for clause in clauses),
        )

    def list_changes(self) -> Iterator[TableChange]:
        """Yield what the statement drops, truncates, replaces or may rewrite, except an undo's own objects."""
        if self.verb == ("drop", "trigger") and self.database.startswith(UNDO_STAGING):
            return iter(())  # an undo creates it again
        return (each for each in self._list_all_changes() if not each.table.startswith(UNDO_STAGING))

    def _list_subjects(self) -> Iterator[tuple[str, str, str]]:
        """Yield what the statement creates or alters. The table of an index or a trigger counts as altered."""
        words = [token.key for token in self.code]
        at = next((place for place, word in enumerate(words) if word in (*_KINDS, *_OTHER_KINDS)), None)
        if at is None or words[at] in _OTHER_KINDS:
            return
        if words[0] not in ("create", "alter") and words[:2] != ["drop", "index"]:
            return
        if words[at] != "index":
            yield words[at].upper(), *self._read_name(_skip(self.code[at + 1 :], "if", "not", "exists"))[0]
        if words[at] in ("index", "trigger"):
            yield "TABLE", *self._read_name(self.code[words.index("on", at) + 1 :])[0]

    def _list_all_changes(self) -> Iterator[TableChange]:
        rest = _skip(self.code[1:], "table", "database", "schema", "if", "exists")  # all are reserved words
        match self.verb:
            case ("drop", "database" | "schema") if self.is_transactional:
                yield TableChange(kind=ChangeKind.DROP_DATABASE, database=rest[0].name)
            case ("drop", "table") if self.is_transactional:
                yield from (_describe(ChangeKind.DROP_TABLE, self._read_name(each)[0]) for each in _split(rest))
            case ("truncate", _):
                yield _describe(ChangeKind.TRUNCATE, self._read_name(rest)[0])
            case ("optimize", _):
                yield from (_describe(ChangeKind.REWRITE, self._read_name(each)[0]) for each in _split(self.code[2:]))
            case ("alter", "table"):
                yield from dict.fromkeys(self._list_alterations(*self._read_name(rest)))
            case ("drop", what) if what in _OTHER_DROPS and self.is_transactional:
                names = _split(_skip(self.code[2:], "if", "exists"))
                yield from (_describe(_OTHER_DROPS[what], self._read_name(each)[0]) for each in names)
            case ("rename", "table" | "tables"):
                yield from (_describe(ChangeKind.REPLACE_TABLE, name) for name in self._list_replaced())

    def list_renames(self) -> Iterator[tuple[TableName, TableName]]:
        """Yield the old and the new names of tables, in order."""
        if self.verb in (("rename", "table"), ("rename", "tables")):
            for old, rest in map(self._read_name, _split(self.code[2:])):
                yield old, self._read_name(rest[1:])[0]
        elif self.verb == ("alter", "table"):
            old, rest = self._read_name(self.code[2:])
            for clause in _split(rest):
                if clause[0].key == "rename" and clause[1].key not in ("column", "index", "key"):
                    yield old, self._read_name(_skip(clause[1:], "to", "as", "="))[0]

    def _list_replaced(self) -> list[TableName]:
        """Return the names that belonged to a table before the renames, and belong to another one afterwards."""
        origins = dict[TableName, TableName]()  # the earlier name of each table that was moved
        for old, new in self.list_renames():
            origins[new] = origins.pop(old, old)
        return [name for name, origin in origins.items() if origin != name and name in origins.values()]

    def _list_alterations(self, name: TableName, code: Sequence[Token]) -> Iterator[TableChange]:
        clauses = _split(code)
        for number, clause in enumerate(clauses):
            match [token.key for token in clause[:3]]:
                case ["truncate", "partition", "all"] | ["discard", "tablespace"] | ["discard", "partition", "all"]:
                    yield _describe(ChangeKind.TRUNCATE, name)
                case ["drop" | "truncate" | "discard" as verb, "partition", _]:
                    kind = ChangeKind.DROP_PARTITION if verb == "drop" else ChangeKind.TRUNCATE
                    yield _describe(kind, name, clause[2].name, *(each[0].name for each in clauses[number + 1 :]))
                    return
                case ["exchange", "partition", _]:
                    yield _describe(ChangeKind.DETACH_PARTITION, name, clause[2].name)
                    yield _describe(ChangeKind.REPLACE_TABLE, self._read_name(clause[5:])[0])
                case ["drop", what, *_] if what not in _NO_COLUMNS and not _replaces_generated_key(clause, clauses):
                    yield _describe(ChangeKind.DROP_COLUMN, name)
                case [verb, *_] if verb in _REWRITING:
                    yield _describe(ChangeKind.REWRITE, name)

    def _read_name(self, code: Sequence[Token]) -> tuple[TableName, Sequence[Token]]:
        if len(code) > 2 and code[1].key == ".":
            return (code[0].name, code[2].name), code[3:]
        return (self.database, code[0].name), code[1:]


def _list_columns(clause: Sequence[Token]) -> Iterator[AlteredColumn]:
    """Yield the columns that a clause of ALTER TABLE adds, changes or drops."""
    rest = _skip(clause[1:], "column")
    if not rest or rest[0].key in _NO_NAMES:
        return
    name = rest[0].name
    is_placed = any(token.key in ("first", "after") and not token.depth for token in rest[2:])
    match clause[0].key:
        case "add" if rest[0].key == "(":
            starts = (after for token, after in pairwise(rest) if (token.key, token.depth) in (("(", 0), (",", 1)))
            yield from (AlteredColumn(old="", new=each.name) for each in starts if each.key not in _NO_NAMES)
        case "add":
            yield AlteredColumn(old="", new=name, is_placed=is_placed)
        case "drop":
            yield AlteredColumn(old=name, new="")
        case "modify" | "alter":
            yield AlteredColumn(old=name, new=name, is_placed=is_placed)
        case "change":
            yield AlteredColumn(old=name, new=rest[1].name, is_placed=is_placed)
        case "rename" if clause[1].key == "column":
            yield AlteredColumn(old=name, new=rest[2].name)


def _replaces_generated_key(drop: Sequence[Token], clauses: Sequence[Sequence[Token]]) -> bool:
    """Return whether a clause drops the generated key's column because the statement adds a primary key."""
    words = ({token.key for token in clause} for clause in clauses)
    return drop[-1].name == GENERATED and any("primary" in each and "drop" not in each for each in words)


def _describe(kind: ChangeKind, name: TableName, *partitions: str) -> TableChange:
    return TableChange(kind=kind, database=name[0], table=name[1], partitions=partitions)


def _skip(code: Sequence[Token], *words: str) -> Sequence[Token]:
    while code and code[0].key in words:
        code = code[1:]
    return code


def _split(code: Sequence[Token]) -> list[list[Token]]:
    groups = groupby(code, lambda token: token.key == "," and not token.depth)
    return [list(tokens) for is_comma, tokens in groups if not is_comma]


def _decode(text: bytes, collation: int) -> str:
    """Decode a statement from the session's character set, or from UTF-8 if the server generated the text."""
    if not text.endswith(b"/* generated by server */"):
        with suppress(LookupError):  # Python lacks the character set
            return text.decode(charset_by_id(collation).encoding, errors="replace")
    return text.decode(errors="replace")
