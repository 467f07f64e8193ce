"""Writes the old rows back, within the caller's transaction, and reads them again.

`session_replication_role` is `replica`, so no trigger fires, and no foreign key cascades or is checked.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from borealis_manage.errors import NotExact
from borealis_manage.undoing.change_file import REPAIR_SHIFT
from borealis_manage.undoing.conflicts import CHANGE, ConflictSearch, TemporaryTable
from borealis_manage.undoing.postgres.catalog import LiveSequence
from borealis_manage.undoing.postgres.staging import PostgresStaging, PostgresWorkspace
from borealis_manage.undoing.values import Repair


@dataclass(frozen=True, slots=True, kw_only=True)
class PostgresWrites:
    """The statements for one table. A row is updated if possible, and otherwise deleted and inserted."""

    space: PostgresWorkspace
    staged: PostgresStaging
    search: ConflictSearch
    located: TemporaryTable
    updated: TemporaryTable  # with CHANGE and `place`

    @classmethod
    def plan(
        cls, space: PostgresWorkspace, staged: PostgresStaging, search: ConflictSearch, located: TemporaryTable
    ) -> PostgresWrites:
        """Decide which rows can be updated: those that keep their partition and their identity, and block no key."""
        table = staged.table
        same = "".join(f" and o.{name} = n.{name}" for name in table.always_generated if name in table.names)
        updated = space.create_table(f"""
            select c.{CHANGE}, c.place from {located.name} c
                join {staged.rows.old} o using ({CHANGE}) join {staged.rows.new} n using ({CHANGE})
            where {search.is_sound("c")}{same}
                and not exists (select from {search.displaced.name} d where d.{CHANGE} = c.{CHANGE})""")
        return cls(space=space, staged=staged, search=search, located=located, updated=updated)

    @property
    def reinserts(self) -> bool:
        """Whether a row is deleted and inserted. A session that waits to update that row would then skip it."""
        is_update = f"(c.{CHANGE} >> {REPAIR_SHIFT}) & 3 = {Repair.UPDATE}"
        return bool(
            self.space.ask(f"select 1 from {self.located.name} c where {is_update} and {self._is_rest('c')} limit 1")
        )

    def delete_rows(self) -> None:
        """Delete the present rows that are not updated."""
        rows = f"{self.located.name} c where {self._is_rest('c')}"
        [(wanted,)] = self.space.ask(f"select count(*) from {rows}")
        if wanted and wanted != self.space.run(f"delete from {self._source} t using {rows} and t.ctid = c.place"):
            raise self._explain_difference()

    def write_rows(self) -> None:
        """Update and insert the old rows. Raise NotExact unless the table then has exactly those."""
        space = self.space
        table = self.staged.table
        old = self.staged.rows.old
        written = space.create_table("select null::tid as place where false").name

        def record(statement: str) -> int:
            return space.run(f"with done as ({statement} returning t.ctid) insert into {written} table done")

        count = 0
        assigned = ", ".join(f"{name} = o.{name}" for name in table.names if name not in table.always_generated)
        if self.updated.rows and assigned:
            rows = f"{self.updated.name} c join {old} o using ({CHANGE})"
            count += record(f"update {self._source} t set {assigned} from {rows} where t.ctid = c.place")
        elif self.updated.rows:  # only dropped columns differ
            count += space.run(f"insert into {written} select place from {self.updated.name}")
        [(wanted,)] = space.ask(f"select count(*) from {old} o where {self.search.is_sound('o')}")
        if wanted > count:
            columns = ", ".join(table.names)
            into = f"{table.relation.name} as t {f'({columns})' if columns else ''} overriding system value"
            count += record(f"insert into {into} select {columns} from {old} o where {self._is_rest('o')}")
        space.analyze_table(written)
        differing = f"""
            select {self.staged.render_row("o")} from {old} o where {self.search.is_sound("o")} except all
            select {self.staged.render_row("t")} from {written} w join {self._source} t on t.ctid = w.place"""
        if count != wanted or space.ask(f"select 1 from ({differing}) rows limit 1"):
            raise self._explain_difference()

    @property
    def _source(self) -> str:
        return self.staged.table.relation.source

    def _is_rest(self, alias: str) -> str:
        is_updated = f"exists (select from {self.updated.name} u where u.{CHANGE} = {alias}.{CHANGE})"
        return f"{self.search.is_sound(alias)} and not {is_updated}"

    def _explain_difference(self) -> NotExact:
        return NotExact(f"the rows that were read back from {self.staged.table.relation.name} differ from the old ones")


def list_used_values(space: PostgresWorkspace, staged: PostgresStaging) -> Iterator[tuple[LiveSequence, int]]:
    """Yield each sequence of a table with the farthest old value of its column."""
    for name, sequence in staged.table.sequences:
        farthest = "max" if sequence.increment > 0 else "min"
        within = f"{name} between {sequence.least} and {sequence.greatest}"
        [(value,)] = space.ask(f"select {farthest}({name})::int8 from {staged.rows.old} where {within}")
        if value is not None:
            yield sequence, value


def advance_sequence(space: PostgresWorkspace, sequence: LiveSequence, value: int) -> None:
    """Move a sequence past a value. It never moves back."""
    if _is_behind(space, sequence, value):
        space.run(f"alter sequence {sequence.name} cache {sequence.cache}")  # now nextval waits for the commit
        if _is_behind(space, sequence, value):
            space.session.execute("select setval(%s, %s)", (sequence.name, value))


def _is_behind(space: PostgresWorkspace, sequence: LiveSequence, value: int) -> bool:
    [(last, is_called)] = space.ask(f"select last_value, is_called from {sequence.name}")
    return (value - last) * sequence.increment > 0 or (value == last and not is_called)
