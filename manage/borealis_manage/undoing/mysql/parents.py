"""Finds the old rows that would refer to another row than they did, because several rows have had the same key.

The binlog of MySQL 8.4 lacks a deletion by a cascade, but it has each insertion and update that takes a key. So those
are collected, in SQLite. The live server compares them with the old rows, under the collations of the foreign key.
An old row belongs to a restored parent if their key had been taken equally often when each of them was read.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from borealis_manage.errors import NotExact
from borealis_manage.importing.mysql.rows import gather_rows
from borealis_manage.importing.mysql.servers import encode
from borealis_manage.restoring.mysql.catalog import ForeignKey
from borealis_manage.undoing.change_file import REPAIR_SHIFT, ChangeFile
from borealis_manage.undoing.conflicts import CHANGE, KeySide, Reference, name_part
from borealis_manage.undoing.mysql.events import LoggedRow
from borealis_manage.undoing.mysql.past import MysqlTable, TableName, decode_values
from borealis_manage.undoing.mysql.staging import MysqlWorkspace

BEFORE: Final = "borealis_before"  # the number of the first chosen transaction after the one that took a key
_IMAGE: Final = "borealis_image"  # the changes with a lower serial number are from earlier transactions
_SERIAL: Final = (1 << REPAIR_SHIFT) - 1
_SCHEMA: Final = (
    "create table taken (parent, before, literals, is_chosen)",
    "create index taken_parent on taken (parent)",
)


class ParentKey(NamedTuple):
    """The columns to which a foreign key refers."""

    path: TableName
    columns: tuple[str, ...]

    @classmethod
    def find(cls, key: ForeignKey) -> ParentKey:
        """Return the parent's side of a foreign key."""
        return cls((key.parent[0], key.parent[1]), tuple(referred for _, referred in key.columns))


