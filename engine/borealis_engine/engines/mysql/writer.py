"""MySQL's implementation of `Writer`. This module only wires the parts together; `log.gate` handles the commits."""

import logging
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from borealis_engine.contract.volume import Epoch, Lsn, Pin
from borealis_engine.engines.mysql.formats.records import Kind
from borealis_engine.engines.mysql.log.comparison import compare_rounds
from borealis_engine.engines.mysql.log.gate import Gate
from borealis_engine.engines.mysql.log.throttle import heed_backlog
from borealis_engine.engines.mysql.rules import MysqlRules
from borealis_engine.engines.mysql.sql.activity import watch_writes
from borealis_engine.engines.mysql.sql.blockers import unblocked
from borealis_engine.engines.mysql.sql.closing import kill_idle_sessions
from borealis_engine.engines.mysql.sql.events import keep_events
from borealis_engine.engines.mysql.sql.hot_pages import list_hot_pages
from borealis_engine.engines.mysql.sql.provisioner import MysqlProvisioner
from borealis_engine.engines.mysql.sql.schema import STATE
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.engines.mysql.sql.statistics import analyze_changed
from borealis_engine.engines.mysql.sql.variables import Variables
from borealis_engine.engines.mysql.upgrade import draining
from borealis_engine.instance.cache.fetching.hot_pages import renew_hot_pages
from borealis_engine.instance.images.full_volume import FullVolume
from borealis_engine.instance.sql_engine.writer import RunningWrites
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.host.errors import (
    PromotionFailed,
    ServerDied,
    StatementFailed,
    WritingUnsafe,
)
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.messages import HeldImage

log = logging.getLogger(__name__)
POLL_S: Final = 5.0  # seconds between two checks of whether the volume is full
IN_THE_WAY: Final = "it is in the way of the promotion"
_SCHEDULED: Final = """
    select event_schema, event_name from information_schema.events
    where status = 'ENABLED' and @@event_scheduler = 'ON' limit 1
"""


class MysqlWriter:
    """A promoted mysqld, for the duration of one leadership."""

    pin: Pin | None = None  # the operator has the volume keep the binlog
    is_analyzing = False
    upgrade_notes: tuple[str, ...] = ()
    has_host_patterns = True

    def __init__(
        self,
        sessions: Sessions,
        gate: Gate,
        variables: Variables,
        rules: MysqlRules,
        *,
        epoch: Epoch,
        data: Path,
        pid: int,
    ) -> None:
        self.provisioner = MysqlProvisioner(
            sessions, lambda: gate.tail.statements, write_protected=variables.configuration.write_protected
        )
        self._sessions = sessions
        self._gate = gate
        self._variables = variables
        self._rules = rules
        self._epoch = epoch
        self._data = data
        self._pid = pid

    def stream_log(self, *, lease: float, preloaded: bool) -> None:
        """Do nothing: the binlog has been streaming to the volume since `MysqlPromotion.connect_writer`."""

    async def prove_writable(self) -> None:
        """Commit a test row, verify that the commit waited until the volume had stored it, and then let users write."""
        try:
            before = self._gate.end
            await unblocked(self._sessions, self._commit_epoch(), IN_THE_WAY)
            if self._gate.answered <= before:
                raise WritingUnsafe(
                    "a commit of this mysqld has passed without waiting for the volume: use the MySQL of Borealis's "
                    "engine image, or a release of Borealis that knows this one"
                )
            await self._variables.allow_writing()
        except StatementFailed as error:
            raise PromotionFailed(str(error)) from error

    def background_tasks(self, members: Members) -> Sequence[Coroutine[Any, Any, None]]:
        """Return the background tasks that the writer requires.

        They throttle commits while readers lag, record which scheduled events are enabled, and enforce `read_only`.
        """
        return heed_backlog(members, self._gate), keep_events(self._sessions), self._variables.keep_read_only()

    def optional_background_tasks(self, members: Members) -> Sequence[Coroutine[Any, Any, None]]:
        """Return the tasks that compare replicas' rows with the writer's, and record the buffer pool for prewarming."""
        sessions = self._sessions
        variables = self._variables
        return (
            compare_rounds(sessions, self._gate, self._rules, lambda: variables.compare_s),
            renew_hot_pages(partial(list_hot_pages, sessions, self._data), members),
        )

    async def keep_checkpoints(self, members: Members, newest: Callable[[], HeldImage | None]) -> None:
        """While the volume is full, commit a dummy row from time to time, to trigger page images that free space.

        A new page image can only be made after a new transaction. MySQL needs no checkpoints for page images, so the
        arguments are unused.
        """
        full = FullVolume()
        while True:
            await sleep_on_grid(POLL_S)
            statements = self._gate.tail.statements if self._variables.configuration.read_only else None
            if full.is_due(time.monotonic(), statements):
                try:
                    async with self._sessions.open(logged=True) as session:
                        await session.rows(f"replace into {STATE} values ('image', uuid())")
                except (ServerDied, StatementFailed) as error:
                    log.warning("could not trigger a page image to free space on the full volume: %s", error)

    async def watch_writes(self, look: Callable[[RunningWrites], Awaitable[None]], every_s: float) -> None:
        """Call `look` periodically with the amount of binlog produced, including that of uncommitted transactions."""
        gate = self._gate
        await watch_writes(self._sessions, self._pid, lambda: Lsn(gate.end + gate.tail.unread), look, every_s)

    async def await_transactions(self, seconds: float) -> None:
        """Wait at most `seconds` for the client transactions that are open now."""
        await draining.await_transactions(self._sessions, seconds)

    def close_idle_sessions(self, peer: str, is_young: Callable[[int], bool], overdue: float) -> AsyncGenerator[int]:
        """Terminate idle client sessions for a switchover, and yield the number of remaining sessions after each round.

        Only sessions from the address `peer` are affected, or all if it is empty. `is_young` returns whether the
        session from a given client port is too new to be terminated.
        """
        return kill_idle_sessions(self._sessions, peer, is_young, overdue)

    async def list_host_patterns(self) -> Sequence[str]:
        """Return the distinct host patterns of all accounts in mysql.user."""
        return [host for (host,) in await self._sessions.rows("select distinct host from mysql.user")]

    async def save_counters(self) -> None:
        """Do nothing: replicas maintain their own table modification counters while they apply changes."""

    async def rehearse_drain(self) -> float:
        """Before a major upgrade, measure the seconds that connected replication clients take to catch up."""
        return await draining.rehearse_drain(self._sessions)

    async def drain_consumers(self, seconds: float) -> None:
        """Before a major upgrade, block commits and let any connected binlog consumers receive the whole binlog."""
        await draining.drain_consumers(self._sessions, self._variables, seconds)

    async def pad_segment(self, size: int) -> None:
        """Fill the rest of the volume's current log segment with a record of `size` zero bytes, which replicas skip."""
        self._gate.add_note(Kind.PADDING, bytes(size))

    async def prepare_pause(self) -> str:
        """Refresh table statistics before a serverless writer pauses, and return an empty string.

        If a scheduled event is enabled, return that instead as the reason why the writer must keep running.
        """
        for database, name in await self._sessions.rows(_SCHEDULED):
            return f"event {database}.{name} is enabled"
        await analyze_changed(self._sessions)
        await self._commit_epoch()
        return ""

    async def _commit_epoch(self) -> None:
        async with self._sessions.open(logged=True) as session:
            await session.rows(f"replace into {STATE} values ('epoch', concat(%s, ' ', @@server_uuid))", (self._epoch,))
