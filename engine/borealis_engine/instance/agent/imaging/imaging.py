"""Makes the page images of one replica: decides when an image is due, captures it, and publishes it.

Invariant: an image is captured while the server is quiesced, and only published images are used. So any failure loses
only the work on one image, and the next image contains everything that changed since the last published one.
An image that does not fit on the volume is replaced by a later one, which omits any tables dropped in the meantime.
"""

import asyncio
import hashlib
import logging
import time
from collections.abc import Callable, Mapping, Sequence, Set
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final, Protocol

from borealis_engine.contract.volume import Epoch, Lsn, MemberId, VolumeConfig, format_lsn
from borealis_engine.instance.agent.imaging.image_comparison import ComparisonPolicy, ImageComparison
from borealis_engine.instance.agent.imaging.image_pace import ImagePace
from borealis_engine.instance.agent.imaging.image_space import ImageSpace
from borealis_engine.instance.agent.imaging.own_rebase import OwnRebase
from borealis_engine.instance.agent.monitoring.counters import ImageCounters
from borealis_engine.instance.agent.writer.write_limit import find_smallest_claim
from borealis_engine.instance.cache.rebase import WriteCut
from borealis_engine.instance.directory.capture import Capture, Captured
from borealis_engine.instance.directory.data_directory import DataDirectory
from borealis_engine.instance.images.image_choice import newest_usable
from borealis_engine.instance.images.pace import CLAIM_SHARE, has_many_epochs
from borealis_engine.instance.images.replay_rate import MIB, ReplayRate
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.still_point import StillPoint
from borealis_engine.service.host.errors import CaptureFailed, DirectoryDamaged, DirectorySpent
from borealis_engine.volume.client.errors import BlobsLost, BlobUnavailable, VolumeFull
from borealis_engine.volume.core.messages import HeldImage, History, ImageFeedback, ImageList
from borealis_engine.volume.core.placement import largest_blob
from borealis_engine.volume.proto.manifest import ImagePoint, Piece, parse_manifest

type Quiesced = Callable[[], AbstractAsyncContextManager[StillPoint | None]]  # `Server.quiesced`
log = logging.getLogger(__name__)
RETRY_S: Final = 2.0  # seconds between two attempts while an image is due and the server cannot be quiesced yet
FAILED_S: Final = 10.0  # seconds after an attempt that failed
LONG_STATEMENT_S: Final = 5.0  # replay of long statements triggers an image only above this, whatever the replay target
LEAST_REPLAY_S: Final = 3.0  # replay time that an image must save if it frees no log
STALLED_S: Final = 12.0  # offer no image after this long without progress; an upload skips a dead node earlier
FULL_S: Final = 10.0  # on a full volume: the interval between images, and the minimum wait of a streamed blob
FULL_TIDY_SHARE: Final = 1 / 128  # the fraction of a PVC that one image may compact on a full volume
NAMED: Final = 10  # maximum number of differences that are logged
NO_SPACE: Final = (
    "the storage nodes have no space for the page image: raise spec.storage.maxSize, or enlarge the claims"
)


class ImageStream(Protocol):
    """Uploads blobs while a page image is still being captured. `BlobStream` implements it."""

    def send(self, blob: str, path: Path, *, is_encrypted: bool, on_full: Callable[[], None] = ...) -> Future[None]:
        """Start uploading the file `path` as the blob named `blob`. Any thread may call this.

        `on_full` is called if the storage nodes have no space for the blob.
        """

    def mark_away(self, members: Set[MemberId]) -> None:
        """Mark members as unreachable: uploads and the next publication skip them until they make progress."""

    def keep_only(self, blobs: Set[str]) -> None:
        """Stop protecting this stream's uploads from garbage collection, except for `blobs`.

        The storage nodes still keep any blob that a page image references.
        """

    async def aclose(self) -> None:
        """Cancel present and later uploads."""


