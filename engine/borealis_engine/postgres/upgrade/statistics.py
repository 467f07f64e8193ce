"""Collects the planner's statistics after a major upgrade, while clients are served.

pg_upgrade carries them over only from PostgreSQL 18 on, and never extended ones. The upgraded database has a mark that
says so, in the shared catalog pg_shseclabel. So whichever writer comes next completes the work.
"""

import asyncio
import logging
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.host.errors import ServerDied
from borealis_engine.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, rows, session

log = logging.getLogger(__name__)
CARRIED_SINCE: Final = 18  # the major version whose pg_upgrade keeps statistics
AGAIN_S: Final = 2.0
_CLASS: Final = "'pg_stats'::regclass"
_MARKS: Final = f"from pg_shseclabel where objoid = 0 and classoid = {_CLASS}"
DATABASES: Final = "select datname from pg_database where datallowconn and datconnlimit <> -2 order by 1"  # -2: invalid
_TABLES: Final = """
    select c.oid::regclass::text from pg_class c
    where c.oid >= 16384 and relkind in ('r', 'm', 'p') and relpersistence <> 't' and (
        %s or not exists (select from pg_statistic where starelid = c.oid)
        or exists (select from pg_statistic_ext where stxrelid = c.oid)
    ) order by relpages
"""
# A rough sample of each table comes first, as with `vacuumdb --analyze-in-stages`
_STAGES: Final = ("set default_statistics_target = 1", "reset default_statistics_target")


async def mark_incomplete(connection: Session) -> None:
    """Note in an upgraded database that statistics are missing."""
    await connection.execute(f"insert into pg_shseclabel values (0, {_CLASS}, 'borealis', 'analyze')".encode())


async def complete_statistics(sql_address: SqlAddress) -> None:
    """Return once the writer has no mark. After an error, the work begins again."""
    while True:
        try:
            await _analyze_marked(sql_address)
            return
        except (ServerDied, psycopg.Error) as error:
            log.info("whether the statistics are complete is not known yet: %s", error)
        await asyncio.sleep(AGAIN_S)


async def _analyze_marked(sql_address: SqlAddress) -> None:
    async with session(sql_address) as connection:
        if not await rows(connection, f"select {_MARKS}"):
            return
        databases = [str(name) for (name,) in await rows(connection, DATABASES)]
    has_none = sql_address.major < CARRIED_SINCE
    for stage in _STAGES if has_none else _STAGES[1:]:
        for database in databases:
            async with session(sql_address, database) as connection:
                await connection.execute(f"{OWN_AGAIN}; set synchronous_commit = off; {stage}".encode())
                for (table,) in await rows(connection, _TABLES, (has_none,)):
                    await _analyze(connection, str(table))
    async with session(sql_address) as connection:
        await connection.execute(f"delete {_MARKS}".encode())
    log.info("the statistics are complete after the major upgrade")


async def _analyze(connection: Session, table: str) -> None:
    """Analyze a table, unless a user has dropped or locked it, or one of its expressions fails."""
    try:
        await connection.execute(sql.SQL("analyze {}").format(sql.SQL(table)))  # regclass has quoted the name
    except psycopg.Error as error:
        if connection.closed:
            raise
        log.warning("table %s has no new statistics, so run ANALYZE on it: %s", table, error.diag.message_primary)
