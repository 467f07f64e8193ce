"""Loads tables where applications cannot see them, and publishes them with one atomic RENAME TABLE.

Rows are loaded into a staging database, without triggers and foreign keys. MySQL cannot move a table with triggers to
another database. Each table is therefore first moved to its destination under a temporary name, and gets its triggers
and foreign keys there.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.importing.mysql.definitions import Definition, create_object, read_definitions
from borealis_manage.importing.mysql.servers import SETTINGS, ImportSession, MysqlServer, StatementRefused, quote_text
from borealis_manage.importing.mysql.sql_text import hide_comments, rewrite
from borealis_manage.importing.mysql.table_text import read_exact_definition
from borealis_manage.restoring.mysql import catalog
from borealis_manage.restoring.mysql.rows import copy_rows
from borealis_manage.restoring.names import TablePath, name_copy
from borealis_manage.restoring.retries import LOCKS, retry_while_blocked

_LOCK_ERRORS: Final = (1205, 1213)  # a timeout, a deadlock
_NO_DEFINER: Final = "1449"
_TRIGGERED: Final = r"(?<=(?:INSERT|UPDATE|DELETE) ON )\S+(?= FOR EACH ROW)"


def run_briefly(target: ImportSession, statement: str, show: Callable[[str], None]) -> None:
    """Run a statement that locks live tables. Use a lock timeout of one second and retry, so as not to block others."""

    def attempt() -> bool:
        try:
            target.run(f"set lock_wait_timeout = 1; {statement}; set lock_wait_timeout = 60")
        except StatementRefused as error:
            if error.number not in _LOCK_ERRORS:
                raise
            return False
        return True

    retry_while_blocked(attempt, LOCKS, show)


def rename_tables(
    target: ImportSession, moves: Sequence[tuple[TablePath, TablePath]], show: Callable[[str], None]
) -> None:
    """Rename any number of tables atomically."""
    if moves:
        listed = ", ".join(f"{quote_name(*old)} to {quote_name(*new)}" for old, new in moves)
        run_briefly(target, f"rename table {listed}", show)


def drop_staged(target: ImportSession, staging: str, show: Callable[[str], None]) -> None:
    """Drop a restore's staging database, and any tables that it has moved elsewhere under temporary names."""
    if not target.ask(f"select 1 from information_schema.schemata where schema_name = {quote_text(staging)}"):
        return
    pattern = quote_text(f"^{staging}_[0-9]+$")
    found = target.ask(
        f"select table_schema, table_name from information_schema.tables where table_name rlike {pattern}"
    )
    if found:
        run_briefly(target, f"drop table {', '.join(quote_name(*path) for path in found)}", show)
    target.run(f"drop database {quote_name(staging)}")


