"""Answers the plugin, which asks before it lets certain statements run. `refusals` has the rules.

Invariant: a statement runs only after an empty answer. The plugin refuses it if anything fails here.
"""

import asyncio
import logging
import re
from collections.abc import Sequence
from contextlib import AsyncExitStack
from typing import Final

from borealis_engine.host.errors import ServerDied, StatementFailed
from borealis_engine.mysql.plugin import refusals
from borealis_engine.mysql.plugin.definitions import TableDefinition, parse_table
from borealis_engine.mysql.plugin.frames import decode_query, read_fields, render_answer
from borealis_engine.mysql.plugin.lexer import split_code
from borealis_engine.mysql.plugin.refusals import PresentColumn
from borealis_engine.mysql.sql.session import LOCK_TIMEOUT, MysqlRefusal, Session, Sessions, quote_name
from borealis_engine.transport.tasks import Tasks

log = logging.getLogger(__name__)
LONGEST: Final = (1 << 20) + 1024  # bytes of a question; see LONGEST_VETTED in statements.c
SHORT: Final = 2 << 10  # characters of a statement that the event loop reads itself, in about a millisecond
AT_ONCE: Final = 2  # statements; each may need a session of the agent
ANSWER_S: Final = 20.0  # less than PATIENCE_S in channel.c
HOLD_S: Final = 20.0  # for ALTER TABLE to get through an empty table
LOOK_S: Final = 0.002
UNCHECKED: Final = "Borealis could not check whether this statement keeps all copies equal: {}. Try again"
IN_USE: Final = "An empty table needs none of this, once its transactions and LOCK TABLES have ended"
_ESCAPED: Final = re.compile(r"(?s)\\(.)")  # information_schema shows an expression as if it were in a string
_VARIABLE: Final = """
    select variable_value from performance_schema.variables_by_thread
    where thread_id = ps_thread_id(%s) and variable_name = %s
"""
_COLUMNS: Final = """
    select lower(column_name), data_type, extra like '%%auto_increment%%', column_key = 'PRI',
           if(extra like '%%STORED GENERATED%%', generation_expression, '')
    from information_schema.columns join information_schema.tables using (table_schema, table_name)
    where table_schema = %s and table_name = %s and table_type = 'BASE TABLE'
"""
_CHECKS: Final = """
    select check_clause from information_schema.table_constraints
    join information_schema.check_constraints using (constraint_schema, constraint_name)
    where table_schema = %s and table_name = %s and constraint_type = 'CHECK'
"""
_QUEUED: Final = """
    select 1 from performance_schema.metadata_locks where owner_thread_id = ps_thread_id(%s) and object_type = 'TABLE'
    and object_schema = %s and object_name = %s and lock_type = 'EXCLUSIVE' and lock_status = 'PENDING'
"""


