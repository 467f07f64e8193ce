"""Applies a transaction in the agent's SQL session, after mysqld's applier has failed to.

The applier processes rows in batches, and stops at a row that a cascade has already deleted. Here a failing event is
applied row by row, in the order in which the writer has changed them.

Invariant: a transaction commits only if each of its rows has the outcome that it had on the writer. The exception is a
lenient replay, which the user must request: it commits anyway, and records the differing rows in a table.

See docs/design/mysql.md#failing-transactions.
"""

import asyncio
import base64
import re
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from borealis_engine.contract.status import Leniency
from borealis_engine.engines.mysql.formats.binlog import Gtid
from borealis_engine.engines.mysql.formats.query_context import read_context
from borealis_engine.engines.mysql.formats.row_events import (
    QUERY,
    ROWS_QUERY,
    TABLE_MAP,
    XA_PREPARE,
    XID,
    RowChange,
    Rows,
    RowsUnreadable,
    TableMap,
    read_statement,
)
from borealis_engine.engines.mysql.log.doubts import Doubts
from borealis_engine.engines.mysql.log.duplicates import divide_rows
from borealis_engine.engines.mysql.sql.active_sessions import hide_literals
from borealis_engine.engines.mysql.sql.keyless import RowSearch, find_row_search
from borealis_engine.engines.mysql.sql.session import MysqlRefusal, Session

NOT_FOUND = 1032
DUPLICATE = 1062
LONGEST: Final = 700 << 10  # bytes of rows in one statement; in base64 they fit the lowest max_allowed_packet
SHOWN: Final = 200  # characters of a statement in a description
_CONTROL: Final = re.compile(
    rb"(BEGIN|COMMIT|ROLLBACK)$|(SAVEPOINT|ROLLBACK TO|XA START|XA END|XA PREPARE) |XA .* PHASE$"
)
_SAVEPOINT: Final = "`borealis event`"
_GENERATED: Final = """
    select ordinal_position - 1 from information_schema.columns
    where table_schema = %s and table_name = %s and generation_expression <> ''
"""
_SPATIAL: Final = """
    select index_name from information_schema.statistics
    where table_schema = %s and table_name = %s and index_type = 'SPATIAL' and is_visible = 'YES'
"""
_CASCADES: Final = """
    select 1 from information_schema.referential_constraints
    where constraint_schema = %s and table_name = %s and delete_rule = 'CASCADE'
"""


class NotReapplied(Exception):
    """A transaction cannot be applied with the same outcome as on the writer. The message contains no row data."""


class SpatialSearch(Exception):
    """mysqld might search a table without a key through a spatial index, in which it never finds a row."""

    def __init__(self, table: tuple[str, str], index: str) -> None:
        super().__init__(table, index)
        self.table = table
        self.index = index


