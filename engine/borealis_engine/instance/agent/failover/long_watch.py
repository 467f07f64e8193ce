"""Lets an idle reader detect the writer's failure by a long poll, which a storage node answers when the leader is gone.

Invariant: the poll goes to the same storage node that streams log to the reader. If that node hangs and never answers
the poll, its log stream goes silent too, and the reader notices that.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Any, Final

from borealis_engine.contract.volume import Member
from borealis_engine.service.rest import next_event
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.log.committed_end import ask_pre_vote
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.messages import LONG_HOLD_S, LONG_WATCH, PreVoteReply, Reason
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

RETRY_S: Final = 60.0  # delay after a node has answered a long poll early, as older releases always do


class LongWatch:
    """Long-polls a storage node for the loss of the leader, on behalf of one replica."""

    def __init__(self, connections: Connections, on_reply: Callable[[PreVoteReply], None]) -> None:
        """Create a long poll for the writer's failure. `on_reply` gets the replies that show a live writer."""
        self._connections = connections
        self._on_reply = on_reply
        self._asking: asyncio.Task[None] | None = None  # may outlive `rest`: cancelling it would close its connection
        self._retry_at = 0.0

    async def rest(self, records: RecordStream) -> bool:
        """Sleep until the agent has work again, or the storage node reports that it has lost contact with the writer.

        Return False immediately if a long poll is not possible now.
        """
        is_free = self._asking is None or self._asking.done()
        if not (is_free and records.is_watched) or records.followed is None or time.monotonic() < self._retry_at:
            return False
        event = next_event()
        self._asking = start_task(self._ask_until(event, records.followed), "the writer failure detector")
        ends: set[asyncio.Future[Any]] = {self._asking, event}
        try:
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        finally:
            event.cancel()
        return True

    async def aclose(self) -> None:
        """Cancel the pending long poll."""
        await stop_tasks(*filter(None, [self._asking]))

    async def _ask_until(self, event: asyncio.Future[None], member: Member) -> None:
        while not event.done():
            asked_at = time.monotonic()
            reply = await ask_pre_vote(self._connections, member, LONG_WATCH)
            if reply is None or reply.reason is not Reason.LEASE or time.monotonic() - asked_at < LONG_HOLD_S / 2:
                self._retry_at = time.monotonic() + RETRY_S
                return
            self._on_reply(reply)
