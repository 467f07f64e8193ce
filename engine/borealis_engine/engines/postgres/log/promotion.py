"""Promotion of a hot standby to a primary, on a timeline whose number is the epoch.

Invariant: a standby is promoted only if it has replayed exactly to the end of the log that the election has fixed on
four storage nodes. The new timeline must fork off exactly there, or the server is discarded.
"""

import asyncio
import signal
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.engines.postgres import directory
from borealis_engine.engines.postgres.configuration_file import ConfigurationFile
from borealis_engine.engines.postgres.extensions.descriptions import Installation
from borealis_engine.engines.postgres.formats import timelines
from borealis_engine.engines.postgres.log.feed import FeedServer
from borealis_engine.engines.postgres.log.guard import take_first_place
from borealis_engine.engines.postgres.log.logwriter import connect_log_writer
from borealis_engine.engines.postgres.log.replay import read_wait
from borealis_engine.engines.postgres.slots.lasting import Inheritance
from borealis_engine.engines.postgres.slots.watch import Slots
from borealis_engine.engines.postgres.sql.provisioner import PostgresProvisioner
from borealis_engine.engines.postgres.sql.session import (
    Session,
    SqlAddress,
    persist,
    read_recovery,
    session,
    sql_errors,
)
from borealis_engine.engines.postgres.writer import PostgresWriter
from borealis_engine.engines.postgres.writer_rules import WriterRules
from borealis_engine.instance.sql_engine.values import Wait
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import PromotionFailed
from borealis_engine.service.host.process import ServerProcess
from borealis_engine.volume.client.log.latency import Latency
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.log.record_stream import RecordStream

REPLAY_S: Final = 30.0  # seconds without progress. A single record may have 1 GB, or copy a whole database
PROMOTE_S: Final = 30.0  # seconds from pg_promote to the end of recovery
POLL_S: Final = 0.005
PROMOTE_SIGNAL: Final = "promote"  # file in the data directory (PROMOTE_SIGNAL_FILE, access/xlog.h)
type Positions = tuple[int, int, int, int]  # replayed, received, passed on, scanned