class ImageVolume(Protocol):
    """The volume operations that the materializer needs for page images. `ImageClient` implements them."""

    async def list_images(self) -> dict[MemberId, ImageList]:
        """Return the list of page images of each member that responds within a second."""

    async def read(self, piece: Piece) -> bytes:
        """Return the bytes of a piece."""

    def open_stream(self) -> ImageStream:
        """Return a stream that uploads blobs before their page image is complete."""

    async def publish_if_space(
        self, manifest: bytes, blobs: Mapping[str, Path], on_stored: Callable[[str], None]
    ) -> str:
        """Upload an image to the storage nodes, and return its name once it is committed; or raise VolumeFull."""

    async def release(self, blobs: Sequence[str]) -> None:
        """Delete the blobs and manifests of abandoned page images."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CapturedImage:
    """An image that is captured and not published yet."""

    point: ImagePoint
    captured: Captured
    cut: WriteCut | None  # None unless the directory is to be re-based onto the image
    paused: float  # seconds for which replay was paused


class Imaging:
    """Captures and publishes one replica's page images. Call `make_if_due` periodically, and `aclose` at the end."""

    def __init__(
        self,
        directory: DataDirectory,
        capture: Capture,
        images: ImageVolume,
        rate: ReplayRate,
        config: Callable[[], VolumeConfig],
        counters: ImageCounters,
        *,
        policy: ComparisonPolicy,
        history: Callable[[], History],
        rebase: OwnRebase | None = None,
        is_full: Callable[[], bool] = lambda: False,
        buffers: int = 0,
    ) -> None:
        """Prepare to make page images of `directory`.

        `capture` reads the directory's changes, and `rebase` switches its disk cache to a newly published image.
        `config` and `history` return the volume's current configuration and epoch history. `policy` sets how much of
        each image is verified against the directory. `is_full` returns whether the writer is read-only for lack of
        space, and `buffers` is the size of the server's buffer pool in bytes.
        """
        self.newest: HeldImage | None = None  # the newest image that is known to be complete
        self.problem = ""  # why the last attempt failed; empty once an image was captured
        self.saved = False  # the last image of this directory was published, and nothing is known to be wrong with it
        image = directory.image
        database = image.manifest.point.size if isinstance(image, LaterImage) else 0
        self.pace = ImagePace(rate, config, database=database, alignment=image.alignment, buffers=buffers)
        self._is_capturing = False
        self._is_unable = False  # the server could not be quiesced at the last attempt
        self._own = image.name  # the image that this directory came from, or the last that it has published
        self._lost = False  # the last publication failed, because storage nodes have lost blobs
        self._repeated_s = 0.0  # the argument of the last `make_if_due`
        self._imaged_s = 0.0  # its value at the last capture
        self._image = image
        self._images = images
        self._rate = rate
        self._config = config
        self._history = history
        self._counters = counters
        self._capture = capture
        self._rebase = rebase
        self._is_full = is_full  # returns whether the writer is read-only for lack of space
        self._space = ImageSpace(image.manifest if isinstance(image, LaterImage) else None)
        self._refused: CapturedImage | None = None  # did not fit; None again once the next capture begins
        self._captured = image.end  # the end of the last capture
        self._captured_at = 0.0  # when the last capture began
        self._sent_at = 0.0  # when it began to stream its last blob
        self._moved_at = 0.0  # the time of the last progress: being idle, finishing a capture, or storing a blob
        self._stream = images.open_stream()
        self._comparison = ImageComparison(directory, images, policy)
        self._again_at = 0.0  # no attempt before this time
        self._publishing: asyncio.Task[None] | None = None  # one image at a time is published
        self._working: asyncio.Future[Any] | None = None  # the last call of `_in_thread`

    @property
    def redo(self) -> Lsn:
        """Return where replay of the newest image begins, or the beginning of the log if there is none."""
        return self.newest.redo if self.newest else self._history()[0].start

    @property
    def is_publishing(self) -> bool:
        """Return whether an image is being published."""
        return self._publishing is not None

    @property
    def is_refused(self) -> bool:
        """Return whether the storage nodes had no space for the last image."""
        return self.problem == NO_SPACE

    @property
    def next_image(self) -> int:
        """Return the bytes that the next image is expected to upload."""
        return self._space.expect(self._largest_image)

    @property
    def feedback(self) -> ImageFeedback:
        """Return the materializer's report on page images, which the writer and starting instances read.

        It says whether an image is being captured, how much replay time a new image would save, and at which LSN the
        newest image ends.
        """
        now = time.monotonic()
        is_stalled = now - max(self._moved_at, self._sent_at) > STALLED_S
        is_unable = self.problem or is_stalled or (self._is_unable and now < self._again_at)
        return ImageFeedback(
            is_capturing=self._is_capturing and not self.problem,
            saves_s=0.0 if is_unable else self.pace.measure_saving(max(self.redo, self._image.redo)),
            imaged=(self.newest or self._image).end,
        )

    @property
    def _largest_image(self) -> int:
        return int(CLAIM_SHARE * find_smallest_claim(self._config()))

    def note_written(self, size: int, replayed: Lsn) -> None:
        """Record that replay up to `replayed` has written `size` bytes to data files since the last page image."""
        logged = max(0, replayed - self._captured)
        self._space.note_changes(written=size, logged=logged)
        self.pace.written = max(0, size - logged)

    async def make_if_due(self, quiesced: Quiesced, replayed: Lsn, *, repeated_s: float = 0.0) -> None:
        """Capture a page image if one is due, and publish it in the background.

        `quiesced` pauses the server for the capture. `repeated_s` is the time spent so far on replaying slow
        operations, such as long statements. Every new replica would have to repeat them, so they make an image due
        sooner.

        Raise ImageVoid if the volume can never accept the last image, DirectoryDamaged if a local page is corrupt, and
        BlobUnavailable if a missing page cannot be read. The instance then has to restart with a new data directory.
        """
        self._repeated_s = repeated_s
        self.pace.observe(time.monotonic(), replayed)
        if self._publishing is not None:
            if self._publishing.done():
                publishing, self._publishing = self._publishing, None
                await self._finish_publishing(publishing)
            return
        self._moved_at = time.monotonic()
        if time.monotonic() >= self._again_at and self._is_due(replayed):
            await self._attempt(quiesced, replayed)
        if self._refused is not None:  # there is no later image, and the volume may have grown
            self._publishing = asyncio.create_task(self._publish(self._refused))

    async def _attempt(self, quiesced: Quiesced, replayed: Lsn) -> None:
        self._again_at = time.monotonic() + RETRY_S
        await self.learn_newest()
        if self._is_due(replayed):  # otherwise another materializer has published one
            try:
                await self._make_image(quiesced)
            except DirectoryDamaged:
                self._counters.failed += 1
                raise
            except VolumeFull:
                self._counters.failed += 1
                self._again_at = time.monotonic() + FAILED_S
                log.warning("%s", NO_SPACE)
            except (CaptureFailed, OSError, TimeoutError) as error:
                self._counters.failed += 1
                self._again_at = time.monotonic() + FAILED_S
                self.problem = f"no image could be made: {str(error) or 'timed out waiting for replay to pause'}"
                log.warning("%s", self.problem)

    async def _finish_publishing(self, publishing: asyncio.Task[None]) -> None:
        """Handle the result of the background task that published a page image.

        If the storage nodes have lost blobs that the image references, no instance can start any more, and this data
        directory may hold the last copy of those pages. So the next image copies all pages, not only the changed ones.

        That next image can fail too, if the directory never fetched some of the lost pages. If another materializer has
        published an image meanwhile, the old blobs were merely garbage-collected. In that case raise DirectorySpent, so
        that this materializer restarts from that image.
        """
        try:
            publishing.result()
            self.saved = True
            self._lost = False
        except VolumeFull:
            if not self.is_refused:
                log.warning("%s", NO_SPACE)
            self.problem = NO_SPACE
        except BlobsLost as error:
            self._counters.failed += 1
            if self._lost and self.newest is not None and self.newest.manifest != self._own:
                raise DirectorySpent(f"{error}; it restarts from the page image of another materializer") from error
            self._lost = True
            log.error("could not publish an incremental page image, will copy all pages for the next: %s", error)
            self._capture = await self._in_thread(self._capture.renew)

    async def learn_newest(self) -> None:
        """Update `newest` from the storage nodes' lists of page images.

        If a starting instance is waiting for the next image, also make uploads skip the nodes that did not answer.
        """
        lists = await self._images.list_images()
        if self.pace.wanted:
            self._stream.mark_away({member.id for member in self._config().members} - lists.keys())
        found = newest_usable(lists.values(), self._history())
        if found is not None and found.redo >= self.redo:
            self.newest = found

    async def stop_publishing(self) -> None:
        """Cancel all uploads, and any switch of the disk cache to a newer image, before the directory is deleted."""
        if self._publishing is not None:
            self._publishing.cancel()
            await asyncio.gather(self._publishing, return_exceptions=True)
        await self._stream.aclose()

    async def aclose(self) -> None:
        """Stop publishing, and wait for the capture thread. Deleting the data directory makes that thread exit."""
        await self.stop_publishing()
        if self._working is not None:
            await asyncio.gather(self._working, return_exceptions=True)

    def _is_due(self, replayed: Lsn) -> bool:
        if self._refused is not None:
            return replayed > self._captured
        may_free_space = self._is_full() and time.monotonic() - self._captured_at > FULL_S
        is_large = self._space.rewritten > self._largest_image
        if (may_free_space or is_large or self.is_refused) and replayed > self._captured:
            return True
        has_long_statements = self._repeated_s - self._imaged_s > max(self._config().replay_target, LONG_STATEMENT_S)
        if has_long_statements or (self._rebase is not None and self._rebase.wants_image(log_rests=self.pace.rests)):
            return replayed > self.redo + 1  # the replay of a logical log begins one byte before the image's end
        if has_many_epochs(self._history(), self.redo) and replayed > self._history()[-1].start:
            return True
        if self.pace.is_due(self.redo, least_replay_s=LEAST_REPLAY_S):
            return True
        return self.pace.is_demanded(self.redo, (self.newest or self._image).end)

    async def _make_image(self, quiesced: Quiesced) -> None:
        began = time.monotonic()
        self._is_capturing = True
        self._is_unable = False
        try:
            async with quiesced() as still:
                if still is None:
                    self._is_unable = True
                    return  # the server can be quiesced only after more log, such as a checkpoint of the writer
                point = self._describe(still)
                self._refused = None
                self._captured_at = time.monotonic()
                captured = await self._capture_checked(point)
                await self._note_capture(captured, began)
                may_be_last = self.pace.rests or self._is_full()
                cut = await self._rebase.begin_cut(may_be_last=may_be_last) if self._rebase else None
                image = CapturedImage(point=point, captured=captured, cut=cut, paused=time.monotonic() - began)
                self._publishing = asyncio.create_task(self._publish(image))
                self.problem = NO_SPACE if self.is_refused else ""
                self.saved = False
                self._imaged_s = self._repeated_s
        finally:
            self._is_capturing = False
            self._rate.interrupt()

    async def _note_capture(self, captured: Captured, began: float) -> None:
        """Record the sizes of a captured image, and release the blobs that only failed attempts needed."""
        manifest = parse_manifest(captured.manifest)
        name = hashlib.sha256(captured.manifest).hexdigest()
        now = time.monotonic()
        self.pace.note_capture(now, paused_s=now - began, database=manifest.point.size)
        self._captured = manifest.point.end
        self._space.note_capture(name, manifest, {blob: captured.sizes[blob] for blob in captured.blobs})
        await self._release_except({name, *captured.sizes})

    async def _release_except(self, needed: Set[str]) -> None:
        self._stream.keep_only(needed)
        await self._images.release(self._space.take_garbage(needed))

    def _describe(self, still: StillPoint) -> ImagePoint:
        image = self._image
        return ImagePoint(
            system_identifier=image.system_identifier,
            engine=image.engine,
            major=image.major,
            alignment=image.alignment,
            epoch=_epoch_at(self._history(), still.end),
            redo=still.redo,
            end=still.end,
            size=0,  # the capture counts it
            made_at=max(time.time(), still.committed_at),  # this machine's clock may be behind that of the writer
            replay_rate=self.pace.find_cold_rate(self.redo, still.end),
        )

    async def _capture_checked(self, point: ImagePoint) -> Captured:
        """Capture a page image, and verify it against the data directory if a verification is due.

        A difference means that write tracking missed a change, in this image or in an earlier one that it builds on.
        The directory is authoritative, so the image is then captured again, with a new copy of every page.
        """
        captured = await self._capture_once(point)
        is_postponed = self.pace.wanted and not self._comparison.is_overdue  # a start waits for this image
        if is_postponed or not self._comparison.due or not await self._differs(captured, whole=False):
            return captured
        self.saved = False
        self._capture = await self._in_thread(self._capture.renew)
        captured = await self._capture_once(point)
        if await self._differs(captured, whole=True):
            raise CaptureFailed("an image of all pages differs from its directory as well")
        return captured

    async def _capture_once(self, point: ImagePoint) -> Captured:
        loop = asyncio.get_running_loop()

        def send(blob: str, path: Path, *, is_encrypted: bool) -> Future[None]:
            self._sent_at = time.monotonic()
            loop.call_soon_threadsafe(self._space.note_streamed, blob, path.stat().st_size)
            return self._stream.send(blob, path, is_encrypted=is_encrypted, on_full=self._note_full)

        config = self._config()
        capture = partial(
            self._capture.capture,
            point,
            largest_blob=largest_blob(config),
            image_format=config.image_format,
            tidy=not self.is_refused,  # compaction needs space before it frees any
            tidy_limit=int(FULL_TIDY_SHARE * find_smallest_claim(config)) if self._is_full() else None,
            send=send,
        )
        self._stream.keep_only(self._capture.streamed)
        try:
            return await self._in_thread(capture)
        except CaptureFailed, OSError, VolumeFull:
            await self._release_except(self._capture.streamed)
            raise

    def _note_full(self) -> None:
        """Handle an upload that finds the volume full during the capture of a page image.

        Raise VolumeFull to abort the capture once it has been blocked for longer than it had been running before, and
        at least FULL_S seconds. Aborting lets replay resume, and replay may reach a DROP that frees space.
        """
        self.problem = NO_SPACE
        timeout_s = max(FULL_S, self._sent_at - self._captured_at)
        if self._is_full() and time.monotonic() - self._sent_at > timeout_s:
            raise VolumeFull(NO_SPACE)

    async def _differs(self, captured: Captured, *, whole: bool) -> bool:
        """Return whether a captured page image differs from the data directory, and log the differences.

        With `whole`, the entire image is compared, and otherwise possibly only a share of its extents. Replay is paused
        during the comparison, so the next capture is delayed by the same duration. Otherwise replay might never catch
        up when every image is compared.
        """
        began = time.monotonic()
        try:
            differences = await self._comparison.find_differences(captured, whole=whole)
        except BlobUnavailable as error:
            log.warning("could not verify the new page image against the data directory: %s", error)
            return False
        seconds = time.monotonic() - began
        self._again_at = max(self._again_at, time.monotonic() + seconds)
        self._counters.compared += 1
        self._counters.differences += len(differences)
        for difference in differences[:NAMED]:
            log.error("discarded a page image that differs from its directory: %s", difference)
        return bool(differences)

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        """Call `work` in a thread. `aclose` waits for the thread even if this call is cancelled."""
        working = asyncio.ensure_future(asyncio.to_thread(work))
        self._working = working
        return await asyncio.shield(working)

    async def _publish(self, image: CapturedImage) -> None:
        """Upload and commit a captured page image. This runs in the background, independently of replay."""
        began = time.monotonic()
        point = image.point
        self._refused = None
        self._moved_at = began

        def note_stored(blob: str) -> None:
            self._moved_at = time.monotonic()
            self._space.note_stored(blob)

        try:
            name = await self._images.publish_if_space(image.captured.manifest, image.captured.blobs, note_stored)
        except VolumeFull:
            self._refused = image
            raise
        self._own = name
        self.problem = ""
        self._space.note_published()
        await asyncio.to_thread(self._capture.published, image.captured)
        self._stream.keep_only(frozenset())
        size = sum(image.captured.sizes.values())
        seconds = time.monotonic() - began
        counters = self._counters
        counters.made += 1
        counters.bytes += size
        counters.paused_s += image.paused
        counters.published_s += seconds
        await self.learn_newest()
        log.info(
            "published image %s: %.1f MiB changed, replay paused for %.2f s, published in %.2f s, replays %.0f MiB/s",
            name[:12],
            size / MIB,
            image.paused,
            seconds,
            point.replay_rate / MIB,
            extra={"image": name, "epoch": point.epoch, "lsn": format_lsn(point.end)},
        )
        if self._rebase is not None and image.cut is not None:
            manifest = await asyncio.to_thread(parse_manifest, image.captured.manifest)
            await self._rebase.rebase(image.cut, name, manifest)


def _epoch_at(history: History, end: Lsn) -> Epoch:
    """Return the epoch that owns the last byte below `end`."""
    return max((entry.epoch for entry in history if entry.start < end), default=history[0].epoch)
