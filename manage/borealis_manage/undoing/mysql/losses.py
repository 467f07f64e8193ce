"""Finds out what an ALTER TABLE has destroyed, by reading its columns on the private server before and after it."""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from borealis_engine.contract.tracing import LoggedTransaction
from borealis_engine.contract.transactions import ChangeKind

from borealis_manage.errors import NotExact
from borealis_manage.importing.mysql.servers import ImportSession, unquote_name
from borealis_manage.importing.mysql.table_text import read_exact_definition
from borealis_manage.importing.mysql.tables import Row
from borealis_manage.restoring.mysql import catalog
from borealis_manage.restoring.mysql.catalog import DescribedColumn, ForeignKey
from borealis_manage.undoing.mysql.column_rows import ColumnRows
from borealis_manage.undoing.mysql.past import (
    OPAQUE,
    MysqlTable,
    TableName,
    encode_values,
    render_opaque,
    select_values,
)
from borealis_manage.undoing.mysql.table_lines import TableLines, fold_name, has_words, list_columns, normalize_line

_SHOWN_EVERY: Final = 10_000  # rows
_SUM: Final = "sum(cast(conv(left({}, 15), 16, 10) as unsigned))"  # of hexadecimal digests
_TRIMMED: Final = "if(locate('.', {0}), trim(trailing '.' from trim(trailing '0' from {0})), {0})"
_CONTENTS: Final = {  # by data_type, a value as a string that a wider type would give too
    **dict.fromkeys(("tinyint", "smallint", "mediumint", "int", "bigint", "year", "bit"), "{0} + 0"),
    **dict.fromkeys(("float", "double"), "{0} * 1e0"),
    **dict.fromkeys(("time", "datetime", "timestamp"), _TRIMMED),
    "decimal": _TRIMMED.format("({0} + 0)"),
    "date": "concat({0}, ' 00:00:00')",
}


class PastSessions(NamedTuple):
    """Two sessions on the private server."""

    rows: ImportSession  # its results are not converted
    catalog: ImportSession


class TableState(NamedTuple):
    """A table's definition at one moment."""

    table: MysqlTable
    lines: TableLines

    @classmethod
    def read(cls, session: ImportSession, path: TableName) -> TableState:
        """Return the definition of a table that exists."""
        return cls(MysqlTable.read(session, path), TableLines.parse(read_exact_definition(session, path)))

    def describe_column(self, column: DescribedColumn) -> object:
        """Return what decides which values a column can have."""
        return column.type, column.collation, column.generated, has_words(self.lines.columns[column.name], "NOT NULL")


@dataclass(frozen=True, slots=True, kw_only=True)
class TableLoss:
    """An ALTER TABLE that has dropped columns or changed values. All names are quoted, and those from before it."""

    number: int  # of its transaction
    before: TableState
    after: TableState
    kept: Sequence[DescribedColumn]  # the columns whose old values are in `ColumnRows`
    checksum: str  # of those values, by `render_checksum`
    dropped: Sequence[DescribedColumn]
    retyped: Sequence[tuple[DescribedColumn, DescribedColumn]]  # before and after; empty unless one has lost values
    lossy: Sequence[str]  # those that have
    placed: Sequence[str]  # by FIRST or AFTER
    keys: list[ForeignKey]  # on the dropped columns
    replaced: set[str] = field(default_factory=set)  # dropped, and added again by a chosen transaction

    @property
    def altered(self) -> set[str]:
        """The folded names of the dropped and the retyped columns."""
        retyped = (each for pair in self.retyped for each in pair)
        return {fold_name(each.name) for each in (*self.dropped, *retyped)}

    @property
    def names(self) -> set[str]:
        """The folded names of the columns that nobody else may have altered since."""
        return self.altered | {fold_name(each.name) for each in self.after.table.key_columns}

    def has_other_changes(self, dropped: Collection[str]) -> bool:
        """Return whether the statement has changed other columns, or other constraints than the `dropped` ones."""
        names = {each.name for each in (*self.dropped, *(each for pair in self.retyped for each in pair))}

        def list_others(lines: TableLines, titles: Collection[str]) -> set[str]:
            columns = (line for name, line in lines.columns.items() if name not in names)
            constraints = (line for title, line in lines.constraints.items() if title not in titles)
            return set(map(normalize_line, (*columns, *constraints)))

        old = self.before.lines.constraints
        titles = {title for title, line in old.items() if not names.isdisjoint(list_columns(line))} | set(dropped)
        return list_others(self.before.lines, titles) != list_others(self.after.lines, titles)

    def require_columns(self, later: MysqlTable) -> None:
        """Raise NotExact unless a later definition has the key and the altered columns that the statement has left."""
        is_kept = all(each in later.columns for _, each in self.retyped)
        if later.key_columns != self.after.table.key_columns or not is_kept:
            raise NotExact(f"the columns or the primary key of {later.title} have changed since")


