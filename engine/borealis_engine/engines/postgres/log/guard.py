"""Ends the leadership if PostgreSQL makes a commit visible that does not become durable on the volume in time.

A backend whose wait for the synchronous standby is cancelled or terminated stops waiting. Its commit becomes visible
before the volume has it; after a cancellation it is even acknowledged, with a WARNING. Any user can cause this
(statement_timeout). The commit is already in PostgreSQL's WAL, so it is safe once the durable LSN covers that WAL.

Invariant: such a commit becomes durable within a time limit, or the leadership ends. So readers and later clients see
only what a quorum holds. Cancelled waits are detected in the server log, where a forged message only causes an extra
check.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import psycopg

from borealis_engine.contract.volume import Lsn, format_lsn, parse_lsn
from borealis_engine.engines.postgres.log.logwriter import LogWriter
from borealis_engine.engines.postgres.settings import STANDBY_NAME
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, session
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.host.errors import PromotionFailed
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.client.errors import Cause
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.transport.tasks import await_event

# Bound as a share of the lease; the guard may need it twice, and the writer's own lease ends at 0.8
BOUND_SHARE: Final = 0.25
EVERY_S: Final = 2.0  # seconds between two checks when no wait was given up
REST_S: Final = 0.1  # seconds between two checks, however many waits are given up
POLL_S: Final = 0.01
PLACE_TRIES: Final = 20  # attempts to connect the log writer before all other walsenders
_END_ALL: Final = "select pg_terminate_backend(pid, 5000) from pg_stat_get_wal_senders()"
# This function lists walsenders in the order of their slots in shared memory
_FIRST: Final = "select pid from pg_stat_get_wal_senders() limit 1"
_LOOK: Final = """
    select pg_current_wal_flush_lsn()::text, current_setting('synchronous_standby_names'),
           array(select pid from pg_stat_get_wal_senders() where sync_state in ('sync', 'quorum') and pid <> %(ours)s)
"""  # Functions only: a shared relation needs an entry in the lock table, which users can fill
_END_NAMESAKES: Final = """
    select pg_terminate_backend(pid) from pg_stat_get_wal_senders() where sync_state <> 'async' and pid <> %(ours)s
"""  # other walsenders with the log writer's name, which any role with REPLICATION can use


async def take_first_place(sql_address: SqlAddress, connect: Callable[[], Awaitable[LogWriter]]) -> LogWriter:
    """Connect the agent's log writer as PostgreSQL's first walsender, so that only it can acknowledge commits.

    Among standbys with the same name, PostgreSQL treats the first in its walsender array as the synchronous one
    (standby_priority_comparator, syncrep.c). So other walsenders are terminated beforehand; their clients may
    reconnect. Call this before any commit. Raise PromotionFailed if another client takes the first position in every
    attempt.
    """
    for _ in range(PLACE_TRIES):
        async with session(sql_address) as connection:
            await connection.execute(_END_ALL)
            writer = await connect()
            if await writer.connected() and await _first(connection) == writer.backend:
                return writer
            writer.close()
    raise PromotionFailed(
        "other replication clients keep the agent from becoming the synchronous standby; "
        "check which roles have REPLICATION"
    )


async def _first(connection: Session) -> object:
    row = await (await connection.execute(_FIRST)).fetchone()
    return row and row[0]


class Guard:
    """Verifies that commits become visible only if they are, or soon become, durable on the volume.

    The event `given_up` is set when a backend stops waiting for synchronous replication, and triggers a check.
    """

    def __init__(
        self,
        sql_address: SqlAddress,
        leadership: Leadership,
        writer: LogWriter,
        given_up: asyncio.Event,
        *,
        lease: float,
    ) -> None:
        self._sql_address = sql_address
        self._leadership = leadership
        self._writer = writer
        self._given_up = given_up
        self._bound = BOUND_SHARE * lease  # seconds
        self._connection: Session | None = None  # stays open, because users can take all free connections
        self._backoff = Backoff(POLL_S, self._bound / 8)  # each attempt to connect costs PostgreSQL a process

    async def run(self) -> None:
        """Check the writer's synchronous replication repeatedly, until the leadership ends.

        When a backend stops waiting for its commit to become durable, a check starts immediately, or right after the
        one in progress. Each check has a timeout. So within two timeouts, either the commit is durable or the
        leadership has ended, no matter how many backends stop waiting.
        """
        try:
            while not self._leadership.ended.done():
                await self._look_in_time()
                await self._pause()
        finally:
            await self._disconnect()

    async def _look_in_time(self) -> None:
        pending = self._given_up.is_set()
        self._given_up.clear()
        try:
            async with asyncio.timeout(self._bound):
                await self._look(pending)
        except TimeoutError:
            await self._disconnect()
            if pending:
                self._end(
                    "a commit became visible without a quorum, its outcome is unknown: its wait for the volume was "
                    f"cancelled, and {self._bound:g} s later the durable LSN is {format_lsn(self._leadership.durable)}"
                )

    async def _pause(self) -> None:
        await asyncio.sleep(REST_S)
        await await_event(self._given_up, sleep_or_rest(EVERY_S))

    async def _look(self, pending: bool) -> None:
        """Check synchronous replication once. If `pending`, also wait until all WAL flushed so far is durable."""
        while True:
            try:
                if self._connection is None:
                    self._connection = await psycopg.AsyncConnection.connect(
                        self._sql_address.conninfo(), autocommit=True
                    )
                written = await self._check(self._connection)
                self._backoff.reset()
                break
            except psycopg.Error:  # if PostgreSQL is dead, the leadership ends for that reason
                await self._disconnect()
                await self._backoff.wait()
        while pending and self._leadership.durable < written:  # noqa: ASYNC110 (there is no event to wait for)
            await asyncio.sleep(POLL_S)

    async def _check(self, connection: Session) -> Lsn:
        """Verify that the agent's log writer is the only synchronous standby. Return PostgreSQL's WAL flush LSN."""
        ours = {"ours": self._writer.backend}
        row = await (await connection.execute(_LOOK, ours)).fetchone()
        assert row is not None
        written, names, namesakes = row
        if names != STANDBY_NAME:
            self._end(f"synchronous_standby_names is {names!r}, not {STANDBY_NAME!r}: commits need no quorum")
        elif namesakes and self._writer.backend:
            self._end(f"the walsender with process id {namesakes} released commits, not the volume")
        await connection.execute(_END_NAMESAKES, ours)
        return parse_lsn(str(written))

    async def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            await connection.close()

    def _end(self, reason: str) -> None:
        self._leadership.end(reason, Cause.UNACKNOWLEDGED)
