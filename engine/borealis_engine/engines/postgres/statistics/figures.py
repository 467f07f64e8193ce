"""Reads PostgreSQL's counters and gauges from the statistics views, and measures its temporary files."""

import os
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any, Final

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.statistics import ServerFigures, ServerTotals
from borealis_engine.engines.postgres.settings import RESERVED
from borealis_engine.engines.postgres.sql.session import Session, rows
from borealis_engine.instance.sql_engine.statistics import LockWait

TEMPORARY: Final = "base/pgsql_tmp"
MOST_FILES: Final = 10_000  # that are measured; a hash join may have a million
SHORT_WAIT_S: Final = 1.0  # below this, a statement's age approximates its wait, to avoid the costly pg_locks
IS_VALID: Final = "datconnlimit <> -2"  # of pg_database: no DROP DATABASE was interrupted
# Applications wait for advisory locks on purpose, as in the election of a leader
IS_WAITING: Final = "wait_event_type = 'Lock' and wait_event <> 'advisory'"
_OWNER: Final = re.compile(r"pgsql_tmp(\d+)\.")  # of a file, or of the folder that parallel workers share (fd.c)
# The table has space for twice as many holders as locked objects (lock.c)
_LOCK_ENTRIES: Final = """
    select greatest(count(*), sum(holders) / 2) from (
        select count(*) as holders from pg_lock_status() where not fastpath
        group by locktype, database, relation, page, tuple, virtualxid, transactionid, classid, objid, objsubid
    ) objects
"""
_FIGURES: Final = f"""
    select to_json(totals), to_json(figures) from (
        select sum(xact_commit) as commits, sum(xact_rollback) as rollbacks, sum(deadlocks) as deadlocks,
            sum(blks_hit) as buffer_hits, sum(blks_read) as buffer_misses, sum(temp_files) as temp_files,
            sum(temp_bytes) as temp_bytes, sum(tup_returned) as rows_read, sum(tup_inserted) as rows_inserted,
            sum(tup_updated) as rows_updated, sum(tup_deleted) as rows_deleted
        from pg_stat_database
    ) totals, (
        select count(*) filter (where backend_type = 'client backend' and of_user) as connections,
            current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
                - coalesce(current_setting('reserved_connections', true)::int, {RESERVED})
                - count(*) filter (where backend_type = 'client backend' and not of_user) as connection_limit,
            count(*) filter (where of_user and {IS_WAITING}) as lock_waits,
            greatest(extract(epoch from now() - min(coalesce(query_start, xact_start))
                filter (where of_user and {IS_WAITING})), 0) as longest_lock_wait_s,
            greatest(extract(epoch from now() - min(xact_start) filter (where of_user)), 0) as oldest_transaction_s,
            ({_LOCK_ENTRIES})
                / current_setting('max_locks_per_transaction')::float8
                / (current_setting('max_connections')::int + current_setting('max_prepared_transactions')::int)
                as lock_table_ratio,
            (select count(*) from pg_prepared_xact()) as prepared_transactions,
            (select max(age(datfrozenxid)) from pg_database where {IS_VALID}) as transaction_id_age,
            (select max(mxid_age(datminmxid)) from pg_database where {IS_VALID}) as multixact_age
        from pg_stat_get_activity(null), lateral (select usesysid <> '{SUPERUSER}'::regrole) role (of_user)
    ) figures
"""
# Locks of the listed types are released within the statement, so parallel loads wait for them all the time
_LOCK_WAITS: Final = f"""
    select pid, extract(epoch from now() - waitstart)::float8 from pg_locks join pg_stat_activity using (pid)
    where waitstart is not null and {IS_WAITING} and usename <> '{SUPERUSER}'
        and (locktype not in ('extend', 'page', 'spectoken') or waitstart < now() - interval '{SHORT_WAIT_S} s')
        and exists (select from pg_stat_get_activity(null) where {IS_WAITING})
    order by waitstart
"""


async def read_figures(connection: Session) -> ServerFigures:
    """Return the server's counters and gauges, except for the size of its temporary files."""
    found: list[Any] = await rows(connection, _FIGURES)
    [(totals, others)] = found
    figures = ServerFigures(totals=ServerTotals(**totals), **others)
    if figures.longest_lock_wait_s < SHORT_WAIT_S:
        return figures
    waits = await list_lock_waits(connection)
    return replace(figures, longest_lock_wait_s=waits[0].seconds if waits else 0.0)


async def list_lock_waits(connection: Session) -> list[LockWait]:
    """Return the processes that wait for a lock, longest wait first."""
    found: list[Any] = await rows(connection, _LOCK_WAITS)
    return [LockWait(pid, max(seconds, 0.0)) for pid, seconds in found]


def measure_temp_files(data: Path) -> Counter[int]:
    """Return the bytes of temporary files by process; beyond MOST_FILES an estimate. This blocks.

    pg_ls_tmpdir would leave out the files of parallel queries.
    """
    sizes = Counter[int]()
    files = _list_files(str(data / TEMPORARY), 0)
    for pid, entry in islice(files, MOST_FILES):
        with suppress(FileNotFoundError):
            sizes[pid] += entry.stat().st_size
    average = sizes.total() // MOST_FILES
    for pid, _ in files:
        sizes[pid] += average
    return sizes


def _list_files(folder: str, owner: int) -> Iterator[tuple[int, os.DirEntry[str]]]:
    with suppress(FileNotFoundError), os.scandir(folder) as entries:
        for entry in entries:
            named = _OWNER.match(entry.name)
            pid = int(named[1]) if named else owner
            if entry.is_dir():
                yield from _list_files(entry.path, pid)
            else:
                yield pid, entry
