"""Loads a file that mysqldump, mariadb-dump or a tool like them has written, as the master user.

Invariant: the record names a database before the load changes it, and only if it was empty. So a load that was
interrupted empties those databases, and begins again.
"""

import gzip
import hashlib
import io
import re
import secrets
import time
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from borealis_engine.contract.engines import MYSQL

from borealis_manage import sql_files
from borealis_manage.errors import CommandError, InvalidArgument
from borealis_manage.importing.importer import FROM, SCHEMA, TO, Phase
from borealis_manage.importing.mysql import accounts, definitions, dialect
from borealis_manage.importing.mysql.definitions import ACTIVE, PASSIVE, Definition
from borealis_manage.importing.mysql.dialect import NAME
from borealis_manage.importing.mysql.record import ImportRecord, MysqlPlan
from borealis_manage.importing.mysql.servers import (
    SETTINGS,
    ImportSession,
    StatementRefused,
    decode,
    quote_name,
    quote_text,
    unquote_name,
)
from borealis_manage.importing.mysql.statements import StatementSplitter
from borealis_manage.importing.mysql.survey import SYSTEM_DATABASES
from borealis_manage.phrases import Argument
from borealis_manage.progress import Progress

COMMIT_BYTES: Final = 4 << 20
HEAD_BYTES: Final = 2000  # of a statement: they say what it does
SHOW_S: Final = 5.0
_FLAGS: Final = re.IGNORECASE | re.DOTALL
_MARKS: Final = re.compile(r"/\*!\d*|\*/")
# What only an administrator of the server may do, and what would make one transaction of a whole table
_SKIPPED: Final = re.compile(
    r"SET\s+(@@GLOBAL\.|GLOBAL\s|(@@)?(SESSION[. ])?(SQL_LOG_BIN|AUTOCOMMIT)\b|@OLD_AUTOCOMMIT)|(UN)?LOCK\s+TABLES"
    r"|CHANGE\s|(START|STOP|RESET)\s|BEGIN$|COMMIT$|FLUSH\s|ALTER\s+TABLE\s+\S+\s+(DIS|EN)ABLE\s+KEYS",
    _FLAGS,
)
_DATABASE: Final = re.compile(
    rf"(USE|(CREATE|DROP|ALTER)\s+(?:DATABASE|SCHEMA))\s+(?:IF\s+(?:NOT\s+)?EXISTS\s+)?({NAME})", _FLAGS
)
_OBJECT: Final = re.compile(
    rf"(CREATE|ALTER|DROP)\s+(?:OR\s+REPLACE\s+|ALGORITHM\s*=\s*\w+\s+|DEFINER\s*=\s*{NAME}(?:@\S+)?\s+|SQL\s+SECURITY\s+\w+\s+)*"
    rf"({'|'.join(PASSIVE + ACTIVE)})\s+(?:IF\s+(?:NOT\s+)?EXISTS\s+)?(?:({NAME})\.)?({NAME})",
    _FLAGS,
)
_INSERT: Final = re.compile(
    rf"(?:INSERT|REPLACE)\s+(?:IGNORE\s+|DELAYED\s+)*INTO\s+(?:({NAME})\.)?({NAME})\s*(\((?>(?:{NAME}|[\s,])*)\))?\s*(?:VALUES)?",
    _FLAGS,
)
_EVENT_SETTINGS: Final = ("sql_mode", "time_zone", "collation_connection", "character_set_client")


@dataclass(frozen=True, slots=True, kw_only=True)
class DumpFile:
    """A file of SQL statements, compressed by gzip or not."""

    path: Path

    @property
    def scope(self) -> str:
        """The key of the import's record."""
        return f"/{self.path.name}"

    @contextmanager
    def open(self) -> Iterator[tuple[io.BufferedIOBase, Callable[[], float]]]:
        """Yield the unpacked bytes, and a function that says which part of the file is read."""
        try:
            with self.path.open("rb") as raw:
                unpacked = gzip.GzipFile(fileobj=raw) if raw.peek(2).startswith(sql_files.GZIP) else raw
                if what := sql_files.explain_form(unpacked.peek(sql_files.HEAD_BYTES), MYSQL):
                    raise InvalidArgument(f"{self.path} {what}", field=FROM, reason="NotSql")
                size = max(1, self.path.stat().st_size)
                yield unpacked, lambda: raw.tell() / size
        except (OSError, EOFError, zlib.error) as error:
            raise InvalidArgument(
                f"cannot read {self.path} ({error})",
                field=FROM,
                remedy=("give ", FROM, " a whole dump, or a URI"),
                reason="Unreadable",
            ) from error

    def identify(self) -> str:
        """Return a name of the file that does not depend on its folder."""
        with self.open() as (data, _):
            return f"a file of {self.path.stat().st_size} bytes ({hashlib.sha256(data.read(1 << 16)).hexdigest()[:8]})"

    def estimate_size(self) -> int:
        """Return about how many bytes the databases will have, with their indexes."""
        with self.open() as (data, _):
            return self.path.stat().st_size * (10 if isinstance(data, gzip.GzipFile) else 2)


