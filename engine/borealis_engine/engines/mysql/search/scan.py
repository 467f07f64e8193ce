"""Scans the transactions in MySQL's log that follow a page image, and reports those that destroyed data."""

import struct
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract.tracing import LoggedTransaction
from borealis_engine.contract.transactions import UNDO_SCHEMA, ChangeKind, FoundTransaction, TableChange
from borealis_engine.contract.volume import format_lsn
from borealis_engine.engines.mysql.formats.binlog import parse_gtid
from borealis_engine.engines.mysql.formats.records import LogMalformed
from borealis_engine.engines.mysql.formats.row_events import (
    QUERY,
    REORDERING,
    TABLE_MAP,
    RowChange,
    Rows,
    TableMap,
    ValueSize,
    read_statement,
)
from borealis_engine.engines.mysql.search.events import EventWalk, PlacedEvent, describe_commit
from borealis_engine.engines.mysql.search.statements import LoggedStatement, TableName
from borealis_engine.engines.mysql.search.stored_tables import StoredTables
from borealis_engine.instance.sql_engine.search import ScanTerms, list_all_changes
from borealis_engine.instance.sql_engine.series import ChangedRows, Commit, SeriesTracker
from borealis_engine.volume.fastpath.walk_layout import WALK_BINLOG_XID, WALK_KEPT, WALK_PREFIX, WalkTable
from borealis_engine.volume.fastpath.walker import RowTally, Walker

type Tallies = defaultdict[TableName, RowTally]
_ROW_EVENTS: Final = frozenset(RowChange)
_EMPTYING: Final = (ChangeKind.DROP_DATABASE, ChangeKind.DROP_TABLE, ChangeKind.TRUNCATE)
_SYSTEM: Final = "mysql"  # the database of the server's and the agent's own tables


