"""Decodes the tracer's binlog events into the keys of the rows that they change."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from borealis_manage.errors import CommandError, NotExact
from borealis_manage.importing.mysql import binlog
from borealis_manage.importing.mysql.binlog import BinlogParser, RowChanges
from borealis_manage.importing.mysql.record import BinlogPosition
from borealis_manage.importing.mysql.servers import unquote_name
from borealis_manage.importing.mysql.sql_text import NAME
from borealis_manage.importing.mysql.tables import Row, TargetTable
from borealis_manage.importing.mysql.values import EventReader
from borealis_manage.restoring.mysql.catalog import DescribedColumn
from borealis_manage.undoing.mysql.past import MysqlTable, TableName

_TYPE_AT: Final = 4
_NAMES_AT: Final = 27  # in a table map, after the event's head, the table's ID and the flags
_UNKNOWN: Final = DescribedColumn(
    name="",
    kind="",
    type="",
    charset="",
    collation="",
    unsigned=False,
    generated=False,
    in_key=False,
    counts=False,
    is_generated_key=False,
)


class LoggedRow(NamedTuple):
    """One row of an event. An insertion has no old values, and a deletion no new ones."""

    table: MysqlTable
    old: Row | None
    new: Row | None


class FoundTable(NamedTuple):
    """The columns with which events are decoded."""

    table: MysqlTable
    is_exact: bool = True  # otherwise an event may have more or fewer columns at the end of its rows


class EventDecoder(Mapping[str, TargetTable]):
    """Decodes the events of one transaction. As a mapping, it gives the parser each table that an event names."""

    def __init__(self, find_table: Callable[[tuple[str, str]], FoundTable | None]) -> None:
        """`find_table` returns None for a table whose rows are of no interest."""
        self._find_table = find_table
        self._tables = dict[str, MysqlTable]()
        self._last = ""  # the table that was named last
        self._event = b""  # that is being decoded
        self._parser = BinlogParser(BinlogPosition.at("volume.0", 0), self)

    def __getitem__(self, name: str) -> TargetTable:
        database, table = map(unquote_name, re.findall(NAME, name))
        if (found := self._find_table((database, table))) is None:
            raise KeyError(name)
        self._last = found.table.title
        self._tables[name] = found.table if found.is_exact else _fit_table(found.table, _count_columns(self._event))
        return self._tables[name].target

    def __iter__(self) -> Iterator[str]:
        return iter(self._tables)

    def __len__(self) -> int:
        return len(self._tables)

    def list_rows(self, event: bytes) -> Iterator[LoggedRow]:
        """Yield the rows of an event. Raise NotExact if they do not fit the table."""
        self._event = event
        try:
            found = [each for each in self._parser.parse(event) if isinstance(each, RowChanges)]
        except NotExact:
            raise
        except CommandError, ArithmeticError, LookupError, ValueError:
            raise NotExact(f"the binlog has rows of {self._last} with other columns, or with unknown types") from None
        for changes in found:
            table = self._tables[changes.table.name]
            rows = changes.rows
            if changes.kind == binlog.UPDATE:
                yield from (LoggedRow(table, old, new) for old, new in zip(rows[::2], rows[1::2], strict=True))
            elif changes.kind == binlog.DELETE:
                yield from (LoggedRow(table, row, None) for row in rows)
            else:
                yield from (LoggedRow(table, None, row) for row in rows)

    def list_changes(self, events: Iterable[bytes]) -> Iterator[tuple[LoggedRow, bool]]:
        """Yield the rows of a transaction's events, each with whether it is a replacement.

        MySQL logs REPLACE as an update, unless the table is referenced or has triggers. It then logs a deletion and an
        insertion of the same key in one statement, which are joined here. The rows of each table keep their order.
        """
        deletions = dict[TableName, LoggedRow]()  # the last row of each table in this statement, if it was deleted
        for event in events:
            if event[_TYPE_AT] == binlog.TABLE_MAP:  # a statement begins
                yield from ((each, False) for each in deletions.values())
                deletions.clear()
            for row in self.list_rows(event):
                deletion = deletions.pop(row.table.path, None)
                if deletion and _is_replacement(deletion, row):
                    yield row._replace(old=deletion.old), True
                    continue
                if deletion:
                    yield deletion, False
                if row.new is None:
                    deletions[row.table.path] = row
                else:
                    yield row, False
        yield from ((each, False) for each in deletions.values())


def _is_replacement(deletion: LoggedRow, row: LoggedRow) -> bool:
    table = row.table
    if not (table.key and deletion.old and row.new) or row.old:
        return False
    return table.find_key(deletion.old) == table.find_key(row.new)


def _count_columns(table_map: bytes) -> int:
    reader = EventReader(table_map, _NAMES_AT)
    for _ in range(2):
        reader.take(reader.little(1) + 1)
    return reader.packed()


def _fit_table(table: MysqlTable, count: int) -> MysqlTable:
    """Return a table with a given number of columns. Raise LookupError if those lack a part of its key."""
    if count == len(table.columns):
        return table
    if any(place >= count for place in table.key):
        raise LookupError(count)
    return replace(table, columns=[*table.columns, *[_UNKNOWN] * count][:count])
