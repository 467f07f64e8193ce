"""Monitors the writer's WAL insert position, and cancels writing statements on request.

Invariant: a commit that visibly waits for the volume is never cancelled, since that would make it visible without a
quorum.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.volume import Lsn, parse_lsn
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, again_and_again, rows

log = logging.getLogger(__name__)
PATIENCE_S: Final = 2.0  # seconds after its cancellation until a session that still writes is terminated

# A session writes if it has an xid or runs a vacuum. Not cancelled are sessions that wait for the volume, and
# statements that have only just begun, which may be a COMMIT. `everybody` also selects sessions without an xid; it is
# needed when the log still grows although all writers have ended (messages, hint bits). Selecting and cancelling are
# one statement: otherwise a backend could reach its commit in between, and the cancellation would make that commit
# visible. DROP and TRUNCATE free space, so they are spared unless the WAL still grows.
_END_WRITERS: Final = """
    select key, case when key = any(%(spared)s) then 'spared'
        when key = any(%(stubborn)s) then 'terminated ' || pg_terminate_backend(pid)
        else 'cancelled ' || pg_cancel_backend(pid) end
    from (
        select pid, pid || ' ' || xact_start as key from pg_stat_activity
        where pid <> pg_backend_pid() and usename is distinct from %(agent)s
          and backend_type in ('client backend', 'autovacuum worker')
          and state = 'active' and wait_event is distinct from 'SyncRep'
          and xact_start < clock_timestamp() - %(old)s * interval '1 s'
          and query_start < clock_timestamp() - interval '0.3 s'
          and (%(everybody)s or backend_xid is not null or pid in (select pid from pg_stat_progress_vacuum))
          and (%(everybody)s or query !~* '(^|;)[[:space:]]*(drop|truncate)[[:space:]]')
    ) writers
"""


class Backends:
    """PostgreSQL's `RunningWrites`: a sample of the WAL insert position, and a way to cancel writing backends."""

    def __init__(self, connection: Session, log_end: Lsn, cancelled: dict[str, float]) -> None:
        """Wrap one sample of the WAL insert position, `log_end`, and a session for cancelling writing backends.

        `cancelled` is shared between samples, and updated by `cancel`. It maps a transaction's PID and start time to
        the time of its first cancellation.
        """
        self.log_end = log_end
        self._connection = connection
        self._cancelled = cancelled

    async def cancel(self, *, older_than: float, everybody: bool, reason: str) -> None:
        """Cancel the statements of writing transactions that began more than `older_than` seconds ago.

        With `everybody`, also cancel DROP, TRUNCATE and statements that do not seem to write. A session that still
        writes after a grace period is terminated. `reason` is logged.
        """
        now = asyncio.get_running_loop().time()
        cancelled = self._cancelled
        spared = [key for key, at in cancelled.items() if now - at <= PATIENCE_S]
        given = {
            "agent": SUPERUSER,
            "old": older_than,
            "everybody": everybody,
            "spared": spared,
            "stubborn": [key for key in cancelled if key not in spared],
        }
        writers = {str(key): str(how) for key, how in await rows(self._connection, _END_WRITERS, given)}
        for key in cancelled.keys() - writers.keys():
            del cancelled[key]
        for key, how in writers.items():
            cancelled.setdefault(key, now)
            if how != "spared":
                log.warning("%s backend %s, because it is writing and %s", how.split()[0], key.split()[0], reason)


async def watch_writes(sql_address: SqlAddress, look: Callable[[Backends], Awaitable[None]], every_s: float) -> None:
    """Call `look` every `every_s` seconds, until cancelled. Reconnect after errors.

    `look` receives a `Backends`, which has the current WAL insert position and can cancel writing statements.
    """
    cancelled: dict[str, float] = {}

    async def look_once(connection: Session) -> None:
        [(written,)] = await rows(connection, "select pg_current_wal_insert_lsn()::text")
        await look(Backends(connection, parse_lsn(str(written)), cancelled))

    await again_and_again(sql_address, look_once, every_s)
