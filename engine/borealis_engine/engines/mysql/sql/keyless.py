"""Finds the tables without a primary key. A replica searches them for each changed row, and may fail to find it."""

import asyncio
import logging
import time
from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from borealis_engine.engines.mysql.sql.session import Session, Sessions
from borealis_engine.service.host.errors import ServerDied, StatementFailed

log = logging.getLogger(__name__)
POLL_S: Final = 5.0
REST: Final = 100  # the delay between two searches is at least this multiple of a search's duration
NAMED: Final = 20  # the most tables that the status lists
# MySQL shows PRI also for a unique key of NOT NULL columns that takes the place of a primary key
_KEYLESS: Final = f"""
    select table_schema, table_name, count(*) over () from information_schema.columns
    join information_schema.tables using (table_schema, table_name)
    where table_type = 'BASE TABLE' and table_schema not in ('mysql', 'sys', 'performance_schema')
    group by table_schema, table_name having not sum(column_key = 'PRI')
    order by table_schema, table_name limit {NAMED}
"""
_FULLTEXT: Final = """
    select 1 from information_schema.statistics where table_schema = %s and table_name = %s and index_type = 'FULLTEXT'
"""


class RowSearch(Enum):
    """How the applier finds the rows of a table."""

    KEY = auto()
    HASH = auto()
    HASH_WITH_FULLTEXT = auto()
    UNKNOWN = auto()


async def find_row_search(sessions: Sessions | Session, database: str, table: str) -> RowSearch:
    """Return how the applier finds the rows of a table, by its present definition."""
    try:
        if await has_key(sessions, database, table):
            return RowSearch.KEY
        return RowSearch.HASH_WITH_FULLTEXT if await sessions.rows(_FULLTEXT, (database, table)) else RowSearch.HASH
    except (ServerDied, StatementFailed) as error:
        log.warning("could not read the indexes of %s.%s, so its replay may be slower: %s", database, table, error)
        return RowSearch.UNKNOWN


async def has_key(sessions: Sessions | Session, database: str, table: str) -> bool:
    """Return whether a table exists and has a primary key."""
    query = (
        "select 1 from information_schema.columns where table_schema = %s and table_name = %s and column_key = 'PRI'"
    )
    return bool(await sessions.rows(query, (database, table)))


async def find_keyless(sessions: Sessions) -> tuple[str, ...]:
    """Return the names of the first few tables without a primary key, followed by "N more" if there are others."""
    found = await sessions.rows(_KEYLESS)
    names = tuple(f"{database}.{table}" for database, table, _ in found)
    more = found[0][-1] - len(found) if found else 0
    return (*names, f"{more} more") if more else names


async def watch_keyless(
    sessions: Sessions, count_statements: Callable[[], int], report: Callable[[tuple[str, ...]], None]
) -> None:
    """Report tables without a primary key now, and again whenever `count_statements` shows DDL, until cancelled."""
    searched = None
    while True:
        began = time.monotonic()
        if (statements := count_statements()) != searched:
            await asyncio.sleep(0 if searched is None else POLL_S / 5)  # DDL is counted before it is visible
            began = time.monotonic()
            try:
                found = await find_keyless(sessions)
            except (ServerDied, StatementFailed) as error:
                log.warning("could not check for tables without a primary key, will retry: %s", error)
            else:
                searched = statements
                report(found)
        await asyncio.sleep(max(POLL_S, REST * (time.monotonic() - began)))
