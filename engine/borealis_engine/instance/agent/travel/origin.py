"""The source of a point-in-time recovery: the log and the page images of a volume, up to the target point."""

import asyncio
import math
import time
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Final, Protocol

from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.contract.volume import Lsn, MemberId, format_lsn
from borealis_engine.instance.agent.travel.kept_log import KeptLog
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.images.image_choice import NOT_ENCRYPTED, ImageChoice
from borealis_engine.instance.images.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.host.errors import AttachFailed
from borealis_engine.volume.client.borrowing import await_loan
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.creation import open_image
from borealis_engine.volume.client.errors import ImageNotMade
from borealis_engine.volume.client.image_demand import demand_image
from borealis_engine.volume.client.images import ALL, ImageClient
from borealis_engine.volume.client.log.committed_end import find_committed_end
from borealis_engine.volume.client.log.log_source import NearestLogSource
from borealis_engine.volume.client.log.log_until import LogUntil
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.attachable import by_age, find_attachable
from borealis_engine.volume.core.messages import HeldImage, History, ImageList
from borealis_engine.volume.core.point import Point
from borealis_engine.volume.kms.key import KmsKey
from borealis_engine.volume.proto.image import Image
from borealis_engine.volume.proto.manifest import parse_manifest

ANSWER_S: Final = 30.0  # seconds for a volume to show where its commits end, and which images it has
PAUSE_S: Final = 0.1  # initial delay between requests for the image lists


class Origin(Protocol):
    """The source of a point-in-time recovery. Its methods raise ImageNotMade if the target cannot be reached."""

    point: Point
    shares_blobs: bool  # its blobs stay readable, so the restored image may name them; final after `choose_image`
    is_distant: bool  # a request for one page takes nearly as long as one for many
    kms_key: KmsKey | None  # unwraps its key ring; None if it has the KMS key of the new volume, or none

    async def find_key_ring(self) -> WrappedRing | None:
        """Return the origin's data keys, encrypted under its KMS key; None if the origin is not encrypted."""

    async def find_log(self) -> LogUntil:
        """Return the log up to the recovery target. If the target is a time, the log may extend beyond it."""

    async def choose_image(self, log: LogUntil) -> StartingImage:
        """Return the newest page image from before the recovery target. It stays readable until `aclose`."""

    async def await_loan(self, borrower: Members, image: str) -> None:
        """Wait until the source of a clone or restore has protected its page image `image` from deletion.

        The new volume, `borrower`, references the blobs of that image instead of copying them.
        """

    async def aclose(self) -> None:
        """Allow the page image that `choose_image` returned to be deleted, and close all connections."""


# Opens an origin for one attempt at a restoration. It gets the members of the new volume, and the instance's zone.
type OpenOrigin = Callable[[Members, str], Origin]


def open_source(point: Point, members: Members, zone: str, *, kms_key: KmsKey | None = None) -> Origin:
    """Open the volume that is the source of a clone."""
    if not members.origins:
        raise ImageNotMade("this pod has no certificates for the source's storage nodes: delete it")
    return VolumeOrigin(point, members.origins[0], zone=zone, kms_key=kms_key)


class _QuorumImageClient(ImageClient):
    """A client that waits for a read quorum of storage nodes when it lists page images.

    With fewer replies, a busy volume could seem to have no image. A point-in-time recovery would then fail, or replay
    all log since the initial image and reuse none of the source's stored pages.
    """

    async def list_images(self, *, using: str = "", reading: str = "", enough: int = ALL) -> dict[MemberId, ImageList]:
        """Return each storage node's list of page images, retrying until a read quorum has answered.

        Raise ImageNotMade if that takes too long. Each attempt waits for `enough` answers. As an exception, with ALL
        there is only one attempt, and no quorum is required. The nodes temporarily pin the images `using`, from which
        the caller replays log, and `reading`, from which it only reads pages.
        """
        until = time.monotonic() + ANSWER_S
        lists = dict[MemberId, ImageList]()
        backoff = Backoff(PAUSE_S)
        while True:
            lists |= await super().list_images(using=using, reading=reading, enough=enough)
            if enough == ALL or len(lists) >= self.connections.config.read_quorum:
                return lists
            if time.monotonic() > until:
                raise ImageNotMade("too few storage nodes of the source list their images")
            await backoff.wait()


