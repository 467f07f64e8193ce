"""Finds the indexes, foreign keys and checks that chosen statements have dropped from tables. Here, all are *keys*.

A key that has gone with one of its columns belongs to that column's loss instead (see `column_plan`).
"""

from collections.abc import Collection, Container, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from borealis_engine.contract.tracing import LoggedTransaction
from borealis_engine.contract.transactions import ChangeKind

from borealis_manage.importing.mysql.servers import ImportSession, unquote_name
from borealis_manage.restoring.mysql.catalog import ForeignKey, list_foreign_keys
from borealis_manage.undoing.mysql.losses import TableState
from borealis_manage.undoing.mysql.past import TableName
from borealis_manage.undoing.mysql.staging import read_unique_keys
from borealis_manage.undoing.mysql.table_lines import (
    TableLines,
    fold_name,
    is_foreign_key,
    list_columns,
    list_names,
    normalize_line,
)

_REMOVING: Final = (ChangeKind.DROP_TABLE, ChangeKind.REPLACE_TABLE, ChangeKind.DROP_DATABASE)


@dataclass(slots=True, kw_only=True)
class DroppedKey:
    """A key as it was before a chosen statement dropped it."""

    path: TableName
    title: str  # as in `TableLines.constraints`
    line: str
    number: int  # of that transaction
    columns: Collection[str]  # quoted
    reference: ForeignKey | None
    unique_parts: Collection[str]  # the expressions of a unique index
    conflict: str = ""

    @property
    def name(self) -> str:
        """The key's entry in a plan."""
        return f"{self.title.partition(' `')[0]} {'.'.join(self.path)}.{unquote_name(list_names(self.title)[0])}"

    @property
    def uses(self) -> dict[TableName, set[str]]:
        """The tables that the key needs, each with the folded names of the columns."""
        uses = {self.path: set(map(fold_name, self.columns))}
        if key := self.reference:
            uses.setdefault((key.parent[0], key.parent[1]), set()).update(fold_name(name) for _, name in key.columns)
        return uses

    def follow_statement(
        self, transaction: LoggedTransaction, *, is_chosen: bool, ignored: Container[TableName]
    ) -> None:
        """Become a conflict if a later statement gives another meaning to a name that the key uses.

        What a chosen statement drops returns. The `ignored` tables have been dropped, so their names mean other ones.
        """
        removed = {(each.database, each.table) for each in transaction.changes if each.kind in _REMOVING}
        for path, names in self.uses.items():
            altered = transaction.columns if ("TABLE", *path) in transaction.subjects else ()
            moved = [each for each in altered if each.old.lower() in names - {each.new.lower()}]
            is_renamed = path in transaction.renamed or any(each.new for each in moved)
            is_dropped = not is_chosen and (bool(moved) or not removed.isdisjoint((path, (path[0], ""))))
            if path not in ignored and (is_renamed or is_dropped):
                self.conflict = self.conflict or f"transaction {transaction.id} has since changed {'.'.join(path)}"


class TableKeys(NamedTuple):
    """A table's keys just before a statement."""

    state: TableState
    references: dict[str, ForeignKey]  # by name
    unique_keys: dict[str, list[str]]

    @classmethod
    def read(cls, past: ImportSession, path: TableName) -> TableKeys:
        """Return those of a table of the private server."""
        state = TableState.read(past, path)
        keys = list_foreign_keys(past, path[0]) if any(map(is_foreign_key, state.lines.constraints)) else []
        return cls(state, {each.name: each for each in keys if each.child == path}, read_unique_keys(past, path))

    def list_dropped(self, after: TableLines, number: int) -> Iterator[DroppedKey]:
        """Yield the keys that the statement has dropped, other than the primary key. A renamed one is not dropped."""
        before = self.state.lines
        added = {_strip_name(line) for title, line in after.constraints.items() if title not in before.constraints}
        for title, line in before.constraints.items():
            if title in after.constraints or title == "index `PRIMARY`" or _strip_name(line) in added:
                continue
            columns = [each for each in list_columns(line) if each in before.columns]
            name = unquote_name(list_names(title)[0])
            if after.columns.keys() >= set(columns):
                yield DroppedKey(
                    path=self.state.table.path,
                    title=title,
                    line=line,
                    number=number,
                    columns=columns,
                    reference=self.references[name] if is_foreign_key(title) else None,
                    unique_parts=self.unique_keys[name] if line.startswith("UNIQUE ") else (),
                )

    def has_other_changes(self, after: TableLines, dropped: Collection[str]) -> bool:
        """Return whether the statement has done more than to drop the keys with some titles."""

        def list_others(lines: TableLines) -> list[str]:
            constraints = sorted(line for title, line in lines.constraints.items() if title not in dropped)
            return [normalize_line(each) for each in (*lines.columns.values(), *constraints, lines.options)]

        return list_others(self.state.lines) != list_others(after)


def _strip_name(line: str) -> str:
    return line.replace(list_names(line)[0], "", 1)
