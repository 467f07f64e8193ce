"""Writes the old rows back, within the caller's transaction, and reads them again.

`foreign_key_checks` is off, so no foreign key cascades or is checked.
"""

from dataclasses import dataclass
from itertools import compress

from borealis_manage.errors import NotExact
from borealis_manage.importing.mysql.tables import Row
from borealis_manage.undoing.change_file import ChangeFile, ImageSide
from borealis_manage.undoing.conflicts import CHANGE, ConflictSearch, TemporaryTable
from borealis_manage.undoing.mysql.past import decode_values, select_values
from borealis_manage.undoing.mysql.staging import MysqlStaging, MysqlWorkspace


class Raced(NotExact):
    """A concurrent transaction may have written a row since the search for conflicts. A new attempt may succeed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MysqlWrites:
    """The statements for one table. A row is updated if it keeps its key, and otherwise deleted and inserted."""

    space: MysqlWorkspace
    staged: MysqlStaging
    search: ConflictSearch
    deleted: TemporaryTable  # each has only CHANGE
    updated: TemporaryTable
    inserted: TemporaryTable

    @classmethod
    def plan(
        cls, space: MysqlWorkspace, staged: MysqlStaging, search: ConflictSearch, located: TemporaryTable
    ) -> MysqlWrites:
        """Decide what happens to each row."""
        old, new = staged.rows
        both = f"{located.name} c join {old} o using ({CHANGE}) join {new} n using ({CHANGE})"
        keeps = f"not exists (select 1 from {search.displaced.name} d where d.{CHANGE} = c.{CHANGE})"
        stays = f"{search.is_sound('c')} and {staged.table.render_join('o', 'n')} and {keeps}"
        updated = space.create_table(f"select c.{CHANGE} from {both} where {stays}", f"({CHANGE})")
        is_rest = (
            f"{search.is_sound('c')} and not exists (select 1 from {updated.name} u where u.{CHANGE} = c.{CHANGE})"
        )
        deleted, inserted = (
            space.create_table(f"select c.{CHANGE} from {rows} c where {is_rest}") for rows in (located.name, old)
        )
        return cls(space=space, staged=staged, search=search, deleted=deleted, updated=updated, inserted=inserted)

    def list_events(self) -> list[str]:
        """Return the kinds of statement that write the live table, as triggers name them."""
        rows = {"DELETE": self.deleted.rows, "UPDATE": self.updated.rows, "INSERT": self.inserted.rows}
        if not self.staged.table.key:
            rows["INSERT"] += self.deleted.rows  # see `_delete_twins`
        return [] if self.staged.table.stand_in else [event for event, count in rows.items() if count]

    def delete_rows(self) -> None:
        """Delete the present rows that are not updated."""
        table = self.staged.table
        rows = f"{self.deleted.name} c join {self.staged.rows.new} n using ({CHANGE})"
        if self.deleted.rows and not table.key:
            self._delete_twins(rows)
            return
        statement = f"delete t from {rows} straight_join {table.name} t on {table.render_join('t', 'n')}"
        if self.deleted.rows and self.space.run(statement) != self.deleted.rows:
            raise self._explain_difference()

    def write_rows(self, file: ChangeFile) -> None:
        """Update and insert the old rows. Raise NotExact unless the table then has them as the past had."""
        space = self.space
        table = self.staged.table
        old = self.staged.rows.old
        if table.key:
            self._write()
            self._compare(file, "t", f"{old} o straight_join {table.name} t on {table.render_join('t', 'o')}")
        elif self.inserted.rows:
            self._compare(file, "o", f"{old} o")
            wanted = self.staged.count_twins(space, f"{self.inserted.name} c join {old} n using ({CHANGE})")
            count = f"select count(*) from {self.staged.join_twins(wanted)}"
            [(before,)] = space.ask(count)
            self._write()
            if space.ask(count) != [(before + self.inserted.rows,)]:
                raise Raced(self._explain_difference().problem)

    def _write(self) -> None:
        """All columns are set, so ON UPDATE CURRENT_TIMESTAMP has no effect."""
        table = self.staged.table
        old = f"join {self.staged.rows.old} o using ({CHANGE})"
        if self.updated.rows:
            rows = f"{self.updated.name} c {old} straight_join {table.name} t on {table.render_join('t', 'o')}"
            self.space.run(f"update {rows} set {', '.join(f't.{name} = o.{name}' for name in self._names)}")
        if self.inserted.rows:
            self._insert(f"{self.inserted.name} c {old}")

    def _insert(self, source: str) -> None:
        rows = f"select {', '.join(f'o.{name}' for name in self._names)} from {source}"
        self.space.run(f"insert into {self.staged.table.name} ({', '.join(self._names)}) {rows}")

    def _delete_twins(self, rows: str) -> None:
        """DELETE cannot choose among equal rows in one scan. So it deletes them all, and the surplus returns."""
        space = self.space
        twins = self.staged.join_twins(self.staged.count_twins(space, rows))
        ranked = f"""
            select {self.staged.table.render_copy("t", generated=False)},
                row_number() over (partition by w.digest) > w.copies as borealis_surplus from {twins}"""
        surplus = space.create_table(f"select * from ({ranked}) ranked where borealis_surplus")
        if space.run(f"delete t from {twins}") != self.deleted.rows + surplus.rows:
            raise Raced(self._explain_difference().problem)
        if surplus.rows:
            self._insert(f"{surplus.name} o")

    def _compare(self, file: ChangeFile, alias: str, source: str) -> None:
        """Compare the rows `alias`, which belong to the old rows `o`, with the values from the past."""
        table = self.staged.table
        # A generated key may have been renumbered
        compared = [not (each.generated or each.is_generated_key) for each in table.columns]

        def reduce(row: Row) -> Row:
            return list(compress(row, compared)) if table.key else table.normalize_row(row)

        values = ", ".join(select_values(alias, table.columns))
        query = f"select o.{CHANGE}, {values} from {source} where {self.search.is_sound('o')}"
        equal = 0
        for change, *row in self.space.session.stream(query):
            image = file.read_image(int(change or 0), ImageSide.OLD)
            assert image is not None
            equal += reduce(row) == reduce(decode_values(image[1]))
        if equal != self.updated.rows + self.inserted.rows:
            raise self._explain_difference()

    @property
    def _names(self) -> list[str]:
        return [each.name for each in self.staged.table.columns if not each.generated]

    def _explain_difference(self) -> NotExact:
        return NotExact(f"the rows that were read back from {self.staged.table.title} differ from the old ones")
