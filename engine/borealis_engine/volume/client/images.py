"""Lists, reads and publishes the volume's page images, for instances and storage nodes.

Any node may fail, hang or send corrupt data. Invariant: returned data has the requested checksum, and one bad node
never stops a reader while another one has the blob. What a clone lacks is read from its origins, and what a restored
cluster lacks from the backup.
"""

import asyncio
import hashlib
import io
import logging
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO, Final

from crc32c import crc32c

from borealis_engine.contract.volume import Member, MemberId, VolumeConfig
from borealis_engine.service.backoff import Backoff
from borealis_engine.volume.client.batching import Batches
from borealis_engine.volume.client.blob_stream import BlobStream
from borealis_engine.volume.client.connections import KEPT, Connections
from borealis_engine.volume.client.errors import BlobAbsent, BlobUnavailable
from borealis_engine.volume.client.hedging import Hearing, ask_in_turn
from borealis_engine.volume.client.image_feedback import release_blobs
from borealis_engine.volume.client.members import BlobStore, Members
from borealis_engine.volume.client.page_requests import get_blob, get_ranges, list_images, verify_blob
from borealis_engine.volume.client.publication import Publication
from borealis_engine.volume.core.messages import BlobData, GetBlob, GetRanges, ImageList, ListImages, Reason
from borealis_engine.volume.core.placement import places, rank
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.transport.errors import Disconnected, NetError, RequestRefused
from borealis_engine.volume.transport.tasks import start_task

log = logging.getLogger(__name__)
type Ask[T] = Callable[["ImageClient", Member, Hearing], Awaitable[T]]  # asks a node of a volume
type AskStore[T] = Callable[[BlobStore], Awaitable[T]]

LIST_S: Final = 1.0  # seconds to wait for the image lists of all members
ALL: Final = 7  # members, while one of the six is replaced
# Pieces and blobs that are read concurrently; with more, each burst would pay for new TLS handshakes
READS: Final = KEPT
PATIENCE_S: Final = 10.0  # how long a blob is looked for before it counts as unavailable
HOLD_S: Final = 2.0  # between two messages that an image is in use; it stays for ATTACH_S of core.retention
STORED_S: Final = 3.0  # for which no node is asked for a blob that only the backup had
PAUSE_S: Final = 0.3  # between two rounds over all nodes
MOST_ORDERS: Final = 1 << 16  # blobs for which the order of the nodes is remembered
BACKUP: Final = "the backup"  # names the backup in errors, beside the nodes


@dataclass(frozen=True, slots=True, kw_only=True)
class BlobHost:
    """A storage node from which a blob can be read, with the connection pool of the volume that it belongs to."""

    connections: Connections
    member: Member


type Locate = Callable[[str], BlobHost | None]  # see `ImageClient.locate`


