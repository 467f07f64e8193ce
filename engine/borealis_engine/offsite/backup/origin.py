"""Restores a cluster from a backup, by supplying a new volume with a page image and log from the object store."""

import asyncio
import hashlib
import logging
import time
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import aclosing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

from crc32c import crc32c

from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.contract.volume import Lsn, Member, MemberId, format_lsn
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.images.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.offsite.backup.blob_finder import BlobFinder
from borealis_engine.offsite.backup.borrowed_backup import REPAIR_HINT, borrow
from borealis_engine.offsite.backup.store.choice import (
    AmbiguousBackup,
    LastCommitsLost,
    NotRestorable,
    choose_backup,
    choose_history,
    choose_restorable,
)
from borealis_engine.offsite.backup.store.contents import Contents, Restorable
from borealis_engine.offsite.backup.store.errors import ObjectMissing, StoreFailed
from borealis_engine.offsite.backup.store.key_ring import read_key_ring
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.volume.client.creation import open_image
from borealis_engine.volume.client.errors import BlobUnavailable, FeedBroken, ImageNotMade, LogGone
from borealis_engine.volume.client.log.log_source import BEGINNING, Feeds
from borealis_engine.volume.client.log.log_until import LogUntil
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.messages import Feed, History
from borealis_engine.volume.core.point import Point
from borealis_engine.volume.encryption.errors import EncryptionError
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.kms.key import KmsKey
from borealis_engine.volume.proto.backup import BackupImage, LogSpan, ObjectMalformed, chain, parse_log
from borealis_engine.volume.proto.manifest import Piece, parse_manifest

logger = logging.getLogger(__name__)
AHEAD: Final = 8  # parts of the log that are read before they are needed
AHEAD_BYTES: Final = 64 << 20  # of log in those parts, after which no further one is read
PATIENCE_S: Final = 600.0  # how long an outage of the store is tolerated while a page image is read
AGAIN_S: Final = 2.0
WINDOW: Final = 4 << 30  # bytes of log whose parts are listed at once
STORE: Final = Member(id=MemberId("store"), name="the backup", zone="", address="")


class BackupLog:
    """Reads the transaction log from a backup, through the `LogSource` interface that normally reads storage nodes."""

    def __init__(self, contents: Contents, history: History, end: Lsn, keys: KeyRing | None) -> None:
        """Open the log of the backup `contents`, which must be contiguous from the restored page image to `end`.

        `keys` is None if the backup is not encrypted.
        """
        self._contents = contents
        self._history = history
        self._end = end
        self._keys = keys

    def order(self) -> list[Member]:
        """Return the object store as the only source of log."""
        return [STORE]

    def demote(self, member: Member) -> None:
        """Ignore the request to prefer another source of log, because the object store is the only source."""

    async def follow_log(self, member: Member, start: Lsn) -> Feeds:
        """Yield the backup's log from `start` to its end, and then block until cancelled."""
        history: History | None = self._history
        try:
            async for at, data in self._read(start):
                skipped = start - at
                yield Feed(lsn=start, durable=self._end, data=data[skipped:], history=history)
                start = Lsn(at + len(data))
                history = None
        except StoreFailed as error:
            raise FeedBroken(str(error)) from error
        yield Feed(lsn=start, durable=self._end, data=b"", history=history)
        await asyncio.Event().wait()

    async def find_durable(self, start: Lsn = BEGINNING) -> tuple[History, Lsn]:
        """Return the backup's epoch history and the end LSN of its log."""
        return self._history, self._end

    async def _read(self, start: Lsn) -> AsyncGenerator[tuple[Lsn, bytes]]:
        """Yield the log objects from `start` on. If one has vanished, list again: it may have been merged."""
        spans: Sequence[LogSpan] | None = None
        while start < self._end:
            spans, before = chain(await self._contents.log.list(start, min(start + WINDOW, self._end)), start), spans
            if spans == before:
                raise LogGone(f"the backup has dropped log: {self._contents.store.url} has none at {format_lsn(start)}")
            with suppress(ObjectMissing):
                async with aclosing(self._read_ahead(spans)) as parts:
                    async for at, data in parts:
                        yield at, data
                        start = Lsn(at + len(data))

    async def _read_ahead(self, spans: Iterable[LogSpan]) -> AsyncGenerator[tuple[Lsn, bytes]]:
        """Yield parts of the log, prefetching up to AHEAD of them. Raise LogGone if one is damaged."""
        left = deque(spans)
        reads = deque[tuple[LogSpan, asyncio.Task[bytes]]]()
        contents = self._contents
        try:
            while left or reads:
                while left and len(reads) < AHEAD and sum(span.end - span.start for span, _ in reads) < AHEAD_BYTES:
                    span = left.popleft()
                    reads.append((span, asyncio.create_task(contents.store.get(contents.folder + span.name))))
                span, read = reads[0]
                name = contents.folder + span.name
                try:
                    at, data, _ = parse_log(await read, self._keys)
                except (ObjectMalformed, EncryptionError) as error:
                    raise LogGone(f"{contents.store.url}: {name}: {error}; {REPAIR_HINT}") from error
                reads.popleft()
                yield at, data
        finally:
            for _, read in reads:
                read.cancel()
            await asyncio.gather(*(read for _, read in reads), return_exceptions=True)


