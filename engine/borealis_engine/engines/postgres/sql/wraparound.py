"""Helps vacuum recover from XID exhaustion, by removing blockers that would otherwise require single-user mode.

Removing either blocker needs a transaction ID, which neither autovacuum nor a user gets by then:

- Orphaned temporary tables, including those of a previous writer. Autovacuum cannot freeze them.
- Empty pages at the end of pg_shseclabel, left for example when Borealis deletes a stored replication slot. Vacuum's
  failsafe mode normally skips truncation for a table near wraparound. But it takes this shared catalog's age from
  whichever database wrote the relcache init file, and so may not apply. Each vacuum then fails at the truncation, and
  the catalog's relfrozenxid in template0 never advances.
"""

import asyncio
import logging
from functools import partial
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.contract.statistics import STOP_AGE
from borealis_engine.engines.postgres.sql.records import Subject, delete_records, read_records
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, parse_integer, rows, session
from borealis_engine.engines.postgres.sql.transaction_ids import with_transaction_id
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.rest import next_event

log = logging.getLogger(__name__)
EVERY_S: Final = 60.0
STOPPED_S: Final = 5.0  # polling interval while PostgreSQL assigns no transaction IDs
_AGE: Final = "select max(age(datfrozenxid)), now() from pg_database"
# No session that began after the stop can have created a temporary table
_WITHOUT_OLD_SESSIONS: Final = """
    select datname from pg_database d where datallowconn and datconnlimit <> -2 and not exists (
        select from pg_stat_activity where datid = d.oid and backend_start < %s
            and backend_type not in ('autovacuum worker', 'walsender') and usesysid is distinct from 10
    )
"""  # role 10 is the superuser, whose sessions are the agent's
_TEMPORARY: Final = """
    select nspname, relname from pg_class join pg_namespace n on n.oid = relnamespace
    where relpersistence = 't' and relkind = 'r'
"""
_PAGES: Final = "pg_relation_size('pg_shseclabel') / current_setting('block_size')::int"
_ENDS_EMPTY: Final = f"""
    select {_PAGES} > 1 + coalesce((select (max(ctid)::text::point)[0] from pg_shseclabel), -1)
"""
_FILLER: Final = f"classoid = '{Subject.FILLER}'::regclass"
# Fewer than eight such rows fit into a page, so the last one lies in a new page at the end
_FILL: Final = f"""
    insert into pg_shseclabel select 0, '{Subject.FILLER}'::regclass, gen_random_uuid()::text, repeat(' ', 1000)
    from generate_series(1, 8 * ({_PAGES} + 1));
    delete from pg_shseclabel where {_FILLER} and ctid <> (select max(ctid) from pg_shseclabel where {_FILLER})
"""


async def assist_vacuum(sql_address: SqlAddress) -> None:
    """Whenever transaction IDs have run out, remove what blocks the anti-wraparound vacuum, until cancelled."""
    stopped_at: object = None  # when the stop was first seen, by PostgreSQL's clock
    while True:
        try:
            async with session(sql_address) as connection:
                stopped_at = await _look(sql_address, connection, stopped_at)
            if stopped_at is None:
                await next_event()  # an idle server assigns no IDs
        except (ServerDied, psycopg.Error) as error:
            log.warning("could not check for or remove blockers of the anti-wraparound vacuum, will retry: %s", error)
        await asyncio.sleep(EVERY_S if stopped_at is None else STOPPED_S)


async def _look(sql_address: SqlAddress, connection: Session, stopped_at: object) -> object:
    """If transaction IDs have run out, remove what blocks the anti-wraparound vacuum.

    Return the time at which the exhaustion was first detected, to be passed to the next call as `stopped_at`. Return
    None if transaction IDs are available.
    """
    [(age, now)] = await rows(connection, _AGE)
    if parse_integer(age) < STOP_AGE:
        if await read_records(connection, Subject.FILLER):
            await delete_records(connection, Subject.FILLER)
        return None
    if stopped_at is None:
        log.warning("transaction IDs have run out, so PostgreSQL refuses writes: see docs/guides/wraparound.md")
        stopped_at = now
    if await rows(connection, _ENDS_EMPTY) == [(True,)]:
        await with_transaction_id(connection, partial(connection.execute, _FILL.encode()))
    for (database,) in await rows(connection, _WITHOUT_OLD_SESSIONS, (stopped_at,)):
        await _drop_temporary_tables(sql_address, str(database))
    return stopped_at


async def _drop_temporary_tables(sql_address: SqlAddress, database: str) -> None:
    async with session(sql_address, database) as connection:
        await connection.execute(OWN_AGAIN)
        for schema, name in await rows(connection, _TEMPORARY):
            drop = sql.SQL("drop table if exists {} cascade").format(sql.Identifier(str(schema), str(name)))
            await with_transaction_id(connection, partial(connection.execute, drop))
            log.warning("dropped the orphaned temporary table %s.%s in database %s", schema, name, database)
