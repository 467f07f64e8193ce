"""Prepares PostgreSQL for a serverless pause, which empties unlogged tables and stops scheduled jobs.

It also vacuums, because autovacuum rarely gets to run in a cluster that is awake for a minute at a time.
"""

import logging
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, rows, session

log = logging.getLogger(__name__)
_DATABASES: Final = "select datname from pg_database where datallowconn and datconnlimit <> -2 order by oid"
_SUBSCRIPTIONS: Final = "select subname from pg_subscription where subenabled limit 1"
# No session can look into such a database, but each unlogged relation has an init fork
_CLOSED: Final = r"""
    select datname from pg_database where not datallowconn and datconnlimit <> -2
        and exists (select from pg_ls_dir('base/' || oid, true, false) file where file like '%\_init') limit 1
"""
_UNLOGGED: Final = """
    select oid::regclass::text, relkind = 'S' from pg_class
    where relpersistence = 'u' and relkind in ('r', 'S') and pg_relation_size(oid) > 0 order by relkind desc
"""
_HAS_CRON: Final = """
    select from pg_extension where extname = 'pg_cron' and current_setting('cron.launch_active_jobs', true) <> 'off'
"""
# If the counters begin at 0 after each pause, a table is analyzed with the probability by which its changes have
# approached the threshold, which is as often on average. A vacuum visits only the pages that have changed.
_CHANGED: Final = """
    select relid::regclass::text, n_mod_since_analyze > case when %s then 1 else random() end * (
        current_setting('autovacuum_analyze_threshold')::int
        + current_setting('autovacuum_analyze_scale_factor')::float * greatest(reltuples, 0)
    ) and relid <> 'pg_statistic'::regclass, n_dead_tup + n_ins_since_vacuum > 0
    from pg_stat_all_tables join pg_class on oid = relid
    where relkind in ('r', 'm') and relpersistence <> 't' and n_dead_tup + n_ins_since_vacuum + n_mod_since_analyze > 0
        and not exists (
            select from pg_options_to_table(reloptions)
            where option_name = 'autovacuum_enabled' and not option_value::bool
        )
        and current_setting('autovacuum')::bool
"""


async def prepare_pause(sql_address: SqlAddress, *, keeps_counters: bool = False) -> str:
    """Prepare PostgreSQL for a serverless pause, by vacuuming changed tables and running a checkpoint.

    Return the reason if the cluster must not pause, otherwise an empty string.

    `keeps_counters` means that autovacuum's per-table counters survive the pause. If they do not, a table below the
    ANALYZE threshold is analyzed with a probability proportional to its changes.
    """
    async with session(sql_address) as connection:
        databases = [str(name) for (name,) in await rows(connection, _DATABASES)]
        for (name,) in await rows(connection, _SUBSCRIPTIONS):
            return f"subscription {name} is enabled"
        for (name,) in await rows(connection, _CLOSED):
            return f"database {name} allows no connections, and has unlogged tables that a pause would empty"
    for database in databases:
        async with session(sql_address, database) as connection:
            await connection.execute(OWN_AGAIN.encode())
            if blocker := await _find_blocker(connection):
                return f"in database {database}, {blocker}"
            for table, is_due, has_changed in await rows(connection, _CHANGED, (keeps_counters,)):
                if is_due or has_changed:
                    await _vacuum(connection, str(table), f"analyze {bool(is_due)}")
    async with session(sql_address) as connection:
        await connection.execute("checkpoint")
    return ""


async def _find_blocker(connection: Session) -> str:
    """Return why this database forbids a pause (unlogged data or an active pg_cron job), or an empty string.

    Whether an unlogged table has rows is judged by its size after a vacuum. The table is not queried, because that
    could run a user's index expressions as the superuser.
    """
    for name, is_sequence in await rows(connection, _UNLOGGED):
        if is_sequence:
            return f"a pause would reset unlogged sequence {name}"
        await _vacuum(connection, str(name), "truncate")
        if await rows(connection, "select where pg_relation_size(%s::regclass) > 0", (name,)):
            return f"unlogged table {name} has rows, and a pause would empty it"
    if await rows(connection, _HAS_CRON) and await rows(connection, "select from cron.job where active limit 1"):
        return "pg_cron has an active job"
    return ""


async def _vacuum(connection: Session, table: str, option: str) -> None:
    """Run VACUUM with `option` on a table. Skip the table if it is locked, for example by a prepared transaction.

    An error, such as one from evaluating an index expression, is only logged, unless the connection is lost.
    """
    try:
        # regclass has already quoted the name
        await connection.execute(sql.SQL(f"vacuum (skip_locked, {option}) {{}}").format(sql.SQL(table)))
    except psycopg.Error as error:
        if connection.closed:
            raise
        log.warning("could not vacuum table %s before pausing the cluster: %s", table, error.diag.message_primary)
