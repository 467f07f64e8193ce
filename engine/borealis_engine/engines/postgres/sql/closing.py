"""Signals idle backends to close their sessions before a switchover.

Each backend decides for itself whether it can close safely (`preload/boundaries.c`).
"""

import os
import signal
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from typing import Any, Final

from borealis_engine.engines.postgres.sql.session import SqlAddress, rows, session, sql_errors

# An aborted transaction no longer shows its beginning
_CLIENTS: Final = """
    select pid, client_port, coalesce(extract(epoch from now() - case state
        when 'idle in transaction (aborted)' then state_change else xact_start end), 0)::float8
    from pg_stat_get_activity(null)
    where backend_type = 'client backend' and client_addr = coalesce(%s::inet, client_addr)
"""


async def wake_idle_sessions(
    sql_address: SqlAddress, peer: str, is_young: Callable[[int], bool], overdue: float
) -> AsyncGenerator[int]:
    """Signal idle client backends to exit for a switchover, and repeatedly yield how many client backends remain.

    Only clients at the address `peer` are affected, or all if it is empty. `is_young` returns whether the session from
    a given client port is too new to be closed. A backend that has exited has also flushed its table statistics.
    A backend whose transaction began before the monotonic time `overdue` is not counted.
    """
    woken = set[int]()
    with sql_errors():
        async with session(sql_address) as connection:
            while True:
                clients: list[Any] = await rows(connection, _CLIENTS, (peer or None,))
                due = {pid for pid, port, _ in clients if not is_young(port)}
                for pid in due - woken:
                    with suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGUSR1)  # it only sets the latch (procsignal_sigusr1_handler)
                woken = due
                oldest_s = time.monotonic() - overdue
                yield sum(transaction_s < oldest_s for _, _, transaction_s in clients)
