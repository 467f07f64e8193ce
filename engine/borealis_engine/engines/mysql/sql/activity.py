"""Monitors the sessions of a mysqld: counts them by state, and measures and cancels their uncommitted writes.

A transaction reaches the binlog only when it commits. Until then its events are in a binlog cache file. Those files
are counted as log already, so that a large transaction can be stopped before it fills the volume.
"""

import asyncio
import math
import os
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.formats.binlog import EVENT_HEAD, MAGIC
from borealis_engine.engines.mysql.sql.blockers import IS_CLIENT, kill
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.instance.sql_engine.values import SessionCounts, SessionState
from borealis_engine.service.host.errors import ServerDied, StatementFailed

PATIENCE_S: Final = 2.0  # a session whose transaction is still open this long after cancellation is terminated
COMMITTING: Final = "waiting for handler commit"
SMALL: Final = 1 << 20  # temporary files up to this size are ignored
_BEGIN: Final = 2  # the type of the first event in a transaction's temporary file
_SESSIONS: Final = f"""
    select processlist_command, processlist_state, state <=> 'ACTIVE' from performance_schema.threads
    left join performance_schema.events_transactions_current using (thread_id) where {IS_CLIENT.format("threads")}
"""
# DDL, LOCK TABLES ... WRITE and any running write hold the global lock for which SET GLOBAL read_only waits
_WRITERS: Final = f"""
    select processlist_id, coalesce(trx_id, owner_event_id) from performance_schema.threads
    left join information_schema.innodb_trx on trx_mysql_thread_id = processlist_id and trx_rows_modified > 0
    left join performance_schema.metadata_locks on owner_thread_id = thread_id and not @@global.read_only
        and object_type = 'GLOBAL' and lock_type = 'INTENTION_EXCLUSIVE' and lock_status = 'GRANTED'
    where {IS_CLIENT.format("threads")} and not processlist_state <=> '{COMMITTING}'
      and (trx_started <= now() - interval %s second or owner_thread_id is not null and processlist_time >= %s)
"""


async def count_sessions(sessions: Sessions) -> SessionCounts:
    """Count the sessions of clients by their state."""
    states = Counter[SessionState]()
    committing = 0
    for command, state, in_transaction in await sessions.rows(_SESSIONS):
        idle = SessionState.IDLE_IN_TRANSACTION if in_transaction else SessionState.IDLE
        other = SessionState.ACTIVE if command in ("Query", "Execute") else SessionState.OTHER
        states[idle if command == "Sleep" else other] += 1
        committing += state == COMMITTING
    return SessionCounts(by_state=states, commits_waiting=committing)


class OpenWrites:
    """The writer's log position at one moment, with a method to cancel writes. This is MySQL's `RunningWrites`."""

    def __init__(self, sessions: Sessions, log_end: Lsn, cancelled: dict[tuple[int, int], float]) -> None:
        """Store the sampled log position `log_end`. `sessions` are the agent's connections, on which KILL is run.

        `cancelled` is shared between samples, and updated by `cancel`. It maps (session ID, transaction ID) to the time
        of cancellation.
        """
        self.log_end = log_end
        self._sessions = sessions
        self._cancelled = cancelled

    async def cancel(self, *, older_than: float, everybody: bool, reason: str) -> None:
        """Cancel what is older than `older_than` seconds and has changed rows, or keeps `read_only` from being set.

        A later call terminates the sessions that persist. `reason` is logged. `everybody` makes no difference, because
        no client of a read-only mysqld adds to the binlog.
        """
        now = asyncio.get_running_loop().time()
        cancelled = self._cancelled
        seconds = math.ceil(older_than)
        writers = {(session, number) for session, number in await self._sessions.rows(_WRITERS, (seconds, seconds))}
        new = writers - cancelled.keys()
        stubborn = {each for each in writers - new if now - cancelled[each] > PATIENCE_S}
        for each in cancelled.keys() - writers:
            del cancelled[each]
        cancelled |= dict.fromkeys(new | stubborn, now)
        await kill(self._sessions, "query", (session for session, _ in new), f"it writes and {reason}")
        await kill(self._sessions, "connection", (session for session, _ in stubborn), f"it writes and {reason}")


async def watch_writes(
    sessions: Sessions,
    pid: int,
    find_end: Callable[[], Lsn],
    look: Callable[[OpenWrites], Awaitable[None]],
    every_s: float,
) -> None:
    """Pass a sample of the writer's log position to `look` every `every_s` seconds, until cancelled.

    `find_end` returns the end of the binlog as an LSN. The size of uncommitted transactions is added to it.
    """
    cancelled: dict[tuple[int, int], float] = {}
    while True:
        due = time.monotonic() + every_s
        with suppress(ServerDied, StatementFailed):  # the next iteration retries
            committed = find_end()  # first: a transaction that commits meanwhile must not count twice
            uncommitted = await asyncio.to_thread(measure_uncommitted, pid)
            await look(OpenWrites(sessions, Lsn(committed + uncommitted), cancelled))
        await asyncio.sleep(max(0.0, due - time.monotonic()))


def measure_uncommitted(pid: int) -> int:
    """Return the total size of mysqld's binlog cache files: unlinked files that begin with a BEGIN event."""
    total = 0
    with suppress(OSError), os.scandir(f"/proc/{pid}/fd") as entries:
        for entry in entries:
            with suppress(OSError):  # it was closed meanwhile
                info = entry.stat()
                if not info.st_nlink and info.st_size > SMALL:
                    with open(entry.path, "rb") as file:
                        head = file.read(EVENT_HEAD.size)
                    total += info.st_size if _begins_transaction(head) else 0
    return total


def _begins_transaction(head: bytes) -> bool:
    return len(head) == EVENT_HEAD.size and not head.startswith(MAGIC) and EVENT_HEAD.unpack(head)[1] == _BEGIN
