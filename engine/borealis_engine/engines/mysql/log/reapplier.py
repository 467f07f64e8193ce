"""Reads the transaction at which mysqld's applier has failed from the volume, and applies it row by row."""

import asyncio
import logging
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, nullcontext, suppress
from typing import Final

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.contract.status import Leniency
from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.formats.binlog import GTID, is_executed, parse_gtid
from borealis_engine.engines.mysql.formats.records import Kind, RecordParser
from borealis_engine.engines.mysql.formats.row_events import EventSplitter
from borealis_engine.engines.mysql.log.cascades import CascadeSuppressor
from borealis_engine.engines.mysql.log.doubts import Doubts
from borealis_engine.engines.mysql.log.reapplication import NotReapplied, Reapplication, SpatialSearch
from borealis_engine.engines.mysql.sql.blockers import unblocked
from borealis_engine.engines.mysql.sql.session import MysqlRefusal, Sessions
from borealis_engine.volume.client.errors import LogGone
from borealis_engine.volume.client.log.record_stream import RecordStream

log = logging.getLogger(__name__)
READ_S: Final = 30.0  # timeout in seconds for each read from the volume
_ACCEPTING: Final = """
    set sql_mode = 'ALLOW_INVALID_DATES', innodb_strict_mode = 0, sql_require_primary_key = 0, old_alter_table = 0,
    lock_wait_timeout = 60
"""  # any definition that a table may have
_EXECUTED: Final = "select @@global.gtid_executed, gtid_subset(%s, @@global.gtid_executed)"


class Reapplier:
    """Applies individual transactions at which one mysqld's replication applier has failed."""

    def __init__(self, records: RecordStream, sessions: Sessions, leniency: Leniency, doubts: Doubts) -> None:
        self.description = b""  # the format description of mysqld's binlog; set before the first call
        self._records = records
        self._sessions = sessions
        self._leniency = leniency
        self._doubts = doubts

    async def reapply(self, applied: Lsn, failed: str) -> str:
        """Apply the transaction with the GTID `failed`, which follows the LSN `applied`, while the applier is stopped.

        Return an empty string if the applier can continue, otherwise a description of the failure.
        """
        [(executed, is_done)] = await self._sessions.rows(_EXECUTED, (failed,))
        if is_done:
            return ""
        async with self._writable():
            try:
                await self._apply_without_spatial_search(applied, executed, failed)
            except NotReapplied as error:
                return str(error)
            except MysqlRefusal as error:
                return f"row by row, it fails with error {error.code}"
            except LogGone, TimeoutError:
                return "it cannot be read from the volume now"
            await self._doubts.store(self.description)
        return ""

    async def _apply_without_spatial_search(self, applied: Lsn, executed: str, failed: str) -> None:
        """Call `_apply_next`, with the spatial indexes that would be in its way hidden on this server."""
        async with AsyncExitStack() as hidden:
            while True:
                try:
                    return await self._apply_next(applied, executed, failed)
                except SpatialSearch as search:
                    await self._show_index(search, "invisible")
                    hidden.push_async_callback(self._show_index, search, "visible")

    async def _show_index(self, search: SpatialSearch, visibility: str) -> None:
        statement = f"alter table {quote_name(*search.table)} alter index {quote_name(search.index)} {visibility}"
        async with self._sessions.open_once() as session:
            await session.rows(_ACCEPTING)
            await unblocked(self._sessions, session.rows(statement), "it blocks replay")

    async def _apply_next(self, applied: Lsn, executed: str, failed: str) -> None:
        """Apply, row by row, the first transaction after the LSN `applied` that is not in the GTID set `executed`.

        This is normally the transaction with the GTID `failed`, at which the applier stopped. It is an earlier one if
        the applier rolled that back too.
        """
        self._doubts.forget()
        async with aclosing(self._read_events(applied)) as events:
            async for event in events:
                if event[4] == GTID and not is_executed(gtid := parse_gtid(event), executed):
                    break
            leniency = self._leniency if str(gtid) == failed else Leniency.NONE
            async with self._sessions.open(logged=True, reused=False) as session:
                with nullcontext() if str(gtid) == failed else suppress(NotReapplied):
                    attempt = Reapplication(session, gtid, leniency, self._doubts)
                    await attempt.run(self.description, _take(events, gtid.size - len(event)))
                    log.info("transaction %s was applied row by row after MySQL's replication applier failed", gtid)

    async def _read_events(self, start: Lsn) -> AsyncGenerator[bytes]:
        parser = RecordParser(start)
        splitter = EventSplitter()
        async with aclosing(self._records.fork().pieces(start)) as pieces:
            while True:
                async with asyncio.timeout(READ_S):
                    while not (data := (await anext(pieces)).data):
                        pass
                for part in parser.parse(data):
                    for event in splitter.receive_data(part.data) if part.kind == Kind.TRANSACTION else ():
                        yield CascadeSuppressor().transform(event)

    @asynccontextmanager
    async def _writable(self) -> AsyncIterator[None]:
        """Turn off `super_read_only` temporarily, so that the agent can write. `read_only` still blocks users."""
        await self._set_super_read_only(on=False)
        try:
            yield
        finally:
            await self._set_super_read_only(on=True)

    async def _set_super_read_only(self, *, on: bool) -> None:
        sessions = self._sessions
        await unblocked(sessions, sessions.rows("set global super_read_only = %s", (on,)), "it blocks replay")


async def _take(events: AsyncIterator[bytes], size: int) -> AsyncIterator[bytes]:
    while size > 0:
        event = await anext(events)
        size -= len(event)
        yield event
