"""Takes a volume back to an earlier point, in place (decision 044).

The log is never cut. The writer restores the point beside its own server, which serves meanwhile. Then it resigns,
and is elected for an epoch that is marked as a backtrack. That epoch writes one record: the checkpoint of an image
with the restored files. Every instance attaches anew from that image.

Invariants:
- The image counts before its record is written. The backtrack has happened if the next election finds the record.
  Otherwise the epoch wrote nothing and leaves the history, and the database is as before.
- The epoch follows directly on that of the writer which was asked, and the history keeps the backtrack's name. So a
  backtrack happens once at most, and never after another writer has served.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.agent.attachment import InstanceIdentity
from borealis_engine.agent.takeover import campaign, unless_ended
from borealis_engine.agent.travel.origin import VolumeOrigin
from borealis_engine.agent.travel.restoration import FAILURES, INTERRUPTIONS, Restored, Tell, restore_point
from borealis_engine.client.errors import Cause, ImageNotMade, LeadershipEnded
from borealis_engine.client.images import ImageClient
from borealis_engine.client.log.leadership import Leadership
from borealis_engine.client.members import Members
from borealis_engine.contract.status import BacktrackRequest, BacktrackStage, BacktrackStatus
from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.core.journal import NOBODY
from borealis_engine.core.messages import BacktrackMark, History
from borealis_engine.core.placement import largest_blob
from borealis_engine.core.point import Point
from borealis_engine.host.disk_space import LEAST, DiskSpace
from borealis_engine.images.capture import Captured
from borealis_engine.proto.image import Image
from borealis_engine.sql_engine.engine import SqlEngine
from borealis_engine.sql_engine.setup import InstanceSetup
from borealis_engine.sql_engine.writer import Writer
from borealis_engine.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
ATTEMPTS: Final = 3  # writers that may try one backtrack: each attempt can cost clients a failover
SWITCH_S: Final = 30.0  # seconds without a writer, after which the attempt is given up
LOOK_S: Final = 0.1  # seconds between two looks at the disk
DRAFT: Final = Lsn(1 << 62)  # position of the unfinished image that keeps the uploaded blobs: above all other images
UPLOAD_S: Final = 600.0  # seconds for the storage nodes to take the restored pages


@dataclass(frozen=True, slots=True, kw_only=True)
class _Prepared:
    """A backtrack whose pages are on the storage nodes."""

    name: str
    restored: Restored
    epoch: Epoch  # of the writer that was asked


class Backtracker:
    """The backtracks of one instance, one at a time. Each outlives the server that was asked for it."""

    def __init__(
        self,
        engine: SqlEngine,
        setup: InstanceSetup,
        identity: InstanceIdentity,
        members: Members,
        images: ImageClient,
        on_change: Callable[[], None],
    ) -> None:
        self.status: BacktrackStatus | None = None  # answers the last request; `abandon` resets it
        self._engine, self._setup, self._identity, self._members = engine, setup, identity, members
        self._images, self._on_change = images, on_change
        self._preparing: asyncio.Task[None] | None = None
        self._asked: BacktrackRequest | None = None  # the last request that was begun
        self._prepared: _Prepared | None = None  # from the end of the leadership until `switch`
        self._stack = AsyncExitStack()  # deletes the restored directory, and unpins its image

    @property
    def is_prepared(self) -> bool:
        """Return whether `switch` is due."""
        return self._prepared is not None

    def request(self, request: BacktrackRequest, leadership: Leadership, writer: Writer) -> None:
        """Begin a backtrack on the writer, unless one is under way, or this one has ended.

        Raise ValueError if the request's point cannot be parsed.
        """
        point, history = Point.parse(request.point), leadership.elected.result().history
        if self.is_prepared or (self._preparing is not None and not self._preparing.done()):
            return
        if done := _find_done(request, history):
            self._report(done)
        elif sum(entry.epoch > request.epoch for entry in history) >= ATTEMPTS:
            self._tell(request.uid, BacktrackStage.FAILED, f"{ATTEMPTS} writers ended meanwhile: see their logs")
        elif self.status is None or self.status.uid != request.uid:
            self._tell(request.uid, BacktrackStage.RESTORING, "choosing an image")
            self._asked = request
            self._preparing = start_task(self._prepare(request, point, leadership, writer), "the backtrack")

    async def switch(self) -> None:
        """Write the prepared backtrack into the log. The next election shows whether that has worked."""
        prepared, self._prepared = self._prepared, None
        assert prepared is not None
        mark = BacktrackMark(name=prepared.name, at=time.time())  # after the last commit: the server has stopped
        leadership = Leadership(
            config=self._members.config,
            tls=self._identity.tls,
            lease=self._identity.lease,
            known=prepared.epoch,
            log=prepared.restored.log,
            make_image=_refuse_creation,
            backtrack=mark,
            keys=self._members.keys,
        )
        try:
            async with asyncio.timeout(SWITCH_S):
                await campaign(leadership, lease=self._identity.lease)
                await unless_ended(leadership, self._write(prepared, leadership, mark))
        except FAILURES as error:
            log.warning("backtrack %s is interrupted: %s", mark.name, str(error) or "the storage nodes are too slow")
        finally:
            await asyncio.gather(leadership.aclose(resign=True), self._stack.pop_all().aclose())

    async def abandon(self, history: History = ()) -> None:
        """Stop whatever is under way, and delete what it has left.

        If the `history` of a new writer has the backtrack, the status says so before the operator asks again.
        """
        preparing, self._preparing = self._preparing, None
        if preparing is not None:
            await stop_tasks(preparing)
        self._prepared = None
        self._report(_find_done(self._asked, history) if self._asked else None)
        await self._stack.pop_all().aclose()

    async def _prepare(self, request: BacktrackRequest, point: Point, leadership: Leadership, writer: Writer) -> None:
        """Restore the point, and then end the leadership. Clients notice no failure before that."""
        name = request.name

        def tell(step: str) -> None:
            self._tell(request.uid, BacktrackStage.RESTORING, step)

        try:
            origin = VolumeOrigin(point, self._members, zone=self._identity.zone, connections=self._images.connections)
            await self._stack.enter_async_context(aclosing(origin))
            async with sparing_disk(self._setup.data):
                restored = await self._restore(origin, tell)
                tell("bringing the restored pages to the storage nodes")
                await self._upload(restored, leadership, writer)
        except Exception as error:
            log.warning("backtrack %s has failed: %s", name, error, exc_info=not isinstance(error, FAILURES))
            await self._stack.pop_all().aclose()
            self._tell(request.uid, BacktrackStage.FAILED, str(error) or type(error).__name__)
            return
        self._prepared = _Prepared(name=name, restored=restored, epoch=leadership.epoch)
        self._tell(request.uid, BacktrackStage.SWITCHING, "the instances start anew")
        leadership.end(f"backtrack {name} to {format_lsn(restored.reached)}", Cause.BACKTRACK)

    async def _restore(self, origin: VolumeOrigin, tell: Tell) -> Restored:
        restore = partial(restore_point, origin, self._engine, self._setup, keys=self._members.keys, tell=tell)
        try:
            return await self._stack.enter_async_context(restore())
        except INTERRUPTIONS as error:
            log.warning("the restoration was interrupted, and begins again: %s", error)
        return await self._stack.enter_async_context(restore())

    async def _upload(self, restored: Restored, leadership: Leadership, writer: Writer) -> None:
        """Upload the restored pages while clients are still served, so that the switch is short."""
        try:
            async with asyncio.timeout(UPLOAD_S):
                if (gap := restored.lowest - leadership.durable) > 0:  # the restoration has written some log of its own
                    await writer.pad_log(gap)
                draft, _ = await self._make_image(restored, DRAFT, NOBODY, time.time())
                await self._images.upload(draft.manifest, draft.blobs)
        except TimeoutError as error:
            raise ImageNotMade("the storage nodes do not take the restored pages: see spec.storage.size") from error

    async def _write(self, prepared: _Prepared, leadership: Leadership, mark: BacktrackMark) -> None:
        elected = leadership.elected.result()
        if elected.history[-2].epoch != prepared.epoch:
            raise LeadershipEnded("another instance has been the writer meanwhile")
        image, record = await self._make_image(prepared.restored, elected.end, elected.epoch, mark.at)
        await self._images.publish(image.manifest, image.blobs)
        log.info("published the image of backtrack %s", mark.name)
        advanced = asyncio.Event()
        leadership.on_durable = lambda _: advanced.set()
        leadership.append_wal(elected.end, record)
        while leadership.durable < elected.end + len(record):
            await advanced.wait()
            advanced.clear()
        log.info("wrote backtrack %s", mark.name, extra={"epoch": elected.epoch, "lsn": format_lsn(elected.end)})

    async def _make_image(self, restored: Restored, start: Lsn, epoch: Epoch, at: float) -> tuple[Captured, bytes]:
        identifier, largest = restored.image.system_identifier, largest_blob(self._members.config)
        return await restored.make_image(start, epoch, system_identifier=identifier, made_at=at, largest_blob=largest)

    def _tell(self, uid: str, stage: BacktrackStage, message: str) -> None:
        self._report(BacktrackStatus(uid=uid, stage=stage, message=message))

    def _report(self, status: BacktrackStatus | None) -> None:
        if status != self.status:
            self.status = status
            self._on_change()


def _find_done(request: BacktrackRequest, history: History) -> BacktrackStatus | None:
    """Return the answer to a request that the history has carried out; None if it has not."""
    for entry in history:
        if entry.backtrack is not None and entry.backtrack.name == request.name:
            stage = BacktrackStage.DONE
            return BacktrackStatus(uid=request.uid, stage=stage, left_lsn=entry.start, at=entry.backtrack.at)
    return None


@asynccontextmanager
async def sparing_disk(folder: Path) -> AsyncIterator[None]:
    """End the block with ImageNotMade once half of the disk's free space is gone: a full disk kills the writer."""
    disk = DiskSpace.of(folder)
    least = max(disk.free // 2, min(disk.kept, disk.free - LEAST))  # the kubelet evicts the pod even earlier

    async def watch() -> None:
        while DiskSpace.of(folder).free >= least:  # noqa: ASYNC110
            await asyncio.sleep(LOOK_S)
        limit.reschedule(0)

    watching = start_task(watch(), "the watch over the disk during a backtrack")
    try:
        async with asyncio.timeout(None) as limit:
            yield
    except TimeoutError as error:
        if not limit.expired():
            raise
        remedy = "enlarge spec.instance.scratch, or clone the point instead"
        raise ImageNotMade(
            f"it needs more than {(disk.free - least) >> 20} MiB of the writer's disk: {remedy}"
        ) from error
    finally:
        watching.cancel()


async def _refuse_creation() -> Image:
    raise ImageNotMade("a backtrack makes no new volume")
