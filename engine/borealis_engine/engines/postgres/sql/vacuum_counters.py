"""Carries the counters by which autovacuum chooses tables from one writer to the next.

PostgreSQL keeps them in memory, and a standby has none. So a writer stores them in the database, with Borealis's other
metadata records, and the next one adds them to its own (`preload/vacuum_counters.c`). A database's tables are divided
by OID into 64 groups, each with one record under the key `DATABASE/GROUP`. The record is a comma-separated list of `OID
DEAD CHANGED INSERTED`: each table's counts of dead, changed and inserted tuples.

Invariant: a writer adds the stored counters at most once, and overwrites none before that.

See docs/design/postgresql.md#autovacuums-counters.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from typing import Final

import psycopg

from borealis_engine.engines.postgres.formats.majors import LAYOUTS
from borealis_engine.engines.postgres.sql.records import (
    CatalogRecord,
    Subject,
    delete_records,
    put_record,
    render_query,
)
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, rows, session
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.rest import next_event

log = logging.getLogger(__name__)
EVERY_S: Final = 60.0
RAREST_S: Final = 900.0
SHARE: Final = 0.001  # of the time that saving may take, within those bounds
_STORED: Final = render_query(Subject.VACUUM)
_OF_DATABASE: Final = "split_part(key, '/', 1)"
# No such directory exists. Its name is a request to the library, and without the library nothing happens
_ADD: Final = "pg_ls_dir(concat_ws(' ', 'borealis-vacuum-counters', %s::int, d.oid, {}), true, false)"
_PROBE: Final = f"select {_ADD.format('1, 1, 2, 3')} from pg_database d where datname = current_database()"  # no table
_COUNTERS: Final = """
    pg_stat_get_dead_tuples({0}) dead, pg_stat_get_mod_since_analyze({0}) changed,
    pg_stat_get_ins_since_vacuum({0}) inserted
"""
_RESTORE: Final = f"""
    select {_ADD.format("counters")}
    from {_STORED} stored join pg_database d on d.oid::text = {_OF_DATABASE}, string_to_table(value, ',') counters
"""
_DATABASES: Final = """
    select oid::text, namesend(datname), pg_stat_get_db_tuples_inserted(oid) + pg_stat_get_db_tuples_updated(oid)
        + pg_stat_get_db_tuples_deleted(oid)
    from pg_database where datallowconn and datconnlimit <> -2 order by 3 desc
"""
_ORPHANS: Final = f"select key from {_STORED} stored where {_OF_DATABASE} not in (select oid::text from pg_database)"
_RECORDS: Final = f"select key, value from {_STORED} stored where {_OF_DATABASE} = %s"
# Tables of a similar age share a group, so old partitions are not written again. The agent changes a few rows of the
# catalogs by itself, which must not make an idle cluster write. Unlogged tables are empty on the next writer.
_READ: Final = f"""
    select oid::int8 / 1024 % 64, string_agg(concat_ws(' ', oid, dead, changed, inserted), ',' order by oid) from (
        select oid, {_COUNTERS.format("oid")} from pg_class
        where relkind in ('r', 'm', 't') and relpersistence = 'p' and not relisshared offset 0
    ) tables where greatest(dead, changed, inserted) > case when oid < 16384 then 1000 else 0 end group by 1
"""
_UNCACHED: Final = "set stats_fetch_consistency = none; set jit = off"


class VacuumCounters:
    """Restores and periodically saves autovacuum's per-table counters, during one leadership."""

    def __init__(self, sql_address: SqlAddress, may_write: Callable[[], bool]) -> None:
        self.are_carried = False  # this writer has added the stored ones, so it may store its own
        self._sql_address = sql_address
        self._may_write = may_write
        self._saved_at: dict[object, object] = {}  # by database: its count of changed rows at its last save
        self._lock = asyncio.Lock()

    async def keep(self) -> None:
        """Restore autovacuum's per-table counters that the previous writer saved, and keep saving them for the next.

        They are saved periodically while the server is active, until this task is cancelled.
        """
        while True:
            began = time.monotonic()
            try:
                if self.are_carried:
                    await self.save()
                elif not await self.restore():
                    log.warning(
                        "could not restore autovacuum's table counters, which restart at 0: the preloaded library "
                        "cannot access them"
                    )
                    return
            except (ServerDied, psycopg.Error) as error:
                log.warning("could not save or restore autovacuum's table counters, will retry: %s", error)
            pause_s = min(max(EVERY_S, (time.monotonic() - began) / SHARE), RAREST_S)
            await next_event()
            await asyncio.sleep(pause_s)

    async def restore(self) -> bool:
        """Add the previous writer's saved autovacuum counters, such as dead tuples, to this server's statistics.

        Return False if the preloaded library cannot access the statistics.
        """
        first = LAYOUTS[self._sql_address.major].dead_tuples_word
        async with self._lock, session(self._sql_address) as connection:
            await connection.execute(f"{OWN_AGAIN}; {_UNCACHED}; select pg_stat_reset_single_table_counters(1)")
            await rows(connection, _PROBE, (first,))
            if await rows(connection, f"select {_COUNTERS.format(1)}") != [(1, 2, 3)]:
                return False
            self.are_carried = True  # first: a statement that fails may have added some
            await rows(connection, _RESTORE, (first,))
        return True

    async def save(self, *, everywhere: bool = False) -> None:
        """Save autovacuum's per-table counters for the next writer, for the databases whose rows have changed.

        With `everywhere`, save the counters of all databases, which also captures counters that a vacuum has reset.
        """
        async with self._lock:
            if not (self.are_carried and self._may_write()):
                return
            async with session(self._sql_address) as connection:
                for oid, name, changes in await rows(connection, _DATABASES):
                    assert isinstance(name, bytes)
                    is_due = everywhere or changes != self._saved_at.get(oid, 0)
                    if is_due and await self._save_database(connection, str(oid), name.decode(errors="replace")):
                        self._saved_at[oid] = changes
                for (key,) in await rows(connection, _ORPHANS):
                    await delete_records(connection, Subject.VACUUM, str(key))

    async def _save_database(self, connection: Session, oid: str, name: str) -> bool:
        """Save autovacuum's per-table counters of one database. Return False if they cannot be read.

        They are written through the agent's own `connection`, because a commit in the user's database would show up in
        that database's logical replication slots.
        """
        try:
            async with session(self._sql_address, name) as inside:
                await inside.execute(f"{OWN_AGAIN}; {_UNCACHED}")
                wanted = {f"{oid}/{group}": str(text) for group, text in await rows(inside, _READ)}
        except (ServerDied, psycopg.Error) as error:
            log.warning("could not save autovacuum's table counters for database %s: %s", name, error)
            return False
        stored = {str(key): str(text) for key, text in await rows(connection, _RECORDS, (oid,))}
        async with connection.transaction():
            for key in stored.keys() - wanted.keys():
                await delete_records(connection, Subject.VACUUM, key)
            for key, text in wanted.items() - stored.items():
                await put_record(connection, CatalogRecord(Subject.VACUUM, key, text))
        return True