class LossReader:
    """Reads one ALTER TABLE or OPTIMIZE TABLE. It is created just before the statement's commit."""

    def __init__(
        self,
        past: PastSessions,
        rows: ColumnRows,
        path: TableName,
        transaction: LoggedTransaction,
        number: int,
        show: Callable[[str], None],
    ) -> None:
        self._rows = rows
        self._transaction = transaction
        self._number = number
        self._show = show
        self._before = TableState.read(past.catalog, path)
        table = self._before.table
        self._fates = {each.old.lower(): each.new.lower() for each in transaction.columns if each.old}
        self._named = [
            each
            for each in table.columns
            if fold_name(each.name) in self._fates or (transaction.converts and each.charset)
        ]
        self._dropped = [each for each in self._named if not self._find_fate(each)]
        if not any(each.kind is ChangeKind.DROP_COLUMN for each in transaction.changes):
            self._dropped = []  # a generated key has made way for the table's own
        self._surviving = [each for each in self._named if self._find_fate(each) and not each.generated]
        self._kept = [each for each in self._named if not each.generated]
        self._sums = _sum_contents(past.rows, table, self._surviving)
        summary = f"{render_checksum(table, self._kept)}, coalesce(max({render_opaque(self._kept)}), 0)"
        [(self._checksum, self._opaque)] = past.rows.ask(f"select {summary} from {table.name} t")
        names = {each.name for each in self._dropped}
        keys = catalog.list_foreign_keys(past.catalog, path[0]) if names else []
        self._keys = [key for key in keys if key.child == path and names.intersection(own for own, _ in key.columns)]
        if table.key and self._named:
            found = self._select(past.rows, table, table.key_columns, self._surviving, select_values("t", self._kept))
            rows.add_old(number, ((origin, contents, encode_values(rest)) for origin, contents, rest in found))

    def finish(self, past: PastSessions) -> TableLoss | None:
        """Return the loss, or None if there is none. The private server must have replayed the statement."""
        table = self._before.table
        after = TableState.read(past.catalog, table.path)
        present = {fold_name(each.name): each for each in after.table.columns}
        successors = {each.name: present.get(self._find_fate(each)) for each in table.columns}
        surviving = [present[self._find_fate(each)] for each in self._surviving]
        count, *sums = _sum_contents(past.rows, after.table, surviving)
        if count != self._sums[0]:
            raise NotExact(f"transaction {self._transaction.id} has removed rows from {table.title}")
        lossy = [each.name for each, old, new in zip(self._surviving, self._sums[1:], sums, strict=True) if old != new]
        if not lossy and not self._dropped:
            self._rows.discard(self._number)
            return None
        if self._opaque != "0":
            raise NotExact(OPAQUE.format(table.title))
        if not set(self._fates.values()).isdisjoint(fold_name(each.name) for each in self._dropped):
            problem = f"transaction {self._transaction.id} has given a dropped column's name to another column"
            raise NotExact(f"{problem} of {table.title}")
        self._require_key([successors[each.name] for each in table.key_columns], after.table, lossy)
        pairs = [(each, new) for each in self._named if lossy and (new := successors[each.name])]
        placed = {each.old.lower() for each in self._transaction.columns if each.is_placed}
        loss = TableLoss(
            number=self._number,
            before=self._before,
            after=after,
            kept=self._kept,
            checksum=self._checksum,
            dropped=self._dropped,
            retyped=[
                (old, new)
                for old, new in pairs
                if old.name in lossy or self._before.describe_column(old) != after.describe_column(new)
            ],
            lossy=lossy,
            placed=[each.name for each in self._named if fold_name(each.name) in placed],
            keys=self._keys,
            replaced={each.name for each in self._dropped if fold_name(each.name) in present},
        )
        if self._match_rows(past.rows, loss, surviving) != int(count):
            raise NotExact(f"transaction {self._transaction.id} has changed keys of {table.title}")
        return loss

    def _find_fate(self, column: DescribedColumn) -> str:
        """Return the folded name that a column has after the statement, or an empty string if that drops it."""
        name = fold_name(column.name)
        return self._fates.get(name, name)

    def _require_key(self, key: Sequence[DescribedColumn | None], after: MysqlTable, lossy: Sequence[str]) -> None:
        table = self._before.table
        if not key:
            raise NotExact(f"{table.title} had no primary key by which its rows could be matched")
        if key != after.key_columns or any(each.name in lossy for each in table.key_columns):
            raise NotExact(f"transaction {self._transaction.id} has changed keys of {table.title}")
        if counter := next((each for each in self._dropped if each.counts), None):
            raise NotExact(f"column {table.title}.{unquote_name(counter.name)} has numbered the rows")

    def _match_rows(self, session: ImportSession, loss: TableLoss, surviving: Sequence[DescribedColumn]) -> int:
        table = loss.after.table
        extra = [render_digest(table, "t", [each for _, each in loss.retyped]), *select_values("t", table.key_columns)]
        found = self._select(session, table, table.key_columns, surviving, extra)
        rows = ((origin, contents, table.encode_key(rest[1:]), rest[0]) for origin, contents, rest in found)
        return self._rows.match_new(self._number, rows)

    def _select(
        self,
        session: ImportSession,
        table: MysqlTable,
        key: Sequence[DescribedColumn],
        compared: Sequence[DescribedColumn],
        extra: Sequence[str],
    ) -> Iterator[tuple[bytes, bytes, Row]]:
        """Yield each row's origin and contents, as `ColumnRows` takes them, and the values of `extra`."""
        digests = [f"unhex({_digest_contents(each)})" for each in (key, compared)]
        for number, row in enumerate(session.stream(f"select {', '.join((*digests, *extra))} from {table.name} t")):
            if number % _SHOWN_EVERY == 0:
                self._show(f"reading the columns of {table.title}: {number:,} rows so far")
            yield row[0] or b"", row[1] or b"", row[2:]


