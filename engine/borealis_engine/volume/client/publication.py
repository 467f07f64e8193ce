"""Uploads a new page image to the storage nodes, and commits it.

Each blob goes to its assigned nodes. The manifest and any new shards go to every storage node. Once nothing is missing,
the members record that the image is complete. Every step is idempotent, and the publishing process has no state other
than the blobs' files. So it may crash at any moment, and two concurrent publishers do no harm.

Invariant: an image is marked complete only once all three zones have all its blobs, or two zones if the uploads to the
third make no progress.

See docs/design/images.md#retention.
"""

import asyncio
import hashlib
import logging
import os
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import IO, Final, Self

from borealis_engine.contract.volume import Member, MemberId, VolumeConfig
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.progress import note_activity
from borealis_engine.volume.client.blob_names import ReadPiece, scan_names
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.errors import BlobsLost, BlobUnavailable, ImageVoid, VolumeFull
from borealis_engine.volume.client.page_requests import has_blob, publish, put_blob
from borealis_engine.volume.core.messages import Reason
from borealis_engine.volume.core.placement import places
from borealis_engine.volume.core.quorum import elects, sixes
from borealis_engine.volume.proto.manifest import Piece, parse_manifest
from borealis_engine.volume.transport.errors import NetError, RequestRefused

log = logging.getLogger(__name__)

PIECE: Final = 1 << 20  # bytes of one message
WHOLE_ZONES: Final = 2  # that must have every blob
PATIENCE_S: Final = 10.0  # a node that has made no progress for this long is no longer waited for
STUCK_S: Final = 30.0  # without any progress, before lost blobs are looked for
REMIND_S: Final = 300.0  # a third of the time for which storage nodes keep blobs that no image names
BUFFERED: Final = 8 << 20  # bytes that may be sent to a node that has taken none
RETRY_FIRST_S: Final = 0.05
RETRY_LAST_S: Final = 1.0
REST_S: Final = 1.0  # for the nodes beyond the quorum to learn that the image is complete
NO_PLAIN_IMAGE: Final = "the volume is encrypted, and takes no plain image"


@dataclass(slots=True)
class Delivery:
    """The progress of uploading a page image to one storage node."""

    member: Member
    moved_at: float  # when the upload last advanced, by time.monotonic
    missing: int | None = None  # blobs that the node lacks; None until it has reported that
    told: bool = False  # the node knows durably that the image is complete
    problem: str = ""  # why the last attempt failed
    is_full: bool = False  # the last attempt that failed did so for lack of space
    task: asyncio.Task[None] | None = field(default=None, repr=False)
    _most: dict[str, int] = field(default_factory=dict, repr=False)  # see `advance`

    @classmethod
    def begin(cls, member: Member, *, is_away: bool) -> Self:
        """Return a new upload record. If the node `is_away` (unresponsive), it starts as stalled."""
        return cls(member, time.monotonic() - (PATIENCE_S if is_away else 0))

    @property
    def is_stalled(self) -> bool:
        """Return whether the upload has made no progress for so long that it is no longer waited for."""
        return time.monotonic() - self.moved_at >= PATIENCE_S

    def advance(self, what: str, amount: int) -> bool:
        """Record the progress of the upload to this node, and return True if it has advanced.

        `what` names a counter and `amount` is its value, such as a blob's name and the number of its bytes sent.

        Only a new maximum counts, so a node that repeatedly accepts part of a blob and then refuses it makes no
        progress.
        """
        if amount <= self._most.get(what, 0):
            return False
        self._most[what] = amount
        self.moved_at = time.monotonic()
        note_activity()
        return True


