"""Chooses the image from which an instance attaches, and keeps the volume from dropping it meanwhile."""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable
from contextlib import asynccontextmanager
from functools import partial
from typing import Final, Protocol

from borealis_engine.contract.volume import WRITE_QUORUM, Lsn, MemberId, format_lsn
from borealis_engine.instance.images.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.service.host.errors import AttachFailed
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.client.images import ALL, BlobHost, repeat
from borealis_engine.volume.core.attachable import by_age, find_attachable
from borealis_engine.volume.core.history import branch_start, leads_to_end
from borealis_engine.volume.core.messages import HeldImage, History, ImageList
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.image import Image
from borealis_engine.volume.proto.manifest import ManifestMalformed, Piece, parse_manifest
from borealis_engine.volume.transport.tasks import start_task

log = logging.getLogger(__name__)
# Anybody who can write to a storage node could have made such an image
NOT_ENCRYPTED: Final = "it is plain, and the volume is encrypted"


class ImageReader(Protocol):
    """The volume operations with which an instance reads page images. `ImageClient` implements them."""

    @property
    def keys(self) -> KeyRing | None:
        """The volume's data keys; None if it is not encrypted."""

    async def list_images(self, *, using: str = "", reading: str = "", enough: int = ALL) -> dict[MemberId, ImageList]:
        """Return the lists of page images from the first `enough` storage nodes that answer.

        The nodes also protect the images named in `using` and `reading` from garbage collection for a while. For
        `using`, they retain the log after the image too.
        """

    async def read(self, piece: Piece) -> bytes:
        """Return the bytes of a piece."""

    def locate(self, blob: str) -> BlobHost | None:
        """Return the storage node that is asked first for a blob, or None."""

    async def read_blob(self, name: str) -> bytes:
        """Return a whole blob."""