@dataclass(frozen=True, slots=True, kw_only=True)
class StagedTables:
    """The tables of one restore, which are loaded into a staging database and then renamed into place."""

    clone: MysqlServer
    past: ImportSession
    target: ImportSession
    show: Callable[[str], None]
    database: str  # in the clone
    staging: str
    destination: str
    names: Mapping[str, str]  # the final names. A renamed table is a copy, without triggers and constraints
    condition: str = ""  # selects the rows of each table
    notes: list[str] = field(default_factory=list)

    def load(self) -> dict[str, int]:
        """Create and fill the tables in the staging database. Return the number of rows of each."""
        self.target.run(f"create database {quote_name(self.staging)}; use {quote_name(self.staging)}")
        query = "select constraint_name from information_schema.check_constraints where constraint_schema = "
        checks = self.target.column(query + quote_text(self.destination))
        rows = dict[str, int]()
        for table, name in self.names.items():
            path = (self.database, table)
            text = read_exact_definition(self.past, path)
            text = catalog.remove_constraints(text, "FOREIGN KEY")
            text = text if name == table else catalog.remove_constraints(text, "CHECK")
            self.target.run(catalog.rename_checks(text, lambda old: _free_name(old, checks)))
            rows[table] = copy_rows(self.clone, self.past, self.target, path, self.show, self.condition)
            if rows[table]:
                self.target.run(f"analyze table {quote_name(table)}")
        return rows

    def publish(self, *also: tuple[TablePath, TablePath]) -> None:
        """Add triggers and foreign keys to the restored tables, and rename them to their final names atomically.

        `also` has further (old, new) table names to include in the same RENAME TABLE.
        """
        hidden = {table: (self.destination, f"{self.staging}_{place}") for place, table in enumerate(self.names)}
        whole: dict[TablePath, TablePath] = {
            (self.database, table): hidden[table] for table, name in self.names.items() if name == table
        }
        keys = [key for key in catalog.list_foreign_keys(self.past, self.database) if self._is_wanted(key, whole)]
        keys = [key for key in keys if self._check_key(key, whole)]
        present = catalog.list_foreign_keys(self.target, self.destination)
        self._rename([((self.staging, table), path) for table, path in hidden.items()])
        self._create_triggers(whole)
        taken = [key.name for key in present if key.child[0] == self.destination]
        for key in keys:
            if key.child in whole:
                moved = replace(key, child=whole[key.child], parent=whole.get(key.parent, key.parent))
                self._add_key(replace(moved, name=_free_name(key.name, taken)), key.title)
        self._rename([*((hidden[table], (self.destination, name)) for table, name in self.names.items()), *also])
        for key in keys:  # DROP TABLE keeps those of other tables, unless the user has dropped them first
            if key.child not in whole and key.title not in (each.title for each in present):
                self._add_key(key, key.title)

    def create_program(self, definition: Definition) -> str:
        """Create a trigger, routine, view or event with its definer. Return an error message, or "" on success."""
        self.show(f"creating {definition.title}")
        if live := self._find_live_database(definition):
            return f"not restored: {definition.title}, by which the copy could change the live database {live}"
        refusal = ""
        try:
            create_object(self.target, replace(definition, database=self.destination))
            for _, code, text in self.target.ask("show warnings"):
                if code == _NO_DEFINER:
                    self.notes.append(f"{definition.title} fails until you recreate its definer ({text})")
        except StatementRefused as error:
            refusal = f"not restored: {definition.title} ({error.answer})"
        self.target.run(SETTINGS)
        return refusal

    def _find_live_database(self, definition: Definition) -> str:
        """Return a database that a trigger or routine of a copy names, also in a string for PREPARE; "" if none."""
        if self.destination == self.database or definition.kind not in ("TRIGGER", "FUNCTION", "PROCEDURE"):
            return ""
        code = hide_comments(definition.text)
        for name in (self.database, *catalog.list_databases(self.target)):
            spellings = "|".join(map(re.escape, (name, quote_name(name), f'"{name}"')))
            if re.search(rf"(?<![\w$])(?:{spellings})\s*\.", code, re.IGNORECASE):
                return name
        return ""

    def _is_wanted(self, key: catalog.ForeignKey, whole: Mapping[TablePath, TablePath]) -> bool:
        if self.destination == self.database:
            return key.child in whole or key.parent in whole
        if key.child in whole and key.parent not in whole:
            self.notes.append(f"not restored: {key.title}, by which the copy would restrict a live table")
        return key.child in whole and key.parent in whole

    def _check_key(self, key: catalog.ForeignKey, whole: Mapping[TablePath, TablePath]) -> bool:
        """Check a foreign key between a restored table and a live table, and return whether it can be added.

        The keys of `whole` are the tables that are restored under their original names. Existing rows that violate the
        foreign key cause only a warning.
        """
        if key.child in whole and key.parent in whole:
            return True
        self.show(f"validating {key.title}")
        child, parent = ((self.staging, path[1]) if path in whole else path for path in (key.child, key.parent))
        try:
            orphans = int(*self.target.column(replace(key, child=child, parent=parent).render_orphans()))
        except StatementRefused as error:
            self.notes.append(f"not restored: {key.title} ({error.answer})")
            return False
        if orphans:
            self.notes.append(f"{key.title} does not hold for {orphans:,} of its rows, and checks only new rows")
        return True

    def _add_key(self, key: catalog.ForeignKey, title: str) -> None:
        try:
            run_briefly(self.target, key.render_addition(), self.show)
        except StatementRefused as error:
            self.notes.append(f"not restored: {title} ({error.answer})")

    def _create_triggers(self, whole: Mapping[TablePath, TablePath]) -> None:
        triggers = catalog.list_triggers(self.past, self.database)
        for each in read_definitions(self.past, [self.database], ["TRIGGER"], ()):
            path = whole.get((self.database, triggers[each.name][0]))
            if path and (refusal := self.create_program(move_trigger(each, path[1]))):
                self.notes.append(refusal)

    def _rename(self, moves: Sequence[tuple[TablePath, TablePath]]) -> None:
        rename_tables(self.target, moves, self.show)


def move_trigger(trigger: Definition, table: str) -> Definition:
    """Return a trigger's definition for another table of its database."""
    return replace(trigger, text=rewrite(trigger.text, _TRIGGERED, lambda _: quote_name(table)))


def _free_name(name: str, taken: Sequence[str]) -> str:
    return name_copy(name, taken.__contains__) if name in taken else name