class ImageClient:
    """Reads and publishes page images. It must be used from a single event loop."""

    def __init__(self, volume: Members, *, zone: str, connections: Connections | None = None) -> None:
        """Create a client for the page images of `volume`, which prefers storage nodes in `zone`, its own zone.

        If the caller passes its own pool as `connections`, `aclose` leaves that pool open.
        """
        self._volume = volume
        self._zone = zone
        self._origin: ImageClient | None = ImageClient(volume.origins[0], zone=zone) if volume.origins else None
        self._borrowed: set[str] = set()  # blobs that the origin served last time, which is then asked first
        self._stored: dict[str, float] = {}  # when no node served a blob that the backup may have; monotonic clock
        self._connections = connections or Connections(volume)
        self._is_owner = connections is None
        self._batches = Batches(self._read_batch)
        self._slots = asyncio.Semaphore(READS)
        self._orders: tuple[VolumeConfig, dict[str, list[Member]]] = (volume.config, {})  # see `_sources`
        self._checks: dict[tuple[MemberId, str], asyncio.Task[None]] = {}  # see `_have_checked`
        self._away: set[MemberId] = set()  # see `Publication`

    @property
    def connections(self) -> Connections:
        """The connection pool. Other requests should share it, because a TLS handshake costs more than most of them."""
        return self._connections

    @property
    def keys(self) -> KeyRing | None:
        """The keys that decrypt this volume's page images, or None if the volume is not encrypted.

        Even with keys, an image may be unencrypted, because an encrypted clone may read from an unencrypted volume.
        """
        return self._volume.keys if self._volume.config.encrypted else None

    async def list_images(self, *, using: str = "", reading: str = "", enough: int = ALL) -> dict[MemberId, ImageList]:
        """Return the image lists of the members that answer within a second, or of the first `enough` of them.

        The request also pins page images: `using` is an image from which the caller replays log, and `reading` an image
        from which it only reads pages. The pins expire after some seconds, so the caller must repeat the request.
        """
        question = ListImages(using=using, reading=reading)
        return await gather_lists(self._connections, self._connections.config.everyone, question, enough=enough)

    async def read(self, piece: Piece) -> bytes:
        """Return the checksum-verified bytes of a piece. Raise BlobUnavailable if no node serves it in time."""

        async def ask(volume: ImageClient, member: Member, hearing: Hearing) -> bytes:
            data = await volume._get(member, GetBlob(blob=piece.blob, offset=piece.offset, size=piece.size), hearing)
            if crc32c(data) != piece.crc:
                volume._have_checked(member, piece.blob)
                raise Disconnected(f"{member.name} sent a damaged piece of blob {piece.blob}")
            return data

        if not self._is_stored(piece.blob) and (data := await self._batches.read(piece)) is not None:
            return data
        return await self._ask(piece.blob, ask, lambda store: store.read(piece))

    def locate(self, blob: str) -> BlobHost | None:
        """Return the storage node that `read` asks first for a blob. None if it asks the backup, or all have failed."""
        if self._is_stored(blob):
            return None
        if self._origin is not None and self._volume.origins and blob in self._borrowed:
            return self._origin.locate(blob)
        member = next((node for node in self._sources(blob) if not self._connections.failed_lately(node)), None)
        return None if member is None else BlobHost(connections=self._connections, member=member)

    async def _read_batch(self, pieces: Sequence[Piece]) -> Mapping[Piece, bytes]:
        """Read several pieces of one blob with one request. Return those with valid checksums."""
        request = GetRanges(blob=pieces[0].blob, ranges=tuple((piece.offset, piece.size) for piece in pieces))

        async def ask(volume: ImageClient, member: Member, _: Hearing) -> Mapping[Piece, bytes]:
            async with volume._connections.conversation(member) as conversation:
                parts = await get_ranges(conversation, request)
            return {piece: data for piece, data in zip(pieces, parts, strict=True) if crc32c(data) == piece.crc}

        async with self._slots:
            return await self._ask_round(request.blob, ask, {}, briefly=self._volume.backup is not None) or {}

    async def read_blob(self, name: str) -> bytes:
        """Return a whole blob after verifying its digest. Raise BlobUnavailable if no node serves it in time."""

        async def ask(volume: ImageClient, member: Member, hearing: Hearing) -> bytes:
            data = await volume._get(member, GetBlob(blob=name), hearing)
            if hashlib.sha256(data).hexdigest() != name:
                raise Disconnected(f"{member.name} sent something else for blob {name}")
            return data

        async def ask_store(store: BlobStore) -> bytes:
            await store.download(name, file := io.BytesIO())
            return file.getvalue()

        return await self._ask(name, ask, ask_store)

    async def download(self, name: str, folder: Path) -> IO[bytes]:
        """Download and verify a blob into an unnamed temporary file in `folder`, which the caller closes."""

        async def ask(volume: ImageClient, member: Member, hearing: Hearing) -> IO[bytes]:
            with _spooling(folder) as file:
                digest = hashlib.sha256()

                async def take(piece: BlobData) -> None:
                    hearing.note()
                    digest.update(piece.data)
                    await asyncio.to_thread(file.write, piece.data)

                async with volume._connections.conversation(member) as conversation:
                    await get_blob(conversation, GetBlob(blob=name), take)
                if digest.hexdigest() != name:
                    raise Disconnected(f"{member.name} sent something else for blob {name}")
            return file

        async def ask_store(store: BlobStore) -> IO[bytes]:
            with _spooling(folder) as file:
                await store.download(name, file)
            return file

        return await self._ask(name, ask, ask_store)

    async def check_copies(self, blob: str) -> Mapping[str, str]:
        """Verify a blob on every node assigned to it. Map each node's name to an error, or to "" if intact."""
        return {node.name: await self._check_copy(node, blob) for node in places(blob, self._connections.config)}

    async def _check_copy(self, member: Member, blob: str) -> str:
        digest = hashlib.sha256()

        async def take(piece: BlobData) -> None:
            digest.update(piece.data)

        try:
            async with self._connections.conversation(member) as conversation:
                await get_blob(conversation, GetBlob(blob=blob), take)
        except NetError as error:
            return "it is not there" if _is_absence(error) else f"it cannot be read there ({error})"
        return "" if digest.hexdigest() == blob else "its bytes are not those that it is named for"

    def open_stream(self) -> BlobStream:
        """Return an uploader for the blobs of a page image that is still being captured.

        The caller closes it after the publication.
        """
        return BlobStream(self._connections, self._away)

    async def publish(
        self, manifest: bytes, blobs: Mapping[str, Path], *, on_full: Callable[[], None] = lambda: None
    ) -> str:
        """Upload a page image and return its name, once a write quorum has recorded it as complete.

        `blobs` maps the image's new blobs to their files, except for blobs already uploaded through `open_stream`. The
        call can safely be interrupted and repeated. It waits until two zones have stored the image, and calls `on_full`
        whenever a storage node has no space. Raise ImageVoid if the volume can never accept the image.
        """
        publication = Publication(self._connections, manifest, blobs, read=self.read, away=self._away, on_full=on_full)
        return await publication.run()

    async def publish_if_space(
        self, manifest: bytes, blobs: Mapping[str, Path], on_stored: Callable[[str], None]
    ) -> str:
        """Like `publish`, but raise VolumeFull if the image does not fit.

        `on_stored` is called for each stored blob.
        """
        return await Publication(
            self._connections,
            manifest,
            blobs,
            read=self.read,
            away=self._away,
            on_stored=on_stored,
            waits_for_space=False,
        ).run()

    async def release(self, blobs: Sequence[str]) -> None:
        """Free the space of blobs and manifests of images that were abandoned before they became complete."""
        await release_blobs(self._connections, blobs)

    async def upload(self, manifest: bytes, blobs: Mapping[str, Path]) -> None:
        """Upload a page image without committing it, which is the slow part of `publish`.

        The nodes keep its blobs for some minutes.
        """
        await Publication(self._connections, manifest, blobs, read=self.read, away=self._away).upload()

    async def aclose(self) -> None:
        """Drop all connections."""
        await self._batches.aclose()
        if self._origin is not None:
            await self._origin.aclose()
        checks = list(self._checks.values())
        for check in checks:
            check.cancel()
        await asyncio.gather(*checks, return_exceptions=True)
        if self._is_owner:
            self._connections.close()

    def _is_stored(self, blob: str) -> bool:
        return blob in self._stored and time.monotonic() - self._stored[blob] < STORED_S

    async def _ask[T](self, blob: str, ask: Ask[T], ask_store: AskStore[T]) -> T:
        """Request a blob from the storage nodes with `ask`, or from the backup with `ask_store`.

        Return the first valid response. Retry for PATIENCE_S seconds while any of them may have the blob.
        """
        until = 0.0
        backoff = Backoff(PAUSE_S)
        if self._volume.backup is not None:
            if (answer := await self._ask_briefly(blob, ask)) is not None:
                return answer
            until = time.monotonic() + PATIENCE_S
        while True:
            errors: dict[str, Exception] = {}
            # Without a slot: a store that hangs holds up no read from the nodes
            if (answer := await self._ask_backup(blob, ask_store, errors)) is not None:
                return answer
            self._stored.pop(blob, None)
            async with self._slots:
                until = until or time.monotonic() + PATIENCE_S
                if (answer := await self._ask_round(blob, ask, errors)) is not None:
                    return answer
            absent = all(map(_is_absence, errors.values()))
            if absent or time.monotonic() > until:
                kind = BlobAbsent if absent else BlobUnavailable
                raise kind(f"no storage node gives blob {blob}: {_describe_errors(errors)}")
            await backoff.wait()

    async def _ask_briefly[T](self, blob: str, ask: Ask[T]) -> T | None:
        """Make one quick attempt to read a blob from the storage nodes. None means that the backup must be read.

        The attempt is skipped if a recent one for the same blob has failed.
        """
        async with self._slots:
            if self._is_stored(blob):
                return None
            if (answer := await self._ask_round(blob, ask, {}, briefly=True)) is None:
                self._stored[blob] = time.monotonic()
            return answer

    async def _ask_backup[T](self, blob: str, ask: AskStore[T], errors: dict[str, Exception]) -> T | None:
        """Read a blob from the backup that this volume was restored from, if it still depends on that backup for it.

        A failure is recorded in `errors`.
        """
        try:
            if (backup := self._volume.backup) is not None and await backup.has(blob):
                return await ask(backup)
        except BlobUnavailable as error:
            errors[BACKUP] = error
        return None

    async def _ask_round[T](
        self, blob: str, ask: Ask[T], errors: dict[str, Exception], *, briefly: bool = False
    ) -> T | None:
        """Request a blob once from each storage node of this volume and of the volumes that it was cloned from.

        Failures are recorded in `errors`, by node name.

        `briefly` skips the nodes that failed recently, and does not wait for unresponsive ones.
        """

        def failed(member: Member, error: NetError) -> None:
            errors[member.name] = error
            if not isinstance(error, RequestRefused):
                self._connections.note_failure(member)

        async def here() -> T | None:
            nodes = (node for node in self._sources(blob) if not (briefly and self._connections.failed_lately(node)))
            return await ask_in_turn(nodes, partial(ask, self), failed, briefly=briefly)

        if self._origin is None or not self._volume.origins:
            return await here()
        borrowed = blob in self._borrowed
        if not borrowed and (answer := await here()) is not None:
            return answer
        if (answer := await self._origin._ask_round(blob, ask, errors, briefly=briefly)) is not None:
            self._borrowed.add(blob)
            return answer
        self._borrowed.discard(blob)
        return await here() if borrowed else None

    async def _get(self, member: Member, request: GetBlob, hearing: Hearing) -> bytes:
        pieces: list[bytes] = []

        async def take(piece: BlobData) -> None:
            hearing.note()
            pieces.append(piece.data)

        async with self._connections.conversation(member) as conversation:
            await get_blob(conversation, request, take)
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    def _sources(self, blob: str) -> list[Member]:
        """Return the nodes to ask for a blob, best first; those that failed lately come last."""
        config = self._connections.config
        if self._orders[0] is not config or len(self._orders[1]) > MOST_ORDERS:
            self._orders = config, {}
        orders = self._orders[1]
        if blob not in orders:
            orders[blob] = order_sources(blob, config, zone=self._zone)
        return sorted(orders[blob], key=self._connections.failed_lately)

    def _have_checked(self, member: Member, blob: str) -> None:
        """Ask a storage node to verify a whole blob, after it has returned a range with a wrong checksum.

        The node cannot notice such damage while it serves a range, because only clients know the checksums of ranges.
        """

        async def check() -> None:
            try:
                async with self._connections.conversation(member) as conversation:
                    await verify_blob(conversation, blob)
            except NetError as error:
                log.warning("blob %s is damaged on a storage node: %s", blob[:12], error, extra={"peer": member.name})

        key = (member.id, blob)
        if key not in self._checks:
            self._checks[key] = task = start_task(check(), "the check of a damaged blob")
            task.add_done_callback(lambda _: self._checks.pop(key, None))


