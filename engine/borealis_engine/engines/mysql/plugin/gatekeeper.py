"""Decides whether statements that could make replicas diverge may run. The mysqld plugin asks before running them.

`refusals`, `keys` and `logged_text` have the rules.

Invariant: a statement runs only after an answer that allows it. The plugin refuses it if anything fails here.
"""

import asyncio
import logging
import re
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import Final, ParamSpec, TypeVar

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.engines.mysql.plugin import frames, keys, refusals
from borealis_engine.engines.mysql.plugin.definitions import Code, PresentColumn, TableDefinition, parse_table
from borealis_engine.engines.mysql.plugin.lexer import TokenKind, split_code, split_tokens
from borealis_engine.engines.mysql.plugin.logged_text import SourceColumn, explain_selection, find_garbled
from borealis_engine.engines.mysql.sql.session import LOCK_TIMEOUT, MysqlRefusal, Row, Session, Sessions
from borealis_engine.service.host.errors import ServerDied, StatementFailed
from borealis_engine.volume.transport.tasks import Tasks

log = logging.getLogger(__name__)
LONGEST: Final = (1 << 20) + 1024  # maximum size of a request in bytes; see LONGEST_VETTED in questions.h
SHORT: Final = 2 << 10  # statements up to this length are parsed on the event loop, in about a millisecond
AT_ONCE: Final = 2  # statements that are checked concurrently; each may need a session of the agent
ANSWER_S: Final = 20.0  # less than TIMEOUT_S in channel.c
HOLD_S: Final = 20.0  # how long an empty table stays locked for an ALTER TABLE
POLL_S: Final = 0.002
REFUSING: Final[bool] = True  # tests turn this off to observe how the refused statements affect replicas
UNCHECKED: Final = "Borealis could not check whether this statement keeps all copies equal: {}. Try again"
IN_USE: Final = "An empty table needs none of this, once its transactions and LOCK TABLES have ended"
_ESCAPED: Final = re.compile(r"(?s)\\(.)")  # information_schema shows an expression as if it were in a string
_NAME: Final = re.compile(r"[\x01-\uffff]{1,64}")
_VARIABLE: Final = """
    select variable_value from performance_schema.variables_by_thread
    where thread_id = ps_thread_id(%s) and variable_name = %s
"""
_COLUMNS: Final = """
    select lower(column_name), data_type, extra like '%%auto_increment%%', column_key = 'PRI',
           extra like '%%INVISIBLE%%',
           if(extra like '%%STORED GENERATED%%', generation_expression, '')
    from information_schema.columns join information_schema.tables using (table_schema, table_name)
    where table_schema = %s and table_name = %s and table_type = 'BASE TABLE'
"""
_SOURCES: Final = """
    select column_name, column_type, coalesce(character_set_name, ''), coalesce(column_default, '')
    from information_schema.columns where table_schema in ({0}) and table_name in ({0})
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
P = ParamSpec("P")
T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Question:
    """A request from the plugin: a query to check, with the session settings needed to parse it."""

    client: int  # the id of the session that waits; 0 if mysqld has not parsed the query yet
    database: str
    charset: str
    sql_mode: str
    query: bytes
    statement: str  # the query as a text


class Gatekeeper:
    """Serves the statement checks that one mysqld's plugin requests."""

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions
        self._turns = asyncio.Semaphore(AT_ONCE)
        self._answers = Tasks(lambda error: None)  # an exception is logged, and the plugin refuses only that statement

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Start a task that answers one request from the mysqld plugin: whether a statement is safe to replicate.

        The plugin keeps the connection open until the statement has ended.
        """
        self._answers.spawn(self._answer(reader, writer)).add_done_callback(lambda task: writer.close())

    async def aclose(self) -> None:
        """Cancel all running checks."""
        await self._answers.aclose()

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with self._turns, AsyncExitStack() as held:
                question = _parse_question(await frames.read_fields(reader.readexactly, LONGEST))
                vetting = _Vetting(self._sessions, question, held)
                writer.write(frames.render_answer(await vetting.decide()))
                await vetting.hand_over(reader)
        except (EOFError, OSError, ServerDied, StatementFailed) as error:
            log.warning("could not finish checking whether a statement is safe to replicate: %r", error)


class _Vetting:
    """Checks whether one statement is safe to replicate."""

    def __init__(self, sessions: Sessions, question: _Question, held: AsyncExitStack) -> None:
        self._sessions = sessions
        self._question = question
        self._client = question.client
        self._held = held
        self._lock: tuple[Session, TableDefinition] | None = None  # keeps the table empty, until `held` is left

    async def decide(self) -> str:
        """Return the reply to the mysqld plugin: empty to allow the statement, an error message, or an instruction.

        An instruction makes the plugin run the statement without generating a primary key, run it only if its table is
        not temporary, or insert clauses into it.
        """
        try:
            async with asyncio.timeout(ANSWER_S):
                if not self._client:
                    return await self._find_insertion()
                answer = await self._vet()
                return answer if REFUSING or not answer else frames.KEYLESS
        except (TimeoutError, ServerDied, StatementFailed) as error:
            return UNCHECKED.format(str(error) or "it took too long")

    async def hand_over(self, reader: asyncio.StreamReader) -> None:
        """Pass the agent's lock on an empty table to the client's DDL statement, with no write in between.

        The statement was allowed only because the table is empty. So the lock is kept until the statement is waiting
        for the lock ahead of all writing sessions, or has ended, which closes the plugin's connection `reader`. If the
        lock cannot be kept that long, the statement is cancelled.
        """
        if self._lock is None:
            return
        session, table = self._lock
        asked = self._client, table.database, table.table
        try:
            async with asyncio.timeout(HOLD_S):
                while not (reader.at_eof() or await session.rows(_QUEUED, asked)):  # noqa: ASYNC110 (SQL has no event)
                    await asyncio.sleep(POLL_S)
        except (TimeoutError, ServerDied, StatementFailed):
            await self._sessions.rows("kill query %s", (self._client,))
            raise
        await session.rows("unlock tables")

    async def _compute(self, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Call `work`, whose cost grows with the statement's length. For a long statement, call it in a thread."""
        if len(self._question.statement) <= SHORT:
            return work(*args, **kwargs)
        return await asyncio.to_thread(work, *args, **kwargs)

    async def _find_insertion(self) -> str:
        """Return how the plugin must rewrite an ALTER TABLE so that it drops a generated invisible primary key.

        The result holds a byte offset and the clauses to insert there. It is empty if no rewrite is needed.
        """
        table, offset = await self._compute(_read_unparsed, self._question)
        if table is None or not keys.may_displace_generated_key(table):
            return ""
        rows = await self._sessions.rows(_COLUMNS, (table.database, table.table))
        clauses = keys.render_displacement(table, _parse_columns(rows))
        return clauses and f"{offset}{frames.SEPARATOR}{clauses}"

    async def _vet(self) -> str:
        refusal, code, table = await self._compute(_read, self._question)
        if not refusal and code[0].key == "set":
            [(enabled,)] = await self._sessions.rows(f"select @@global.{refusals.STOPWORDS}")
            return await self._compute(refusals.explain_stopwords, code, enabled=bool(enabled))
        if refusal or table is None:
            return refusal or frames.KEYLESS
        if table.exists:
            return await self._compare_with_table(table) or frames.KEYLESS
        return await self._compute(refusals.explain_zone, table, (), ()) or await self._vet_creation(code, table)

    async def _vet_creation(self, code: Code, table: TableDefinition) -> str:
        if table.like:
            [(folded,)] = await self._sessions.rows("select @@lower_case_table_names")
            model = frames.SEPARATOR.join(table.like)
            return frames.UNLESS_TEMPORARY + (model.lower() if folded else model)
        sources = await self._list_sources(code, table) if table.selects else []
        garbled = await self._compute(find_garbled, code, self._question.charset, self._question.sql_mode, sources)
        if garbled and table.selects:
            return explain_selection(garbled)
        return "" if keys.can_take_generated_key(table) and not garbled else frames.KEYLESS

    async def _list_sources(self, code: Code, table: TableDefinition) -> list[SourceColumn]:
        """Return the existing columns that a CREATE TABLE ... SELECT might copy.

        The SELECT is not parsed, so every word in it is treated as a possible table or column name.
        """
        words, takes_all = await self._compute(_read_selection, code, table)
        names = [self._question.database, *words]
        query = _SOURCES.format(", ".join(["%s"] * len(names)))
        return [
            SourceColumn(name=name, type=kind, charset=charset, default=default)
            for name, kind, charset, default in await self._sessions.rows(query, 2 * names)
            if takes_all or name.lower() in table.names
        ]

    async def _compare_with_table(self, table: TableDefinition) -> str:
        zoned = refusals.may_depend_on_zone(table)
        numbered = any(column.numbered for column in table.columns)
        if not (zoned or numbered or keys.may_displace_generated_key(table)):
            return ""
        place = table.database, table.table
        if "\ufffd" in "".join(place):
            return "Borealis cannot read the name of this table in the session's character set: run SET NAMES utf8mb4"
        rows = await self._sessions.rows(_COLUMNS, place)
        present = _parse_columns(rows)
        if refusal := keys.explain_displacement(table, present):
            return refusal
        if zoned:
            expressions = [row[-1] for row in (*rows, *await self._sessions.rows(_CHECKS, place))]
            # In a thread even for a short statement: the expressions of the table may be long
            if refusal := await asyncio.to_thread(_explain_present_zone, table, present, expressions):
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
        """Return whether a table is empty, and if so keep it locked against writes.

        After locking, check again that it is a base table: a view could run user code with the agent's privileges.
        """
        place = (table.database, table.table)
        name = quote_name(table.database, table.table)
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


