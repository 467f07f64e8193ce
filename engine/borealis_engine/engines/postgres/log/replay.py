"""Reports a standby's replay state as the engine-independent `ReplayProgress`."""

from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.log.feed import FeedServer
from borealis_engine.engines.postgres.log.restartpoint import measure_replay
from borealis_engine.engines.postgres.rebase_guard import is_image_requested
from borealis_engine.engines.postgres.sql.session import (
    POLL_S,
    Session,
    SqlAddress,
    read_recovery,
    rows,
    session,
    sql_errors,
)
from borealis_engine.instance.sql_engine.values import ReplayProgress, Wait
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.host.errors import SessionLost

REQUESTED_S: Final = 86400.0  # replay work credited for the writer's request, so that a page image is due immediately
_WAIT: Final = "select wait_event_type, wait_event from pg_stat_get_activity(null) where backend_type = 'startup'"


async def observe_replay(sql_address: SqlAddress, feed: FeedServer, *, measure: bool) -> AsyncGenerator[ReplayProgress]:
    """Yield the current replay progress on each iteration.

    With `measure`, also report the CPU time and I/O that replay has used. In that mode, a writer's request for a page
    image is reported as additional replay time. The materializer makes an image when enough replay time has
    accumulated, and so fulfills the request.

    A recovery conflict may terminate any session of a standby, so a lost session is reopened.
    """
    before = Lsn(0)
    requested_s = 0.0
    backoff = Backoff(POLL_S)
    while True:
        with sql_errors(), suppress(SessionLost):
            async with session(sql_address) as connection:
                while True:
                    seen = await read_recovery(connection)
                    wait = await read_wait(connection) if before == seen.replay < feed.records.durable else Wait.OTHER
                    effort = await measure_replay(connection) if measure else None
                    before = seen.replay
                    if measure and await is_image_requested(connection):
                        requested_s += REQUESTED_S
                    backoff.reset()
                    yield ReplayProgress(
                        receive=seen.receive,
                        replay=seen.replay,
                        epoch=feed.timeline,
                        connected=feed.connected,
                        wait=wait,
                        effort=effort,
                        repeated_s=requested_s,
                    )
        await backoff.wait()


async def read_wait(connection: Session) -> Wait:
    """Return what the startup process waits for at this moment."""
    waits = await rows(connection, _WAIT)
    return parse_wait(*waits[0]) if waits else Wait.OTHER


def parse_wait(kind: object, event: object) -> Wait:
    """Classify the startup process's `wait_event_type` and `wait_event` as a `Wait`."""
    if kind in ("Lock", "BufferPin") or str(event).startswith(("RecoveryConflict", "BufferCleanup")):
        return Wait.QUERY
    if str(event).startswith("CopyFile"):  # one record of CREATE DATABASE may copy a whole database
        return Wait.WORK
    return Wait.LOG if event in ("RecoveryWalStream", "RecoveryRetrieveRetryInterval") else Wait.OTHER
