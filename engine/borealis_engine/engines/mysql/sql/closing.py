"""Terminates idle sessions before the writer changes. `plugin/boundaries.c` keeps them from starting a transaction."""

import time
from collections.abc import AsyncGenerator, Callable
from typing import Final

from borealis_engine.engines.mysql.sql.blockers import kill
from borealis_engine.engines.mysql.sql.session import Sessions

RESET_S: Final = 0.2  # for a pool to reset a session after its last commit
# `time` is null for a session that has sent no command yet. A statement that uses no table has no transaction
_CLIENTS: Final = """
    select id, host, coalesce(time, 0), command = 'Sleep' and not t.state <=> 'ACTIVE',
        if(t.state = 'ACTIVE', t.timer_wait, (
            select max(timer_wait) from performance_schema.events_statements_current s
            where s.thread_id = threads.thread_id and end_event_id is null
        )) / 1e12
    from performance_schema.processlist join performance_schema.threads on processlist_id = id
    left join performance_schema.events_transactions_current t using (thread_id)
    where connection_type in ('TCP/IP', 'SSL/TLS') and command not like 'Binlog Dump%'
"""


async def kill_idle_sessions(
    sessions: Sessions, peer: str, is_young: Callable[[int], bool], overdue: float
) -> AsyncGenerator[int]:
    """Terminate idle sessions, and yield how many sessions remain.

    Only sessions from the IP address `peer` are affected, or all if it is empty. `is_young` returns whether the session
    from a given client port is too new to be closed. A session must be idle in two consecutive polls, because a poll is
    not atomic. It may read the session's command just before a COMMIT and its transaction state during that COMMIT, and
    so mistake the session for idle. A session whose transaction began before the monotonic time `overdue` is not
    counted.
    """
    due_at = dict[int, float]()  # when to terminate each session that was idle in the last poll
    while True:
        left = 0
        idle = dict[int, float]()
        now = time.monotonic()
        clients = await sessions.rows(_CLIENTS)
        oldest_s = time.monotonic() - overdue
        for number, host, whole_seconds, is_idle, transaction_s in clients:
            address, _, port = (host or "").rpartition(":")
            if peer in ("", address):
                left += (transaction_s or 0.0) < oldest_s
                if is_idle and port.isdigit() and not is_young(int(port)):
                    idle[number] = due_at.get(number, now if whole_seconds > 1 else now + RESET_S)
        due = [number for number, at in due_at.items() if number in idle and at <= now]
        await kill(sessions, "connection", due, "it is idle, and the writer changes")
        due_at = idle
        yield left
