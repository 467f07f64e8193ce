"""Initializes a new secondary region's volume with a copy of the primary's newest page image.

The volume is created first, from an initial image that holds only log. The log is then replicated while the files are
copied, so the primary need not retain its log during a long copy. The files go straight into blobs, so the gateway's
disk need not hold the database.

Invariant: the copied image is published only once the log up to its end is durable here, under this volume's keys and
epochs. That log must be the log from which the image was made, even if another region has become the primary meanwhile.
"""

import asyncio
import errno
import hashlib
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from borealis_engine.contract.progress import ProgressText, Work
from borealis_engine.contract.regions import PeerRegion, Tip
from borealis_engine.contract.volume import WRITE_QUORUM, Lsn
from borealis_engine.instance.images.image_choice import newest_usable
from borealis_engine.instance.images.initial_image import encrypt_image
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.offsite.regions.errors import ImageWithdrawn, LinkBroken
from borealis_engine.offsite.regions.frames import ImageOffer
from borealis_engine.offsite.regions.image_stream import ImageListing
from borealis_engine.offsite.regions.link import PeerLinks
from borealis_engine.offsite.regions.own_volume import OwnVolume
from borealis_engine.offsite.regions.received_image import DISK_FULL, HARMLESS, ReceivedImage
from borealis_engine.offsite.regions.relay_leader import RelayLeader
from borealis_engine.service.host.directories import discard
from borealis_engine.service.progress import note_progress, track_work
from borealis_engine.volume.client.blob_stream import BlobStream
from borealis_engine.volume.client.creation import open_image
from borealis_engine.volume.client.errors import ImageNotMade, ImageVoid
from borealis_engine.volume.core.lineage import find_next, find_owner, find_tip
from borealis_engine.volume.core.messages import EpochStart
from borealis_engine.volume.core.placement import largest_blob
from borealis_engine.volume.proto.image import Image, ImageDescription, assemble_image
from borealis_engine.volume.proto.manifest import ImagePoint

NO_SPACE: Final = "the storage nodes have no space for the page image: enlarge their claims"


@dataclass(slots=True, kw_only=True)
class _Download:
    """The state of a page image download. It survives a broken link, so that the download can resume."""

    name: str
    point: ImagePoint
    tip: Tip  # of the log from which it was made
    folder: Path
    stream: BlobStream
    image: ReceivedImage | None = None  # None until the listing has come
    job: asyncio.Future[Any] | None = None  # the last step of `image`, which outlives a cancelled caller

    @property
    def has_failed(self) -> bool:
        """Return whether storing the downloaded page image has failed in a way that rules out resuming the download."""
        error = self.job.exception() if self.job and self.job.done() else None
        return error is not None and not isinstance(error, HARMLESS)


