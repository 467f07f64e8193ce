"""Watches how mysqld applies what the feed has sent, and clears its way.

Invariant: no transaction is ever skipped. An applier that has stopped tries the same one again, and says so meanwhile.
"""

import logging
import math
import re
import time
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.mysql.log.marks import Marks
from borealis_engine.mysql.sql.blockers import end_blockers
from borealis_engine.mysql.sql.session import Sessions
from borealis_engine.sql_engine.values import Wait

log = logging.getLogger(__name__)
STANDING_S: Final = 0.1  # seconds without progress after which the agent asks why, and between two such questions
PATIENCE_S: Final = 10.0  # seconds for which clients may block replay, unless a promotion waits
RETRY_S: Final = 10.0  # seconds between two attempts at a transaction that fails
WAIT_S: Final = 0.1  # seconds of one wait for a transaction
_IDLE: Final = re.compile(r"Waiting for (source to send|an event from)|Replica has read all|Queueing|^$")
_BLOCKED: Final = re.compile(r"Waiting for .*(lock|table flush)$")
_ROW_WAITS: Final = """
    select 1 from information_schema.innodb_trx join information_schema.processlist on id = trx_mysql_thread_id
    where trx_state = 'LOCK WAIT' and user = 'system user'
"""
_STOPPED: Final = """
    select last_error_number, applying_transaction from performance_schema.replication_applier_status
    left join performance_schema.replication_applier_status_by_worker worker using (channel_name)
    where replication_applier_status.service_state = 'OFF' order by last_error_number in (0, 1756, 3030) limit 1
"""  # the last two errors only say that another worker has failed
_REMEDY: Final = (
    "see the log of its pod, and delete the pod; if a new one stops there too, backtrack or clone to a time before it"
)
_DISK_FULL: Final = (3, 1021, 1026, 1114)  # two errors of writing a file, ER_DISK_FULL and ER_RECORD_FILE_FULL
_FOR_THE_DISK: Final = "the instance's disk is probably full: delete the pod, or enlarge spec.instance.scratch"


class Applier:
    """The applier of one mysqld. Several tasks may call `look` and `await_applied` at once."""

    def __init__(self, sessions: Sessions, start: Lsn) -> None:
        self.marks = Marks(start)
        self.wait = Wait.LOG  # as of the last `look`
        self.error = ""  # why it has stopped; empty again once it has made progress. It quotes no row
        self.urgent = False  # a promotion waits
        self._sessions = sessions
        self._moved_at, self._asked_at, self._blocked_at = time.monotonic(), -math.inf, math.inf
        self._retried_at = -math.inf

    async def look(self) -> None:
        """Update `marks`, and find out why if replay stands still."""
        marks, before = self.marks, self.marks.applied
        [(executed,)] = await self._sessions.rows("select @@global.gtid_executed")
        marks.observe(executed)
        now = time.monotonic()
        if marks.applied in (before, marks.sent) and marks.applied < marks.sent:
            if now - max(self._moved_at, self._asked_at) > STANDING_S:
                self._asked_at = now
                await self._examine(now)
            return
        self.wait = Wait.LOG if marks.applied == marks.sent else Wait.OTHER
        self.error, self._moved_at, self._blocked_at = "", now, math.inf

    async def wait_a_little(self, end: Lsn) -> None:
        """Wait until the log up to `end` is applied, but at most WAIT_S. Then `look`."""
        if gtid := self.marks.find_gtid(end):
            await self._sessions.rows("select wait_for_executed_gtid_set(%s, %s)", (str(gtid), WAIT_S))
        await self.look()

    async def await_applied(self, end: Lsn) -> None:
        """Wait until the log up to `end`, which was sent, is applied."""
        while self.marks.applied < end:
            await self.wait_a_little(end)

    async def _examine(self, now: float) -> None:
        sessions = self._sessions
        if stopped := await sessions.rows(_STOPPED):
            [(number, gtid)] = stopped
            await self._retry(number, gtid, now)
            return
        threads = await sessions.rows("show processlist")
        states = [state or "" for _, user, _, _, _, _, state, _ in threads if user == "system user"]
        if any(map(_BLOCKED.match, states)) or await sessions.rows(_ROW_WAITS):
            self.wait, self._blocked_at = Wait.QUERY, min(self._blocked_at, now)
            if self.urgent or now - self._blocked_at > PATIENCE_S:
                await end_blockers(sessions, "it blocks replay", or_all=now - self._blocked_at > PATIENCE_S / 5)
        else:
            self.wait, self._blocked_at = Wait.LOG if all(map(_IDLE.match, states)) else Wait.WORK, math.inf

    async def _retry(self, number: int | None, gtid: str | None, now: float) -> None:
        why = f"transaction {gtid} fails with error {number}" if number and gtid else "MySQL's applier has stopped"
        if not self.error:
            log.error("replay has stopped: %s", why)
        self.wait, self.error = Wait.OTHER, f"{why}: {_FOR_THE_DISK if number in _DISK_FULL else _REMEDY}"
        if now - self._retried_at > RETRY_S:
            self._retried_at = now
            await self._sessions.rows("start replica sql_thread")
