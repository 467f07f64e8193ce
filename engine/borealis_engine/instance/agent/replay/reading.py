"""An instance's work as a reader: the background tasks of its replica, and its readiness for clients."""

import asyncio
import logging
import time
from contextlib import aclosing
from functools import partial
from typing import Final

from borealis_engine.contract.status import Role
from borealis_engine.instance.agent.attachment import OBSERVE_S, Attachment, rest_between_looks
from borealis_engine.instance.agent.disk.rebasing import Rebasing, request_images
from borealis_engine.instance.agent.monitoring.history.sampler import sample_sessions
from borealis_engine.instance.agent.monitoring.statistics.tasks import list_replica_collection
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.cache.fetching.page_filling import warm_up
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.service.rest import is_resting
from borealis_engine.volume.client.members import Members

log = logging.getLogger(__name__)
CATCH_UP_S: Final = 0.03  # polling interval for a new replica, which is ready once it has caught up
UNDECIDED: Final = "waits for the election of a writer, which decides whether the end of the log has commits"


def start_replica_tasks(
    attachment: Attachment,
    replica: Replica,
    engine: SqlEngine,
    members: Members,
    active: asyncio.Event | None,
    *,
    fill_delay_s: float,
) -> None:
    """Start a replica's background tasks: session sampling, statistics, disk cache upkeep and prefetching.

    They run until the replica is detached. If the event `active` is given, prefetching waits until it is set. Hot pages
    are prefetched first, and the remaining pages `fill_delay_s` seconds later.
    """
    server = replica.server
    faults = replica.faults
    counters = attachment.counters
    attachment.accompany(counters.follow_sessions(server), *server.background_tasks(members))
    attachment.accompany(sample_sessions(engine, server, counters.load))
    attachment.accompany(*list_replica_collection(attachment, replica, members))
    if faults is None:
        return
    cache = replica.cache
    if cache is not None and (guard := server.rebase_guard) is not None:
        attachment.accompany(Rebasing(replica, cache, guard, attachment.choice).run(), request_images(cache, guard))

    async def halt() -> None:
        await replica.only_copy.await_discard("pages of its page image are lost")
        await server.stop()

    async def warm() -> None:
        if active is not None:
            await active.wait()
        warming = partial(warm_up, history=lambda: replica.records.history, halt=halt, fill_delay_s=fill_delay_s)
        await warming(faults, attachment.choice, members, attachment.serving, on_warm=attachment.note_warm)

    attachment.accompany(warm())


async def serve_as_reader(attachment: Attachment, replica: Replica, wanted: asyncio.Event) -> None:
    """Serve until a promotion is `wanted`, and be ready for as long as the server replays.

    A reader that is not ready keeps its role, so it can be asked to become the writer. Raise ServerDied or
    AttachFailed if the server exits or stops following the log.
    """
    state = attachment.state
    following = attachment.following
    async with aclosing(attachment.observe_replay(replica)) as reports:
        while not wanted.is_set():
            stalled = following.stall.reason
            await anext(reports)
            if reason := following.stall.reason:
                if reason != state.message:
                    log.warning("%s", reason)
                    state.become(state.role, reason)
            elif not state.fit and (attachment.serving.is_set() or following.may_serve(time.monotonic())):
                was_not_promoted = state.role is Role.READER and not stalled and state.message != UNDECIDED
                state.become(Role.READER, state.message if was_not_promoted else "", ready=True)
            elif following.caught_up and state.role is not Role.READER:
                state.become(Role.READER, UNDECIDED)
            if is_resting():
                await rest_between_looks(attachment, wanted)
            else:
                await attachment.pause(
                    wanted,
                    seconds=OBSERVE_S if following.caught_up else CATCH_UP_S,
                    again=lambda: following.is_at_rest(replica.records, time.monotonic()),
                )
            replica.require_following()
