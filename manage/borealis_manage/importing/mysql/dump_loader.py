"""Decides for each statement of a dump file whether to run, translate, defer or skip it.

Invariant: only empty databases are loaded, and each is recorded in the import's state before it is changed. After an
interruption, the recorded databases can therefore be emptied safely, and the load starts over.
"""

import re
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.errors import CommandError, InvalidArgument
from borealis_manage.importing.importer import FROM, TO, Phase
from borealis_manage.importing.mysql import accounts, definitions, dialect, storage
from borealis_manage.importing.mysql.definitions import ACTIVE, PASSIVE
from borealis_manage.importing.mysql.dump_marks import DumpMarks
from borealis_manage.importing.mysql.dump_session import DumpSession
from borealis_manage.importing.mysql.record import ImportRecord, MysqlPlan
from borealis_manage.importing.mysql.servers import ImportSession, StatementRefused, decode, quote_text, unquote_name
from borealis_manage.importing.mysql.sql_text import (
    FLAGS,
    NAME,
    decode_statement,
    encode_statement,
    hide_comments,
    rewrite,
)
from borealis_manage.importing.mysql.survey import SYSTEM_DATABASES
from borealis_manage.mysql_script import CLIENT_COMMAND, ScriptStatement
from borealis_manage.phrases import Argument

