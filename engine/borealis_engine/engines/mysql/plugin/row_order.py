"""Gives the rows of a table the same physical order on all servers, before ALTER TABLE numbers them in that order.

Without a primary key, the writer stores rows in the order of their insertion, and a replica in that of their commits.
So the agent deletes the rows and inserts them again, in one transaction that changes nothing on the writer.

Invariant: no session writes to the table between that transaction, or the finding that it is empty, and ALTER TABLE.
"""

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack
from typing import Final

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.engines.mysql.formats.row_events import REORDERING
from borealis_engine.engines.mysql.plugin.definitions import PresentColumn, TableDefinition
from borealis_engine.engines.mysql.plugin.present import read_columns
from borealis_engine.engines.mysql.plugin.questions import Question
from borealis_engine.engines.mysql.plugin.transactions import read_dependencies
from borealis_engine.engines.mysql.sql.session import LOCK_TIMEOUT, MysqlRefusal, Session, Sessions
from borealis_engine.service.host.errors import ServerDied, StatementFailed

HOLD_S: Final = 20.0  # how long the table stays locked for the ALTER TABLE
POLL_S: Final = 0.002
MOST_ROWS: Final = 100_000  # the plugin waits for only a few seconds
MOST_BYTES: Final = 64 << 20
IN_USE: Final = "is in use: end its transactions and LOCK TABLES, and try again"
_COPY: Final = "mysql.borealis_rows"
_UNCHANGING: Final = """
    set autocommit = 0, foreign_key_checks = 0, sql_require_primary_key = 0, sql_generate_invisible_primary_key = 0,
    sql_mode = 'ALLOW_INVALID_DATES', explicit_defaults_for_timestamp = 1, innodb_strict_mode = 0
"""
_TRIGGERS: Final = """
    select 1 from information_schema.triggers
    where event_object_schema = %s and event_object_table = %s and event_manipulation <> 'UPDATE'
"""
_SIZE: Final = "select data_length from information_schema.tables where table_schema = %s and table_name = %s"
_WRITES: Final = """
    select count_write from performance_schema.table_io_waits_summary_by_table
    where object_type = 'TABLE' and object_schema = %s and object_name = %s
"""
_QUEUED: Final = """
    select 1 from performance_schema.metadata_locks where owner_thread_id = ps_thread_id(%s) and object_type = 'TABLE'
    and object_schema = %s and object_name = %s and lock_type = 'EXCLUSIVE' and lock_status = 'PENDING'
"""


class RowOrder:
    """Keeps the table of one ALTER TABLE locked against writes, until `held` is left."""

    def __init__(self, sessions: Sessions, question: Question, held: AsyncExitStack) -> None:
        self._sessions = sessions
        self._question = question
        self._held = held
        self._lock: tuple[Session, tuple[str, str]] | None = None

    async def establish(self, table: TableDefinition, *, may_have_rows: bool) -> str:
        """Lock the table with its rows in a known order. If that fails, return what the table is or has instead."""
        [(folded,)] = await self._sessions.rows("select @@lower_case_table_names")
        place = (table.database.lower(), table.table.lower()) if folded else (table.database, table.table)
        async with AsyncExitStack() as stack:
            session = await stack.enter_async_context(self._sessions.open_once(logged=True))
            try:
                if await _lock_if_empty(session, place):
                    obstacle = ""
                elif not may_have_rows:
                    obstacle = "is not empty"
                elif not self._question.may_alter(place[0]):
                    obstacle = "is not in a selected database on which you have the ALTER privilege"
                elif "time_zone" in await read_dependencies(self._sessions, *place):
                    obstacle = "has an index that depends on the time zone"
                else:
                    obstacle = await _reorder(session, place)
            except MysqlRefusal as error:
                if error.code != LOCK_TIMEOUT:
                    raise
                return IN_USE
            if not obstacle:
                self._lock = session, place
                self._held.push_async_exit(stack.pop_all())
            return obstacle

    async def hand_over(self, reader: asyncio.StreamReader) -> None:
        """Pass the agent's lock to the client's statement, with no write in between.

        The lock is kept until the statement is waiting for it ahead of all writing sessions, or has ended, which closes
        the plugin's connection `reader`. If the lock cannot be kept that long, the statement is cancelled.
        """
        if self._lock is None:
            return
        session, place = self._lock
        asked = self._question.client, *place
        try:
            async with asyncio.timeout(HOLD_S):
                while not (reader.at_eof() or await session.rows(_QUEUED, asked)):  # noqa: ASYNC110 (SQL has no event)
                    await asyncio.sleep(POLL_S)
        except TimeoutError, ServerDied, StatementFailed:
            await self._sessions.rows("kill query %s", (self._question.client,))
            raise
        await session.rows("unlock tables")


async def _lock(session: Session, place: tuple[str, str], mode: str) -> Sequence[PresentColumn]:
    """Lock a table, and return its columns. A view is refused: it could run user code with the agent's privileges."""
    await session.rows(f"lock tables {quote_name(*place)} {mode}")
    if not (columns := await read_columns(session, *place)):
        raise StatementFailed("the table was replaced by a view")
    return columns


async def _lock_if_empty(session: Session, place: tuple[str, str]) -> bool:
    await _lock(session, place, "read")
    return not await session.rows(f"select 1 from {quote_name(*place)} limit 1")


async def _count_writes(session: Session, place: tuple[str, str]) -> int:
    return sum(count for (count,) in await session.rows(_WRITES, place))


async def _reorder(session: Session, place: tuple[str, str]) -> str:
    """Rewrite the rows, and lock the table for reading. After an obstacle, the caller must close the session."""
    name = quote_name(*place)
    if await session.rows("select @@global.read_only") != [(0,)]:
        return "is read-only"
    await session.rows("unlock tables")
    [(size,)] = await session.rows(_SIZE, place)
    await session.rows(_UNCHANGING)
    columns = await _lock(session, place, "write")
    if (size or 0) > MOST_BYTES or await session.rows(f"select 1 from {name} limit {MOST_ROWS}, 1"):
        return f"has more than {MOST_ROWS:,} rows or {MOST_BYTES >> 20} MiB"
    if await session.rows(_TRIGGERS, place):
        return "has a trigger"
    names = ", ".join(quote_name(column.name) for column in columns if not column.expression)
    checksum = await session.rows(f"checksum table {name}")
    earlier_writes = await _count_writes(session, place)
    await session.rows(f"create temporary table {_COPY} select {names} from {name} use index ()")
    await session.rows(f"delete from {name}")
    await session.rows(f"insert into {name} ({names}) select {names} from {_COPY}")
    await session.rows(REORDERING.decode())
    if await session.rows(f"checksum table {name}") != checksum:
        return "has values that would change in a copy"
    if await _count_writes(session, place) == earlier_writes:
        return "is not instrumented in the performance schema"
    await session.rows("commit")
    await session.rows("set autocommit = 1")
    # The client's statement may yet fail. An older snapshot must then get an error, or it would see updated rows twice
    await session.rows(f"alter table {name} force, algorithm = copy")
    writes = await _count_writes(session, place)
    await _lock(session, place, "read")  # MySQL cannot downgrade a lock, so another session may write first
    return "" if await _count_writes(session, place) == writes else IN_USE