class PostgresPromotion:
    """The steps by which one standby leaves recovery."""

    def __init__(
        self,
        sql_address: SqlAddress,
        feed: FeedServer,
        file: ConfigurationFile,
        slots: Slots,
        *,
        data: Path,
        account: Account | None,
        process: ServerProcess,
        given_up: asyncio.Event,
        rules: WriterRules | None,
        installation: Installation,
    ) -> None:
        """Prepare the promotion of the standby at `sql_address`.

        `given_up` is set when a backend stops waiting for its commit to become durable. `rules` controls the preloaded
        library's durability checks, and is None if the server was started without the shared memory through which the
        agent publishes the writer's lease.
        """
        self.rules = rules
        self._installation = installation
        self.begun = False  # PostgreSQL was told to leave recovery; never reset
        self._sql_address = sql_address
        self._feed = feed
        self._file = file
        self._slots = slots
        self._data = data
        self._account = account
        self._process = process
        self._given_up = given_up

    async def replay_to(self, end: Lsn) -> None:
        """Create the log writer's slot and wait until replay has reached `end`. Conflicting queries are cancelled.

        Raise PromotionFailed if replay passes `end`, stalls for REPLAY_S, or needs WAL that the volume has removed.
        """

        async def replay(connection: Session) -> None:
            if not self.begun:
                await self._slots.reserve(connection)
            await _replay(connection, self._feed.records, end)
            await self._slots.read_stored(connection)

        with sql_errors(PromotionFailed):
            self._feed.records.expect(end)
            await self._file.change(lambda current: replace(current, urgent=True))
            await persist(self._sql_address, replay)

    async def stay_replica(self) -> None:
        """Abandon the promotion: let queries delay replay again, and drop the log writer's slot."""
        with sql_errors():
            self._feed.records.expect(Lsn(0))
            await self._file.change(lambda current: replace(current, urgent=False))
            await persist(self._sql_address, self._slots.release)

    async def connect_writer(self, leadership: Leadership, epoch: Epoch, end: Lsn, latency: Latency) -> PostgresWriter:
        """Restore the persisted logical slots, and connect the agent's log writer as the only synchronous standby.

        The log writer does not start streaming WAL yet.
        """

        def measure_free() -> int | None:
            return None if leadership.horizon is None else max(0, leadership.horizon - leadership.durable)

        inheritance = Inheritance(
            history=self._feed.records.history,
            epoch=epoch,
            end=end,
            floor=leadership.floor,
            failovers=leadership.members.config.failovers,
        )
        connect = partial(
            connect_log_writer,
            self._sql_address,
            leadership,
            start=end,
            timeline=epoch,
            latency=latency,
            held=True,
            mailbox=self.rules.mailbox if self.rules else None,
        )
        with sql_errors(PromotionFailed):
            await self._slots.take_over(inheritance, measure_free, is_promoted=self.begun)
            log_writer = await take_first_place(self._sql_address, connect)
        return PostgresWriter(
            self._sql_address,
            self._file,
            leadership,
            log_writer,
            epoch=epoch,
            given_up=self._given_up,
            rules=self.rules,
            slots=self._slots.lasting,
            provisioner=PostgresProvisioner(
                self._sql_address, self._installation, write_protected=self._file.current.write_protected
            ),
        )

    async def end_recovery(self, epoch: Epoch, end: Lsn) -> None:
        """Promote PostgreSQL to timeline `epoch`. Raise PromotionFailed unless it forks off exactly at `end`."""
        with sql_errors(PromotionFailed):
            async with session(self._sql_address) as connection:
                await self._promote(connection, epoch)
                self._verify(epoch, end)
                if self._slots.lasting:
                    await self._slots.lasting.adopt(connection)
                if self.rules:  # it shares this session: users may have taken all but three connections
                    await self.rules.prove_waiting(self._sql_address, connection)

    async def begin_without_session(self, epoch: Epoch, end: Lsn) -> None:
        """Promote a standby that accepts no connections, by signalling it as `pg_ctl promote` does.

        Do nothing unless replay is exactly at the LSN `end` and the promotion has not begun yet.
        """
        if self._feed.applied == end and not self.begun:
            await self._begin(epoch)
            (self._data / PROMOTE_SIGNAL).touch()
            self._process.signal(signal.SIGUSR1)

    async def _promote(self, connection: Session, epoch: Epoch) -> None:
        try:
            async with asyncio.timeout(PROMOTE_S):
                if not self.begun:
                    await self._begin(epoch)
                    await connection.execute("select pg_promote(false)")
                while (await read_recovery(connection)).in_recovery:  # noqa: ASYNC110 (there is no event for it)
                    await asyncio.sleep(POLL_S)
        except TimeoutError as error:
            raise PromotionFailed(f"PostgreSQL is in recovery {PROMOTE_S} s after pg_promote") from error

    async def _begin(self, epoch: Epoch) -> None:
        """Make PostgreSQL choose `epoch` as the number of its timeline, and pass the point of no return.

        It takes the first number without a history file (findNewestTimeLine, access/timeline.c). So all numbers between
        its present timeline and the epoch get empty history files.
        """
        settled = next(entry.timeline for entry in reversed(self._feed.records.history) if entry.epoch < epoch)
        files = timelines.burnt_files(settled, epoch)
        await asyncio.to_thread(directory.write_histories, self._data, files, account=self._account)
        self.begun = True

    def _verify(self, epoch: Epoch, end: Lsn) -> None:
        try:
            parent, switchpoint = directory.read_history(self._data, epoch)
        except OSError as error:
            raise PromotionFailed(f"PostgreSQL did not begin timeline {epoch}") from error
        if switchpoint != end:
            where = f"{format_lsn(switchpoint)} of timeline {parent}"
            raise PromotionFailed(f"timeline {epoch} forked off at {where}, not at the log's end {format_lsn(end)}")


async def _replay(connection: Session, records: RecordStream, end: Lsn) -> None:
    clock = asyncio.get_running_loop().time
    reached = (0, 0, 0, 0)
    since = clock()
    while (seen := await read_recovery(connection)).replay != end:
        if seen.replay > end:
            raise PromotionFailed(f"replay is at {format_lsn(seen.replay)}, beyond the log's end {format_lsn(end)}")
        if records.gone:
            raise PromotionFailed(records.gone)
        further = _farthest(reached, (seen.replay, seen.receive, records.passed, records.scanned))
        if further != reached:
            reached = further
            since = clock()
        elif clock() - since > REPLAY_S / 2 and await read_wait(connection) is Wait.WORK:
            since = clock()
        elif clock() - since > REPLAY_S:
            raise PromotionFailed(f"replay stands at {format_lsn(seen.replay)}, below the log's end {format_lsn(end)}")
        await asyncio.sleep(POLL_S)


def _farthest(one: Positions, other: Positions) -> Positions:
    """Return the element-wise maximum of two sets of WAL positions.

    A WAL receiver that starts a segment over reports a lower position, and that change must not count as progress.
    """
    return max(one[0], other[0]), max(one[1], other[1]), max(one[2], other[2]), max(one[3], other[3])