async def repeat(say: Callable[[], Awaitable[object]]) -> None:
    """Call `say` periodically until cancelled, to renew the pin that keeps a page image from being deleted."""
    while True:
        await say()
        await asyncio.sleep(HOLD_S)


async def gather_lists(
    connections: Connections, members: Iterable[Member], question: ListImages, *, enough: int = ALL
) -> dict[MemberId, ImageList]:
    """Return the image lists of the members that answer within LIST_S. Wait for no more than `enough` of them."""
    lists: dict[MemberId, ImageList] = {}

    async def ask(member: Member) -> None:
        try:
            async with asyncio.timeout(LIST_S), connections.conversation(member) as conversation:
                lists[member.id] = await list_images(conversation, question)
        except (NetError, TimeoutError) as error:
            log.debug("could not list the page images of a storage node: %s", error, extra={"peer": member.name})

    waiting = {asyncio.create_task(ask(member)) for member in members}
    try:
        while waiting and len(lists) < enough:
            done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
    finally:
        for task in waiting:
            task.cancel()
        await asyncio.gather(*waiting, return_exceptions=True)
    return lists


def order_sources(blob: str, config: VolumeConfig, *, zone: str) -> list[Member]:
    """Return all storage nodes that keep pages, in the order in which to ask for a blob.

    The caller's `zone` comes first. Within a zone, the node to which the blob is assigned comes first. The next-ranked
    node follows, because it may still hold the blob from before a node was added. The order of the other zones varies,
    to spread the load.
    """
    ranked = rank(blob, config)
    names = sorted(ranked)
    turn = int(blob[:8], 16) % len(names)
    order = sorted(names[turn:] + names[:turn], key=lambda name: name != zone)
    near: Sequence[Member] = [member for name in order for member in ranked[name][:2]]
    return [*near, *(member for name in order for member in ranked[name][2:])]


def _describe_errors(errors: Mapping[str, Exception]) -> str:
    """Describe why a blob could not be read. If the backup failed, omit the nodes that merely lack the blob."""
    reasons = (f"{name}: {error}" for name, error in errors.items() if not (BACKUP in errors and _is_absence(error)))
    return "; ".join(reasons) or "there is none"


def _is_absence(error: Exception) -> bool:
    """Return whether `error` is a node's report that it does not have the blob, as opposed to any other failure."""
    return isinstance(error, RequestRefused) and error.refused.reason is Reason.UNKNOWN


@contextmanager
def _spooling(folder: Path) -> Iterator[IO[bytes]]:
    """Yield an unnamed temporary file. Flush it after the block, or close it if that fails."""
    with ExitStack() as failure:
        file = failure.enter_context(tempfile.TemporaryFile(dir=folder))
        yield file
        file.flush()
        failure.pop_all()