def render_digest(table: MysqlTable, alias: str, columns: Sequence[DescribedColumn]) -> str:
    """Return an expression that is equal for rows with the same bytes in some columns, or NULL for no columns."""
    stored = [each for each in columns if not each.generated]
    return replace(table, columns=stored).render_digest(alias) if stored else "null"


def render_checksum(table: MysqlTable, columns: Sequence[DescribedColumn]) -> str:
    """Return an aggregate of the bytes that the rows `t` have in some columns."""
    return _SUM.format(f"hex({render_digest(table, 't', columns)})")


def _digest_contents(columns: Sequence[DescribedColumn]) -> str:
    def render(column: DescribedColumn) -> str:
        template = "convert({0} using utf8mb4)" if column.charset else _CONTENTS.get(column.kind, "{0}")
        return f"ifnull(sha2({template.format(f't.{column.name}')}, 256), '')"

    parts = ", ".join(("''", *map(render, columns)))
    return f"left(sha2(concat_ws(',', {parts}), 256), 32)"


def _sum_contents(session: ImportSession, table: MysqlTable, columns: Sequence[DescribedColumn]) -> Sequence[str]:
    """Return the number of a table's rows, and a checksum of each column that does not depend on their order."""
    sums = (_SUM.format(_digest_contents([each])) for each in columns)
    return session.ask(f"select {', '.join(('count(*)', *sums))} from {table.name} t")[0]
