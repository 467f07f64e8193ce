"""Chooses the image from which an instance attaches, and keeps the volume from dropping it meanwhile."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable
from functools import partial
from typing import Protocol

from borealis_engine.client.errors import BlobUnavailable
from borealis_engine.client.images import ALL, repeat
from borealis_engine.contract.volume import WRITE_QUORUM, MemberId, format_lsn
from borealis_engine.core.attachable import by_age, find_attachable
from borealis_engine.core.history import branch_start, leads_to_end
from borealis_engine.core.messages import HeldImage, History, ImageList
from borealis_engine.postgres.errors import AttachFailed
from borealis_engine.postgres.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.proto.image import Image
from borealis_engine.proto.manifest import ManifestMalformed, Piece, parse_manifest

log = logging.getLogger(__name__)


class ImageReader(Protocol):
    """The images of the volume, as an instance reads them; `client.images` has the client."""

    async def list_images(
        self, *, using: str = "", reading: str = "", enough: int = ALL
    ) -> dict[MemberId, ImageList]:  # fmt: skip
        """Return what the first `enough` members say that answer. They keep the named images for a while."""

    async def read(self, piece: Piece) -> bytes:
        """Return the bytes of a piece."""

    async def read_blob(self, name: str) -> bytes:
        """Return a whole blob."""


class ImageChoice:
    """The image of one attachment. `release_log` and `release` end its protection."""

    def __init__(self, images: ImageReader, initial: Callable[[str], Awaitable[Image]], *, lazily: bool) -> None:
        """`initial` returns image 0 by its digest. `lazily` is that of `LaterImage`."""
        self._images, self._initial, self._lazily = images, initial, lazily
        self._image: LaterImage | None = None  # the image that is protected
        self._needs_log = False  # whether the log since then is protected, too
        self._holding: asyncio.Task[None] | None = None  # says that the image is in use; `release` cancels it

    async def choose(
        self, history: History, unreadable: set[str], is_late: Callable[[HeldImage], bool] = lambda _: False
    ) -> StartingImage:
        """Return the newest complete image of this history, or image 0 if there is none.

        `unreadable` has the names of images that are out of the question. Those whose manifest cannot be read join
        them. `is_late` says which images lie beyond the point that is wanted.
        """
        self.release()
        # One of any four members knows an image that counts, and a dead one is not waited for
        lists = await self._images.list_images(enough=WRITE_QUORUM)
        late = {image.manifest for image in find_attachable(lists.values()) if is_late(image)}
        while held := newest_usable(lists.values(), history, without=unreadable | late):
            # The leader keeps an image for some seconds after a newer one has replaced it, so this is early enough
            self._needs_log = True
            self._hold(partial(self._images.list_images, using=held.manifest))
            try:
                manifest = await asyncio.to_thread(parse_manifest, await self._images.read_blob(held.manifest))
                self._image = LaterImage(held.manifest, manifest, self._images.read, lazily=self._lazily)
                return self._image
            except (BlobUnavailable, ManifestMalformed) as error:
                log.warning("image %s at %s cannot be used: %s", held.manifest[:12], format_lsn(held.end), error)
                unreadable.add(held.manifest)
                self.release()
        if branch_start(history):
            raise AttachFailed("no storage node gives an image from after the last backtrack")
        image = await self._initial(history[0].image)
        if not image.head.description.has_files:
            raise AttachFailed("no storage node gives the image of pages with which the volume begins")
        return InitialImage(image)

    async def is_replaced(self, history: History) -> bool:
        """Return whether an instance that attaches now would choose a newer image."""
        newest, image = newest_usable((await self._images.list_images()).values(), history), self._image
        return newest is not None and image is not None and newest.redo > image.manifest.point.redo

    def release_log(self) -> None:
        """Let the volume drop the log since the image, and the image as well if all its pages are here.

        This may be repeated.
        """
        image = self._image
        self.release()
        if image is not None and image.later is not None:
            self._image = image
            self._hold(partial(self._images.list_images, reading=image.name))

    def release_pages(self) -> None:
        """Let the volume drop the image once it may drop the log since: all pages are here."""
        if self._image is not None:
            self._image.later = None
        if not self._needs_log:
            self.release()

    def release(self) -> None:
        """Let the volume drop the image. A second call does nothing."""
        if self._holding is not None:
            self._holding.cancel()
        self._holding = self._image = None
        self._needs_log = False

    def _hold(self, say: Callable[[], Awaitable[object]]) -> None:
        self._holding = asyncio.create_task(repeat(say), name="keeps an image")


def newest_usable(lists: Iterable[ImageList], history: History, *, without: Collection[str] = ()) -> HeldImage | None:
    """Return the newest image to attach to that lies in `history`, or None if no member knows one.

    An image of another history contains log that an election has cut off. One from before a backtrack has other data.
    """
    usable = [
        image
        for image in find_attachable(lists)
        if image.manifest not in without and leads_to_end(history, image.epoch, image.end)
    ]
    return max(usable, key=by_age, default=None)
