"""PostgreSQL's implementation of `Writer`: a promoted server whose only synchronous standby is the agent's log writer.

This module only connects the parts. Commits pass from `LogWriter` to the leadership directly.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Sequence
from typing import Any, Final

from borealis_engine.contract.volume import Epoch, Pin
from borealis_engine.engines.postgres.configuration_file import ConfigurationFile
from borealis_engine.engines.postgres.log.checkpoint_keeper import CheckpointKeeper
from borealis_engine.engines.postgres.log.guard import Guard
from borealis_engine.engines.postgres.log.logwriter import LogWriter
from borealis_engine.engines.postgres.log.standby_feedback import heed_feedback
from borealis_engine.engines.postgres.slots.lasting import LastingSlots
from borealis_engine.engines.postgres.sql.closing import wake_idle_sessions
from borealis_engine.engines.postgres.sql.hot_pages import keep_hot_pages
from borealis_engine.engines.postgres.sql.pausing import prepare_pause
from borealis_engine.engines.postgres.sql.provisioner import PostgresProvisioner
from borealis_engine.engines.postgres.sql.running_writes import watch_writes
from borealis_engine.engines.postgres.sql.session import SqlAddress, session, sql_errors
from borealis_engine.engines.postgres.sql.transaction_ids import with_transaction_id
from borealis_engine.engines.postgres.sql.vacuum_counters import VacuumCounters
from borealis_engine.engines.postgres.sql.wraparound import assist_vacuum
from borealis_engine.engines.postgres.upgrade.draining import await_transactions, drain_slots, rehearse_drain
from borealis_engine.engines.postgres.upgrade.statistics import complete_statistics
from borealis_engine.engines.postgres.writer_rules import WriterRules
from borealis_engine.instance.sql_engine.writer import RunningWrites
from borealis_engine.service.host.errors import PromotionFailed
from borealis_engine.volume.client.errors import Cause
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.messages import HeldImage

_MESSAGE: Final = "select pg_logical_emit_message(true, 'borealis', %s)"


class PostgresWriter:
    """A promoted PostgreSQL, for the duration of one leadership."""

    has_host_patterns = False

    def __init__(
        self,
        sql_address: SqlAddress,
        file: ConfigurationFile,
        leadership: Leadership,
        log_writer: LogWriter,
        *,
        epoch: Epoch,
        given_up: asyncio.Event,
        rules: WriterRules | None,
        slots: LastingSlots | None,
        provisioner: PostgresProvisioner,
    ) -> None:
        """Assemble the writer from a server that is being promoted and its connected log writer.

        `given_up` is set when the server log shows that a backend has stopped waiting for its commit to become durable.

        `rules` is the state shared with Borealis's LD_PRELOAD library. `slots` persists logical replication slots, and
        `provisioner` creates the roles and databases that the operator specifies.
        """
        self.provisioner = provisioner
        self._sql_address = sql_address
        self._file = file
        self._epoch = epoch
        self._rules = rules
        self._leadership = leadership
        self._log_writer = log_writer
        self._given_up = given_up
        self._slots = slots
        self.is_analyzing = True
        self.upgrade_notes: tuple[str, ...] = ()
        self._counters = VacuumCounters(sql_address, lambda: not (file.current.read_only or file.current.draining))

    @property
    def pin(self) -> Pin | None:
        """Return the retention pin at the oldest LSN that a logical replication slot needs, if any."""
        pins = (self._slots.pin, self._slots.unstored) if self._slots else ()
        return min(filter(None, pins), key=lambda pin: pin.lsn, default=None)

    def stream_log(self, *, lease: float, preloaded: bool) -> None:
        """Start streaming WAL to the volume, and start the task that checks that commits still wait for the volume.

        `lease` is the storage nodes' lease period in seconds. `preloaded` means that the server has loaded Borealis's
        LD_PRELOAD library, which keeps a backend waiting for the volume even if PostgreSQL logs a cancelled wait.
        """
        leadership = self._leadership
        log_writer = self._log_writer
        log_writer.release()
        log_writer.ended.add_done_callback(lambda ended: leadership.end(str(ended.exception()), Cause.SERVER_DIED))
        leadership.attach(log_writer)
        given_up = asyncio.Event() if preloaded else self._given_up
        leadership.tasks.spawn(Guard(self._sql_address, leadership, log_writer, given_up, lease=lease).run())

    async def prove_writable(self) -> None:
        """Make the new writer's first commit, a logical message with the epoch, to show that commits become durable.

        Also verify that the preloaded library correctly reads the volume's acknowledgement from PostgreSQL's memory.
        """
        with sql_errors(PromotionFailed):
            await commit_epoch(self._sql_address, self._epoch, self._rules)

    def background_tasks(self, members: Members) -> Sequence[Coroutine[Any, Any, None]]:
        """Return the background task that applies the readers' hot standby feedback."""
        return (heed_feedback(self._log_writer, self._file, members),)

    def optional_background_tasks(self, members: Members) -> Sequence[Coroutine[Any, Any, None]]:
        """Return the background tasks that the writer can serve without.

        They record the pages in shared buffers for prewarming, run ANALYZE after a major upgrade, and assist
        autovacuum.
        """

        async def analyze() -> None:
            self.upgrade_notes = await complete_statistics(self._sql_address)
            self.is_analyzing = False

        return (
            keep_hot_pages(self._sql_address, members),
            analyze(),
            assist_vacuum(self._sql_address),
            self._counters.keep(),
        )

    async def keep_checkpoints(self, members: Members, newest: Callable[[], HeldImage | None]) -> None:
        """Run checkpoints until cancelled, because replay from a page image has to begin at a checkpoint.

        `newest` returns the volume's newest page image, if one is known.
        """
        leadership = self._leadership
        await CheckpointKeeper(
            self._sql_address,
            self._file,
            durable=lambda: leadership.durable,
            newest=newest,
            config=lambda: members.config,
            light=self._rules.light_checkpoints if self._rules else None,
        ).run()

    async def watch_writes(self, look: Callable[[RunningWrites], Awaitable[None]], every_s: float) -> None:
        """Call `look` periodically with the WAL insert position, using one session that stays open."""
        await watch_writes(self._sql_address, look, every_s)

    async def await_transactions(self, seconds: float) -> None:
        """Wait up to `seconds` for the currently open client transactions to end."""
        with sql_errors():
            await await_transactions(self._sql_address, seconds)

    def close_idle_sessions(self, peer: str, is_young: Callable[[int], bool], overdue: float) -> AsyncGenerator[int]:
        """Signal idle backends to close their sessions, yielding how many sessions remain on each iteration.

        Only sessions from the IP address `peer` are affected, or all if it is empty. `is_young` returns whether the
        session from a given client port is too new to be closed.
        """
        return wake_idle_sessions(self._sql_address, peer, is_young, overdue)

    async def list_host_patterns(self) -> Sequence[str]:
        """Return no host patterns, because logins to PostgreSQL do not depend on the client's address here."""
        return ()

    async def save_counters(self) -> None:
        """Save autovacuum's per-table counters, such as dead tuples, in the database for the next writer."""
        with sql_errors():
            await self._counters.save()

    async def rehearse_drain(self) -> float:
        """Measure how many seconds the logical slots' consumers take to confirm a commit, without stopping writes."""
        with sql_errors():
            return await rehearse_drain(self._sql_address)

    async def drain_consumers(self, seconds: float) -> None:
        """Make new transactions read-only until each logical slot has confirmed the end of the WAL."""
        with sql_errors():
            await drain_slots(self._sql_address, self._file, self._slots, self._leadership, seconds)

    async def pad_segment(self, size: int) -> None:
        """Fill the rest of the WAL segment by calling pg_switch_wal(). `size`, the bytes left in it, is not needed."""
        with sql_errors():
            async with session(self._sql_address) as connection:
                await connection.execute("select pg_switch_wal()")

    async def prepare_pause(self) -> str:
        """Prepare for a serverless pause: vacuum changed tables, and commit so that the vacuum's WAL is durable.

        Return the reason if the cluster must not pause, otherwise an empty string.
        """
        if self._rules:
            self._rules.light_checkpoints.request()
        with sql_errors():
            if not (blocker := await prepare_pause(self._sql_address, keeps_counters=self._counters.are_carried)):
                await self._counters.save(everywhere=True)
                await commit_epoch(self._sql_address, self._epoch, None)
        return blocker


async def commit_epoch(sql_address: SqlAddress, epoch: Epoch, rules: WriterRules | None) -> None:
    """Make the new writer's first commit, a logical message with its epoch.

    Then, if `rules` (the state shared with Borealis's LD_PRELOAD library) is given, finish verifying that the library
    reads PostgreSQL's memory at the right offsets. Both steps use one session, because users may have left only one
    connection free.
    """
    async with session(sql_address) as connection:
        await with_transaction_id(connection, lambda: connection.execute(_MESSAGE, (f"epoch {epoch}",)))
        if rules:
            await rules.prove_confirmation(connection)
