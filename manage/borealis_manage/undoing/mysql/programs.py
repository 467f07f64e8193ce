"""Recreates dropped views, routines, triggers and events.

An object that already has its old definition is left alone, so all steps can be repeated without a journal.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.contract.tracing import UNDO_STAGING

from borealis_manage.importing.mysql.definitions import Definition, create_object, list_objects, read_definitions
from borealis_manage.importing.mysql.servers import SETTINGS, ImportSession, StatementRefused, quote_text
from borealis_manage.importing.mysql.sql_text import hide_quoted, rewrite
from borealis_manage.restoring.mysql.catalog import list_relations
from borealis_manage.restoring.mysql.staging import run_briefly
from borealis_manage.restoring.retries import LOCKS, retry_while_blocked
from borealis_manage.undoing.mysql.past import TableName
from borealis_manage.undoing.values import ObjectAction, PlannedObject

BUSY: Final = (1205, 1213)  # a timeout, a deadlock
NAME_TAKEN: Final = "another object has its name"
_ORDER: Final = ("FUNCTION", "PROCEDURE", "VIEW", "TRIGGER", "EVENT")  # of creation
_REPLICATED: Final = r"(?<=PRESERVE )DISABLE ON (?:REPLICA|SLAVE)"
_SUCCESSORS: Final = """
    select b.trigger_name from information_schema.triggers a join information_schema.triggers b
        using (trigger_schema, event_object_table, event_manipulation, action_timing)
    where (trigger_schema, a.trigger_name) = ({}) and b.action_order > a.action_order order by b.action_order"""
_TABLE: Final = """
    select trigger_schema, event_object_table from information_schema.triggers
    where (trigger_schema, trigger_name) = ({})"""
_USED: Final = """
    select table_schema, table_name from information_schema.view_table_usage
    where (view_schema, view_name) = ({}) and table_schema <> 'information_schema'"""
_GRANTS: Final = "select user, host, proc_priv from mysql.procs_priv where (db, routine_name, routine_type) = ({})"


class ProgramName(NamedTuple):
    """Identifies a view, a routine, a trigger or an event."""

    kind: str  # as in `Definition`
    database: str
    name: str  # in lower case for a routine and an event

    @classmethod
    def spell(cls, kind: str, database: str, name: str) -> ProgramName:
        """Return the name in the form in which MySQL compares it."""
        return cls(kind, database, name if kind in ("VIEW", "TRIGGER") else name.lower())


@dataclass(slots=True, kw_only=True)
class DroppedProgram:
    """An object as it was before a chosen transaction dropped it."""

    name: ProgramName
    definition: Definition
    relations: Sequence[TableName]  # that it cannot be created without
    successors: Sequence[str]  # the triggers that fired after it
    grants: Sequence[tuple[str, ...]]  # on a routine: user, host and privileges
    holder: Definition | None = None  # which the chosen transactions have created under its name

    @classmethod
    def read(cls, past: ImportSession, name: ProgramName) -> DroppedProgram | None:
        """Return an object of the private server, or None if it does not exist."""
        if (definition := read_program(past, name)) is None:
            return None
        path = quote_text(name.database, definition.name)
        query = {"VIEW": _USED, "TRIGGER": _TABLE}.get(name.kind)
        return cls(
            name=name,
            definition=definition,
            relations=[(row[0], row[1]) for row in past.ask(query.format(path))] if query else (),
            successors=past.column(_SUCCESSORS.format(path)) if name.kind == "TRIGGER" else (),
            grants=past.ask(_GRANTS.format(f"{path}, '{name.kind}'")),
        )

    def describe(self, action: ObjectAction, conflict: str = "") -> PlannedObject:
        """Return an entry of the plan."""
        title = f"{self.name.kind.lower()} {self.name.database}.{self.definition.name}"
        return PlannedObject(name=title, action=action, conflict=conflict)


def read_program(session: ImportSession, name: ProgramName) -> Definition | None:
    """Return the definition of an object as the writer has or had it, or None if it does not exist."""
    kind, database, _ = name
    present = [each for _, each in list_objects(session, [database], kind)]
    others = {f"{kind} {database}.{each}" for each in present if ProgramName.spell(kind, database, each) != name}
    if len(others) == len(present):
        return None
    session.run(f"use {quote_name(database)}")  # the text of a view depends on the default database
    [found] = read_definitions(session, [database], [kind], others)
    if kind != "EVENT":
        return found
    # A replica disables all events, and has the writer's list of the enabled ones
    query = f"select 1 from mysql.borealis_events where (db, name) = ({quote_text(database, found.name)})"
    text = rewrite(found.text, _REPLICATED, lambda _: "ENABLE" if session.ask(query) else "DISABLE")
    return replace(found, text=text)


def create_briefly(session: ImportSession, definition: Definition, show: Callable[[str], None]) -> None:
    """Create an object, without letting other sessions queue behind the wait for its table."""

    def attempt() -> bool:
        session.run("set lock_wait_timeout = 1")
        try:
            create_object(session, definition)
        except StatementRefused as error:
            if error.number not in BUSY:
                raise
            return False
        finally:
            if not session.is_lost():
                session.run(f"{SETTINGS}; use {UNDO_STAGING}")
        return True

    retry_while_blocked(attempt, LOCKS, show)


class ProgramReverter:
    """The dropped objects of one undo, other than tables, in the live cluster."""

    def __init__(self, session: ImportSession, programs: Sequence[DroppedProgram], show: Callable[[str], None]) -> None:
        """`programs` are in the order of their drops."""
        self.notes = list[str]()
        self._session = session
        self._show = show
        self._programs = sorted(reversed(programs), key=lambda each: _ORDER.index(each.name.kind))
        self._conflicts = dict[ProgramName, str]()
        self._replaced = set[ProgramName]()

    def plan(self, returning: Sequence[TableName]) -> None:
        """Find the conflicts. `returning` are the tables that the undo recreates."""
        self._session.run(SETTINGS)
        databases = self._session.column("show databases")
        for each in self._programs:
            present = read_program(self._session, each.name)
            is_table = each.name.kind == "VIEW" and self._is_table(each.name[1:], returning)
            if each.name.database not in databases:
                self._conflicts[each.name] = "its database no longer exists"
            elif is_table or (present and not _are_equal(present, each.definition, each.holder)):
                self._conflicts[each.name] = NAME_TAKEN
            elif present and not _are_equal(present, each.definition):
                self._replaced.add(each.name)
        views = [each.name[1:] for each in self._programs if each.name.kind == "VIEW"]
        for each in self._programs:
            for path in each.relations:
                if path not in (*returning, *views) and path[1] not in list_relations(self._session, path[0]):
                    self._conflicts.setdefault(each.name, f"{'.'.join(path)} no longer exists")

    def list_objects(self) -> Iterator[PlannedObject]:
        """Yield the entries of the plan."""
        for each in self._programs:
            if each.name in self._replaced and each.name not in self._conflicts:
                yield each.describe(ObjectAction.DROP)
            yield each.describe(ObjectAction.RECREATE, self._conflicts.get(each.name, ""))

    def create_all(self) -> None:
        """Create the objects that are no conflicts. One that the server refuses becomes a conflict."""
        waiting = [each for each in self._programs if each.name not in self._conflicts]
        while waiting:  # a view may depend on another one
            refusals = {each.name: refusal for each in waiting if (refusal := self._create(each))}
            if len(refusals) == len(waiting):
                self._conflicts |= refusals
                return
            waiting = [each for each in waiting if each.name in refusals]

    def _is_table(self, path: TableName, returning: Sequence[TableName]) -> bool:
        return path in returning or list_relations(self._session, path[0]).get(path[1], False)

    def _create(self, program: DroppedProgram) -> str:
        """Create an object and read it back. Return why it cannot be created yet, or an empty string."""
        session = self._session
        definition = program.definition
        self._show(f"creating {definition.title}")
        name = f"{definition.kind} {quote_name(definition.database, definition.name)}"
        present = read_program(session, program.name)
        if present and not _are_equal(present, definition, program.holder):
            return NAME_TAKEN
        try:
            if present and not _are_equal(present, definition):
                run_briefly(session, f"use {UNDO_STAGING}; drop {name}", self._show)
                present = None
            if not present:
                create_briefly(session, self._place(program), self._show)
        except StatementRefused as error:
            return error.answer
        for user, host, privileges in program.grants:
            listed = privileges.replace("Grant", "Grant option")
            if refusal := session.attempt(f"grant {listed} on {name} to {quote_text(user)}@{quote_text(host)}"):
                self.notes.append(f"the privileges of {user}@{host} on {definition.title} do not return ({refusal})")
        present = read_program(session, program.name)
        if not present or not _are_equal(present, definition):
            self._conflicts[program.name] = "the definition that was read back differs from the old one"
        return ""

    def _place(self, program: DroppedProgram) -> Definition:
        """Return the definition, which puts a trigger before those that it preceded."""
        definition = program.definition
        present = {name for _, name in list_objects(self._session, [definition.database], "TRIGGER")}
        if not (successors := [each for each in program.successors if each in present]):
            return definition
        at = hide_quoted(definition.text).index(" FOR EACH ROW ") + len(" FOR EACH ROW ")
        text = f"{definition.text[:at]}PRECEDES {quote_name(successors[0])} {definition.text[at:]}"
        return replace(definition, text=text)


def _are_equal(present: Definition, *others: Definition | None) -> bool:
    """Return whether a definition equals any of the others."""
    return any(each and _reduce(each) == _reduce(present) for each in others)


def _reduce(definition: Definition) -> tuple[str, dict[str, str]]:
    """A view that lacks a table shows its own database before names, and another view does not."""
    text = definition.text.rstrip("; \n")  # a query with several statements leaves its separator in a body
    if definition.kind == "VIEW":
        text = text.replace(f"{quote_name(definition.database)}.", "")
    return text, definition.settings