class VolumeOrigin:
    """A volume as the source of a recovery: another cluster's for a clone, and this cluster's own for a backtrack."""

    shares_blobs = True
    is_distant = False

    def __init__(
        self,
        point: Point,
        members: Members,
        *,
        zone: str,
        kms_key: KmsKey | None = None,
        connections: Connections | None = None,
    ) -> None:
        """Open the volume of `members` as the source of a recovery to the target `point`.

        `connections` are this process's existing connections to the volume, which are reused if given.
        """
        self.point = point
        self._members = members
        self.kms_key = kms_key
        self._log = NearestLogSource(self._members, zone=zone)
        self._images = _QuorumImageClient(self._members, zone=zone, connections=connections)
        self._choice = ImageChoice(self._images, self._initial_image, lazily=is_available())

    async def find_key_ring(self) -> WrappedRing | None:
        """Return the wrapped key ring from the volume's configuration."""
        return self._members.config.key_ring

    async def find_log(self) -> LogUntil:
        """Return the log up to the recovery target's LSN.

        If the target is a time, its LSN is not known yet. The log then extends to the first backtrack after that time,
        or to its current end.
        """
        at = self.point.time
        if self.point.image:
            kept = KeptLog((await self._read_kept()).manifest)
            return LogUntil(kept, kept.history, kept.end)
        if at is not None and at.timestamp() > time.time():
            raise ImageNotMade(f"{at.isoformat()} lies in the future")
        history, durable = await self._find_end()
        is_latest = at is None and self.point.lsn in (None, durable)
        if is_latest and await demand_image(self._images.connections, history, durable):
            history, durable = await self._find_end()
        end = durable if self.point.lsn is None else self.point.lsn
        if end > durable:
            raise ImageNotMade(f"its log ends at {format_lsn(durable)}, before {format_lsn(end)}")
        if end <= history[0].start:
            raise ImageNotMade(f"its log begins at {format_lsn(history[0].start)}, after {format_lsn(end)}")
        if at is not None:  # the database of that time is on the branch that the next backtrack has left
            end = next((each.start for each in history if each.backtrack and each.backtrack.at > at.timestamp()), end)
        return LogUntil(self._log, history, end)

    async def choose_image(self, log: LogUntil) -> StartingImage:
        """Return the newest page image from before the recovery target. The volume retains it until `aclose`."""
        if self.point.image:
            own = await self._read_kept()
            self._choice.hold_pages(own)  # the Snapshot may be deleted meanwhile
            return own
        try:
            image = await self._choice.choose(log.history, set(), partial(self._is_late, log.end))
        except AttachFailed as error:
            raise ImageNotMade(await self._describe_bounds() or str(error)) from error
        if isinstance(image, InitialImage):
            lists = await self._images.list_images(enough=self._images.connections.config.write_quorum)
            if any(each.floor > image.log_start for each in lists.values()):
                raise ImageNotMade(await self._describe_bounds())
        elif not self.shares_blobs:
            image.lazily = False  # every page is needed, and whole blobs are read faster than single pages
        return image

    async def await_loan(self, borrower: Members, image: str) -> None:
        """Wait until the operator has pinned the page image on the source's storage nodes.

        The new volume, `borrower`, references the blobs of that image instead of copying them.
        """
        await await_loan(borrower, image, self._images.connections)

    async def aclose(self) -> None:
        """Unpin the page image, and close all connections."""
        self._choice.release()
        await self._images.aclose()

    async def _find_end(self) -> tuple[History, Lsn]:
        try:
            async with asyncio.timeout(ANSWER_S):
                return await find_committed_end(self._images.connections, self._log)
        except TimeoutError as error:
            raise ImageNotMade(
                "the source has no writer, or fewer than three storage nodes of this release answer"
            ) from error

    async def _read_kept(self) -> LaterImage:
        """Open the self-contained page image of the Snapshot that is the recovery target.

        The volume keeps that image for as long as the Snapshot exists.
        """
        name = self.point.image
        images = self._images
        manifest = await asyncio.to_thread(parse_manifest, await images.read_blob(name))
        if images.keys is not None and manifest.encryption is None:
            raise ImageNotMade(f"the Snapshot's image cannot be used: {NOT_ENCRYPTED}")
        lazily = self.shares_blobs and is_available()
        return LaterImage(name, manifest, images.read, lazily=lazily, keys=images.keys, locate=images.locate)

    async def _initial_image(self, digest: str) -> Image:
        return open_image(await self._log.image(digest), digest)

    def _is_late(self, end: Lsn, image: HeldImage) -> bool:
        at = self.point.time
        return image.end > end or (at is not None and image.made_at > at.timestamp())

    async def _describe_bounds(self) -> str:
        """Return an error message with the volume's earliest restorable time; empty if no node knows an image."""
        oldest = min(find_attachable((await self._images.list_images()).values()), key=by_age, default=None)
        if oldest is None:
            return ""
        since = datetime.fromtimestamp(math.ceil(oldest.made_at), UTC)
        return (
            f"the volume has no image for that point: it reaches from {since:%Y-%m-%dT%H:%M:%SZ}"
            f" ({format_lsn(oldest.end)}) to now; name such a time, or restore the backup"
        )
