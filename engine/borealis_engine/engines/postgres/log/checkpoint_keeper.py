"""Schedules the writer's checkpoints so that page images can start from a recent one. `checkpoints` has the policy."""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

import psycopg

from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.engines.postgres.configuration_file import ConfigurationFile
from borealis_engine.engines.postgres.log.checkpoints import (
    LIGHT_LIMIT,
    choose_log_limit,
    is_light_due,
    is_other,
    is_overdue,
)
from borealis_engine.engines.postgres.log.light_checkpoints import LightCheckpoints
from borealis_engine.engines.postgres.sql.session import SqlAddress, parse_integer, rows, session
from borealis_engine.instance.images.full_volume import FullVolume
from borealis_engine.instance.images.pace import TRICKLE, Rest
from borealis_engine.instance.images.replay_rate import ASSUMED
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.core.messages import HeldImage

log = logging.getLogger(__name__)
LOOK_S: Final = 5.0  # polling interval in seconds
BUSY_LOOK_S: Final = 1.0  # the interval while much WAL is written, or if the replay target is shorter


class CheckpointKeeper:
    """Requests checkpoints and tunes `max_wal_size` on the writer, during one leadership."""

    def __init__(
        self,
        sql_address: SqlAddress,
        file: ConfigurationFile,
        *,
        durable: Callable[[], Lsn],
        newest: Callable[[], HeldImage | None],
        config: Callable[[], VolumeConfig],
        light: LightCheckpoints | None = None,
    ) -> None:
        """Prepare to schedule checkpoints on the writer at `sql_address`.

        `durable` returns the volume's durable LSN, and `newest` its newest complete page image, if there is one.
        `light` requests checkpoints that write no dirty buffers, if the server supports them.
        """
        self._sql_address = sql_address
        self._file = file
        self._durable = durable
        self._newest = newest
        self._config = config
        self._light = light if light and light.is_available else None
        self._rest = Rest()
        self._full = FullVolume()
        self._made = Lsn(0)  # the durable LSN at the last checkpoint that was made because the WAL was idle
        self._last: tuple[float, Lsn] | None = None  # time and LSN at which the last known checkpoint began

    async def run(self) -> None:
        """Periodically check whether a checkpoint is due, until cancelled."""
        clock = asyncio.get_running_loop().time
        before = self._durable()
        while True:
            try:
                await self.look(clock())
            except (ServerDied, psycopg.Error) as error:  # commits do not depend on it
                log.warning("could not schedule a checkpoint, will retry: %s", error)
            is_busy = self._durable() - before > TRICKLE or self._config().replay_target < LOOK_S
            before = self._durable()
            await sleep_or_rest(min(LOOK_S, BUSY_LOOK_S) if is_busy else LOOK_S)

    async def look(self, now: float) -> None:
        """Adjust `max_wal_size`, and run a checkpoint if one is overdue or WAL activity has stopped."""
        newest = self._newest()
        durable = self._durable()
        replay_rate = newest.replay_rate if newest else ASSUMED
        limit = LIGHT_LIMIT if self._light else choose_log_limit(self._config(), replay_rate)
        if is_other(limit, self._file.current.log_limit):
            await self._file.change(lambda current: replace(current, log_limit=limit))
        frees_space = self._full.is_due(now, await self._count_transactions() if self._file.current.read_only else None)
        covered = max(self._made, newest.redo if newest else self._made)
        has_lowered = not self._made and not self._file.current.is_hot  # readers follow once there is an image
        if (self._rest.observe(now, durable) and durable - covered > POSTGRESQL.worthwhile_log) or has_lowered:
            self._made = durable
        elif not (self._is_overdue(now, durable) or frees_space):
            return
        self._last = now, durable
        try:
            await self._make_checkpoint()
        except psycopg.Error as error:  # it may have tried to write the buffers to a full disk; the next one does not
            log.warning("checkpoint failed, retrying: %s", error)
            await self._make_checkpoint()

    async def _make_checkpoint(self) -> None:
        async with session(self._sql_address) as connection:
            if self._light:
                self._light.request()
            await connection.execute("checkpoint")

    async def _count_transactions(self) -> int:
        async with session(self._sql_address) as connection:
            [(ended,)] = await rows(connection, "select pg_snapshot_xmax(pg_current_snapshot())::text")
        return parse_integer(ended)

    def _is_overdue(self, now: float, durable: Lsn) -> bool:
        # After half of max_wal_size, PostgreSQL has begun a checkpoint by itself
        if self._last is None or durable - self._last[1] >= self._file.current.max_wal_size / 2:
            self._last = now, durable
        is_due = is_light_due if self._light else is_overdue
        return is_due(self._config(), seconds=now - self._last[0], written=durable - self._last[1])
