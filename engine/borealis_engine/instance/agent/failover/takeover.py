"""The steps from reader to writer: campaign, replay to the end of the log, promote, stream the log, commit once.

Invariant: each step is abandoned as soon as the candidacy or the leadership is over. `Leadership.ended` covers all
reasons: a higher epoch, a lost lease, the death of the server, a resignation.
"""

import asyncio
from collections.abc import Coroutine
from typing import Any, Final

from borealis_engine.contract.volume import format_lsn
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.cache.page_cache import LOST
from borealis_engine.instance.sql_engine.log_sink import LogSink
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.instance.sql_engine.writer import Writer
from borealis_engine.service.host.errors import PromotionFailed
from borealis_engine.service.host.process import choose_grace
from borealis_engine.volume.client.errors import Cause, LeadershipEnded
from borealis_engine.volume.client.log.latency import Latency
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.core.effects import Elected
from borealis_engine.volume.core.messages import History

CAMPAIGN_S: Final = 8.0  # election timeout, in addition to twice the lease; after that the operator asks again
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


async def prepare(replica: Replica, leadership: Leadership, elected: Elected) -> None:
    """Replay to the end of the log, after which the server can be promoted. `Promotion.stay_replica` undoes this."""
    replica.server.process.died.add_done_callback(lambda _: leadership.end(replica.describe_end(), Cause.SERVER_DIED))
    replica.records.learn_durable(elected.history, elected.end)
    await unless_ended(leadership, replica.server.promotion.replay_to(elected.end))
    if replica.cache is not None:
        store = replica.cache.spilled.store
        await store.protect(elected.epoch)  # the page image is still pinned, so its protection can follow later
        if not store.is_whole:  # its files could never resynchronize the replicas
            replica.records.gone = LOST
            raise PromotionFailed(LOST)


async def take_over(
    server: Server, leadership: Leadership, elected: Elected, *, lease: float, latency: Latency, preloaded: bool
) -> Writer:
    """Promote the server and commit once. This cannot be undone: after any error the instance has to start again.

    `lease` is the length of the leader's lease in seconds, and `latency` records commit latencies. `preloaded` says
    whether the server has loaded Borealis's C library that enforces durability (see `Writer.stream_log`).
    """
    halt_at_end(server, leadership, lease=lease)
    promotion = server.promotion
    writer = await unless_ended(leadership, promotion.connect_writer(leadership, elected.epoch, elected.end, latency))
    await unless_ended(leadership, promotion.end_recovery(elected.epoch, elected.end))
    writer.stream_log(lease=lease, preloaded=preloaded)
    await unless_ended(leadership, writer.prove_writable())
    return writer


def halt_at_end(server: Server, leadership: Leadership, *, lease: float) -> None:
    """Arrange for the server to be stopped as soon as the leadership ends, whatever the agent is doing then.

    It must be down within `lease` seconds, after which the storage nodes may elect another writer.
    """
    process = server.process
    leadership.ended.add_done_callback(lambda _: process.halt(choose_grace(lease)))


async def unless_ended[T](leadership: Leadership, work: Coroutine[Any, Any, T]) -> T:
    """Run a step, and raise LeadershipEnded if the leadership ends first."""
    task = asyncio.create_task(work)
    either: set[asyncio.Future[Any]] = {task, leadership.ended}
    try:
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        if leadership.ended.done():
            leadership.ended.result()
        return await task
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


def record_takeover(logs: LogSink | None, history: History, *, copied: bool) -> None:
    """Write an audit log event that says why this instance became the writer, judging by the epoch `history`.

    `copied` means that the volume was created as a clone or by a restore. The new writer records the event, and not the
    operator, because it knows what has happened even while the operator is down.
    """
    if logs is None:
        return
    before, own = history[-2:]
    writer = f"this instance is the writer of epoch {own.epoch}, from {format_lsn(own.start)} on"
    if before.backtrack is not None:
        left = format_lsn(before.start)
        logs.note_action("backtrack", f"Backtrack {before.backtrack.name} has left the log at {left}; {writer}")
    elif before != history[0]:
        logs.note_action("failover", f"the writer of epoch {before.epoch} has ended; {writer}")
    elif copied:
        logs.note_action("restore", f"the cluster begins with the content of spec.source; {writer}")
    else:
        logs.note_action("create", f"the cluster begins with an empty database; {writer}")
