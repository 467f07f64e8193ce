"""A storage node's requests to its peers: list their page images, fetch missing blobs, and check for a blob.

Requests run on the event loop, and disk writes in separate threads. Invariants: a blob counts as fetched only when it
is whole, verified and durable. Blobs are fetched concurrently from several nodes, but at a limited rate, so that they
do not delay commits (`CatchupThrottle`).
"""

import asyncio
import logging
import math
import time
from collections.abc import Callable, Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final, Protocol

from borealis_engine.contract.volume import Member, MemberId, VolumeConfig
from borealis_engine.storage.disk.blobs import BlobUpload
from borealis_engine.storage.disk.errors import BlobUnknown, DiskFull, Exhausted, StoreError
from borealis_engine.storage.server.catchup_throttle import RATE, CatchupThrottle
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.storage.server.pages.inventory import PageInventory
from borealis_engine.storage.server.space import FOR_LOG, Space
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.images import gather_lists, order_sources
from borealis_engine.volume.client.page_requests import get_blob, has_blob
from borealis_engine.volume.core.config_gossip import ConfigGossip, config_of
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.core.messages import BlobData, Envelope, GetBlob, ImageList, ListImages, Refused
from borealis_engine.volume.core.placement import places
from borealis_engine.volume.transport.channel import Endpoint
from borealis_engine.volume.transport.errors import NetError
from borealis_engine.volume.transport.tasks import Tasks, watch_job

log = logging.getLogger(__name__)

FETCHES: Final = 3  # blobs that are fetched concurrently
AGAIN_S: Final = 10.0  # before a blob that no node gave is asked for again
REPAIR_S: Final = 6 * 3600.0  # seconds within which the rate limit lets a new node fetch all its blobs
URGENCY: Final = 4  # factor of that rate for each further member that is unreachable


