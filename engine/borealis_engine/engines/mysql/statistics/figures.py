"""Reads a mysqld's statistics from its status counters, its thread list and InnoDB's transactions."""

import asyncio
import os
import stat
from contextlib import suppress
from typing import Final

from borealis_engine.contract.statistics import ServerFigures, ServerTotals
from borealis_engine.engines.mysql.sql.blockers import IS_CLIENT
from borealis_engine.engines.mysql.sql.session import Sessions

RESERVED: Final = 3  # RESERVED_CONNECTIONS of plugin/logins.c
COUNT_ROLLBACKS: Final = "set global innodb_monitor_enable = 'trx_rollbacks'"  # Com_rollback has the empty ones too
# InnoDB reports its times in the time zone of the system
_NOW: Final = "convert_tz(now(), '+00:00', 'SYSTEM')"
# The sessions of clients. `wait_s` is NULL unless one waits for a lock; GET_LOCK has another state
CLIENTS: Final = f"""(
    select thread_id, processlist_id as id, processlist_user as user, processlist_db as db, processlist_host as host,
        name = 'thread/sql/one_connection' as is_connection, processlist_command = 'Sleep' as is_idle, trx_id,
        if(processlist_info is null, null, processlist_time) as statement_s, processlist_time as state_s,
        timestampdiff(second, trx_started, {_NOW}) as transaction_s,
        case when trx_state = 'LOCK WAIT' then timestampdiff(second, trx_wait_started, {_NOW})
            when left(processlist_state, 11) = 'Waiting for' and right(processlist_state, 5) in (' lock', 'flush')
            then processlist_time end as wait_s
    from performance_schema.threads left join information_schema.innodb_trx on trx_mysql_thread_id = processlist_id
    where {IS_CLIENT.format("threads")}
) clients"""
_ACTIVITY: Final = f"""
    select sum(is_connection), count(wait_s), max(wait_s), max(transaction_s), max(statement_s) from {CLIENTS}
"""
_COUNTERS: Final = """
    select lower(variable_name), cast(variable_value as unsigned) from performance_schema.global_status
    where variable_name in (
        'Threads_connected', 'Created_tmp_files', 'Created_tmp_disk_tables', 'Innodb_buffer_pool_read_requests',
        'Innodb_buffer_pool_reads', 'Innodb_rows_read', 'Innodb_rows_inserted', 'Innodb_rows_updated',
        'Innodb_rows_deleted', 'Borealis_timeouts', 'Borealis_successes'
    )
    union all select name, count from information_schema.innodb_metrics
        where name in ('lock_deadlocks', 'trx_rollbacks', 'trx_rseg_history_len')
    union all select 'transactions', sum(count_star)
        from performance_schema.events_transactions_summary_global_by_event_name
    union all select 'temp_tables', sum(size) from information_schema.innodb_session_temp_tablespaces
        where state = 'ACTIVE'
    union all select 'max_connections', @@global.max_connections
"""


async def read_figures(sessions: Sessions, pid: int) -> ServerFigures:
    """Return the current counters and gauges of the mysqld with process ID `pid`."""
    counted = {name: int(value or 0) for name, value in await sessions.rows(_COUNTERS)}
    [activity] = await sessions.rows(_ACTIVITY)
    connections, waits, wait_s, transaction_s, statement_s = (max(0, int(each or 0)) for each in activity)
    # mysqld may have thousands of descriptors, and only a long statement or transaction has large files
    unnamed = await asyncio.to_thread(_measure_unnamed, pid) if max(statement_s, transaction_s) > 1 else 0
    totals = ServerTotals(
        commits=counted["transactions"] - counted["trx_rollbacks"],
        rollbacks=counted["trx_rollbacks"],
        deadlocks=counted["lock_deadlocks"],
        timeouts=counted["borealis_timeouts"],
        successes=counted["borealis_successes"],
        buffer_hits=counted["innodb_buffer_pool_read_requests"] - counted["innodb_buffer_pool_reads"],
        buffer_misses=counted["innodb_buffer_pool_reads"],
        temp_files=counted["created_tmp_files"] + counted["created_tmp_disk_tables"],
        rows_read=counted["innodb_rows_read"],
        rows_inserted=counted["innodb_rows_inserted"],
        rows_updated=counted["innodb_rows_updated"],
        rows_deleted=counted["innodb_rows_deleted"],
    )
    return ServerFigures(
        totals=totals,
        connections=connections,
        connection_limit=counted["max_connections"] - RESERVED - max(0, counted["threads_connected"] - connections),
        lock_waits=waits,
        longest_lock_wait_s=wait_s,
        oldest_transaction_s=transaction_s,
        prepared_transactions=len(await sessions.rows("xa recover convert xid")),
        temp_used_bytes=counted["temp_tables"] + unnamed,
        history_length=counted["trx_rseg_history_len"],
    )


def _measure_unnamed(pid: int) -> int:
    """Return the total size of mysqld's unlinked temporary files, used by sorts, joins and large transactions."""
    sizes = dict[int, int]()  # by inode
    with os.scandir(f"/proc/{pid}/fd") as entries:
        for entry in entries:
            with suppress(FileNotFoundError):
                info = entry.stat()
                if stat.S_ISREG(info.st_mode) and not info.st_nlink:
                    sizes[info.st_ino] = info.st_size
    return sum(sizes.values())
