"""Divides the row events of tables without a key that would slow or crash a replica.

For a table without a key, the applier puts an event's rows into a hash table, and scans the table once. Large events
save scans, but the hash table's cost grows with the square of the number of equal rows in an event.

If an updated row equals another row's before image, the applier updates it again without reading it. With a FULLTEXT
index, InnoDB then uses an outdated document ID, and aborts. So such rows go into different events.

Invariant: the rows and their order stay the same, so a needless division affects only speed.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace
from typing import Final

from borealis_engine.engines.mysql.formats.binlog import EVENT_HEAD
from borealis_engine.engines.mysql.formats.row_events import TABLE_MAP, RowChange, Rows, RowsUnreadable, TableMap
from borealis_engine.engines.mysql.sql.keyless import RowSearch

LARGE: Final = 32 << 10  # bytes of an event from which its equal rows are counted
HUGE: Final = 4 << 20  # such an event is not buffered, and has one row
MOST_PAIRS: Final = 500_000  # of equal rows in one event; they cost about as much as a scan of 50,000 rows


class EventDivider:
    """Transforms the events of one transaction."""

    def __init__(self, find_search: Callable[[str, str], Awaitable[RowSearch]]) -> None:
        self._find_search = find_search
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
        search = await self._find_search(*table.name)
        avoids_chains = rows.change is RowChange.UPDATE and search in (RowSearch.HASH_WITH_FULLTEXT, RowSearch.UNKNOWN)
        is_large = len(event) >= LARGE
        if search is RowSearch.KEY or not (is_large or avoids_chains):
            return event
        parts = _render_parts(table, rows, avoids_chains=avoids_chains)
        try:
            return await asyncio.to_thread(b"".join, parts) if is_large else b"".join(parts)
        except RowsUnreadable:
            return event


def _render_parts(table: TableMap, rows: Rows, *, avoids_chains: bool) -> Iterator[bytes]:
    seen = Counter[bytes]()
    results = set[bytes]()
    pairs = 0
    begin = 0
    for start, before, after in rows.list_images(table.read_columns()):
        if pairs > MOST_PAIRS or (avoids_chains and (before in results or after in seen)):
            yield replace(rows, images=rows.images[begin:start]).render(ends_statement=False)
            seen.clear()
            results.clear()
            pairs = 0
            begin = start
        pairs += seen[before]
        seen[before] += 1
        results.add(after)
    yield replace(rows, images=rows.images[begin:]).render(ends_statement=rows.ends_statement)