class PagePeers(Protocol):
    """The part of a storage node's I/O layer (`Shell`) that is used to fetch blobs from other storage nodes."""

    node: Node
    endpoint: Endpoint  # this node on connections to its peers
    space: Space
    metrics: StorageMetrics
    tasks: Tasks

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Durably adopt `config` if it is newer, and return the current configuration."""

    def fail(self, error: Exception) -> None:
        """Take the node out of service permanently."""


class PeerVolume:
    """Provides the configuration and credentials with which a storage node connects to its peers.

    It implements `client.connections.Volume`.
    """

    def __init__(self, shell: PagePeers) -> None:
        self._shell = shell
        self._gossip = ConfigGossip()

    @property
    def config(self) -> VolumeConfig:
        """Return the current configuration."""
        return self._shell.node.config

    @property
    def endpoint(self) -> Endpoint:
        """Return the TLS credentials and identity with which this node connects to its peers."""
        return self._shell.endpoint

    def learn_config(self, envelope: Envelope) -> None:
        """Adopt the volume configuration that a peer sent with its refusal of a request, if it is newer and valid."""
        offered = config_of(envelope.message) if isinstance(envelope.message, Refused) else None
        if offered is not None and self._gossip.accepts(offered, self.config, envelope.sender):
            self._shell.configure(offered)


def choose_repair_rate(config: VolumeConfig, size: int, *, reachable: Collection[MemberId]) -> float:
    """Return the rate limit, in bytes per second, for fetching one missing blob from another storage node.

    The limit rises with `size`, the size of the volume's page images in bytes. It also rises with each unreachable
    member, because the repair is then more urgent. A member that is being replaced does not count as unreachable.
    """
    node_size = size * config.page_copies / len(config.page_keepers)
    unreachable = sum(member.id not in reachable for member in config.next_members)
    return max(RATE, node_size / REPAIR_S / FETCHES) * math.pow(URGENCY, unreachable)


class PageFetch:
    """Fetches page image lists and blobs from other storage nodes. It must be used on the event loop."""

    def __init__(self, shell: PagePeers, inventory: PageInventory) -> None:
        self._shell = shell
        self._inventory = inventory
        self._blobs = inventory.blobs
        self._volume = PeerVolume(shell)
        self._connections = Connections(self._volume)
        self._disk_thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="pages")  # in order
        self._tasks = Tasks(self._record_problem)
        self._throttle = CatchupThrottle()
        self._wanted: list[str] = []  # what `want` named last, without what was begun since
        self._under_way: set[str] = set()
        self._workers = 0  # tasks that fetch what is wanted
        self._later: dict[str, float] = {}  # when a blob that no node gave may be asked for again
        self.rate = RATE  # bytes per second for each blob that is copied to or from this node beside commits
        self.problem = ""  # why blobs that belong here do not come; empty if they do

    async def list_images(self) -> dict[MemberId, ImageList]:
        """Fetch the other members' lists of page images.

        Also update the rate limit for fetching missing blobs, which rises with the number of unreachable members.
        """
        config = self._volume.config
        lists = await gather_lists(self._connections, self._others(config.everyone), ListImages())
        size = max((image.size for image in self._blobs.images.values()), default=0)
        self.rate = choose_repair_rate(config, size, reachable={*lists, self._shell.node.member})
        return lists

    async def is_kept_elsewhere(self, blob: str) -> bool:
        """Return whether all nodes in this zone that the blob is assigned to confirm that they hold it."""
        config = self._volume.config
        keepers = [node for node in places(blob, config) if node.zone == self._zone]
        try:
            for node in keepers:
                async with self._connections.conversation(node) as conversation:
                    if node.id == self._shell.node.member or not await has_blob(conversation, blob):
                        return False
        except NetError as error:
            log.info("keeping blob %s, could not confirm that its new storage node has it: %s", blob[:12], error)
            return False
        return bool(keepers)

    async def obtain(self, blob: str, *, urgent: bool = False) -> bool:
        """Fetch a blob from the first node that serves it, replacing any local copy. Return False if none does.

        Raise StoreError if it cannot be stored, and DiskFull if the remaining space is reserved for log. An `urgent`
        blob may use that space.
        """
        sources = order_sources(blob, self._volume.config, zone=self._zone)
        for node in sorted(self._others(sources), key=self._connections.failed_lately):
            try:
                await self._copy(node, blob, urgent=urgent)
                return True
            except (NetError, BlobUnknown) as error:
                log.debug("could not fetch a blob from another storage node: %s", error, extra={"peer": node.name})
        return False

    async def aclose(self) -> None:
        """Cancel the transfers in progress, and close the connections."""
        await self._tasks.aclose()
        self._connections.close()
        await asyncio.to_thread(self._disk_thread.shutdown)

    # --- the blobs that are missing ----------------------------------------------------------------------------------

    async def want(self, blobs: Collection[str]) -> None:
        """Fetch `blobs` in the background. They replace the previous queue of blobs to fetch."""
        now = time.monotonic()
        self._later = {blob: due for blob, due in self._later.items() if due > now and blob in blobs}
        self._wanted = [blob for blob in blobs if blob not in self._later and blob not in self._under_way]
        self._wanted.sort(key=self._is_urgent)
        self.problem = self.problem if blobs else ""
        for _ in range(min(len(self._wanted), FETCHES - self._workers)):
            self._workers += 1
            self._tasks.spawn(self._work())

    def _is_urgent(self, blob: str) -> bool:
        """Return whether `blob` is a page image's list of blob names (a shard) that the node has not read yet.

        Such a blob is fetched first, even onto a full disk. Until it is read, the node cannot tell which blobs are
        still referenced, and so cannot delete any.
        """
        return blob in self._blobs.references.unread

    async def _work(self) -> None:
        try:
            while self._wanted:
                await self._fetch(self._wanted.pop())
        finally:
            self._workers -= 1

    async def _fetch(self, blob: str) -> None:
        self._under_way.add(blob)
        try:
            if await self.obtain(blob, urgent=self._is_urgent(blob)):
                self.problem = ""
            else:
                self._later[blob] = time.monotonic() + AGAIN_S
                self.problem = f"no other storage node gives blob {blob[:12]}, which belongs here"
        except (DiskFull, Exhausted) as error:
            self._wanted.clear()  # until the next pass
            self.problem = f"blobs that belong here are not fetched: {error}"
        except StoreError as error:
            self._wanted.clear()
            self._shell.fail(error)
        finally:
            self._under_way.discard(blob)

    async def _copy(self, node: Member, blob: str, *, urgent: bool) -> None:
        """Fetch a blob from one node and make it durable. An `urgent` blob may use disk space reserved for log."""
        upload: BlobUpload | None = None

        async def take(piece: BlobData) -> None:
            nonlocal upload
            needed = 0 if upload else piece.size
            if not self._shell.space.takes_pages(needed, urgent=urgent):
                raise DiskFull(FOR_LOG)
            if upload is None:
                upload = await self._in_thread(self._blobs.begin, blob, piece.size)
            await self._in_thread(upload.add, piece.offset, piece.data)
            self._shell.metrics.fetched(len(piece.data))
            flush = self._shell.node.durable.flush
            await asyncio.sleep(self._throttle.pause(len(piece.data), flush=flush, rate=self.rate))

        try:
            async with self._connections.conversation(node) as conversation:
                await get_blob(conversation, GetBlob(blob=blob), take)
            if upload is not None:
                await self._in_thread(upload.finish)
        finally:
            if upload is not None:
                # Queued after what that thread may still be writing
                watch_job(self._disk_thread.submit(upload.abandon), "the removal of an unfinished blob")

    @property
    def _zone(self) -> str:
        """Return the zone of this node, or an empty string if the configuration does not name it."""
        nodes = self._volume.config.storage_nodes
        return next((node.zone for node in nodes if node.id == self._shell.node.member), "")

    def _others(self, nodes: Iterable[Member]) -> list[Member]:
        return [node for node in nodes if node.id != self._shell.node.member]

    async def _in_thread[**P, R](self, work: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        return await asyncio.get_running_loop().run_in_executor(self._disk_thread, partial(work, *args, **kwargs))

    def _record_problem(self, what: str) -> None:
        self.problem = f"fetching blobs failed: {what}"
