"""Divides the row events that change many equal rows, on their way to a replica.

For a table without a key, the applier puts an event's rows into a hash table, and scans the table once. Large events
save scans, but the hash table's cost grows with the square of the number of equal rows in an event.

Invariant: the rows and their order stay the same, so a wrong belief about a table's key affects only speed.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace
from typing import Final

from borealis_engine.engines.mysql.formats.binlog import EVENT_HEAD
from borealis_engine.engines.mysql.formats.row_events import TABLE_MAP, RowChange, Rows, RowsUnreadable, TableMap

DIVIDED: Final = range(32 << 10, 4 << 20)  # sizes of events; a larger one is not buffered, and has few rows
MOST_PAIRS: Final = 500_000  # of equal rows in one event; they cost about as much as a scan of 50,000 rows


class EventDivider:
    """Transforms the events of one large transaction."""

    def __init__(self, has_key: Callable[[str, str], Awaitable[bool]]) -> None:
        self._has_key = has_key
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
                if kind != TABLE_MAP and not (kind in (RowChange.UPDATE, RowChange.DELETE) and size in DIVIDED):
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
        if await self._has_key(*table.name):
            return event
        try:
            return await asyncio.to_thread(b"".join, _render_parts(table, rows))
        except RowsUnreadable:
            return event


def _render_parts(table: TableMap, rows: Rows) -> Iterator[bytes]:
    seen = Counter[bytes]()
    pairs = 0
    begin = 0
    for start, before in rows.list_before_images(table.read_columns()):
        if pairs > MOST_PAIRS:
            yield replace(rows, images=rows.images[begin:start]).render(ends_statement=False)
            seen.clear()
            pairs = 0
            begin = start
        pairs += seen[before]
        seen[before] += 1
    yield replace(rows, images=rows.images[begin:]).render(ends_statement=rows.ends_statement)
