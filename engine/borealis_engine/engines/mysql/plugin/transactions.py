"""Refuses the transactions whose rows a replica would apply with another result, or could not apply."""

import asyncio
import re
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from borealis_engine.engines.mysql.plugin import frames, present
from borealis_engine.engines.mysql.plugin.definitions import PresentColumn
from borealis_engine.engines.mysql.plugin.lexer import split_code
from borealis_engine.engines.mysql.plugin.refusals import REFUSES, uses_zone
from borealis_engine.engines.mysql.sql.session import Sessions

SETTINGS: Final = {  # that affect the evaluation of a parsed expression, with their bits in writes.c
    "NO_ZERO_IN_DATE": 1 << 23,
    "NO_ZERO_DATE": 1 << 24,
    "ALLOW_INVALID_DATES": 1 << 25,
    "PAD_CHAR_TO_FULL_LENGTH": 1 << 31,
    "TIME_TRUNCATE_FRACTIONAL": 1 << 32,
    "lc_time_names": 1 << 62,
    "time_zone": 1 << 63,
}
_FOR_INVALID_DATES: Final = ("NO_ZERO_IN_DATE", "NO_ZERO_DATE", "ALLOW_INVALID_DATES")
_TEMPORAL: Final = re.compile(r"date|time|day|week|month|quarter|year|hour|minute|second|convert_tz")
_WRITTEN: Final = """
    select distinct object_schema, object_name from performance_schema.metadata_locks
    where owner_thread_id = ps_thread_id(%s) and object_type = 'TABLE' and lock_type like 'SHARED_WRITE%%'
"""


async def explain_write(sessions: Sessions, question: bytes, *, is_new: bool) -> str:
    """Return why a table must not be written under other settings than the transaction has logged, or "".

    `question` has the bits of the differing settings, the database and the table. Unless the database `is_new`, the
    modes for invalid dates may differ: programs rely on triggers that an old dump has created without them.
    """
    bits, database, table = question.decode().split(frames.SEPARATOR, 2)
    differing = {name for name, bit in SETTINGS.items() if int(bits) & bit}
    if not is_new:
        differing.difference_update(_FOR_INVALID_DATES)
    if not differing:
        return ""
    if not (changed := sorted(differing & await read_dependencies(sessions, database, table))):
        return ""
    return (
        f"{REFUSES} would compute a generated column, a check or an index of {table} with another setting of "
        f"{' and '.join(changed)}. Instead, keep that setting unchanged from the first write of the "
        "transaction. That includes its triggers and routines, which have the sql_mode of their creation"
    )


async def read_dependencies(sessions: Sessions, database: str, table: str) -> set[str]:
    """Return the SETTINGS on which a table's stored generated columns, checks and index entries may depend."""
    columns = await present.read_columns(sessions, database, table)
    indexed, expressions = await present.read_indexed(sessions, database, table)
    expressions += await present.read_checks(sessions, database, table)
    return await asyncio.to_thread(_find_dependencies, columns, indexed, expressions)


def _find_dependencies(
    columns: Sequence[PresentColumn], indexed: Collection[str], expressions: Sequence[str]
) -> set[str]:
    unread = {column.name: column for column in columns if column.expression}
    kept = [unread.pop(name) for name in list(unread) if unread[name].stored or name in indexed]
    pending = [*((each.expression, each.type) for each in kept), *((each, "") for each in expressions)]
    found = set[str]()
    while pending:
        expression, result = pending.pop()
        found.update(_list_dependencies(expression, result, columns))
        used = [unread.pop(name) for name in unread.keys() & {each.name.lower() for each in split_code(expression)}]
        pending += ((each.expression, each.type) for each in used)
    return found


def _list_dependencies(expression: str, result: str, columns: Sequence[PresentColumn]) -> Iterator[str]:
    code = split_code(expression)
    names = {token.name.lower() for token in code if token.text[0] == "`"}
    words = {token.key for token in code if token.key.isidentifier()}
    types = {column.type for column in columns if column.name in names}
    stamps = {column.name for column in columns if column.type == "timestamp"}
    if words & {"date_format", "monthname", "dayname"}:
        yield "lc_time_names"
    if "char" in types:
        yield "PAD_CHAR_TO_FULL_LENGTH"
    if any(map(_TEMPORAL.search, (result, *words))):
        yield from (*_FOR_INVALID_DATES, "TIME_TRUNCATE_FRACTIONAL")
    if result == "timestamp" or "from_unixtime" in words or uses_zone(code, stamps, stamps):
        yield "time_zone"


async def explain_preparation(sessions: Sessions, client: int) -> str:
    """Return why the session `client` must not run XA PREPARE, or an empty string.

    A replica scans a table without a key for each changed row. The scan would wait for the row locks of the prepared
    transaction, whose end comes only later in the log.
    """
    for database, table in await sessions.rows(_WRITTEN, (client,)):
        columns = await present.read_columns(sessions, database, table)
        if columns and not any(column.in_key for column in columns):
            return (
                f"{REFUSES} could wait forever for the row locks that this transaction has in {database}.{table}. "
                "Instead, give that table a primary key, or commit in one phase"
            )
    return ""
