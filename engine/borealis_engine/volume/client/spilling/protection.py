"""Tells the storage nodes that a lease belongs to a writer, so that they keep its spilled pages and its page image.

Each upload and each renewal repeats the protection. This module reaches the other members, which have only the image,
and lets a new writer wait for the confirmations.
"""

import asyncio
import logging
from typing import Final

from borealis_engine.contract.volume import Member, MemberId
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.spilling.copy_index import CopyIndex
from borealis_engine.volume.client.spilling.requests import converse_about_spill, list_spill, protect_spill
from borealis_engine.volume.core.messages import ProtectSpill
from borealis_engine.volume.transport.errors import NetError

log = logging.getLogger(__name__)
ANSWER_S: Final = 1.0  # for which a silent node may delay a promotion


class Protector:
    """Sends one data directory's protection to each storage node that has not confirmed it yet."""

    def __init__(self, index: CopyIndex, connections: Connections) -> None:
        self._index = index
        self._connections = connections
        self._confirmed: dict[MemberId, ProtectSpill] = {}

    async def announce(self, protection: ProtectSpill) -> None:
        """Try each node once. A later call tries those again that were unreachable, or ran an earlier release."""
        self._index.protection = protection
        config = self._connections.config
        concerned = self._index.hosts.keys() | self._confirmed.keys()
        if protection.image:  # page nodes keep the images that members list
            concerned |= {member.id for member in config.everyone}
        due = {id for id in concerned if self._confirmed.get(id) != protection}
        await asyncio.gather(*(self._tell(node, protection) for node in config.storage_nodes if node.id in due))

    async def _tell(self, node: Member, protection: ProtectSpill) -> None:
        """Protect the lease on one node, and record the copies that the node had deleted before."""
        host = self._index.hosts.get(node.id)
        expected = set(host.copies) if host and node.id not in self._confirmed else set()
        try:
            async with asyncio.timeout(ANSWER_S), converse_about_spill(self._connections, node) as conversation:
                if not await protect_spill(conversation, protection):
                    return
                listed = await list_spill(conversation, protection.lease) if expected else set()
        except (NetError, TimeoutError) as error:
            log.debug("could not protect the writer's pages, will retry: %r", error, extra={"peer": node.name})
            return
        self._confirmed[node.id] = protection
        for blob in expected - listed:
            self._index.lose_copy(blob, node.id)
