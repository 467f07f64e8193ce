"""Monitors mysqld's replication applier, terminates sessions that block it, and restarts it after errors.

Invariant: no transaction is skipped unless a user has requested lenient replay. A failed transaction is passed to the
`Reapplier`. If that cannot apply it either, the applier keeps retrying, and reports the error in the meantime.
"""

import asyncio
import logging
import math
import re
import time
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.log.marks import Marks
from borealis_engine.engines.mysql.log.reapplier import Reapplier
from borealis_engine.engines.mysql.sql.blockers import end_blockers
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.instance.sql_engine.values import Wait
from borealis_engine.volume.transport.tasks import stop_tasks

log = logging.getLogger(__name__)
STALL_S: Final = 0.1  # seconds without progress before the agent diagnoses the stall, and between two diagnoses
PATIENCE_S: Final = 10.0  # seconds for which clients may block replay, unless a promotion waits
UNEXPLAINED_S: Final = 2.0  # further seconds without an identified blocker, before all clients are terminated
PREPARED_S: Final = 3.0  # seconds for which replay may wait for a prepared transaction, which only later log can end
RETRY_S: Final = 10.0  # seconds between two attempts to apply a failing transaction
WAIT_S: Final = 0.1  # timeout in seconds of a single wait for a transaction
_IDLE: Final = re.compile(r"Waiting for (source to send|an event from)|Replica has read all|Queueing|^$")
_BLOCKED: Final = re.compile(r"Waiting for .*(lock|table flush)$")
_STATES: Final = "select state from information_schema.processlist where user = 'system user'"
_ROW_WAITS: Final = """
    select 1 from information_schema.innodb_trx join information_schema.processlist on id = trx_mysql_thread_id
    where trx_state = 'LOCK WAIT' and user = 'system user'
"""
_ONLY_PREPARED: Final = """
    select min(trx_mysql_thread_id) = 0 and max(trx_mysql_thread_id) = 0
    from information_schema.innodb_trx left join information_schema.processlist on id = trx_mysql_thread_id
    where trx_lock_structs > 0 and trx_state <> 'LOCK WAIT' and coalesce(state, '') not like 'Waiting for preceding%'
"""  # whether all locks belong to prepared transactions, which have no session
_STOPPED: Final = """
    select last_error_number, applying_transaction from performance_schema.replication_applier_status
    left join performance_schema.replication_applier_status_by_worker worker using (channel_name)
    where replication_applier_status.service_state = 'OFF' order by last_error_number in (0, 1756, 3030) limit 1
"""  # errors 1756 and 3030 only mean that another worker has failed
_DISK_FULL: Final = (3, 1021, 1026, 1114)  # two errors of writing a file, ER_DISK_FULL and ER_RECORD_FILE_FULL
_FOR_THE_DISK: Final = "the instance's disk is probably full: delete the pod, or enlarge spec.instance.scratch"


