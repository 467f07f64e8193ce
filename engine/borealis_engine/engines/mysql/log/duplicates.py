"""Divides the row events of tables without a key that would slow, crash or corrupt a replica.

For a table without a key, the applier puts an event's rows into a hash table, and scans the table once. Large events
save scans, but the hash table's cost grows with the square of the number of equal rows in an event.

If an updated row equals another row's before image, the applier updates it again without reading it. The old and the
new value of a BLOB then share a buffer, so the second update may be lost without an error. With a FULLTEXT index,
InnoDB uses an outdated document ID, and aborts. So the rows of such a chain go into different events.

Invariant: the rows and their order stay the same, so a needless division affects only speed.
"""

import asyncio
from collections import Counter
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.formats.binlog import EVENT_HEAD
from borealis_engine.engines.mysql.formats.json_values import normalize_json
from borealis_engine.engines.mysql.formats.row_events import (
    TABLE_MAP,
    RowChange,
    Rows,
    RowsUnreadable,
    TableMap,
    ValueSize,
    list_values,
)
from borealis_engine.engines.mysql.log.marks import Marks
from borealis_engine.engines.mysql.sql.keyless import RowSearch, find_row_search
from borealis_engine.engines.mysql.sql.session import Sessions

LARGE: Final = 32 << 10  # bytes of an event from which its equal rows are counted
HUGE: Final = 4 << 20  # such an event is not buffered, and has one row
MOST_PAIRS: Final = 500_000  # of equal rows in one event; they cost about as much as a scan of 50,000 rows
type _Values = tuple[Hashable, ...]


class RowSearches:
    """Remembers how one replica's applier finds the rows of each table, until a definition may have changed."""

    def __init__(self, sessions: Sessions, marks: Marks) -> None:
        self._sessions = sessions
        self._marks = marks
        self._known = dict[tuple[str, str], RowSearch]()
        self._defined = marks.applied  # the end of the last transaction with a statement, such as DDL

    def note_statement(self, end: Lsn) -> None:
        """Forget all tables, because a transaction with a statement was sent that ends at `end`."""
        self._defined = end
        self._known.clear()

    async def find(self, table: tuple[str, str]) -> RowSearch:
        """Return the search for a table's events that are sent next."""
        if self._marks.applied < self._defined:  # rare, since the feed waits at the proof of a definition
            return RowSearch.UNKNOWN
        if table not in self._known:
            self._known[table] = await find_row_search(self._sessions, *table)
        return self._known[table]


class EventDivider:
    """Transforms the events of one transaction."""

    def __init__(self, searches: RowSearches) -> None:
        self._searches = searches
        self._tables = dict[bytes, TableMap]()
        self._buffer = bytearray()
        self._passing = 0  # bytes of the current event that have yet to arrive, and need no look

    async def divide(self, data: bytes | memoryview) -> bytes:
        """Return what to send in place of the transaction's next bytes."""
        buffer = self._buffer
        buffer += data
        out = bytearray()
        while buffer and (self._passing or len(buffer) >= EVENT_HEAD.size):
            if self._passing:
                size = min(self._passing, len(buffer))
                self._passing -= size
                out += buffer[:size]
            else:
                _, kind, _, size, _, _ = EVENT_HEAD.unpack_from(buffer)
                if kind != TABLE_MAP and not (kind in (RowChange.UPDATE, RowChange.DELETE) and size < HUGE):
                    self._passing = size
                    continue
                if len(buffer) < size:
                    break
                out += await self._divide_event(bytes(buffer[:size]))
            del buffer[:size]
        return bytes(out)

    async def _divide_event(self, event: bytes) -> bytes:
        if event[4] == TABLE_MAP:
            self._tables[TableMap(event).id] = TableMap(event)
            return event
        rows = Rows.parse(event)
        table = self._tables[rows.table_id]
        search = await self._searches.find(table.name)
        is_large = len(event) >= LARGE
        if search is RowSearch.KEY or not (is_large or rows.change is RowChange.UPDATE):
            return event
        parts = _render_parts(table, rows, search)
        try:
            return await asyncio.to_thread(b"".join, parts) if is_large else b"".join(parts)
        except RowsUnreadable:
            return event


class _Chains:
    """Finds the rows of an UPDATE that change a fragile column, and that begin with the result of another row."""

    def __init__(self, rows: Rows, columns: Sequence[ValueSize], fragile: Sequence[int]) -> None:
        self._bitmaps = rows.bitmaps
        self._columns = columns
        self._fragile = fragile
        self._origins = set[_Values]()  # of the rows that change a fragile column
        self._results = set[_Values]()  # of all rows

    def add(self, before: bytes, after: bytes) -> bool:
        """Add a row, and return whether it would form a chain, and must therefore begin a new event."""
        old = dict(list_values(before, self._bitmaps[0], self._columns))
        new = dict(list_values(after, self._bitmaps[1], self._columns))
        is_changed = any(old.get(number) != new.get(number) for number in self._fragile)
        origins = {self._normalize(old)} if is_changed else set()
        result = self._normalize(new)
        is_linked = bool(origins & self._results) or result in self._origins
        if is_linked:
            self._origins.clear()
            self._results.clear()
        self._origins |= origins
        self._results.add(result)
        return is_linked

    def _normalize(self, row: Mapping[int, bytes | None]) -> _Values:
        values = list[Hashable]()
        for number, value in row.items():
            column = self._columns[number]
            values.append(normalize_json(value[column.size :]) if value and column.is_json else value)
        return tuple(values)


def divide_rows(rows: Rows, columns: Sequence[ValueSize], search: RowSearch) -> Iterator[Rows]:
    """Yield the parts of a row event that mysqld can apply safely and fast."""
    images = [] if search is RowSearch.KEY else list(rows.list_images(columns))
    may_be_indexed = search is not RowSearch.HASH
    fragile = [number for number, each in enumerate(columns) if each.is_blob or (may_be_indexed and each.is_prefix)]
    may_have_chains = fragile and rows.change is RowChange.UPDATE and len(images) > 1
    chains = _Chains(rows, columns, fragile) if may_have_chains else None
    seen = Counter[bytes]()
    pairs = 0
    begin = 0
    for start, before, after in images:
        if (chains is not None and chains.add(before, after)) or pairs > MOST_PAIRS:
            yield replace(rows, images=rows.images[begin:start])
            seen.clear()
            pairs = 0
            begin = start
        pairs += seen[before]
        seen[before] += 1
    yield replace(rows, images=rows.images[begin:])


def _render_parts(table: TableMap, rows: Rows, search: RowSearch) -> Iterator[bytes]:
    *first, last = divide_rows(rows, table.read_columns(), search)
    yield from (part.render(ends_statement=False) for part in first)
    yield last.render(ends_statement=rows.ends_statement)