class Publication:
    """Uploads one page image to the storage nodes and commits it."""

    def __init__(
        self,
        connections: Connections,
        manifest: bytes,
        blobs: Mapping[str, Path],
        *,
        read: ReadPiece,
        away: set[MemberId],
        on_full: Callable[[], None] = lambda: None,
        on_stored: Callable[[str], None] = lambda blob: None,
        waits_for_space: bool = True,
    ) -> None:
        """Prepare the upload of the page image that `manifest` describes.

        `blobs` maps the new blobs that are not uploaded yet to their files. `read` reads existing blobs from the
        volume. `away` is the set of nodes that were unresponsive during the previous upload. They are not waited for,
        and the set is updated for the next upload.

        `on_full` is called whenever a node has no space for a blob, and `on_stored` whenever a node has stored a new
        blob. Unless `waits_for_space` is set, VolumeFull is raised once full nodes have blocked the upload for
        PATIENCE_S seconds.
        """
        self.name = hashlib.sha256(manifest).hexdigest()
        self._connections = connections
        self._manifest = manifest
        self._files = blobs
        self._away = away
        self._on_full = on_full
        self._on_stored = on_stored
        self._waits_for_space = waits_for_space
        parsed = parse_manifest(manifest)
        if connections.config.encrypted and parsed.encryption is None:
            raise ImageVoid(NO_PLAIN_IMAGE)
        self._parsed = parsed
        self._shards = {use.name for use in parsed.shards}
        self._read = read
        self._sizes: dict[str, int] = {}  # of the files that were opened
        self._deliveries: dict[MemberId, Delivery] = {}
        self._news = asyncio.Event()  # a delivery has changed
        self._complete = asyncio.Event()  # nodes may be told that the image is complete
        self._void = ""  # why no node will ever accept the image
        self._began = self._looked_at = time.monotonic()  # see `_look_for_lost_blobs`

    async def run(self) -> str:
        """Publish the page image and return its name. Raise ImageVoid or BlobsLost if it can never be accepted."""
        try:
            await self._distribute()
            self._complete.set()
            while not self._counts():
                await self._wait()
            with suppress(TimeoutError):
                async with asyncio.timeout(REST_S):
                    while any(each.missing == 0 and not each.told for each in self._deliveries.values()):
                        await self._wait()
        finally:
            await end_deliveries(self._deliveries.values())
        self._report()
        return self.name

    async def upload(self) -> None:
        """Upload the blobs to their nodes without marking the image complete. Raise the same errors as `run`."""
        try:
            await self._distribute()
        finally:
            await end_deliveries(self._deliveries.values())
        self._away.update(each.member.id for each in self._late())

    async def _distribute(self) -> None:
        while not self._everywhere():
            late = self._late()
            is_refused = any(each.is_full for each in late) and all(each.is_stalled for each in late)
            if is_refused and not self._waits_for_space:
                raise VolumeFull(f"the storage nodes have no space for image {self.name[:12]}")
            await self._wait()
            await self._look_for_lost_blobs()

    def _everywhere(self) -> bool:
        """Return whether enough zones have all blobs, and every node that still lacks some is stalled."""
        late = {id: each for id, each in self._deliveries.items() if each.missing != 0}
        config = self._connections.config
        whole = count_whole_zones(config, self._deliveries.keys() - late.keys())
        return whole >= count_needed_zones(config) and all(each.is_stalled for each in late.values())

    def _counts(self) -> bool:
        """Return whether a write quorum of members knows that the image is complete."""
        told = [id for id, each in self._deliveries.items() if each.told]
        return elects(sixes(self._connections.config), told)

    async def _wait(self) -> None:
        """Ensure that an upload runs for each node of the configuration, and wait until one of them changes state."""
        self._match_config()
        self._news.clear()
        with suppress(TimeoutError):
            async with asyncio.timeout(RETRY_LAST_S):
                await self._news.wait()
        if self._void:
            raise ImageVoid(f"image {self.name[:12]} cannot be published: {self._void}")
        for delivery in self._deliveries.values():
            if delivery.task is not None and delivery.task.done():
                delivery.task.result()  # an error that no other attempt would fix, such as a missing file

    def _match_config(self) -> None:
        config = self._connections.config
        # The member that another one replaces gets no blobs, but still counts
        keepers = {node.id: node for node in (*config.members, *config.page_keepers)}
        for id in self._deliveries.keys() - keepers.keys():
            if (task := self._deliveries.pop(id).task) is not None:
                task.cancel()
        for member in keepers.values():
            if member.id not in self._deliveries:
                self._deliveries[member.id] = delivery = Delivery.begin(member, is_away=member.id in self._away)
                delivery.task = asyncio.create_task(self._deliver(delivery), name=f"image to {member.name}")
            self._deliveries[member.id].member = member  # its address may have changed

    async def _look_for_lost_blobs(self) -> None:
        """If the upload has been stuck for long, raise BlobsLost if a needed blob is neither local nor on any node."""
        now = time.monotonic()
        if now - max(self._looked_at, *(each.moved_at for each in self._deliveries.values())) < STUCK_S:
            return
        self._looked_at = now
        problems = {each.member.name: each.problem or f"lacks {each.missing} blobs" for each in self._late()}
        log.warning("upload of page image %s is waiting for storage nodes: %s", self.name[:12], problems)
        await self._require_kept(self._shards)
        borrows = self._connections.config.borrows
        try:
            async for entries in scan_names(self._parsed, self._read_shard):
                await self._require_kept(blob for blob, each in entries.items() if not (borrows and each.is_borrowed))
        except BlobUnavailable as error:
            log.warning("could not list the blobs of page image %s to check for lost ones: %s", self.name[:12], error)

    async def _require_kept(self, blobs: Iterable[str]) -> None:
        for blob in blobs:
            if self._everywhere():  # the search may take hours
                return
            if blob not in self._files and await self._is_lost(blob):
                raise BlobsLost(f"image {self.name[:12]} cannot be published: no storage node has blob {blob}", blob)

    async def _read_shard(self, piece: Piece) -> bytes:
        if piece.blob in self._files:
            return await asyncio.to_thread(self._files[piece.blob].read_bytes)
        return await self._read(piece)

    async def _is_lost(self, blob: str) -> bool:
        """Return whether every storage node reports that it lacks the blob. An unreachable node may still hold it."""
        for member in self._connections.config.storage_nodes:
            try:
                async with self._connections.conversation(member) as conversation:
                    if await has_blob(conversation, blob):
                        return False
            except NetError:
                return False
        return True

    def _late(self) -> list[Delivery]:
        return [each for each in self._deliveries.values() if each.missing != 0]

    def _report(self) -> None:
        away = [each.member for each in self._late()]
        self._away.clear()
        self._away.update(member.id for member in away)
        size = sum(self._sizes.values())
        without = f", without {', '.join(member.name for member in away)}" if away else ""
        took = time.monotonic() - self._began
        level = logging.INFO if away else logging.DEBUG  # the image's maker logs the normal case
        log.log(level, "published page image %s: %d new bytes in %.1f s%s", self.name[:12], size, took, without)

    # --- one node --------------------------------------------------------------------------------------------------

    async def _deliver(self, delivery: Delivery) -> None:
        """Upload what a node lacks, with retries, until the node has recorded that the page image is complete."""
        backoff = Backoff(RETRY_FIRST_S, RETRY_LAST_S, factor=2)
        count = self._parsed.blob_count
        while not delivery.told:
            complete = self._complete.is_set()
            try:
                if delivery.missing != 0:
                    await self._bring(delivery)
                async with self._connections.conversation(delivery.member) as conversation:
                    delivery.missing = await publish(conversation, self.name, complete=complete)
                delivery.told = complete
                delivery.problem = ""
            except NetError as error:
                self._record_problem(delivery, error)
            if delivery.missing is not None and delivery.advance("image", count + 1 - delivery.missing):
                backoff.reset()
            self._news.set()
            if delivery.missing == 0:
                await self._complete.wait()
            else:
                await backoff.wait()

    def _record_problem(self, delivery: Delivery, error: NetError) -> None:
        delivery.missing = None
        delivery.problem = str(error)
        if isinstance(error, RequestRefused) and error.refused.reason is Reason.STALE:
            self._void = f"{delivery.member.name}: {error}"
        delivery.is_full = isinstance(error, RequestRefused) and error.refused.reason is Reason.FULL
        if delivery.is_full:
            self._on_full()

    async def _bring(self, delivery: Delivery) -> None:
        """Upload to one storage node the new blobs that are assigned to it, and then the manifest.

        If the manifest refers to older lists of blob names (shards) that the node lacks, it fetches those from peers.
        """
        config = self._connections.config
        brought = list[str]()
        spoken_at = time.monotonic()
        for blob, path in self._files.items():
            if blob in self._shards or any(member.id == delivery.member.id for member in places(blob, config)):
                with path.open("rb") as file:
                    self._sizes[blob] = os.fstat(file.fileno()).st_size
                    await self._put(delivery, blob, self._sizes[blob], partial(read_file, file))
                brought.append(blob)
                self._on_stored(blob)
            if time.monotonic() - spoken_at >= REMIND_S:
                await remind(self._connections, delivery.member, brought)
                spoken_at = time.monotonic()
        await self._put(delivery, self.name, len(self._manifest), self._read_manifest)

    async def _put(self, delivery: Delivery, blob: str, size: int, read: Callable[[int], Awaitable[bytes]]) -> None:
        await deliver_blob(self._connections, delivery, blob, size, read)

    async def _read_manifest(self, offset: int) -> bytes:
        return self._manifest[offset : offset + PIECE]