class Seeding:
    """Initializes a secondary's volume from a page image of the primary."""

    def __init__(
        self, own: OwnVolume, links: PeerLinks, engine: SqlEngine, setup: InstanceSetup, tell: Callable[[str], None]
    ) -> None:
        """Set up the initial copy of the primary region's data into the volume `own`.

        `tell` is called with a progress message for each step.
        """
        self.is_done = False  # instances can start; never reset
        self._own = own
        self._links = links
        self._engine = engine
        self._setup = setup
        self._tell = tell
        self._download: _Download | None = None
        self._disk = ThreadPoolExecutor(1, "seeding")  # one job at a time, for a job outlives its cancelled caller

    @property
    def imaged(self) -> Lsn:
        """Return the end LSN of the page image being copied from the primary region; 0 if no copy is in progress."""
        return self._download.point.end if self._download else Lsn(0)

    async def make_first_image(self, peer: PeerRegion) -> tuple[EpochStart, Image]:
        """Fetch from the primary region what is needed to initialize an empty secondary volume.

        Return the start record of the primary's epoch in which the new volume's log begins, and the volume's initial
        page image.
        """
        offer = await self._links.ask_for_image(peer)
        await self._begin(offer)
        entry, first = await self._read_beginning(peer, offer)
        if offer.point is None:
            blob = await self._links.read_first_image(peer)
            plain = await asyncio.to_thread(lambda: open_image(blob, hashlib.sha256(blob).hexdigest()))
        else:
            plain = _assemble(offer.point, first)
        return entry, await asyncio.to_thread(encrypt_image, plain, self._own.members.keys, salt=entry.salt)

    async def prepare(self, peer: PeerRegion) -> None:
        """Determine whether the secondary's volume still needs its initial copy of the primary region's data.

        If so, ask `peer` for its newest page image, and prepare to download it. The volume must already contain log.
        """
        own = self._own
        self.is_done = self.is_done or own.config.seeded or (await own.describe()).has_files
        if self.is_done or self._download is not None:
            return
        lists = await own.images.list_images(enough=WRITE_QUORUM)
        self.is_done = newest_usable(lists.values(), own.history) is not None
        if not self.is_done:
            offer = await self._links.ask_for_image(peer)
            if offer.point is None or offer.log_start < own.history[0].start:
                raise LinkBroken(f"region {peer.name} has no image yet that lies in the log of this one")
            await self._begin(offer)

    async def run(self, peer: PeerRegion, leader: RelayLeader) -> None:
        """Copy and publish the chosen page image. After an error, another call resumes the copy."""
        download = self._download
        assert download is not None
        try:
            with track_work(Work.SEEDING):
                await self._copy(peer, download)
            self._tell("waiting for the log up to the end of the image")
            await leader.await_durable(download.point.end)
            if not find_tip(self._own.history, download.point.end).matches(download.tip):
                raise ImageWithdrawn(f"the log of region {peer.name} does not lead to the image; a newer one is chosen")
            with track_work(Work.SEEDING, "uploading the page image"):
                await self._publish(download)
        except Exception as error:
            if download.has_failed or isinstance(error, ImageWithdrawn | ImageVoid):
                await self._drop()
            if not isinstance(error, OSError) or error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            raise ImageNotMade(DISK_FULL) from error
        self.is_done = True
        await self._drop()

    async def aclose(self) -> None:
        """Abandon the download of the primary region's page image, if it is in progress."""
        await self._drop()

    async def _publish(self, download: _Download) -> None:
        self._tell("bringing the image to the storage nodes")
        assert download.image is not None
        owner = find_owner(self._own.history, download.point.end)
        assert owner is not None
        captured = await self._run_job(download, download.image.finish, replace(download.point, epoch=owner.epoch))
        await self._own.images.publish(captured.manifest, captured.blobs, on_full=partial(self._tell, NO_SPACE))

    async def _run_job[T, *Arguments](
        self, download: _Download, job: Callable[[*Arguments], T], *arguments: *Arguments
    ) -> T:
        download.job = running = self._start_job(job, *arguments)
        return await asyncio.shield(running)

    def _start_job[T, *Arguments](self, job: Callable[[*Arguments], T], *arguments: *Arguments) -> asyncio.Future[T]:
        return asyncio.wrap_future(self._disk.submit(job, *arguments))

    async def _read_beginning(self, peer: PeerRegion, offer: ImageOffer) -> tuple[EpochStart, bytes]:
        """Read from the primary region the start of the log that the offered page image needs.

        Return the start record of the epoch in which that log begins, and the first log records. The records are empty
        if the offer is the primary's initial page image.
        """
        start = offer.log_start
        first = bytearray()
        scan = self._engine.log.with_alignment(offer.point.alignment).scan_records(start) if offer.point else None
        async with aclosing(self._links.follow_log(peer, start)) as pieces:
            while True:
                piece = await anext(pieces)
                step = find_next(piece.history, start)
                if scan is None:
                    return step.entry, b""
                part = piece.data if step.upto is None else piece.data[: step.upto - piece.at]
                first += part
                end = scan.receive_data(part)
                if end > start or start + len(first) == step.upto:
                    return step.entry, bytes(first[: end - start] if end > start else first)

    async def _begin(self, offer: ImageOffer) -> None:
        """Discard any previous download, and prepare to download the page image that the primary region offers.

        The primary's initial page image (image 0) needs no such download, because it is fetched as a single blob.
        """
        await self._drop()
        if (point := offer.point) is None:
            return
        folder = self._setup.fresh("seed")
        stream = self._own.images.open_stream()
        self._download = _Download(name=offer.name, point=point, tip=offer.tip, folder=folder, stream=stream)

    async def _drop(self) -> None:
        download, self._download = self._download, None
        if download is not None:
            deleting = self._start_job(_delete, download)
            await download.stream.aclose()  # ends a job that waits for the storage nodes
            await asyncio.shield(deleting)

    async def _copy(self, peer: PeerRegion, download: _Download) -> None:
        if download.job is not None:
            with suppress(*HARMLESS):  # that extent comes again
                await asyncio.shield(download.job)
        if download.image is not None and download.image.is_complete:
            return
        first = download.image.count if download.image else 0
        progress = ProgressText(time.monotonic())
        async with aclosing(self._links.follow_files(peer, download.name, first)) as bodies:
            listing = await anext(bodies)
            if (image := download.image) is None:
                image = await self._run_job(download, self._take_listing, download, listing)
            while not image.is_complete:
                await self._run_job(download, image.add_extent, await anext(bodies))
                note_progress("copying the page image", image.size, download.point.size)
                done = progress.describe(image.size, download.point.size, time.monotonic())
                self._tell(f"copying the image of region {peer.name}: {done}")

    def _take_listing(self, download: _Download, body: bytes) -> ReceivedImage:
        members = self._own.members
        listing = ImageListing.parse(body, limit=download.point.size)
        send = partial(download.stream.send, on_full=partial(self._tell, NO_SPACE))
        largest = largest_blob(members.config)
        download.image = ReceivedImage(
            listing,
            self._engine.files,
            download.folder,
            members.keys,
            largest_blob=largest,
            send=send,
            image_format=members.config.image_format,
        )
        return download.image


def _delete(download: _Download) -> None:
    if download.image is not None:
        download.image.close()
    discard(download.folder)


def _assemble(point: ImagePoint, first: bytes) -> Image:
    """Build an initial image (image 0) without data files, which holds only the first log records."""
    description = ImageDescription(
        system_identifier=point.system_identifier,
        engine=point.engine,
        major=point.major,
        alignment=point.alignment,
        log_start=point.log_start,
        log_end=Lsn(point.log_start + len(first)),
        has_files=False,
    )
    return assemble_image(description, first)