class BackupOrigin:
    """A backup as the source of a restore. The cluster that wrote it need not exist any more."""

    field = "spec.source.backup"  # where the user has named the store
    is_distant = True

    def __init__(
        self,
        point: Point,
        place: BackupPlace,
        secret: Path | None,
        *,
        own: str,
        borrows: bool = False,
        keys: KeyRing | None = None,
        kms_key: KmsKey | None = None,
        encrypted: bool = False,
        is_temporary: bool = False,
    ) -> None:
        """Set up a restore of the backup at `place` to the recovery target `point`.

        `own` is the uid of the new cluster, which may write its own backup to the same location. `is_temporary` means
        that this cluster is a temporary clone. `secret` is the directory with the object store's credentials.

        With `borrows` and write access to the store, pages are pinned in the backup and fetched on demand. Otherwise
        all pages are read before the cluster starts. `keys` must hold the data keys of an encrypted backup before
        `find_log` is called. With `encrypted`, an unencrypted backup is refused.
        """
        self.point = point
        self.shares_blobs = borrows
        self.kms_key = kms_key
        self._place = place
        self._secret = secret
        self._own = own
        self._keys = keys
        self.chosen: tuple[Contents, Restorable] | None = None  # set by `find_log`
        self._is_temporary = is_temporary  # the new cluster is a temporary clone
        self._encrypted = encrypted  # also set once the store has shown a key ring; never cleared

    async def find_key_ring(self) -> WrappedRing | None:
        """Return the newest key ring of the backup; None if it is not encrypted."""
        with self._mapping_errors():
            return await self._read_ring(await self._choose_backup())

    async def _read_ring(self, contents: Contents) -> WrappedRing | None:
        ring = await read_key_ring(contents)
        self._require_encryption("the backup", found=ring is not None)
        self._encrypted = ring is not None
        return ring

    def _require_encryption(self, what: str, *, found: bool) -> None:
        """Raise ImageNotMade if `what`, a part of the backup, should be encrypted but is not (`found` is False).

        Anyone with write access to the object store could have forged unencrypted content.
        """
        if self._encrypted and not found:
            raise ImageNotMade(
                f"{self._place.url}: {what} should be encrypted, but is not, so it may have been replaced: check"
                f" {self.field}, and who can write to the object store"
            )

    async def find_log(self) -> LogUntil:
        """Select the backup to restore, and return a reader for the transaction log that recovery has to replay.

        The reader stops at the target LSN. For any other kind of recovery target, it stops at the end of the restorable
        log.
        """
        with self._mapping_errors():
            contents = await self._choose_backup()
            chosen = await choose_restorable(contents, self.point)
            self.chosen = contents, chosen
            await self._require_master(contents)
            history = await contents.history()
            keys = self._keys if await self._read_ring(contents) else None
        return LogUntil(BackupLog(contents, history, chosen.end, keys), history, self.point.lsn or chosen.end)

    @contextmanager
    def _mapping_errors(self) -> Iterator[None]:
        try:
            yield
        except AmbiguousBackup as error:
            raise ImageNotMade(f"{error}. Name one in {self.field}.uid") from error
        except LastCommitsLost as error:
            accept = f"accept the loss in a new DBCluster with spec.source.lsn {format_lsn(error.end)}"
            raise ImageNotMade(f"{error}: recover its objects, or {accept}") from error
        except (NotRestorable, StoreFailed, ObjectMalformed) as error:
            raise ImageNotMade(str(error)) from error

    async def _choose_backup(self) -> Contents:
        store = ObjectStore(self._place.url, self._secret, field=self.field)
        found = await choose_backup(store, self._place.cluster, uid=self._place.uid, without=self._own)
        return found if self._place.uid else await choose_history(store, self._place.cluster, found.uid, self.point)

    async def _require_master(self, contents: Contents) -> None:
        master = (await contents.about()).master_username
        if master != self._place.master_username:
            raise ImageNotMade(
                f"all its tables belong to the user {master!r}: make a DBCluster with that masterUsername"
            )

    async def choose_image(self, log: LogUntil) -> StartingImage:
        """Return the newest page image from before the recovery target."""
        assert self.chosen is not None, "find_log comes first"
        contents = self.chosen[0]
        image = self.chosen[1].image
        store = contents.store
        finder = BlobFinder(contents.folder, image)

        async def read(piece: Piece) -> bytes:
            place = await _call_with_retries(partial(finder.find, piece.blob, store.get))
            if place is None:
                raise BlobUnavailable(
                    f"{store.url}: {image.object_name} does not name blob {piece.blob}; {REPAIR_HINT}"
                )
            data = await _call_with_retries(partial(store.get_range, place, piece.offset, piece.size))
            if crc32c(data) != piece.crc:
                raise BlobUnavailable(f"{store.url}: {place} is damaged; {REPAIR_HINT}")
            return data

        place = contents.folder + image.place(image.name)
        try:
            data = await store.get(place)
        except StoreFailed as error:
            raise ImageNotMade(str(error)) from error
        if hashlib.sha256(data).hexdigest() != image.name:
            raise ImageNotMade(f"{store.url}: {place} is damaged; {REPAIR_HINT}")
        if image.initial:
            initial = InitialImage(open_image(data, image.name), self._keys)
            self._require_encryption(place, found=initial.encrypted)
            return initial
        manifest = parse_manifest(data)
        self._require_encryption(place, found=manifest.encryption is not None)
        self.shares_blobs = self.shares_blobs and await self._borrow(contents, image)
        lazily = self.shares_blobs and is_available()
        return LaterImage(image.name, manifest, read, lazily=lazily, keys=self._keys)

    async def _borrow(self, contents: Contents, image: BackupImage) -> bool:
        """Try to pin a page image in the backup for the new cluster, and return whether that succeeded."""
        try:
            await borrow(contents, image, self._own, is_temporary=self._is_temporary)
        except StoreFailed as error:
            logger.warning("could not pin the page image in the backup, so all pages are copied first: %s", error)
            return False
        return True

    async def await_loan(self, borrower: Members, image: str) -> None:
        """Return immediately, because `choose_image` has already pinned the page image in the backup."""

    async def aclose(self) -> None:
        """Do nothing: the store has no connection to close."""


async def _call_with_retries[T](ask: Callable[[], Awaitable[T]]) -> T:
    """Call `ask`, retrying store failures up to a timeout, so that an outage does not restart a long restore."""
    until = time.monotonic() + PATIENCE_S
    while True:
        try:
            return await ask()
        except ObjectMalformed as error:
            raise BlobUnavailable(f"{error}; {REPAIR_HINT}") from error
        except StoreFailed as error:
            if isinstance(error, ObjectMissing) or time.monotonic() > until:
                raise BlobUnavailable(str(error)) from error
            await asyncio.sleep(AGAIN_S)