class Applier:
    """Monitors the replication applier of one mysqld. Tasks may call `look` and `await_applied` concurrently."""

    def __init__(self, sessions: Sessions, start: Lsn, reapplier: Reapplier) -> None:
        self.marks = Marks(start)
        self.wait = Wait.LOG  # as of the last `look`
        self.error = ""  # why the applier has stopped; cleared when it makes progress. Never contains row data
        self.worked_s = 0.0  # seconds spent in DDL, and in statements that ran for longer than one polling interval
        self.urgent = False  # a promotion is waiting for replay
        self._sessions = sessions
        self._reapplier = reapplier
        self._retrying: asyncio.Task[None] | None = None  # runs while the applier is stopped
        self._moved_at = time.monotonic()
        self._asked_at = -math.inf
        self._blocked_at = math.inf
        self._unexplained_at = math.inf  # since when no session has been identified as the cause of the current wait
        self._retried_at = -math.inf

    async def look(self) -> None:
        """Poll `gtid_executed` to update the applied position. If replay has stalled, find the cause and act on it."""
        if (retrying := self._retrying) is not None:
            if not (await asyncio.wait({retrying}, timeout=WAIT_S))[0]:
                return
            self._retrying = None if self._retrying is retrying else self._retrying
            retrying.result()
        marks = self.marks
        before = self.marks.applied
        [(executed,)] = await self._sessions.rows("select @@global.gtid_executed")
        if self._retrying is not None:  # a promotion must not overtake the last steps of the repair
            return
        marks.observe(executed)
        now = time.monotonic()
        if marks.applied in (before, marks.sent) and marks.applied < marks.sent:
            if now - max(self._moved_at, self._asked_at) > STALL_S:
                self.worked_s += now - self._asked_at if self.wait is Wait.WORK else 0.0
                self._asked_at = now
                await self._examine(now)
            return
        self.wait = Wait.LOG if marks.applied == marks.sent else Wait.OTHER
        self.error = ""
        self._moved_at = now
        self._note_unblocked()

    def note_definition(self, seconds: float) -> None:
        """Count the time of a DDL statement. `look` misses short ones, of which little log can have thousands."""
        self.worked_s += min(seconds, STALL_S)

    async def wait_a_little(self, end: Lsn) -> None:
        """Wait at most WAIT_S for the log up to `end` to be applied, then refresh the applier's state."""
        if gtid := self.marks.find_gtid(end):
            await self._sessions.rows("select wait_for_executed_gtid_set(%s, %s)", (str(gtid), WAIT_S))
        await self.look()

    async def await_applied(self, end: Lsn) -> None:
        """Wait until the log up to `end` is applied. That log must already have been sent."""
        while self.marks.applied < end:
            await self.wait_a_little(end)

    async def apply_all(self) -> bool:
        """Wait until mysqld has applied all transactions sent to it, and return True.

        Return False as soon as the replication applier fails or waits for a lock.
        """
        while self.marks.applied < self.marks.sent:
            await self.wait_a_little(self.marks.sent)
            if self.error or self.wait is Wait.QUERY:
                return False
        return True

    async def aclose(self) -> None:
        """Cancel the repair of a failed transaction, if one is running. Called after mysqld has exited."""
        await stop_tasks(*filter(None, [self._retrying]))

    async def _examine(self, now: float) -> None:
        sessions = self._sessions
        if stopped := await sessions.rows(_STOPPED):
            [(number, gtid)] = stopped
            if self._retrying is None and (now - self._retried_at > RETRY_S or not self.error):
                self.wait = Wait.OTHER if self.error else Wait.WORK
                self._retried_at = now
                self._retrying = asyncio.create_task(self._retry(number, gtid), name="the repetition of a transaction")
            return
        states = [state or "" for (state,) in await sessions.rows(_STATES)]
        if any(map(_BLOCKED.match, states)) or await sessions.rows(_ROW_WAITS):
            self.wait = Wait.QUERY
            self._blocked_at = min(self._blocked_at, now)
            if now - self._blocked_at > PREPARED_S and await sessions.rows(_ONLY_PREPARED) == [(1,)]:
                self.wait = Wait.OTHER
                self.error = "a transaction waits for the row locks of a prepared XA transaction"
            elif self.urgent or now - self._blocked_at > PATIENCE_S:
                await self._end_blockers(now)
        else:
            self.wait = Wait.LOG if all(map(_IDLE.match, states)) else Wait.WORK
            self._note_unblocked()

    async def _end_blockers(self, now: float) -> None:
        """Terminate the sessions for which replay was waiting at `now`, or all clients if they remain unidentified.

        One search without a result proves nothing: the blocker may just have ended, or been ended by another task.
        """
        if await end_blockers(self._sessions, "it blocks replay", or_all=now - self._unexplained_at > UNEXPLAINED_S):
            self._unexplained_at = math.inf
        else:
            self._unexplained_at = min(self._unexplained_at, time.monotonic())

    def _note_unblocked(self) -> None:
        self._blocked_at = math.inf
        self._unexplained_at = math.inf

    async def _retry(self, number: int | None, gtid: str | None) -> None:
        """Try to apply the failed transaction row by row, then restart the applier. `number` is MySQL's error code."""
        if number in _DISK_FULL:
            why = f"transaction {gtid} fails with error {number}: {_FOR_THE_DISK}"
        elif number and gtid:
            found = await self._reapplier.reapply(self.marks.applied, gtid)
            why = found and f"transaction {gtid} fails with error {number} ({found})"
        else:
            why = "MySQL's applier has stopped"
        if why and not self.error:
            log.error("replay has stopped: %s", why)
        self.wait = Wait.OTHER
        self.error = why
        await self._sessions.rows("start replica sql_thread")