class ImageChoice:
    """Chooses the page image from which a replica starts, and protects it from garbage collection until released."""

    def __init__(self, images: ImageReader, initial: Callable[[str], Awaitable[Image]], *, lazily: bool) -> None:
        """Prepare to choose among the volume's page images.

        `initial` fetches the volume's initial image by its digest. With `lazily`, the pages of any later image are
        fetched on demand instead of up front.
        """
        self._images = images
        self._initial = initial
        self._lazily = lazily
        self._image: LaterImage | None = None  # the pinned image
        self._needs_log = False  # whether the log since that image is pinned, too
        self._pinning: asyncio.Task[None] | None = None  # renews the pin; `release` cancels it

    async def choose(
        self, history: History, unreadable: set[str], is_late: Callable[[HeldImage], bool] = lambda _: False
    ) -> StartingImage:
        """Return the newest complete page image of this history, or the volume's initial image if there is none.

        Images whose names are in `unreadable` are skipped. An image whose manifest cannot be read is added to that set.
        `is_late` says which images lie beyond the point that is wanted.
        """
        self.release()
        keys = self._images.keys
        # One of any four members knows each committed image, so a dead member causes no wait
        lists = await self._images.list_images(enough=WRITE_QUORUM)
        late = {image.manifest for image in find_attachable(lists.values()) if is_late(image)}
        while held := newest_usable(lists.values(), history, without=unreadable | late):
            # The leader keeps an image for some seconds after a newer one has replaced it, so this is early enough
            self._needs_log = True
            self._pin(partial(self._images.list_images, using=held.manifest))
            try:
                self._image = await self.open_image(held)
                return self._image
            except (BlobUnavailable, ManifestMalformed) as error:
                log.warning("could not use page image %s at %s: %s", held.manifest[:12], format_lsn(held.end), error)
                unreadable.add(held.manifest)
                self.release()
        if branch_start(history):
            raise AttachFailed("no storage node gives an image from after the last backtrack")
        image = await self._initial(history[0].image)
        if not image.head.description.has_files:
            raise AttachFailed("no storage node gives the image of pages with which the volume begins")
        if keys is not None and not image.head.description.key_id:
            raise AttachFailed(f"image 0 cannot be used: {NOT_ENCRYPTED}")
        return InitialImage(image, keys)

    async def open_newest(self, history: History, *, earliest: Lsn) -> LaterImage | None:
        """Open the newest page image that is valid in the epoch `history`, without protecting it from deletion.

        Return None if there is none, or if replay from it would begin before the LSN `earliest`. Raise BlobUnavailable
        or ManifestMalformed if it cannot be read.
        """
        held = newest_usable((await self._images.list_images(enough=WRITE_QUORUM)).values(), history)
        return await self.open_image(held) if held is not None and held.redo >= earliest else None

    async def open_image(self, held: HeldImage) -> LaterImage:
        """Read the manifest of a listed page image, without protecting that image from deletion."""
        images = self._images
        manifest = await asyncio.to_thread(parse_manifest, await images.read_blob(held.manifest))
        if images.keys is not None and manifest.encryption is None:
            raise ManifestMalformed(NOT_ENCRYPTED)
        return LaterImage(
            held.manifest, manifest, images.read, lazily=self._lazily, keys=images.keys, locate=images.locate
        )

    async def is_replaced(self, history: History) -> bool:
        """Return whether an instance that attaches now would choose a newer image."""
        newest = newest_usable((await self._images.list_images()).values(), history)
        image = self._image
        return newest is not None and image is not None and newest.redo > image.manifest.point.redo

    def release_log(self, *, needs_pages: bool) -> None:
        """Let the volume discard the log that follows the chosen page image, and the image too unless `needs_pages`.

        A repeated call does nothing, so that it does not interrupt the background requests that renew the image's pin
        on the storage nodes.
        """
        if needs_pages and not self._needs_log:
            return
        image = self._image
        self.release()
        if image is not None and needs_pages:
            self.hold_pages(image)

    def hold_pages(self, image: LaterImage) -> None:
        """Keep the volume from discarding a page image, without retaining the log that follows it."""
        self.release()
        self._image = image
        self._pin(partial(self._images.list_images, reading=image.name))

    @asynccontextmanager
    async def moving_to(self, image: LaterImage) -> AsyncIterator[None]:
        """Also pin the newer page image `image` while the context switches the disk cache over to it.

        If the block succeeds, only the newer image stays pinned, and otherwise only the older one. Raise
        BlobUnavailable if no member knows the newer one.
        """
        read = partial(self._images.list_images, reading=image.name)
        lists = await read()
        if not any(held.manifest == image.name for each in lists.values() for held in each.images):
            raise BlobUnavailable(f"no storage node lists image {image.name[:12]}")
        pinning = start_task(repeat(read), "the renewal of a newer page image's pin")
        try:
            yield
        finally:
            pinning.cancel()
        needs_log = self._needs_log
        self.release()
        self._image = image
        self._needs_log = needs_log
        self._pin(partial(self._images.list_images, using=image.name) if needs_log else read)

    def release_pages(self) -> None:
        """Let the volume delete the chosen page image, now that all its pages are on the local disk.

        Do nothing while the replica still needs the log after the image, that is, until `release_log` is called.
        """
        if not self._needs_log:
            self.release()

    def release(self) -> None:
        """Let the volume drop the image. A second call does nothing."""
        if self._pinning is not None:
            self._pinning.cancel()
        self._pinning = self._image = None
        self._needs_log = False

    def _pin(self, renew: Callable[[], Awaitable[object]]) -> None:
        self._pinning = start_task(repeat(renew), "the renewal of a page image's pin")


def newest_usable(lists: Iterable[ImageList], history: History, *, without: Collection[str] = ()) -> HeldImage | None:
    """Return the newest page image from which an instance can start, given the volume's epoch `history`, or None.

    An image is unusable if it includes log that a later election has discarded, or if it predates a backtrack, which
    has replaced the database's content.
    """
    usable = [
        image
        for image in find_attachable(lists)
        if image.manifest not in without and leads_to_end(history, image.epoch, image.end)
    ]
    return max(usable, key=by_age, default=None)