class TakenKeys:
    """The keys that transactions have given to rows of parent tables."""

    def __init__(self, file: ChangeFile, keys: Iterable[ParentKey]) -> None:
        self.watched = defaultdict[TableName, dict[ParentKey, int]](dict)  # each with its number
        self.updated = set[ParentKey]()  # an update has changed these columns, and may have cascaded
        self._database = file.database
        self._written = set[TableName]()
        self._doubts = dict[TableName, str]()
        for number, key in enumerate(set(keys)):
            self.watched[key.path][key] = number
        for statement in _SCHEMA:
            self._database.execute(statement)
        self._first_images = dict(self._database.execute("select txn, min(id) from images group by 1 order by 1"))
        if len(self._first_images) > 1:
            self._add_chosen(file)

    def add_row(self, row: LoggedRow, before: int) -> None:
        """Take note of another transaction's change of any table."""
        if row.new is None or row.table.path not in self.watched:
            return
        self._written.add(row.table.path)
        for key in self._add_keys(row, before, is_chosen=False):
            self.updated.update([key] if row.old else [])

    def note_reshaping(self, path: TableName, transaction: str) -> None:
        """Take note that the earlier events of a table have had other columns than it has now."""
        if path in self._written:
            self._doubts[path] = f"transaction {transaction} has changed its columns"

    def note_replacement(self, path: TableName, transaction: str) -> None:
        """Take note that a table may have got rows without events."""
        self._doubts[path] = f"transaction {transaction} has renamed or replaced it"

    def require_followed(self, path: TableName) -> None:
        """Raise NotExact if the keys of a table could not be followed."""
        if path in self._doubts:
            problem = f"the old rows refer to {'.'.join(path)}, whose keys cannot be followed: {self._doubts[path]}"
            raise NotExact(problem)

    def stage_keys(self, space: MysqlWorkspace, key: ParentKey, source: str, *, with_chosen: bool = False) -> str:
        """Return a temporary table with BEFORE and the keys that other transactions have taken, or "" for none.

        `source` is the parent in FROM. `with_chosen` adds the keys that the chosen transactions have taken.
        """
        self.require_followed(key.path)
        number = self.watched.get(key.path, {}).get(key)
        if number is None:
            raise NotExact(f"a foreign key to {'.'.join(key.path)} was added during the undo")
        rows = "taken where parent = ? and (not is_chosen or ?)"
        if not self._database.execute(f"select 1 from {rows}", (number, with_chosen)).fetchone():
            return ""
        parts = [name_part(place) for place in range(len(key.columns))]
        columns = ", ".join(f"{name} as {part}" for name, part in zip(key.columns, parts, strict=True))
        model = f"select {_SERIAL} as {BEFORE}, {_SERIAL} as {_IMAGE}, {columns} from {source} where false"
        name = space.create_table(model, f"({', '.join(parts)})").name
        query = f"select distinct before, literals from {rows} order by 1"
        images = dict[int, int]()

        def render(before: int, literals: bytes) -> bytes:
            if before not in images:
                images[before] = next((image for txn, image in self._first_images.items() if txn >= before), _SERIAL)
            return b"(%d,%d,%s)" % (before, images[before], literals)

        for batch in gather_rows(render(*row) for row in self._database.execute(query, (number, with_chosen))):
            head = f"insert into {name} ({BEFORE}, {_IMAGE}, {', '.join(parts)}) values "
            space.session.run(encode(head) + b",".join(batch))
        return name

    def select_replaced(self, space: MysqlWorkspace, key: ParentKey, reference: Reference) -> str:
        """Return a query of the changes whose parents have been replaced, or "" if there can be none."""
        if not reference.child.staged:
            return ""
        gained = space.create_table(_select_gained(reference.child))
        taken = self.stage_keys(space, key, reference.parent.relation, with_chosen=True) if gained.rows else ""
        if not taken:
            return ""
        children = _count_takings(space, key, gained.name, taken)
        if not reference.parent.staged:
            return f"select {CHANGE} from {children} where later"
        parents = _count_takings(space, key, f"({_select_gained(reference.parent)})", taken)
        both = f"{children} g left join {parents} p on {match_parts(key.columns, 'p', 'g')}"
        is_replaced = "coalesce(min(p.earlier <> g.earlier), max(g.later))"  # by a restored row, or else by a live one
        return f"select g.{CHANGE} from {both} group by g.{CHANGE} having {is_replaced}"

    def _add_chosen(self, file: ChangeFile) -> None:
        for number, table in enumerate(file.tables):
            if isinstance(table, MysqlTable) and table.path in self.watched:
                for transaction, old, new in file.list_written(number):
                    row = LoggedRow(table, decode_values(old) if old else None, decode_values(new))
                    self._add_keys(row, transaction + 1, is_chosen=True)

    def _add_keys(self, row: LoggedRow, before: int, *, is_chosen: bool) -> list[ParentKey]:
        """Record the values that an insertion or an update takes, and return their keys."""
        table, old, new = row
        assert new is not None
        places = {each.name.lower(): place for place, each in enumerate(table.columns)}
        keys = list[ParentKey]()
        for key, number in self.watched[table.path].items():
            own = [places[name.lower()] for name in key.columns if name.lower() in places]
            if len(own) < len(key.columns):
                self._doubts[table.path] = "its columns have changed"
            elif old is None or any(old[place] != new[place] for place in own):
                literals = b",".join(table.columns[place].render(new[place]) for place in own)
                self._database.execute("insert into taken values (?, ?, ?, ?)", (number, before, literals, is_chosen))
                keys.append(key)
        return keys


def match_parts(columns: Sequence[str], left: str, right: str) -> str:
    """Return the condition that two rows of temporary tables have the same key, which has as many columns."""
    return " and ".join(f"{left}.{name_part(place)} = {right}.{name_part(place)}" for place in range(len(columns)))


def _count_takings(space: MysqlWorkspace, key: ParentKey, rows: str, taken: str) -> str:
    """Return a temporary table of the old rows with a taken key. `earlier` and `later` count how often it was taken."""
    parts = [name_part(place) for place in range(len(key.columns))]
    kept = ", ".join(f"g.{name}" for name in (CHANGE, *parts))
    is_later = f"(g.{CHANGE} & {_SERIAL}) < w.{_IMAGE}"
    counts = f"sum(not ({is_later})) as earlier, sum({is_later}) as later"
    query = f"select {kept}, {counts} from {rows} g join {taken} w on {match_parts(key.columns, 'g', 'w')}"
    return space.create_table(f"{query} group by {kept}", f"({', '.join(parts)})").name


def _select_gained(side: KeySide) -> str:
    """Return a query of the keys of the old rows that differ from the keys of the new ones."""
    [rows] = side.staged
    parts = ", ".join(f"o.{name} as {name_part(place)}" for place, name in enumerate(side.expressions))
    same = " and ".join(f"n.{name} = o.{name}" for name in (CHANGE, *side.expressions))
    is_gained = f"not exists (select 1 from {rows.new} n where {same})"
    return f"select o.{CHANGE}, {parts} from {rows.old} o where {side.predicate} and {is_gained}"
