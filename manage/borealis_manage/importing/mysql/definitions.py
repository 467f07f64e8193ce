"""Reads the definitions of tables, views, routines, triggers and events, and creates them in the target."""

import hashlib
import re
from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.errors import CommandError, InvalidState, OperationFailed
from borealis_manage.importing.importer import FROM, name_some
from borealis_manage.importing.mysql import accounts, dialect, storage
from borealis_manage.importing.mysql.servers import (
    ROW_MODE,
    SETTINGS,
    ImportSession,
    StatementRefused,
    encode,
    quote_text,
)
from borealis_manage.importing.mysql.sql_text import rewrite
from borealis_manage.phrases import Argument, list_parts

PASSIVE: Final = ("TABLE", "FUNCTION", "PROCEDURE", "VIEW")  # in an order in which they can be created
ACTIVE: Final = ("TRIGGER", "EVENT")  # these change rows by themselves, so they wait for the cut-over
_TABLES: Final = "table_schema, table_name from information_schema.tables where table_schema in ({}) and table_type"
_ROUTINES: Final = "routine_schema, routine_name from information_schema.routines where routine_schema in ({})"
_LISTS: Final = {
    "TABLE": f"{_TABLES} <> 'VIEW' order by 1, 2",
    "VIEW": f"{_TABLES} = 'VIEW' order by 1, 2",
    "FUNCTION": f"{_ROUTINES} and routine_type = 'FUNCTION'",
    "PROCEDURE": f"{_ROUTINES} and routine_type = 'PROCEDURE'",
    "TRIGGER": "trigger_schema, trigger_name from information_schema.triggers where trigger_schema in ({}) "
    "order by action_order",
    "EVENT": "event_schema, event_name from information_schema.events where event_schema in ({})",
}
_STORED: Final = ("sql_mode", "text", "", "collation_connection")
_SHOWN: Final = {  # the columns of SHOW CREATE after the name
    "TABLE": ("text",),
    "VIEW": ("text", "", "collation_connection"),
    "EVENT": ("sql_mode", "time_zone", *_STORED[1:]),
    **dict.fromkeys(("FUNCTION", "PROCEDURE", "TRIGGER"), _STORED),
}
_COUNTER: Final = re.compile(r"(\n\) ENGINE=\w+) AUTO_INCREMENT=(\d+)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Definition:
    """The CREATE statement of one object, and the session variables that MySQL stores with the object."""

    kind: str
    database: str
    name: str
    text: str
    settings: dict[str, str] = field(default_factory=dict)

    @property
    def title(self) -> str:
        """The object's name in messages and for --leave-out."""
        return f"{self.kind} {self.database}.{self.name}"

    @property
    def counter(self) -> int:
        """A table's next AUTO_INCREMENT value, or 0 if it has no such column or has not assigned a value yet."""
        found = _COUNTER.search(self.text)
        return int(found[2]) if found else 0

    @property
    def digest(self) -> str:
        """A hash of the definition that ignores the AUTO_INCREMENT counter."""
        # MySQL 8 spells a column's character set out or not, depending on how the table was last opened or rebuilt
        text = re.sub(r" CHARACTER SET \w+(?= COLLATE)", "", _COUNTER.sub(r"\1", self.text))
        return hashlib.sha256(encode(text)).hexdigest()[:16]


def list_objects(session: ImportSession, databases: Sequence[str], kind: str) -> list[tuple[str, str]]:
    """Return database and name of each object of a kind."""
    rows = session.ask("select " + _LISTS[kind].format(quote_text(*databases))) if databases else []
    return [(database, name) for database, name in rows if database in databases]  # old servers ignore the case


def read_definitions(
    source: ImportSession, databases: Sequence[str], kinds: Iterable[str], leave_out: Container[str]
) -> Iterator[Definition]:
    """Yield the definitions of all objects of the given kinds, except those named in `leave_out`."""
    for kind in kinds:
        for database, name in list_objects(source, databases, kind):
            if (title := f"{kind} {database}.{name}") in leave_out:
                continue
            try:
                (row,) = source.ask(f"show create {kind} {quote_name(database, name)}")
            except StatementRefused as error:
                raise explain_refusal(title, error) from error
            shown = {key: value for key, value in zip(_SHOWN[kind], row[1:], strict=False) if key}
            if not (text := shown.pop("text")):
                raise InvalidState(
                    ("the user in ", FROM, f" cannot read {title}"),
                    field=FROM,
                    remedy="grant it SELECT on *.*",
                    reason="SourceUnfit",
                )
            yield Definition(kind=kind, database=database, name=name, text=text, settings=shown)


def create_all(target: ImportSession, definitions: Iterable[Definition], *, legacy: bool) -> list[str]:
    """Create schema objects on the target, and return notes on how their definitions had to be adapted.

    Failed objects are retried after the others, so a view may be listed before a view that it depends on. `legacy`
    means that the source is MariaDB, or older than MySQL 8.
    """
    notes = set[str]()
    definers = accounts.list_definers(target)
    waiting = [_translate(each, definers, notes, legacy=legacy) for each in definitions]
    while waiting:
        refused = []
        for each in waiting:
            try:
                create_object(target, each)
            except StatementRefused as error:
                refused.append((each, error))
        if len(refused) == len(waiting):
            raise _explain_refusals(refused)
        waiting = [each for each, _ in refused]
    target.run(SETTINGS)
    return sorted(notes)


def explain_refusal(title: str, error: CommandError) -> CommandError:
    """Return the error "cannot import <title>" for a schema object, with the server's `error` and a remedy."""
    remedy = error.remedy or ("change it in the source, or add ", Argument("leave-out", f"'{title}'"))
    return OperationFailed(
        f"cannot import {title}: {error.problem}", field=error.field, remedy=remedy, reason=error.reason
    )


def _explain_refusals(refused: Sequence[tuple[Definition, StatementRefused]]) -> CommandError:
    first, *others = (explain_refusal(each.title, error) for each, error in refused[:5])
    for other in others:
        first.add_detail((*list_parts(other.problem), ": ", *list_parts(other.remedy)))
    return first


def _translate(old: Definition, definers: Container[tuple[str, str]], notes: set[str], *, legacy: bool) -> Definition:
    if old.kind == "TABLE":
        return replace(old, text=storage.translate_storage(old.text, notes, legacy=legacy))
    settings = old.settings | {
        "sql_mode": dialect.translate_mode(old.settings.get("sql_mode", ROW_MODE)),
        "collation_connection": dialect.translate_collations(old.settings["collation_connection"], notes),
    }
    text = dialect.translate_program(old.text, definers, notes, legacy=legacy)
    return replace(old, text=text, settings=settings)


def create_object(target: ImportSession, definition: Definition) -> None:
    """Create one object. This changes the session's default database and variables."""
    settings = {"sql_mode": ROW_MODE} | definition.settings
    assigned = ", ".join(f"{name} = {quote_text(value)}" for name, value in settings.items())
    target.run(f"use {quote_name(definition.database)}; set {assigned}")
    target.run(definition.text)


def disable(definition: Definition) -> Definition:
    """Return an event's definition with the event disabled. Return other definitions unchanged."""
    if definition.kind != "EVENT":
        return definition
    return replace(definition, text=rewrite(definition.text, "PRESERVE ENABLE", lambda _: "PRESERVE DISABLE"))


def drop_all(target: ImportSession, databases: Sequence[str], kinds: Iterable[str]) -> None:
    """Drop all objects of the given kinds from these databases."""
    for kind in kinds:
        for database, name in list_objects(target, databases, kind):
            target.run(f"drop {kind} if exists {quote_name(database, name)}")


def require_empty(target: ImportSession, databases: Sequence[str]) -> None:
    """Raise CommandError if one of the target's databases has an object."""
    if found := [".".join(each) for kind in _LISTS for each in list_objects(target, databases, kind)]:
        raise InvalidState(
            f"the target is not empty ({name_some(found)})", remedy="import into a new cluster", reason="NotEmpty"
        )
