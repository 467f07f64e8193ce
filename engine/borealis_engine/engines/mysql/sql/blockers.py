"""Finds sessions that hold locks for which others wait, and terminates clients that block the agent or replay."""

import asyncio
import logging
from collections.abc import Coroutine, Iterable
from typing import Any, Final, NamedTuple

from borealis_engine.contract.monitoring import MONITOR_ROLE
from borealis_engine.engines.mysql.sql.session import MysqlRefusal, Sessions
from borealis_engine.volume.transport.tasks import stop_tasks

log = logging.getLogger(__name__)
POLL_S: Final = 0.1
NO_SUCH_THREAD: Final = 1094
# Whether the row `{0}` of performance_schema.threads works for a user. Only the agent connects by a socket.
IS_CLIENT: Final = """
    ({0}.name = 'thread/sql/event_worker' or {0}.name = 'thread/sql/one_connection' and {0}.connection_type <> 'Socket')
"""
_BLOCKERS: Final = f"""
    select holder.processlist_id, {IS_CLIENT.format("holder")} or holder.processlist_user = '{MONITOR_ROLE}',
        {IS_CLIENT.format("waiter")} or waiter.processlist_user = '{MONITOR_ROLE}'
    from (
        select held.owner_thread_id as holding, wanted.owner_thread_id as waiting
        from performance_schema.metadata_locks wanted join performance_schema.metadata_locks held
          on held.object_type = wanted.object_type and held.object_schema <=> wanted.object_schema
            and held.object_name <=> wanted.object_name and held.owner_thread_id <> wanted.owner_thread_id
        where wanted.lock_status = 'PENDING' and held.lock_status = 'GRANTED' and (
            wanted.lock_type in ('EXCLUSIVE', 'SHARED_NO_READ_WRITE')
            or wanted.object_type = 'GLOBAL' and wanted.lock_type = 'SHARED'
            or held.lock_type in ('SHARED', 'SHARED_READ_ONLY', 'SHARED_NO_WRITE', 'SHARED_NO_READ_WRITE', 'EXCLUSIVE'))
        {{}}
    ) waits join performance_schema.threads holder on holder.thread_id = holding
    join performance_schema.threads waiter on waiter.thread_id = waiting
"""
_ROW_WAITS: Final = "union select blocking_thread_id, requesting_thread_id from performance_schema.data_lock_waits"
_CLIENTS: Final = f"select processlist_id from performance_schema.threads where {IS_CLIENT.format('threads')}"


class Blocker(NamedTuple):
    """A session that holds a lock for which another one waits."""

    session: int
    is_client: bool
    blocks_client: bool


async def find_blockers(sessions: Sessions, *, of_rows: bool = True) -> list[Blocker]:
    """Return the blocking session of each lock wait. Always empty if the server runs without performance schema.

    Without `of_rows`, only metadata locks are considered. That is cheaper, because the number of row lock waits that
    MySQL lists grows quadratically with the number of waiting sessions.
    """
    found = await sessions.rows(_BLOCKERS.format(_ROW_WAITS if of_rows else ""))
    return [Blocker(session, bool(one), bool(other)) for session, one, other in found]


async def end_blockers(sessions: Sessions, reason: str, *, or_all: bool = False) -> bool:
    """Terminate the client sessions that block the agent or replay. Return whether there were any.

    With `or_all`, terminate all client sessions if no blocker is found: not every wait identifies its holder.
    """
    found = {each.session for each in await find_blockers(sessions) if each.is_client and not each.blocks_client}
    if not found and or_all:
        found = {session for (session,) in await sessions.rows(_CLIENTS)}
    await kill(sessions, "connection", found, reason)
    return bool(found)


async def kill(sessions: Sessions, what: str, ids: Iterable[int], reason: str) -> None:
    """Run KILL CONNECTION or KILL QUERY, according to `what`, on each session. Ignore sessions that no longer exist."""
    for session in ids:
        log.warning("killing the %s of session %d: %s", what, session, reason)
        try:
            await sessions.rows(f"kill {what} {session:d}")
        except MysqlRefusal as error:
            if error.code != NO_SUCH_THREAD:
                raise


async def unblocked[T](sessions: Sessions, work: Coroutine[Any, Any, T], reason: str) -> T:
    """Await `work`, terminating the clients that block it, such as one that holds FLUSH TABLES WITH READ LOCK."""
    running = asyncio.create_task(work)
    try:
        while not (await asyncio.wait({running}, timeout=POLL_S))[0]:
            await end_blockers(sessions, reason)
        return running.result()
    finally:
        await stop_tasks(running)
