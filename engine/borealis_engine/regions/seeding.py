"""Gives an empty volume its beginning: image 0 from the primary's log, and a copy of the primary's newest image.

The volume is created first, and log is relayed while the files are copied. So the primary keeps no log for a long copy.

Invariant: the image is published only once the log up to its end is durable here, under this volume's keys and epochs.
That log is the one from which the image was made, although another region may have become the primary meanwhile.
"""

import asyncio
import errno
import hashlib
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, TypeVar, TypeVarTuple

from borealis_engine.agent.progress import ProgressText
from borealis_engine.client.creation import open_image
from borealis_engine.client.errors import ImageNotMade, ImageVoid
from borealis_engine.contract.regions import PeerRegion, Tip
from borealis_engine.contract.volume import WRITE_QUORUM, Lsn
from borealis_engine.core.lineage import find_next, find_owner, find_tip
from borealis_engine.core.messages import EpochStart
from borealis_engine.core.placement import largest_blob
from borealis_engine.host.account import make_private
from borealis_engine.host.directories import discard
from borealis_engine.host.disk_space import DiskSpace
from borealis_engine.host.errors import CaptureFailed
from borealis_engine.images.capture import Capture, Captured
from borealis_engine.images.image_choice import newest_usable
from borealis_engine.images.initial_image import encrypt_image
from borealis_engine.proto.image import Image, ImageDescription, assemble_image
from borealis_engine.proto.manifest import ImagePoint
from borealis_engine.regions.errors import ImageWithdrawn, LinkBroken
from borealis_engine.regions.frames import ImageOffer
from borealis_engine.regions.image_stream import ExtentPlace, ImageListing, write_extent
from borealis_engine.regions.link import PeerLinks
from borealis_engine.regions.own_volume import OwnVolume
from borealis_engine.regions.relay_leader import RelayLeader
from borealis_engine.sql_engine.engine import SqlEngine
from borealis_engine.sql_engine.setup import MIB, InstanceSetup

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")
ENLARGE: Final = "enlarge spec.instance.scratch"


@dataclass(slots=True, kw_only=True)
class _Download:
    """One image on its way. It outlives a link that breaks."""

    name: str
    point: ImagePoint
    tip: Tip  # of the log from which it was made
    folder: Path
    extents: list[ExtentPlace] | None = None  # None until the listing has come
    count: int = 0  # of the extents that are written
    size: int = 0  # their bytes
    capturing: asyncio.Future[Captured] | None = None


class Seeding:
    """The beginning of one volume."""

    def __init__(
        self, own: OwnVolume, links: PeerLinks, engine: SqlEngine, setup: InstanceSetup, tell: Callable[[str], None]
    ) -> None:
        """`tell` is called with the present step."""
        self.is_done = False  # instances can start; never reset
        self._own, self._links, self._engine, self._setup, self._tell = own, links, engine, setup, tell
        self._download: _Download | None = None
        self._disk = ThreadPoolExecutor(1, "seeding")  # one job at a time, for a job outlives its cancelled caller

    @property
    def imaged(self) -> Lsn:
        """Return the end of the image that is being copied; 0 if none is."""
        return self._download.point.end if self._download else Lsn(0)

    async def make_first_image(self, peer: PeerRegion) -> tuple[EpochStart, Image]:
        """Return image 0 for an empty volume, and the primary's entry whose log it has."""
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
        """Find out whether a volume with log still needs an image, and choose that."""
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
        """Copy and publish the chosen image. After an error, another call goes on from there."""
        download = self._download
        assert download is not None
        try:
            await self._copy(peer, download)
            self._tell("waiting for the log up to the end of the image")
            await leader.await_durable(download.point.end)
            if not find_tip(self._own.history, download.point.end).matches(download.tip):
                raise ImageWithdrawn(f"the log of region {peer.name} does not lead to the image; a newer one is chosen")
            await self._publish(download)
        except (ImageWithdrawn, ImageVoid, CaptureFailed):
            await self._drop()
            raise
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            raise ImageNotMade(f"the disk of the gateway's pod is full: {ENLARGE}") from error
        self.is_done = True
        await self._drop()

    async def _publish(self, download: _Download) -> None:
        self._tell("bringing the image to the storage nodes")
        download.capturing = download.capturing or self._start_job(self._capture, download)
        try:
            captured = await asyncio.shield(download.capturing)
        except Exception:
            download.capturing = None
            raise
        full = "the storage nodes have no room for the image: see spec.storage.size"
        await self._own.images.publish(captured.manifest, captured.blobs, on_full=lambda: self._tell(full))

    def _start_job(self, job: Callable[[*Arguments], T], *arguments: *Arguments) -> asyncio.Future[T]:
        return asyncio.wrap_future(self._disk.submit(job, *arguments))

    async def _read_beginning(self, peer: PeerRegion, offer: ImageOffer) -> tuple[EpochStart, bytes]:
        """Return the entry in which an image's log begins, and for an image of pages that log up to a record's end."""
        start, first = offer.log_start, bytearray()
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
        """Begin the download of an image of pages. Raise ImageNotMade if the disk is too small."""
        await self._drop()
        if (point := offer.point) is None:
            return
        needed, free = 2 * point.size, DiskSpace.of(self._setup.data).free  # the files, and their blobs
        if free < needed:
            raise ImageNotMade(
                f"the copy of the database needs up to {needed // MIB} MiB in the gateway's pod, which has "
                f"{free // MIB} MiB: {ENLARGE}"
            )
        self._download = _Download(name=offer.name, point=point, tip=offer.tip, folder=self._setup.fresh("seed"))

    async def _drop(self) -> None:
        download, self._download = self._download, None
        if download is not None:
            await asyncio.shield(self._start_job(discard, download.folder))

    async def _copy(self, peer: PeerRegion, download: _Download) -> None:
        if download.extents is not None and download.count == len(download.extents):
            return
        data, progress = download.folder / "data", ProgressText(time.monotonic())
        async with aclosing(self._links.follow_files(peer, download.name, download.count)) as bodies:
            listing = await anext(bodies)
            if download.extents is None:
                download.extents = await self._start_job(_lay_out, download, listing)
            for place in download.extents[download.count :]:
                await self._start_job(write_extent, data, place, await anext(bodies))
                download.count, download.size = download.count + 1, download.size + place.size
                done = progress.describe(download.size, download.point.size, time.monotonic())
                self._tell(f"copying the image of region {peer.name}: {done}")

    def _capture(self, download: _Download) -> Captured:
        own, folder = self._own, download.folder
        owner = find_owner(own.history, download.point.end)
        assert owner is not None
        capture = Capture(folder / "data", folder / "spool", self._engine.files, keys=own.members.keys)
        point = replace(download.point, epoch=owner.epoch)
        return capture.capture(point, largest_blob=largest_blob(own.members.config), tidy=False)


def _lay_out(download: _Download, body: bytes) -> list[ExtentPlace]:
    folder, listing = download.folder, ImageListing.parse(body, limit=download.point.size)
    discard(folder)
    make_private(folder, None)
    make_private(folder / "data", None)
    listing.create(folder / "data")
    return listing.list_extents()


def _assemble(point: ImagePoint, first: bytes) -> Image:
    """Return the image 0 that has no files, and the first records of an image's log."""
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
