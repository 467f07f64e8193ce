"""Collects the planner's statistics after a major upgrade, while clients are served, and reports what is left undone.

pg_upgrade carries statistics over only from PostgreSQL 18 on, and never extended statistics. So the upgrade stores a
marker in the database that ANALYZE is pending, along with its notes for the user. Whichever instance next becomes the
writer runs ANALYZE and reports the notes.
"""

import asyncio
import json
import logging
from collections.abc import Sequence
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.engines.postgres.formats.majors import CARRIED_SINCE
from borealis_engine.engines.postgres.sql.records import (
    CatalogRecord,
    Subject,
    delete_records,
    put_record,
    read_records,
)
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, rows, session
from borealis_engine.service.host.errors import ServerDied

log = logging.getLogger(__name__)
AGAIN_S: Final = 2.0
MOST_NOTES: Final = 50  # about tables; they are part of each status
LONGEST: Final = 200  # characters of an error
_REMEDY: Final = "correct that, and run it again"
_MARK: Final = CatalogRecord(Subject.UPGRADE, "borealis", "analyze")
_NOTES: Final = "notes"  # the key of a JSON list
DATABASES: Final = "select datname from pg_database where datallowconn and datconnlimit <> -2 order by 1"  # -2: invalid
_TABLES: Final = """
    select c.oid::regclass::text from pg_class c
    where c.oid >= 16384 and relkind in ('r', 'm', 'p') and relpersistence <> 't' and (
        %s or not exists (select from pg_statistic where starelid = c.oid)
        or exists (select from pg_statistic_ext where stxrelid = c.oid)
    ) order by relpages
"""
# A rough sample of each table comes first, as with `vacuumdb --analyze-in-stages`
_ROUGH: Final = "set default_statistics_target = 1"
_FULL: Final = "reset default_statistics_target"


async def mark_incomplete(connection: Session, notes: Sequence[str]) -> None:
    """Record in an upgraded database that statistics are missing, and what else the user has to know."""
    await put_record(connection, _MARK)
    await _put_notes(connection, notes)


async def rehearse_statistics(sql_address: SqlAddress) -> list[str]:
    """Run a quick, coarse ANALYZE as a trial of the one after the upgrade. Return a note for each table that fails."""
    return await _analyze_all(sql_address, _ROUGH)


async def complete_statistics(sql_address: SqlAddress) -> tuple[str, ...]:
    """Run ANALYZE if a major upgrade has left it pending, retrying after errors.

    Return the messages that tell the user what work remains after the upgrade.
    """
    while True:
        try:
            return await _analyze_marked(sql_address)
        except (ServerDied, psycopg.Error) as error:
            log.info("could not check for or run a pending post-upgrade ANALYZE, will retry: %s", error)
        await asyncio.sleep(AGAIN_S)


async def _analyze_marked(sql_address: SqlAddress) -> tuple[str, ...]:
    async with session(sql_address) as connection:
        stored = {record.key: record.value for record in await read_records(connection, Subject.UPGRADE)}
    notes = tuple(json.loads(stored.get(_NOTES, "[]")))
    if _MARK.key not in stored:
        return notes
    if sql_address.major < CARRIED_SINCE:
        await _analyze_all(sql_address, _ROUGH)
    notes += tuple(await _analyze_all(sql_address, _FULL))
    async with session(sql_address) as connection, connection.transaction():
        await delete_records(connection, Subject.UPGRADE)
        await _put_notes(connection, notes)
    log.info("finished collecting planner statistics after the major upgrade")
    return notes


async def _put_notes(connection: Session, notes: Sequence[str]) -> None:
    if notes:
        await put_record(connection, CatalogRecord(Subject.UPGRADE, _NOTES, json.dumps(list(notes))))


async def _analyze_all(sql_address: SqlAddress, stage: str) -> list[str]:
    async with session(sql_address) as connection:
        databases = [str(name) for (name,) in await rows(connection, DATABASES)]
    notes = list[str]()
    for database in databases:
        async with session(sql_address, database) as connection:
            await connection.execute(f"{OWN_AGAIN}; set synchronous_commit = off; {stage}".encode())
            for (table,) in await rows(connection, _TABLES, (sql_address.major < CARRIED_SINCE,)):
                if why := await _analyze(connection, str(table)):
                    notes.append(f"in database {database}, ANALYZE fails for table {table}: {why}; {_REMEDY}")
                    log.warning("%s", notes[-1])
    if len(notes) > MOST_NOTES:
        notes[MOST_NOTES:] = [f"ANALYZE fails for {len(notes) - MOST_NOTES} more tables; the agent's log names them"]
    return notes


async def _analyze(connection: Session, table: str) -> str:
    """Analyze a table. Return the error if a user has locked it, or one of its expressions fails."""
    try:
        await connection.execute(sql.SQL("analyze {}").format(sql.SQL(table)))  # regclass has quoted the name
    except psycopg.Error as error:
        if connection.closed:
            raise
        # The same SQLSTATE may come from a function in an index, so the catalog says whether the table was dropped
        is_dropped = await rows(connection, "select where to_regclass(%s) is null", (table,))
        return "" if is_dropped else str(error.diag.message_primary)[:LONGEST]
    return ""
