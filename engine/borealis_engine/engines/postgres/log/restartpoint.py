"""Pauses the materializer's replay at a restartpoint to capture a page image, and measures the cost of replay.

After a restartpoint with paused replay, nothing writes into the directory. A standby can make a restartpoint only after
replaying a new checkpoint record. CHECKPOINT succeeds either way, so only pg_control shows whether a restartpoint was
made (CreateRestartPoint, access/xlog.c).
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from borealis_engine.contract.volume import Lsn, parse_lsn
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, parse_integer, persist, rows, sql_errors
from borealis_engine.instance.images.replay_rate import ReplayEffort
from borealis_engine.instance.images.still_point import StillPoint
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.host.process import read_schedule

PAUSE_S: Final = 30.0  # timeout in seconds for pausing replay; the current record may be long
POLL_S: Final = 0.002
_REPLAYED: Final = """
    select pg_last_wal_replay_lsn()::text, coalesce(extract(epoch from pg_last_xact_replay_timestamp()), 0)::text
"""
_EFFORT: Final = """
    select pid, prefetch from pg_stat_activity, pg_stat_recovery_prefetch where backend_type = 'startup'
"""


@asynccontextmanager
async def quiesced(sql_address: SqlAddress) -> AsyncIterator[StillPoint | None]:
    """Pause replay while the context is active, and flush all changes to the files with a restartpoint.

    Yield None if no checkpoint was replayed since the last restartpoint: then the files may lack changes. Raise
    TimeoutError if replay does not pause within PAUSE_S. A pause outlasts the session that requested it.
    """
    try:
        with sql_errors():
            still = await persist(sql_address, _make_restartpoint)
        yield still
    finally:
        with sql_errors():
            await persist(sql_address, lambda connection: connection.execute("select pg_wal_replay_resume()"))


async def measure_replay(connection: Session) -> ReplayEffort:
    """Return the startup process's CPU time, run queue time and block reads. Raise ServerDied if it has exited."""
    found = await rows(connection, _EFFORT)
    if not found:
        raise ServerDied("PostgreSQL's startup process has ended")
    [(startup, reads)] = found
    running, queued = read_schedule(parse_integer(startup))
    return ReplayEffort(running=running, queued=queued, reads=parse_integer(reads))


async def _make_restartpoint(connection: Session) -> StillPoint | None:
    await connection.execute("select pg_wal_replay_pause()")
    async with asyncio.timeout(PAUSE_S):
        while await rows(connection, "select pg_get_wal_replay_pause_state()") != [("paused",)]:  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)
    before = await _redo(connection)
    await connection.execute("checkpoint")
    redo = await _redo(connection)
    [(replayed, committed_at)] = await rows(connection, _REPLAYED)
    if redo <= before:
        return None
    return StillPoint(redo=redo, end=parse_lsn(str(replayed)), committed_at=float(str(committed_at)))


async def _redo(connection: Session) -> Lsn:
    [(redo,)] = await rows(connection, "select redo_lsn::text from pg_control_checkpoint()")
    return parse_lsn(str(redo))