def load(file: DumpFile, target: ImportSession, database: str, leave_out: list[str], show: Progress) -> None:
    """Load a file from its beginning, and record phase DONE. `database` takes what precedes the first USE."""
    record = ImportRecord(target, file.scope)
    owned = found[1].databases if (found := record.read()) else []
    definitions.drop_all(target, owned, ACTIVE + PASSIVE)
    name = f"{SCHEMA}_{secrets.token_hex(4)}"
    plan = MysqlPlan(name=name, source=file.identify(), databases=owned, leave_out=leave_out)
    record.create(plan)
    show(f"loading {file.path.name}")
    with file.open() as (data, part):
        statements, shown = StatementSplitter(data.read), time.monotonic()
        loader = DumpLoader(target, record, plan, database)
        for statement in statements:
            try:
                loader.take_statement(statement, legacy=statements.is_legacy)
            except StatementRefused as error:
                raise loader.explain(error).add_context(f"line {statements.line} of {file.path.name}") from error
            if time.monotonic() - shown > SHOW_S:
                show(f"loading {file.path.name}: {part():.0%}, at {loader.title or 'the settings'}")
                shown = time.monotonic()
    record.write(Phase.DONE, loader.finish())


class DumpLoader:
    """Runs the statements of one dump, except for those that concern the server and not its databases."""

    def __init__(self, target: ImportSession, record: ImportRecord, plan: MysqlPlan, database: str) -> None:
        self._target, self._record, self._plan = target, record, plan
        self._database, self._entered = database, ""  # the dump's default database, and the session's
        self._definers, self._notes = accounts.list_definers(target), set[str]()
        self._events = list[Definition]()  # they would run while the rest is loaded
        self._generated = dict[tuple[str, str], dict[str, bool]]()  # by table: whether each column is generated
        self._touched = set[str]()  # the databases that this load has changed
        self._open_bytes = 0
        self.title = ""  # of the object that the last statement concerns
        target.run("set autocommit = 0")

    def take_statement(self, statement: bytes, *, legacy: bool) -> None:
        """Run one statement as a cluster needs it, or pass over it."""
        head = _MARKS.sub(" ", decode(statement[:HEAD_BYTES])).strip()
        self.title = ""
        if not head or _SKIPPED.match(head):
            return
        if found := _DATABASE.match(head):
            self._take_database(found, decode(statement), legacy=legacy)
        elif head[:3].upper() == "SET":
            self._target.run(self._translate_settings(decode(statement)))
        elif self._database in SYSTEM_DATABASES:
            self._notes.add(f"not imported: the database {self._database}; so no account is")
        elif found := _INSERT.match(head):
            if table := self._approach("TABLE", found[1], found[2]):
                self._insert(self._default_generated(statement, table) if legacy else statement)
        elif found := _OBJECT.match(head):
            if named := self._approach(found[2].upper(), found[3], found[4]):
                self._define(found[1].upper(), found[2].upper(), named, decode(statement), legacy=legacy)
        else:
            self._enter()
            self._target.run(statement)

    def explain(self, error: StatementRefused) -> CommandError:
        """Return the error for a refusal of the last statement."""
        return (
            definitions.explain_refusal(self.title, error) if self.title else error.add_remedy("correct or remove it")
        )

    def finish(self) -> MysqlPlan:
        """Commit, create the events, and return the plan with its notes."""
        if not self._touched:
            raise InvalidArgument(
                "the file has no table and no other object",
                field=FROM,
                remedy=("give ", FROM, " a dump of MySQL or MariaDB"),
                reason="NotSql",
            )
        self._target.run(f"commit; set autocommit = 1; {SETTINGS}")
        for table in definitions.list_objects(self._target, self._plan.databases, "TABLE"):
            self._target.run(f"analyze table {quote_name(*table)}")
        self._notes.update(definitions.create_all(self._target, self._events, legacy=False))
        return replace(self._plan, notes=sorted(self._notes))

    def _take_database(self, found: re.Match[str], statement: str, *, legacy: bool) -> None:
        verb, name = (found[2] or found[1]).upper(), unquote_name(found[3])
        if verb == "USE":
            self._database = name
        elif name not in SYSTEM_DATABASES:
            if verb == "CREATE" and name not in self._touched:  # the cluster may have made it, with another collation
                self._claim(name)
                self._target.run(f"drop database if exists {quote_name(name)}")
            self._claim(name)
            self._target.run(dialect.translate_storage(statement, self._notes, legacy=legacy))
            self._entered = "" if verb != "ALTER" and name == self._entered else self._entered

    def _claim(self, database: str) -> None:
        self._touched.add(database)
        if database not in self._plan.databases:
            definitions.require_empty(self._target, [database])
            self._plan = replace(self._plan, databases=[*self._plan.databases, database])
            self._record.write(Phase.SCHEMA, self._plan)
            self._target.run("commit")

    def _enter(self, database: str = "") -> None:
        if not (database := database or self._database):
            raise InvalidArgument(
                "the file names no database", field=TO, remedy=("add ", Argument("to", "mysql:///NAME"))
            )
        if database != self._entered:
            self._claim(database)
            self._target.run(f"create database if not exists {quote_name(database)}; use {quote_name(database)}")
            self._entered = database

    def _approach(self, kind: str, qualifier: str | None, name: str) -> tuple[str, str] | None:
        """Enter an object's database, and return that and its name; None if it is left out."""
        database, name = unquote_name(qualifier or "") or self._database, unquote_name(name)
        self.title = f"{kind} {database}.{name}"
        # A dump makes a table or a view in the place of each view first
        titles = [f"{each} {database}.{name}" for each in (("TABLE", "VIEW") if kind in ("TABLE", "VIEW") else (kind,))]
        if left_out := [title for title in titles if title in self._plan.leave_out or database in SYSTEM_DATABASES]:
            self._notes.add(f"not imported: {left_out[0]}")
            return None
        self._enter(database)
        return database, name

    def _translate_settings(self, statement: str) -> str:
        statement = re.sub(
            r"(sql_mode\s*=\s*')([\w,]*)", lambda at: at[1] + dialect.translate_mode(at[2]), statement, flags=_FLAGS
        )
        # Without the check, values that only the new collation makes equal would enter a unique key
        statement = dialect.rewrite(statement, r"\bUNIQUE_CHECKS\s*=\s*0", lambda _: "UNIQUE_CHECKS=1")
        return dialect.translate_collations(statement, self._notes)

    def _define(self, verb: str, kind: str, named: tuple[str, str], statement: str, *, legacy: bool) -> None:
        self._generated.pop(named, None)
        statement = re.sub(r";\s*\*/$", " */", statement)  # MySQL may store a trigger with the delimiter that ended it
        if kind == "EVENT" and verb == "CREATE":
            (row,) = self._target.ask(f"select {', '.join(f'@@{name}' for name in _EVENT_SETTINGS)}")
            settings = dict(zip(_EVENT_SETTINGS, row, strict=True))
            self._events.append(
                Definition(kind=kind, database=named[0], name=named[1], text=statement, settings=settings)
            )
        elif (
            kind == "TABLE"
        ):  # a dump's sql_mode would let MySQL make an empty table of one that MERGE or the like serves
            self._target.run(
                "set @borealis_mode = @@sql_mode, sql_mode = concat(@@sql_mode, ',NO_ENGINE_SUBSTITUTION')"
            )
            self._target.run(dialect.translate_storage(statement, self._notes, legacy=legacy))
            self._target.run("set sql_mode = @borealis_mode")
        else:
            statement = dialect.translate_collations(statement, self._notes)
            self._target.run(dialect.translate_definer(statement, self._definers, self._notes))

    def _default_generated(self, statement: bytes, table: tuple[str, str]) -> bytes | str:
        if table not in self._generated:
            rows = self._target.ask(f"""
                select column_name, generation_expression <> '' from information_schema.columns
                where (table_schema, table_name) = ({quote_text(*table)}) order by ordinal_position""")
            self._generated[table] = {name: flag == "1" for name, flag in rows}
        columns = self._generated[table]
        if not any(columns.values()) or not (found := _INSERT.match(text := decode(statement))):
            return statement
        names = map(unquote_name, re.findall(NAME, found[3])) if found[3] else iter(columns)
        places = {place for place, name in enumerate(names) if columns.get(name)}
        return found[0] + dialect.default_values(text[found.end() :], places) if places else statement

    def _insert(self, statement: bytes | str) -> None:
        self._target.run(statement)
        if self._target.warnings:  # a dump turns the strict mode off
            for _, code, text in self._target.ask("show warnings"):
                if code != "1300":  # about binary values in the statement's text
                    reason = re.sub(r"^([^:]*): '.*'| at row \d+", r"\1", text)
                    self._notes.add(f"WARNING: values of {self.title} may have changed: {reason}")
        self._open_bytes += len(statement)
        if self._open_bytes > COMMIT_BYTES:
            self._target.run("commit")
            self._open_bytes = 0
