"""Keeps an instance's spilled blobs on one storage node from expiring, and detects copies that the node has lost.

Each node has its own renewal task, so a node that is down does not delay the others. Invariant: a copy counts as lost
only if its node reports the loss, or has left the volume. The copies on an unreachable node stay on record, but each of
those blobs gets an additional copy elsewhere.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Container, Iterable
from contextlib import suppress
from typing import Final

from borealis_engine.contract.volume import Member, MemberId
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.spilling.copy_index import CopyIndex
from borealis_engine.volume.client.spilling.requests import (
    NodeOutdated,
    converse_about_spill,
    list_spill,
    protect_spill,
    renew_spill,
)
from borealis_engine.volume.transport.dial import Conversation
from borealis_engine.volume.transport.errors import NetError

log = logging.getLogger(__name__)

RENEW_S: Final = 5.0
GATHER_S: Final = 0.1  # for which changes are gathered before a renewal carries them
RETRY_S: Final = 1.0
AWAY_S: Final = 120.0  # a node that is unreachable for so long is not just restarting
LIST_S: Final = 600.0  # between two listings, which find the blobs of uploads that were abandoned
STEP: Final = 500  # blobs that are handled in one turn of the event loop


class Renewal:
    """Periodically renews the lease on an instance's spilled blobs on one storage node."""

    def __init__(self, id: MemberId, index: CopyIndex, connections: Connections, uploading: Container[str]) -> None:
        """Prepare to keep this instance's spilled blobs on storage node `id` from expiring.

        `index` is the instance's record of which nodes hold each blob. `uploading` contains the blobs whose upload is
        in progress, which the node may have before `index` lists them.
        """
        self.changed = asyncio.Event()  # set when there are changes to send to the node
        self._id = id
        self._index = index
        self._host = index.hosts[id]
        self._connections = connections
        self._uploading = uploading
        self._stamp: int | None = None  # the node's at the last listing; None if the next renewal has to list
        self._listed_at = time.monotonic()
        self._failing_since: float | None = None

    async def run(self) -> None:
        """Periodically extend the expiry of this instance's spilled blobs on the storage node.

        Return once the node holds none of them, and has been told of all blobs that it may delete.
        """
        while self._host.copies or self._host.untold:
            await asyncio.sleep(GATHER_S)
            self.changed.clear()
            member = next((node for node in self._connections.config.storage_nodes if node.id == self._id), None)
            if member is None:
                await self._lose_all()
                continue
            await self._attempt(member)
            await self._judge(member)
            if self._failing_since is not None:
                await asyncio.sleep(RETRY_S)
            elif not self._host.untold:
                with suppress(TimeoutError):
                    async with asyncio.timeout(RENEW_S):
                        await self.changed.wait()

    async def _attempt(self, member: Member) -> None:
        try:
            async with converse_about_spill(self._connections, member) as conversation:
                stamp = await renew_spill(conversation, self._index.take_renewal(self._id, self._uploading))
                if stamp != self._stamp or time.monotonic() - self._listed_at > LIST_S:
                    await self._compare(conversation)
                    self._stamp = stamp
                await protect_spill(conversation, self._index.protection)
            self._failing_since = None
        except NodeOutdated:
            await self._lose_all()
        except NetError as error:
            self._stamp = None
            if self._failing_since is None:
                self._failing_since = time.monotonic()
                log.info(
                    "could not renew the lease on spilled pages, will retry: %s", error, extra={"peer": member.name}
                )

    async def _compare(self, conversation: Conversation) -> None:
        """Compare the spilled blobs on the storage node with those that this instance expects there.

        Mark the copies that the node lacks as lost, and let it delete the blobs that the instance does not know.
        """
        expected = set(self._host.copies)
        listed = await list_spill(conversation, self._index.lease)
        self._listed_at = time.monotonic()
        self._index.repeat_roles(self._id)
        await _for_each(expected - listed, lambda blob: self._index.lose_copy(blob, self._id))
        await _for_each(listed - expected, self._release_if_unknown)

    def _release_if_unknown(self, blob: str) -> None:
        if blob not in self._host.copies and blob not in self._uploading:
            self._index.release_copy(blob, self._id)

    async def _judge(self, member: Member) -> None:
        """Update whether the copies on this node can be relied on, and recheck their blobs' replication on a change.

        They cannot be relied on if the node has long been unreachable, or is being drained or replaced.
        """
        is_away = self._failing_since is not None and time.monotonic() - self._failing_since > AWAY_S
        self._host.is_away = is_away
        is_dependable = not is_away and any(node.id == member.id for node in self._connections.config.page_keepers)
        if is_dependable != self._host.is_dependable:
            self._host.is_dependable = is_dependable
            await _for_each(self._host.copies, self._index.review)

    async def _lose_all(self) -> None:
        self._host.is_dependable = False
        await _for_each(self._host.copies, lambda blob: self._index.lose_copy(blob, self._id))
        self._host.untold.clear()
        self._host.is_dependable = True  # a node of an earlier release may be upgraded, and take copies again


async def _for_each(blobs: Iterable[str], handle: Callable[[str], None]) -> None:
    for count, blob in enumerate(list(blobs), start=1):
        handle(blob)
        if count % STEP == 0:
            await asyncio.sleep(0)