def count_whole_zones(config: VolumeConfig, whole: Collection[MemberId]) -> int:
    """Return how many zones have every blob of an image, if the nodes in `whole` have all their assigned blobs."""
    copies = config.zone_copies
    nodes = Counter(member.zone for member in config.page_keepers)
    lacking = Counter(member.zone for member in config.page_keepers if member.id not in whole)
    return sum(lacking[zone] < min(copies, count) for zone, count in nodes.items())


def count_needed_zones(config: VolumeConfig) -> int:
    """Return how many zones must have each blob of an image."""
    return min(WHOLE_ZONES, len({member.zone for member in config.members}))


async def deliver_blob(
    connections: Connections, delivery: Delivery, blob: str, size: int, read: Callable[[int], Awaitable[bytes]]
) -> None:
    """Upload a blob unless the node has it, and record the progress in `delivery`. Raise NetError if that fails."""

    async def read_on(offset: int) -> bytes:
        delivery.advance(blob, offset - BUFFERED)
        return await read(offset)

    async with connections.conversation(delivery.member) as conversation:
        if not await has_blob(conversation, blob):
            await put_blob(conversation, blob, size, read_on)
            delivery.advance(blob, size)


async def remind(connections: Connections, member: Member, blobs: Iterable[str]) -> None:
    """Touch blobs that no page image references yet, so that the node does not garbage-collect them."""
    async with connections.conversation(member) as conversation:
        for blob in blobs:
            await has_blob(conversation, blob)


async def end_deliveries(deliveries: Iterable[Delivery]) -> None:
    """Cancel the upload tasks, and wait for them to finish."""
    tasks = [each.task for each in deliveries if each.task is not None]
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def read_file(file: IO[bytes], offset: int) -> bytes:
    """Read up to PIECE bytes of a blob's local file at `offset`, for an upload with `put_blob`."""
    return await asyncio.to_thread(os.pread, file.fileno(), PIECE, offset)
