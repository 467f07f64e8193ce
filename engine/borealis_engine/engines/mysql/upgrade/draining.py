"""Lets open transactions and binlog consumers finish before the writer stops for a major upgrade.

A consumer acknowledges nothing, so it counts as current when its dump thread has sent the whole binlog. A consumer that
is not connected depends on the binlog retention, which continues across the upgrade.
"""

import asyncio
import time
from typing import Final

from borealis_engine.engines.mysql.sql.blockers import IS_CLIENT, unblocked
from borealis_engine.engines.mysql.sql.session import LOCK_TIMEOUT, MysqlRefusal, Sessions
from borealis_engine.engines.mysql.sql.variables import Variables
from borealis_engine.service.host.errors import ConsumersBehind, InstanceError, StatementFailed

POLL_S: Final = 0.1
REHEARSAL_S: Final = 30.0  # for each consumer to reach the end of the binlog once
_OPEN_TRANSACTIONS: Final = f"""
    select thread_id, event_id from performance_schema.events_transactions_current
    join performance_schema.threads using (thread_id) where state = 'ACTIVE' and {IS_CLIENT.format("threads")}
    union all select thread_id, event_id from performance_schema.events_statements_current
    join performance_schema.threads using (thread_id)
    where end_event_id is null and processlist_command in ('Query', 'Execute') and {IS_CLIENT.format("threads")}
"""
_CONSUMERS: Final = """
    select concat('session ', id, ' of ', user, '@', host), state like '%has sent all binlog%'
    from performance_schema.processlist where command like 'Binlog Dump%'
"""


async def await_transactions(sessions: Sessions, seconds: float) -> None:
    """Wait at most `seconds` for the client transactions that are open now."""
    deadline = time.monotonic() + seconds
    remaining = set(await sessions.rows(_OPEN_TRANSACTIONS))
    while remaining and time.monotonic() < deadline:
        await asyncio.sleep(POLL_S)
        remaining &= set(await sessions.rows(_OPEN_TRANSACTIONS))


async def rehearse_drain(sessions: Sessions) -> float:
    """Measure the seconds until every connected binlog consumer has caught up once, without stopping writes.

    Raise ConsumersBehind if a consumer does not catch up in time.
    """
    began = time.monotonic()
    lagging = await _find_lagging(sessions)
    while lagging:
        if time.monotonic() > began + REHEARSAL_S:
            raise _describe_lag(lagging, REHEARSAL_S)
        await asyncio.sleep(POLL_S)
        lagging &= await _find_lagging(sessions)
    return time.monotonic() - began


async def drain_consumers(sessions: Sessions, variables: Variables, seconds: float) -> None:
    """If binlog consumers are connected, block commits and wait until mysqld has sent them the whole binlog.

    Raise ConsumersBehind after `seconds`. The writer then accepts commits again.
    """
    if not await sessions.rows(_CONSUMERS):
        return
    try:
        await _stop_commits(sessions, variables, seconds)
        await _await_consumers(sessions, seconds)
    except InstanceError:
        await variables.resume_commits()
        raise


async def _stop_commits(sessions: Sessions, variables: Variables, seconds: float) -> None:
    """Terminate the sessions that are still writing, and wait at most `seconds` for their statements to roll back."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            await unblocked(sessions, variables.suspend_commits(), "it blocks the major upgrade")
            return
        except MysqlRefusal as error:
            if error.code != LOCK_TIMEOUT:
                raise
            if time.monotonic() > deadline:
                raise StatementFailed(f"a terminated statement has not rolled back within {seconds:.0f} s") from error


async def _await_consumers(sessions: Sessions, seconds: float) -> None:
    """Wait until no consumer lags in two polls in a row. One poll may miss a consumer that is reconnecting."""
    deadline = time.monotonic() + seconds
    current_polls = 0
    while current_polls < 2:
        await asyncio.sleep(POLL_S)  # a dump thread shows its old state until the last commit has woken it
        lagging = await _find_lagging(sessions)
        if lagging and time.monotonic() > deadline:
            raise _describe_lag(lagging, seconds)
        current_polls = 0 if lagging else current_polls + 1


def _describe_lag(lagging: set[str], seconds: float) -> ConsumersBehind:
    return ConsumersBehind(
        f"these binlog consumers have not caught up within {seconds:.0f} s: {', '.join(sorted(lagging))}; let "
        "them catch up, or disconnect them. With spec.binlogRetention, they can resume after the upgrade"
    )


async def _find_lagging(sessions: Sessions) -> set[str]:
    return {consumer for consumer, is_current in await sessions.rows(_CONSUMERS) if not is_current}
