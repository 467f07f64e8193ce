"""Stores the pages that do not fit on an instance's disk as private blobs on the storage nodes.

Each blob has two copies, in the instance's zone if possible. The nodes keep an instance's blobs for as long as it
renews its lease on them. Background tasks, which start with the first `put`, renew that lease and replace lost copies.
Invariant: a read returns exactly the bytes that were stored, or fails.

See docs/design/cache.md#private-blobs.
"""

import asyncio
import logging
import secrets
from typing import Final

from borealis_engine.contract.volume import Epoch, Member, MemberId
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.spilling.copy_index import CopyIndex
from borealis_engine.volume.client.spilling.copying import Copier
from borealis_engine.volume.client.spilling.protection import Protector
from borealis_engine.volume.client.spilling.reading import SpillReader, name_blob
from borealis_engine.volume.client.spilling.renewal import Renewal
from borealis_engine.volume.client.spilling.requests import converse_about_spill, renew_spill
from borealis_engine.volume.core.messages import EndSpill, ProtectSpill
from borealis_engine.volume.core.spill import LEASE_NAME
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.transport.errors import NetError
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)

END_S: Final = 1.0  # for a node to confirm the end of the lease; without that message the lease expires


class SpillClient:
    """Stores an instance's spilled pages on the storage nodes. It implements `SpillStore`.

    It must be used from a single event loop, and starts no background work until the first `put` or `load`.
    """

    def __init__(self, members: Members, *, zone: str, lease: str | None = None) -> None:
        """Create a client that spills pages to `members`, preferring storage nodes in `zone`, its own zone.

        `lease` is the ID under which the nodes keep the blobs, and is random by default. To take over the blobs of an
        earlier client, pass that client's lease and call `load` first.
        """
        if lease is not None and not LEASE_NAME.fullmatch(lease):
            raise ValueError(f"{lease!r} is not the name of a lease: use 1 to 64 letters, digits, '-' and '_'")
        self.lease = lease or secrets.token_hex(16)
        self._connections = Connections(members)
        self._index = CopyIndex(self.lease, self._renew_on)
        self._reader = SpillReader(self._index, self._connections, zone=zone)
        self._copier = Copier(self._index, self._connections, self._reader, zone=zone)
        self._protector = Protector(self._index, self._connections)
        self._renewals: dict[MemberId, tuple[Renewal, asyncio.Task[None]]] = {}
        self._copying: asyncio.Task[None] | None = None
        self._is_closed = False

    @property
    def limit(self) -> int:
        """The configured limit on spilled bytes. Beyond it, statements that enlarge files fail."""
        return self._connections.config.spill_limit

    @property
    def is_whole(self) -> bool:
        """Whether each blob has a copy that is not known to be deleted, on a node that is not long unreachable."""
        return not self._index.find_unreadable().difference(self._copier.uploading)

    async def protect(self, epoch: Epoch, image: str = "") -> None:
        """Have the storage nodes keep all blobs, and the page image `image`, for the writer of `epoch`.

        This waits only briefly for a silent node. Repeat the call: it is free once all nodes have confirmed.
        """
        await self._protector.announce(ProtectSpill(lease=self.lease, epoch=epoch, image=image))

    async def put(self, blob: bytes, *, for_replay: bool = False) -> str:
        """Store a blob of spilled pages, and return its name, which is its SHA-256.

        A nearly full volume accepts the blob only if log replay needs to spill it (`for_replay`).

        Raise SpillRefused if the storage nodes have no space for it or run an earlier release, and BlobUnavailable if
        they are unreachable.
        """
        if not blob:
            raise ValueError("a private blob cannot be empty")
        name = await name_blob(blob)
        is_new = name not in self._index.sizes
        self._index.sizes[name] = len(blob)
        try:
            await self._copier.store(name, blob, for_replay=for_replay)
        except BaseException:
            if is_new and name not in self._copier.uploading:
                self._index.release(name)
            raise
        return name

    async def read(self, piece: Piece) -> bytes:
        """Return the verified bytes of a piece. Raise BlobUnavailable, or BlobAbsent if the blob is lost."""
        return await self._reader.read(piece)

    def release(self, name: str) -> None:
        """Let the storage nodes delete a blob. This does not wait for them."""
        self._index.release(name)

    def dump(self) -> str:
        """Serialize which storage nodes hold each spilled blob, so that a later client can `load` the list.

        That client must use the same `lease`, the ID under which the nodes keep the blobs.
        """
        return self._index.dump()

    def load(self, text: str) -> None:
        """Take over the spilled blobs that an earlier client listed with `dump`. This requires a running event loop.

        Any other blobs that those storage nodes hold under the same lease ID are deleted. Raise ValueError if the text
        is malformed, or was written for another lease ID.
        """
        self._index.load(text)

    async def aclose(self, *, keep: bool = False) -> None:
        """Close the client, and delete its spilled blobs. With `keep`, they remain until their lease expires."""
        self._is_closed = True
        tasks = [task for _, task in self._renewals.values()]
        await stop_tasks(*tasks, *filter(None, [self._copying]))
        await self._reader.aclose()
        try:
            if not keep:
                nodes = [node for node in self._connections.config.storage_nodes if node.id in self._index.hosts]
                await asyncio.gather(*map(self._end_lease, nodes))
        finally:
            self._connections.close()

    def _renew_on(self, id: MemberId) -> None:
        """Ensure that a task keeps this client's blobs on node `id` from expiring.

        Wake that task if the node has yet to be told of a change, such as a blob that it may delete.
        """
        if self._is_closed:
            return
        if self._copying is None:
            self._copying = start_task(self._copier.keep_copies(), "the copying of spilled pages")
        if id not in self._renewals or self._renewals[id][1].done():
            renewal = Renewal(id, self._index, self._connections, self._copier.uploading)
            self._renewals[id] = renewal, start_task(renewal.run(), "the renewal of the lease of spilled pages")
        if self._index.hosts[id].untold:
            self._renewals[id][0].changed.set()

    async def _end_lease(self, member: Member) -> None:
        try:
            async with asyncio.timeout(END_S), converse_about_spill(self._connections, member) as conversation:
                await renew_spill(conversation, EndSpill(lease=self.lease))
        except (NetError, TimeoutError) as error:
            log.info(
                "could not delete spilled pages from a storage node, they will expire: %r",
                error,
                extra={"peer": member.name},
            )
