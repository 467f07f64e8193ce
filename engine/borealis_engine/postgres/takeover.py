"""The steps from reader to writer: campaign, replay up to E, promote, take over the WAL, commit once.

Invariant: each step is abandoned as soon as the candidacy or the leadership is over. `Leadership.ended` covers all
reasons: a higher epoch, a lost lease, the death of PostgreSQL, a resignation.
"""

import asyncio
from collections.abc import Coroutine
from typing import Any, Final, TypeVar

import psycopg

from borealis_engine.client.errors import Cause, LeadershipEnded
from borealis_engine.client.latency import Latency
from borealis_engine.client.leadership import Leadership
from borealis_engine.core.effects import Elected
from borealis_engine.postgres.attached import Attached
from borealis_engine.postgres.errors import PromotionFailed
from borealis_engine.postgres.guard import Guard, take_first_place
from borealis_engine.postgres.logwriter import LogWriter
from borealis_engine.postgres.process import choose_grace
from borealis_engine.postgres.promotion import catch_up, promote, prove_writable

T = TypeVar("T")
CAMPAIGN_S: Final = 8.0  # seconds beside twice the lease for an election; after that the operator asks again
CREATION_S: Final = 120.0  # seconds for an election during which image 0 is created and uploaded


async def campaign(leadership: Leadership, *, lease: float) -> Elected:
    """Campaign, and return the election's result.

    Raise LeadershipEnded if the candidacy ends, or takes longer than 2 * lease + CAMPAIGN_S seconds. Creating a volume
    adds CREATION_S.
    """
    leadership.start()
    results: set[asyncio.Future[Any]] = {leadership.elected, leadership.ended}
    await asyncio.wait(results, timeout=2 * lease + CAMPAIGN_S, return_when=asyncio.FIRST_COMPLETED)
    if leadership.creating:
        await asyncio.wait(results, timeout=CREATION_S, return_when=asyncio.FIRST_COMPLETED)
    if leadership.ended.done():
        leadership.ended.result()
    if not leadership.elected.done():
        raise LeadershipEnded(f"not elected: {leadership.waiting or 'no four storage nodes answer'}")
    return leadership.elected.result()


async def prepare(attached: Attached, leadership: Leadership, elected: Elected) -> None:
    """Replay the log up to E, after which PostgreSQL can be promoted. `promotion.stay_standby` undoes this."""
    server = attached.server
    server.died.add_done_callback(
        lambda died: leadership.end(f"PostgreSQL ended with {died.result()}", Cause.SERVER_DIED)
    )
    attached.feed.learn_durable(elected.history, elected.end)
    await unless_ended(leadership, catch_up(attached, elected.end))


async def take_over(
    attached: Attached, leadership: Leadership, elected: Elected, *, lease: float, latency: Latency,
    given_up: asyncio.Event,
) -> LogWriter:  # fmt: skip
    """Promote PostgreSQL and commit once. Return its log writer.

    After any error the instance has to start again, because this cannot be undone.

    `given_up` is set when a backend has stopped waiting for the volume. From now on, if the leadership ends, PostgreSQL
    is stopped within the storage nodes' lease of `lease` seconds, whatever this instance is doing.
    """
    server = attached.server
    leadership.ended.add_done_callback(lambda ended: server.shoot(choose_grace(lease)))

    async def connect() -> LogWriter:
        return await LogWriter.connect(
            attached.site.sql_address, leadership, start=elected.end, timeline=elected.epoch, latency=latency, held=True
        )

    writer = await unless_ended(leadership, take_first_place(attached.site.sql_address, connect))
    await unless_ended(leadership, promote(attached, elected.epoch, elected.end))
    writer.release()
    writer.ended.add_done_callback(lambda ended: leadership.end(str(ended.exception()), Cause.SERVER_DIED))
    leadership.attach(writer)
    leadership.tasks.spawn(Guard(attached.site.sql_address, leadership, writer, given_up, lease=lease).run())
    await unless_ended(leadership, prove_writable(attached, elected.epoch))
    return writer


async def unless_ended(leadership: Leadership, work: Coroutine[Any, Any, T]) -> T:
    """Run a step. Raise LeadershipEnded if the leadership ends first, and PromotionFailed if PostgreSQL refuses."""
    task = asyncio.create_task(work)
    either: set[asyncio.Future[Any]] = {task, leadership.ended}
    try:
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        if leadership.ended.done():
            leadership.ended.result()
        return await task
    except psycopg.Error as error:
        raise PromotionFailed(f"PostgreSQL refuses: {error}") from error
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
