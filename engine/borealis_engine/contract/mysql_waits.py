"""Queries that find the blockers of a MySQL session, shared by the agent and `borealis sessions`."""

from typing import Final

# Marks a query of INNODB_TRX or PROCESSLIST that reads no statement's text from them: see the plugin's conversions.h
WITHOUT_TEXTS: Final = "/* borealis_without_texts */"
# The transactions ahead of one transaction. The whole table has a row for each pair in a queue, and a join would build
# it again for each outer row. Its `blocking_thread_id` names the waiter if that has made an implicit lock explicit
ROW_HOLDERS: Final = """
    select distinct requesting_engine_transaction_id as waiter, blocking_engine_transaction_id as holder
    from performance_schema.data_lock_waits where engine = 'INNODB' and requesting_engine_transaction_id = {:d}
"""
# FLUSH TABLES waits for the statements that have tables open, and so do later statements on those tables. No lock shows
# that. A flush without a lock is taken to be one of all tables. The columns are IDs of sessions
FLUSH_WAITS: Final = """
    with opened as (
        select distinct processlist_id as id, processlist_time as seconds, object_schema, object_name,
            processlist_state <=> 'Waiting for table flush' as waits
        from performance_schema.threads left join (
            select distinct owner_thread_id, object_schema, object_name from performance_schema.metadata_locks
            where object_type = 'TABLE' and lock_status = 'GRANTED'
        ) locks on owner_thread_id = thread_id
        where processlist_info is not null and processlist_id <> connection_id()
    )
    select distinct w.id as waiter, h.id as holder from opened w join opened h
    where w.waits and not h.waits and h.seconds >= w.seconds and h.object_name is not null
        and (w.object_name is null or (w.object_schema, w.object_name) = (h.object_schema, h.object_name))
"""