def _parse_question(fields: Sequence[bytes]) -> _Question:
    client, database, charset, sql_mode, query = fields
    return _Question(
        client=int(client),
        database=database.decode(),
        charset=charset.decode(),
        sql_mode=frames.decode_sql_mode(int(sql_mode)),
        query=query,
        statement=frames.decode_query(query, charset.decode(), "replace"),
    )


def _parse_columns(rows: Sequence[Row]) -> list[PresentColumn]:
    return [PresentColumn(name=row[0], type=row[1], numbered=row[2], in_key=row[3], invisible=row[4]) for row in rows]


def _read(question: _Question) -> tuple[str, Code, TableDefinition | None]:
    """Parse a statement. Return any refusal that follows from its text alone, its tokens, and its table definition."""
    code = split_code(question.statement, question.sql_mode)
    table = parse_table(code, question.database)
    refusal = refusals.explain_setting(question.statement, code, question.sql_mode) or refusals.explain_schedule(code)
    return refusal or (refusals.explain_expressions(table) if table else ""), code, table


def _explain_present_zone(table: TableDefinition, present: Sequence[PresentColumn], shown: Sequence[str]) -> str:
    return refusals.explain_zone(table, present, [_ESCAPED.sub(r"\1", each) for each in shown])


def _read_selection(code: Code, table: TableDefinition) -> tuple[list[str], bool]:
    """Return the words of CREATE TABLE ... SELECT that may be names, and whether it may select all columns."""
    words = {each.name for each in code[table.name_end :] if each.name.lower() in table.names}
    takes_all = any(
        token.key == "table" or (token.key == "*" and before.key != "(")
        for before, token in pairwise(code[table.name_end - 1 :])
    )
    return list(filter(_NAME.fullmatch, words)), takes_all


def _read_unparsed(question: _Question) -> tuple[TableDefinition | None, int]:
    """Parse a CREATE TABLE or ALTER TABLE whose syntax mysqld has not checked yet.

    Return the table's definition and the byte offset just after its name, or (None, 0) for any other statement and for
    one that cannot be parsed.
    """
    tokens = list(split_tokens(question.statement, question.sql_mode))
    ends = zip(tokens, accumulate(len(token.text) for token in tokens), strict=True)
    code = {end: token for token, end in ends if token.kind not in (TokenKind.SPACE, TokenKind.COMMENT)}
    try:
        table = parse_table(list(code.values()), question.database)
    except (IndexError, ValueError):  # mysqld is about to report the syntax error
        return None, 0
    if table is None:
        return None, 0
    head = question.statement[: list(code)[table.name_end - 1]]
    return (None, 0) if "\ufffd" in head else (table, len(frames.encode_query(head, question.charset)))