class Gatekeeper:
    """Vets the statements of one server."""

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions
        self._turns = asyncio.Semaphore(AT_ONCE)
        self._answers = Tasks(lambda error: None)  # it logs a bug, and the plugin refuses that one statement

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Begin to serve one connection, which the plugin keeps open until the statement has ended."""
        self._answers.spawn(self._answer(reader, writer)).add_done_callback(lambda task: writer.close())

    async def aclose(self) -> None:
        """End all checks."""
        await self._answers.aclose()

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with self._turns, AsyncExitStack() as held:
                number, database, charset, query = await read_fields(reader.readexactly, LONGEST)
                vetting = _Vetting(self._sessions, int(number), held)
                statement = decode_query(query, charset.decode(), "replace")
                writer.write(render_answer(await vetting.decide(statement, database.decode())))
                await vetting.hand_over(reader)
        except (EOFError, OSError, ServerDied, StatementFailed) as error:
            log.warning("the check of a statement has broken off: %r", error)


class _Vetting:
    """The check of one statement, which the session with the id `client` waits for."""

    def __init__(self, sessions: Sessions, client: int, held: AsyncExitStack) -> None:
        self._sessions, self._client, self._held = sessions, client, held
        self._lock: tuple[Session, TableDefinition] | None = None  # keeps the table empty, until `held` is left

    async def decide(self, statement: str, database: str) -> str:
        """Return why the statement is refused, or an empty string."""
        try:
            async with asyncio.timeout(ANSWER_S):
                sql_mode = await self._read_variable("sql_mode") if "\\" in statement else ""
                asked = statement, database, sql_mode
                refusal, table = _read(*asked) if len(statement) <= SHORT else await asyncio.to_thread(_read, *asked)
                return refusal or (await self._compare_with_table(table) if table else "")
        except (TimeoutError, ServerDied, StatementFailed) as error:
            return UNCHECKED.format(str(error) or "it took too long")

    async def hand_over(self, reader: asyncio.StreamReader) -> None:
        """Keep the table locked until the statement waits for it, ahead of all writers, or has ended.

        Cancel the statement if the lock cannot be kept for so long.
        """
        if self._lock is None:
            return
        session, table = self._lock
        asked = self._client, table.database, table.table
        try:
            async with asyncio.timeout(HOLD_S):
                while not (reader.at_eof() or await session.rows(_QUEUED, asked)):  # noqa: ASYNC110 (SQL has no event)
                    await asyncio.sleep(LOOK_S)
        except (TimeoutError, ServerDied, StatementFailed):
            await self._sessions.rows("kill query %s", (self._client,))
            raise
        await session.rows("unlock tables")

    async def _compare_with_table(self, table: TableDefinition) -> str:
        zoned, numbered = refusals.may_depend_on_zone(table), any(column.numbered for column in table.columns)
        if not table.exists or not (zoned or numbered):
            return refusals.explain_zone(table, (), ())
        place = table.database, table.table
        if "\ufffd" in "".join(place):
            return "Borealis cannot read the name of this table in the session's character set: run SET NAMES utf8mb4"
        rows = await self._sessions.rows(_COLUMNS, place)
        present = [PresentColumn(name=row[0], type=row[1], numbered=row[2], in_key=row[3]) for row in rows]
        if zoned:
            expressions = [row[-1] for row in (*rows, *await self._sessions.rows(_CHECKS, place))]
            if refusal := refusals.explain_zone(table, present, [_ESCAPED.sub(r"\1", each) for each in expressions]):
                return refusal
        return await self._check_numbering(table, present) if numbered else ""

    async def _check_numbering(self, table: TableDefinition, present: Sequence[PresentColumn]) -> str:
        refusal = refusals.explain_numbering(table, present, int(await self._read_variable("insert_id")))
        try:
            return "" if not refusal or await self._keep_empty(table) else refusal
        except MysqlRefusal as error:
            if error.code != LOCK_TIMEOUT:
                raise
            return f"{refusal}. {IN_USE}"

    async def _keep_empty(self, table: TableDefinition) -> bool:
        """Return whether a table is empty, and if so keep writers out.

        The lock comes first, and then the proof that it is still no view: that could run a user's code as the agent.
        """
        place, name = (table.database, table.table), quote_name(table.database, table.table)
        async with AsyncExitStack() as stack:
            session = await stack.enter_async_context(self._sessions.open())
            await session.rows(f"lock tables {name} read")
            if not await session.rows(_COLUMNS, place) or await session.rows(f"select 1 from {name} limit 1"):
                await session.rows("unlock tables")
                return False
            self._lock = session, table
            self._held.push_async_exit(stack.pop_all())
            return True

    async def _read_variable(self, name: str) -> str:
        rows = await self._sessions.rows(_VARIABLE, (self._client, name))
        if not rows:
            raise StatementFailed(f"performance_schema does not show the session's {name}")
        return str(rows[0][0])


def _read(statement: str, database: str, sql_mode: str) -> tuple[str, TableDefinition | None]:
    """Return a refusal that follows from the text alone, and the table that the statement defines."""
    code = split_code(statement, sql_mode)
    table = parse_table(code, database)
    refusal = refusals.explain_setting(statement, code, sql_mode) or refusals.explain_schedule(code)
    return refusal or (refusals.explain_expressions(table) if table else ""), table