class Reapplication:
    """One attempt to apply a transaction row by row. The caller closes the session, which rolls back on failure."""

    def __init__(self, session: Session, gtid: Gtid, leniency: Leniency, doubts: Doubts) -> None:
        self._session = session
        self._gtid = gtid
        self._leniency = leniency
        self._doubts = doubts
        self._tables: dict[bytes, TableMap] = {}
        self._has_deleted = False  # a row was deleted, so a cascade may have deleted others

    async def run(self, description: bytes, events: AsyncIterator[bytes]) -> None:
        """Apply one transaction's binlog events in the agent's session, and commit under the original GTID.

        `events` are the events after the GTID event, and `description` is the binlog's format description event.
        """
        await self._binlog(description)
        await self._session.rows("set gtid_next = %s", (str(self._gtid),))
        async for event in events:
            if event[4] == TABLE_MAP:
                self._tables[TableMap(event).id] = TableMap(event)
            elif event[4] in tuple(RowChange):
                await self._apply(Rows.parse(event))
            elif event[4] in (QUERY, XID, XA_PREPARE) and _CONTROL.match(statement := read_statement(event)):
                if self._leniency is not Leniency.SKIP:
                    await self._adopt_settings(event)
                    await self._session.rows(statement.decode())
            elif event[4] != ROWS_QUERY:
                await self._leave_out(event)
                break
        else:
            if self._leniency is not Leniency.SKIP:
                return
        await self._session.rows("begin")  # an empty transaction consumes the GTID
        await self._session.rows("commit")

    async def _adopt_settings(self, event: bytes) -> None:
        """Take the settings under which the writer has quoted names and computed generated columns."""
        if event[4] == QUERY:
            context = read_context(event)
            await self._session.rows(
                "set sql_mode = %s, time_zone = %s, lc_time_names = %s",
                (context.sql_mode, context.time_zone or "+00:00", context.locale),
            )

    async def _leave_out(self, event: bytes) -> None:
        """Skip a statement that cannot be applied row by row: DDL, or the end of a prepared XA transaction.

        Raise NotReapplied instead, unless the user has allowed replay to skip changes.
        """
        statement = read_statement(event) if event[4] == QUERY else f"an event of type {event[4]}".encode()
        if not self._leniency:
            raise NotReapplied(f"{self._tell_time()}: {hide_literals(statement)[:SHOWN]}")
        self._doubts.add_statement(self._gtid, statement)
        await self._session.rows("rollback")
        await self._session.rows("set gtid_next = %s", (str(self._gtid),))

    async def _apply(self, rows: Rows) -> None:
        table = self._tables[rows.table_id]
        if self._leniency is Leniency.SKIP:
            self._doubts.add_rows(self._gtid, table, rows, "skipped")
            return
        search = RowSearch.KEY if rows.change is RowChange.INSERT else await find_row_search(self._session, *table.name)
        if search is not RowSearch.KEY:
            for (index,) in await self._session.rows(_SPATIAL, table.name):
                raise SpatialSearch(table.name, index)
        try:
            parts = await asyncio.to_thread(_split_parts, table, rows, search)
        except RowsUnreadable:
            if refusal := await self._try(table, rows):
                self._give_up(table, rows, refusal)
                return
        else:
            for singles in parts:
                await self._apply_in_halves(table, singles)
        self._has_deleted |= rows.change is RowChange.DELETE

    async def _apply_in_halves(self, table: TableMap, singles: Sequence[Rows]) -> None:
        """Apply as many rows at once as succeed together, because each event may cost a scan of the table."""
        if len(singles) == 1:
            await self._apply_row(table, singles[0])
            return
        rows = replace(singles[0], images=b"".join(each.images for each in singles))
        if len(rows.images) <= LONGEST and await self._try(table, rows) is None:
            self._has_deleted |= rows.change is RowChange.DELETE
            return
        middle = len(singles) // 2
        await self._apply_in_halves(table, singles[:middle])
        await self._apply_in_halves(table, singles[middle:])

    async def _apply_row(self, table: TableMap, row: Rows) -> None:
        refusal = await self._try(table, row)
        if refusal and refusal.code == NOT_FOUND and (generated := await self._session.rows(_GENERATED, table.name)):
            # mysqld searches a table without a key for recomputed values, but the row may date from another sql_mode
            omitted = {number for (number,) in generated}
            refusal = await self._try(table, row.matching_without(table.read_columns(), omitted))
        if refusal is None:
            self._has_deleted |= row.change is RowChange.DELETE
            return
        failure = row.change, refusal.code
        if (
            failure == (RowChange.DELETE, NOT_FOUND)
            and self._has_deleted
            and await self._session.rows(_CASCADES, table.name)
        ):
            return
        has_counterpart = self._leniency and failure in ((RowChange.UPDATE, NOT_FOUND), (RowChange.INSERT, DUPLICATE))
        if has_counterpart and await self._try(table, row.as_counterpart(table.read_columns())) is None:
            done = "overwritten" if row.change is RowChange.INSERT else "inserted"
            self._doubts.add_rows(self._gtid, table, row, f"{done} after error {refusal.code}")
        else:
            self._give_up(table, row, refusal)

    def _give_up(self, table: TableMap, rows: Rows, refusal: MysqlRefusal) -> None:
        if not self._leniency:
            raise NotReapplied(f"{self._tell_time()}: {rows.change.name} of a row in {'.'.join(table.name)}")
        self._doubts.add_rows(self._gtid, table, rows, f"left out after error {refusal.code}")

    async def _try(self, table: TableMap, rows: Rows) -> MysqlRefusal | None:
        """Apply an event atomically. Return its error or None, but raise an error that aborts the whole transaction."""
        await self._session.rows(f"savepoint {_SAVEPOINT}")
        try:
            await self._binlog(table.event + rows.render())
        except MysqlRefusal as refusal:
            await self._session.rows(f"rollback to {_SAVEPOINT}")
            return refusal
        return None

    async def _binlog(self, events: bytes) -> None:
        await self._session.rows(f"binlog '{base64.b64encode(events).decode()}'")

    def _tell_time(self) -> str:
        return f"committed at {datetime.fromtimestamp(self._gtid.committed_us / 1e6, UTC):%Y-%m-%dT%H:%M:%S.%fZ}"


def _split_parts(table: TableMap, rows: Rows, search: RowSearch) -> list[list[Rows]]:
    """Return the single rows of an event, in groups that may be applied at once."""
    columns = table.read_columns()
    return [list(part.split(columns)) or [part] for part in divide_rows(rows, columns, search)]