HEAD_BYTES: Final = 2000  # the prefix of a statement that is used to classify it
_VALUE_FOR_GENERATED: Final = 3105
# Statements that need administrator privileges, or may name omitted tables. Each would commit implicitly
_SKIPPED: Final = re.compile(
    r"(LOCK)\s+TABLES?\b|CHANGE\s|(?:START(?!\s+TRANSACTION)|STOP|RESET)\s|FLUSH\s"
    rf"|ALTER\s+TABLE\s*{NAME}(?:\.{NAME})?\s*(?:DIS|EN)ABLE\s+KEYS$",
    FLAGS,
)
_UNLOCKS: Final = re.compile(r"(UNLOCK)\s+TABLES?\b|BEGIN\b|START\s+TRANSACTION\b", FLAGS)
_NEEDS_NO_DATABASE: Final = re.compile(
    r"(?:BEGIN|START|COMMIT|ROLLBACK|SELECT|SHOW|DO|GRANT|REVOKE|(?:CREATE|ALTER|DROP|RENAME)\s+(?:USER|ROLE))\b", FLAGS
)
_IF_EXISTS: Final = r"\b\s*+(?:IF\s+(?:NOT\s+)?EXISTS\b\s*+)?+"
_QUALIFIED: Final = rf"(?:(?P<database>{NAME})\s*\.\s*)?(?P<name>{NAME})"
_DATABASE: Final = re.compile(
    rf"(?P<verb>USE|CREATE|DROP|ALTER)(?:(?<=USE)|\s+(?:DATABASE|SCHEMA)){_IF_EXISTS}"
    rf"(?!(?:DEFAULT|CHARACTER|CHARSET|COLLATE)\b)(?P<name>{NAME})",
    FLAGS,
)
_OBJECT: Final = re.compile(
    r"(?P<verb>CREATE|ALTER|DROP)\s+(?:(?:OR\s+REPLACE|ALGORITHM\s*=\s*\w+|SQL\s+SECURITY\s+\w+|TEMPORARY"
    rf"|DEFINER\s*=\s*{NAME}(?:\s*\(\)|@(?:{NAME}|[.%-])++)?|(?:\w+\s+)?INDEX\b\s*{NAME}(?=\s*ON\b))\s*)*"
    rf"(?P<kind>{'|'.join(PASSIVE + ACTIVE)}|ON){_IF_EXISTS}{_QUALIFIED}",
    FLAGS,
)
_INSERT: Final = re.compile(
    rf"(?:INSERT|REPLACE)\b\s*(?:(?:IGNORE|DELAYED|LOW_PRIORITY|HIGH_PRIORITY|INTO)\b\s*)*+{_QUALIFIED}"
    rf"\s*(?P<columns>\((?>(?:{NAME}|[\s,])*)\))?\s*(?P<values>VALUES?\b)?",
    FLAGS,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class WaitingEvent:
    """A deferred statement from a dump file that defines a MySQL scheduled event.

    It runs at the end of the load, because an active event could modify rows while other data is still being loaded.
    """

    text: bytes
    line: int
    title: str
    database: str  # of the event
    default_database: str
    settings: dict[str, str]


class DumpLoader:
    """Loads the statements of one dump file into the target server.

    It uses two connections to that server: `session` runs the statements, and `target` holds the lock that excludes
    other import commands.
    """

    def __init__(
        self, target: ImportSession, session: DumpSession, record: ImportRecord, plan: MysqlPlan, database: str
    ) -> None:
        self._target = target
        self._session = session
        self._record = record
        self._plan = plan
        self.resumed = False  # an earlier load has failed, and its accounts are still there
        self._database = database  # the file's default database
        self._entered = False  # whether the session has selected that database
        self._touched = set[str]()  # the databases that this load has claimed
        self._present = set[str]()  # those of them that exist
        self._events = list[WaitingEvent]()
        self._notes = set[str]()
        self._locked = self._has_objects = False
        self.marks = DumpMarks()
        self.line = 0  # the line number of the last statement
        self.title = ""  # the object that the last statement concerns

    def take_statement(self, statement: ScriptStatement) -> None:
        """Run one statement, translated for the cluster where necessary, or skip it."""
        self.line = statement.line
        self.title = ""
        data = statement.text
        code = hide_comments(self._decode(data[:HEAD_BYTES])).strip()
        self.marks.end.read_statement(code, statement.line)
        if found := _INSERT.match(code):
            if table := self._resolve_object("TABLE", found):
                self._insert(data, table)
        elif CLIENT_COMMAND.match(data):
            raise InvalidArgument(
                f"{code.split()[0]} is a command of the client mysql", remedy="put SQL statements in its place"
            )
        elif re.match(r"SET\b", code, FLAGS):
            if kept := dialect.translate_settings(self._decode(data), self._notes):
                self._run(kept, code)
        elif found := _SKIPPED.match(code):
            self._session.commit()
            self._locked |= bool(found[1])
        elif found := _DATABASE.match(code):
            self._take_database(found["verb"].upper(), self._read_name(found["name"]), self._decode(data), code)
        elif found := _OBJECT.match(code):
            self._take_object(found, self._decode(data), code)
        elif code:
            self._take_other(data, code)

    def explain(self, error: CommandError) -> CommandError:
        """Add the affected object and a remedy to an error from the last statement, and return it."""
        if self.title and error.reason == StatementRefused.REASON:
            return definitions.explain_refusal(self.title, error)
        return error if error.remedy else error.add_remedy("correct or remove it")

    def require_complete(self, line: int) -> None:
        """Raise CommandError if the file, which ends at `line`, is truncated or contains no objects."""
        self._notes.update(self.marks.end.finish(line))
        self._session.finish(line)
        if not self._has_objects:
            remedy = ("give ", FROM, " a dump of MySQL or MariaDB")
            raise InvalidArgument(
                "the file has no table and no other object", field=FROM, remedy=remedy, reason="NotSql"
            )

    def finish(self) -> MysqlPlan:
        """Analyze the loaded tables, create the scheduled events, and return the import plan with all warnings."""
        for table in definitions.list_objects(self._target, self._plan.databases, "TABLE"):
            self._target.run(f"analyze table {quote_name(*table)}")
        for event in self._events:
            self.line = event.line
            self.title = event.title
            self._session.use(event.default_database if event.default_database in self._present else event.database)
            self._session.restore(event.settings)
            self._session.run(event.text, "CREATE EVENT", event.line)
        return replace(self._plan, notes=sorted(self._notes))

    def _decode(self, data: bytes) -> str:
        return decode_statement(data, self._session.syntax)

    def _run(self, text: str, code: str) -> None:
        self._session.run(encode_statement(text, self._session.syntax), code, self.line)

    def _read_name(self, written: str) -> str:
        """Unquote an identifier, and decode it from the file's character set."""
        name = unquote_name(written)
        syntax = self._session.syntax
        data = encode_statement(name, syntax)
        if data.isascii() or syntax.charset.startswith(("utf8", "binary")):
            return decode(data)
        return self._target.column(f"select convert(x'{data.hex()}' using {syntax.charset})")[0]

    def _take_database(self, verb: str, name: str, text: str, code: str) -> None:
        if verb == "USE":
            self._database = name
            self._entered = False
            self._enter()
            return
        self._session.commit()
        if name in SYSTEM_DATABASES:
            return
        replaces = verb == "CREATE" and name not in self._touched  # the cluster may have made it, with its collation
        self._claim(name)
        if replaces:
            self._target.run(f"drop database if exists {quote_name(name)}")
        self._run(storage.translate_storage(text, self._notes, legacy=self.marks.is_legacy), code)
        self._has_objects = True
        if verb == "DROP":
            self._present.discard(name)
            self._entered &= name != self._database
            self._events = [each for each in self._events if each.database != name]
        else:
            self._present.add(name)

    def _claim(self, database: str) -> None:
        self._touched.add(database)
        if database not in self._plan.databases:
            definitions.require_empty(self._target, [database])
            self._plan = replace(self._plan, databases=[*self._plan.databases, database])
            self._record.write(Phase.SCHEMA, self._plan)

    def _provide(self, database: str) -> None:
        if not database:
            raise InvalidArgument(
                "the file names no database", field=TO, remedy=("add ", Argument("to", "mysql:///NAME"))
            )
        if database not in self._present and database not in SYSTEM_DATABASES:
            self._claim(database)
            self._target.run(f"create database if not exists {quote_name(database)}")
            self._present.add(database)

    def _enter(self) -> None:
        if not self._entered:
            self._provide(self._database)
            self._session.use(self._database)
            self._entered = True

    def _resolve_object(self, kind: str, found: re.Match[str]) -> tuple[str, str] | None:
        """Return the (database, name) of the object that a statement names, or None if the import omits the object.

        The database is created if necessary.
        """
        database = self._read_name(found["database"] or "") or self._database
        name = self._read_name(found["name"])
        self.title = f"{kind} {database}.{name}"
        if database in SYSTEM_DATABASES:
            self._notes.add(f"not imported: the database {database}{'; so no account is' * (database == 'mysql')}")
            return None
        # A dump first creates a placeholder table or view for each view
        titles = [f"{each} {database}.{name}" for each in (("TABLE", "VIEW") if kind in ("TABLE", "VIEW") else (kind,))]
        if left_out := [title for title in titles if title in self._plan.leave_out]:
            self._notes.add(f"not imported: {left_out[0]}")
            return None
        self._provide(database)
        if self._database in self._present:
            self._enter()
        self._has_objects = True
        return database, name

    def _take_object(self, found: re.Match[str], text: str, code: str) -> None:
        kind = found["kind"].upper()
        legacy = self.marks.is_legacy
        named = self._resolve_object("TABLE" if kind == "ON" else kind, found)
        if not named:
            self._session.commit()
        elif kind == "TABLE":
            text = storage.translate_storage(text, self._notes, legacy=legacy)
            if engine := storage.find_foreign_engine(text):  # a lax sql_mode would give an empty table of InnoDB
                raise InvalidArgument(f"InnoDB cannot replace the engine {engine}", reason=StatementRefused.REASON)
            self._run(text, code)
        else:
            text = re.sub(r";\s*\*/$", " */", text)  # MySQL may store a trigger with the delimiter that ended it
            definers = accounts.list_definers(self._target)  # the file may have created some
            text = dialect.translate_program(text, definers, self._notes, legacy=legacy)
            if kind == "EVENT":
                self._postpone(text, named[0])
            else:
                self._run(text, code)

    def _postpone(self, text: str, database: str) -> None:
        self._session.commit()
        event = WaitingEvent(
            text=encode_statement(text, self._session.syntax),
            line=self.line,
            title=self.title,
            database=database,
            default_database=self._database,
            settings=self._session.read_event_settings(),
        )
        self._events.append(event)

    def _take_other(self, data: bytes, code: str) -> None:
        if unlocks := _UNLOCKS.match(code):
            if unlocks[1] and self._locked:
                self._session.commit()
            self._locked = False
        elif self._database in self._present or (self._database and not _NEEDS_NO_DATABASE.match(code)):
            self._enter()
        if self.resumed and re.match(r"CREATE\s+(?:USER|ROLE)\b(?!\s+IF\b)", code, FLAGS):
            self._run(rewrite(self._decode(data), r"^\s*CREATE\s+\w+", lambda old: f"{old} IF NOT EXISTS"), code)
        else:
            self._session.run(data, code, self.line)

    def _insert(self, data: bytes, table: tuple[str, str]) -> None:
        try:
            warnings = self._session.insert(data, self.line)
        except StatementRefused as error:
            if error.number != _VALUE_FOR_GENERATED:
                raise
            warnings = self._session.insert(self._default_generated(data, table), self.line)
        for text in warnings:  # a dump turns the strict mode off
            reason = re.sub(r"^([^:]*): '.*'| at row \d+", r"\1", text)
            self._notes.add(f"WARNING: values of {self.title} may have changed: {reason}")

    def _default_generated(self, data: bytes, table: tuple[str, str]) -> bytes:
        """Rewrite an INSERT to use DEFAULT for generated columns. MariaDB dumps their values, which MySQL rejects."""
        text = hide_comments(self._decode(data)).lstrip()
        if not (found := _INSERT.match(text)) or not found["values"]:
            return data
        columns = self._target.ask(f"""
            select lower(column_name), generation_expression <> '', extra like '%INVISIBLE%'
            from information_schema.columns
            where (table_schema, table_name) = ({quote_text(*table)}) order by ordinal_position""")
        generated = {name for name, is_generated, _ in columns if is_generated == "1"}
        named = [self._read_name(each).lower() for each in re.findall(NAME, found["columns"] or "")]
        names = named or [name for name, _, is_invisible in columns if is_invisible == "0"]
        rows = dialect.default_values(text[found.end() :], {at for at, name in enumerate(names) if name in generated})
        return encode_statement(found[0] + rows, self._session.syntax)