class BinlogScan:
    """Scans the binlog for transactions that destroyed data. This is MySQL's `TransactionScan`.

    Binlog transactions never interleave, so only a prepared XA transaction can be unfinished when the next one begins.
    """

    def __init__(self, terms: ScanTerms) -> None:
        self.start = terms.end
        self.series = SeriesTracker(0)
        self._terms = terms
        self._stored = StoredTables(terms.files)
        self._walker = Walker(terms.make_state(self.start))
        self._events = EventWalk(self._walker)
        self._tables = defaultdict[TableName, WalkTable](WalkTable)
        self._keys: dict[TableName, int] = {}  # under which the walker knows each table
        self._names: dict[int, TableName] = {}  # the reverse
        self._prepared: dict[bytes, Tallies] = {}  # by XID
        self._report: Callable[[LoggedTransaction], None] | None = None
        # The state of the current transaction
        self._maps: dict[bytes, tuple[int, list[ValueSize]]] = {}  # key and columns by table ID
        self._tallies: Tallies = defaultdict(RowTally)  # beside those that the walker has
        self._savepoints: dict[bytes, Tallies] = {}

    @property
    def committed_at(self) -> float:
        """The time of the last commit."""
        return float(self._walker.state.committed_us / 10**6)

    def report_commits(self, report: Callable[[LoggedTransaction], None]) -> None:
        """Pass each later transaction that writes to `report`."""
        self._report = report
        self._walker.state.many = 0

    def receive_data(self, data: bytes) -> Iterator[FoundTransaction]:
        """Scan the next bytes of the log, and yield the destructive transactions that end in them."""
        for event in self._events.split(data):
            try:
                if not event.is_last:
                    self._follow_event(event)
                elif found := self._end_transaction(event):
                    yield found
            except (struct.error, LookupError) as error:
                where = format_lsn(event.start)
                raise LogMalformed(f"the transaction at {where} cannot be decoded: {error!r}") from error

    def _follow_event(self, event: PlacedEvent) -> None:
        if event.data[4] == TABLE_MAP:
            self._map_table(TableMap(event.data), event.key)
        elif event.data[4] in _ROW_EVENTS:
            self._count_rows(event.data)
        elif event.data[4] == QUERY:
            self._follow_savepoint(read_statement(event.data))

    def _map_table(self, table: TableMap, key: int) -> None:
        columns = table.read_columns()
        self._maps[table.id] = key, columns
        if key not in self._names:
            self._unmap_table(table.name)
            self._keys[table.name] = key
            self._names[key] = table.name
            sizes = bytes(column.size | WALK_PREFIX * column.is_prefix for column in columns)
            self._walker.add_table(key, self._tables[table.name], sizes)

    def _unmap_table(self, name: TableName) -> None:
        if key := self._keys.pop(name, 0):
            self._walker.forget_table(key)
            del self._names[key]

    def _count_rows(self, event: bytes) -> None:
        rows = Rows.parse(event)
        key, columns = self._maps[rows.table_id]
        count = sum(1 for _ in rows.split(columns)) if len(event) < WALK_KEPT else 1
        tallies = {
            RowChange.INSERT: RowTally(added=count),
            RowChange.UPDATE: RowTally(updated=count),
            RowChange.DELETE: RowTally(added=-count, deleted=count),
        }
        self._walker.count_rows(WALK_BINLOG_XID, key, tallies[rows.change])

    def _collect_tallies(self) -> Tallies:
        for key, rows in self._walker.take_tallies([WALK_BINLOG_XID]).items():
            self._tallies[self._names[key]].include(rows)
        return self._tallies

    def _follow_savepoint(self, statement: bytes) -> None:
        """Track savepoints, and discard the row counts that ROLLBACK TO undoes.

        The binlog contains such rolled-back rows if the transaction has created a temporary table.
        """
        if statement == REORDERING:
            self._collect_tallies().clear()
        elif statement.startswith(b"SAVEPOINT "):
            self._savepoints[statement.removeprefix(b"SAVEPOINT ").lower()] = deepcopy(self._collect_tallies())
        elif statement.startswith(b"ROLLBACK TO "):
            self._collect_tallies()
            saved = self._savepoints.get(statement.removeprefix(b"ROLLBACK TO ").lower())
            self._tallies = deepcopy(saved) if saved else defaultdict(RowTally)

    def _end_transaction(self, event: PlacedEvent) -> FoundTransaction | None:
        gtid = parse_gtid(event.gtid)
        self._walker.state.committed_us = gtid.committed_us
        tallies: Tallies | None = self._collect_tallies()
        changes = list[TableChange]()
        statement = read_statement(event.data)
        verb, _, xid = statement.replace(b" ", b"").partition(b"X'")
        if verb == b"XAPREPARE":
            self._prepared[xid] = self._tallies
        elif verb in (b"XAROLLBACK", b"ROLLBACK"):
            self._prepared.pop(xid, None)
        elif verb in (b"XACOMMIT", b"COMMIT"):
            if xid and event.data[4] == QUERY:
                tallies = self._prepared.pop(xid, None)
            tables = self._list_changed(tallies or {})
            is_statement = bool(xid) and event.data[4] == QUERY
            self._report_commit(event, list_all_changes((), tables), tallies or (), is_statement=is_statement)
            changes += self._commit_rows(Commit(self.committed_at, event.start, str(gtid)), tables, tallies or {})
        else:
            logged = LoggedStatement.parse(event.data)
            changes += self._define_tables(logged)
            if self._report:
                self._report(logged.describe(describe_commit(event, (), is_statement=True)))
        self._tallies = defaultdict(RowTally)
        self._savepoints.clear()
        self._maps.clear()
        listed = tuple(each for each in changes if each.database != _SYSTEM)
        if not listed and tallies is not None:
            return None
        return FoundTransaction(
            committed_at=self.committed_at,
            position=event.start,
            id=str(gtid),
            changes=listed,
            is_partial=tallies is None,
        )

    def _report_commit(
        self, event: PlacedEvent, changes: Sequence[TableChange], tables: Iterable[TableName], *, is_statement: bool
    ) -> None:
        if self._report:
            written = tuple({database for database, _ in tables})
            commit = describe_commit(event, changes, is_statement=is_statement)
            self._report(replace(commit, written=written, is_undo=UNDO_SCHEMA in written))

    def _list_changed(self, tallies: Mapping[TableName, RowTally]) -> list[ChangedRows]:
        return [
            ChangedRows(
                table=TableChange(kind=ChangeKind.DELETE, database=name[0], table=name[1]),
                rows=rows,
                measure=partial(self._measure, name),
                counters=self._tables[name],
            )
            for name, rows in tallies.items()
            if name[0] != _SYSTEM
        ]

    def _commit_rows(
        self, commit: Commit, tables: Sequence[ChangedRows], tallies: Mapping[TableName, RowTally]
    ) -> list[TableChange]:
        """Return the changes of a notable transaction. Add any other one to the series of its tables."""
        changes = self._terms.list_changes((), tables)
        if not changes:
            self.series.add_transaction(commit, self._walker.state.committed_us, tables)
        for name, rows in tallies.items():
            self._tables[name].rows += rows.added
        return changes

    def _measure(self, name: TableName) -> int:
        table = self._tables[name]
        if not table.is_measured:
            table.rows += self._stored.count_rows(name)
            table.is_measured = True
        return int(table.rows)

    def _define_tables(self, statement: LoggedStatement) -> Iterator[TableChange]:
        self.series.stop_counting()
        for change in statement.list_changes():
            yield change
            if change.kind in _EMPTYING and not change.partitions:
                self._forget_tables(change.database, change.table)
        for old, new in statement.list_renames():
            self._stored.rename_table(old, new)
            self._unmap_table(old)
            self._unmap_table(new)
            self._tables[new] = self._tables.pop(old, WalkTable())

    def _forget_tables(self, database: str, table: str) -> None:
        self._stored.forget_tables(database, table)
        for name in [(database, table)] if table else [name for name in self._tables if name[0] == database]:
            self._unmap_table(name)
            self._tables.pop(name, None)
