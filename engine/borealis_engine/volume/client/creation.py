"""Creates the initial page image (image 0) of a new volume, and uploads it to every member."""

import asyncio
import hashlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import suppress
from typing import Final, Protocol

from borealis_engine.contract.volume import MemberId
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.volume.client.errors import FeedBroken, ImageNotMade
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.effects import ImageExtent
from borealis_engine.volume.proto.image import Image, ImageMalformed, parse_head
from borealis_engine.volume.transport.errors import NetError
from borealis_engine.volume.transport.tasks import Tasks

log = logging.getLogger(__name__)
UPLOAD_PIECE: Final = 256 * 1024  # bytes
RETRY_S: Final = 0.2


class Creator(Protocol):
    """The callbacks of the elected leader that is initializing a new, empty volume."""

    ended: asyncio.Future[None]
    tasks: Tasks

    def end(self, reason: str) -> None:
        """Abort the leadership, and with it the creation of the volume, for the given reason."""

    def image_made(self, digest: str, extent: ImageExtent, *, salt: str, key_id: str) -> None:
        """Notify the leader's state machine that the initial page image has been created.

        `salt` and `key_id` identify the encryption key of the log that is embedded in the image.
        """

    def image_stored(self, member: MemberId) -> None:
        """Report to the protocol core that a member has durably stored the initial page image."""


class ImageMaker:
    """Creates the volume's initial page image, at most once per instance."""

    def __init__(self, create: Callable[[], Coroutine[None, None, Image]]) -> None:
        self._create = create
        self._making: asyncio.Task[Image] | None = None  # outlives the candidacy that began it

    async def make(self) -> Image:
        """Return the volume's initial page image, creating it on the first call.

        Raise ImageNotMade if the creation fails. The next call then tries again.
        """
        if self._making is None or (self._making.done() and self._making.exception()):
            self._making = asyncio.create_task(self._create())
            self._making.add_done_callback(lambda made: made.cancelled() or made.exception())
        try:
            return await asyncio.shield(self._making)
        except InstanceError as error:
            raise ImageNotMade(str(error)) from error


class Creation:
    """Creates the initial page image and uploads it. `image` is None until it has been created."""

    def __init__(self, make_image: Callable[[], Awaitable[Image]], members: Members, creator: Creator) -> None:
        self._make_image = make_image
        self._members = members
        self._creator = creator
        self.image: Image | None = None

    async def run(self) -> None:
        """Create the volume's initial page image, then start uploading it to each member."""
        try:
            image = self.image = self.image or await self._make_image()
        except ImageNotMade as error:
            self._creator.end(f"image 0 cannot be made: {error}")
            return
        log.info("created the initial page image %s", image.digest)
        description = image.head.description
        extent = ImageExtent(start=description.log_start, end=description.log_end)
        self._creator.image_made(image.digest, extent, salt=description.salt, key_id=description.key_id)
        for member in self._members.config.members:
            self._creator.tasks.spawn(self._upload(member.id, image))

    async def _upload(self, member: MemberId, image: Image) -> None:
        backoff = Backoff(RETRY_S)
        while not self._creator.ended.done():
            with suppress(NetError):
                await self._members.put_image(
                    member, image=image.digest, size=len(image.blob), pieces=_pieces(image.blob)
                )
                self._creator.image_stored(member)
                return
            await backoff.wait()


def open_image(blob: bytes, digest: str) -> Image:
    """Parse the initial page image from a blob. Raise FeedBroken if its digest is wrong or it is malformed."""
    if hashlib.sha256(blob).hexdigest() != digest:
        raise FeedBroken(f"the image that came is not {digest}")
    try:
        return Image(digest=digest, blob=blob, head=parse_head(blob))
    except ImageMalformed as error:
        raise FeedBroken(f"image {digest}: {error}") from error


async def _pieces(blob: bytes) -> AsyncIterator[bytes]:
    for at in range(0, len(blob), UPLOAD_PIECE):
        yield blob[at : at + UPLOAD_PIECE]
