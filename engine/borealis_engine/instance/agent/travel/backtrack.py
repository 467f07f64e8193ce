"""Takes a volume back to an earlier point, in place.

The log is never truncated. The writer runs point-in-time recovery in a second database server, while its own server
keeps serving clients. Then the writer resigns, and the restored files begin a new branch of the log (`branching`). If
no instance can become the writer, because replay has stopped or promotions fail, one instance is elected leader without
promoting its server, and runs the same steps.

Invariant: the epoch history keeps the backtrack's name, so a backtrack happens once at most.

See docs/design/backup.md#backtracks.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.contract.status import BacktrackRequest, BacktrackStage, BacktrackStatus, Leniency
from borealis_engine.contract.volume import Epoch, format_lsn
from borealis_engine.instance.agent.attachment import InstanceIdentity
from borealis_engine.instance.agent.failover.takeover import campaign, unless_ended
from borealis_engine.instance.agent.travel.branching import Branching
from borealis_engine.instance.agent.travel.origin import VolumeOrigin
from borealis_engine.instance.agent.travel.restoration import FAILURES, INTERRUPTIONS, Restored, Tell, restore_point
from borealis_engine.instance.cache.space_limits import SpaceLimits
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.host.directories import Trash
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.volume.client.errors import Cause, ImageNotMade, LeadershipEnded, OtherMajor
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.history import STRANDED
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.core.point import Point
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
ATTEMPTS: Final = 3  # writers that may try one backtrack: each attempt can cost clients a failover
SWITCH_S: Final = 30.0  # seconds without a writer, after which the attempt is given up
LOOK_S: Final = 0.1  # polling interval for free disk space


@dataclass(frozen=True, slots=True, kw_only=True)
class _Prepared:
    """A backtrack whose target state has been restored and uploaded, but is not yet the current database."""

    name: str
    restored: Restored
    epoch: Epoch  # of the writer that was asked


class Backtracker:
    """Runs the backtracks of one instance, one at a time. A backtrack continues across the restart of the server."""

    def __init__(
        self,
        engine: SqlEngine,
        setup: InstanceSetup,
        identity: InstanceIdentity,
        members: Members,
        images: ImageClient,
        branching: Branching,
        trash: Trash,
        on_change: Callable[[], None],
    ) -> None:
        self.status: BacktrackStatus | None = None  # answers the last request; `abandon` resets it
        self._engine = engine
        self._setup = setup
        self._identity = identity
        self._members = members
        self._images = images
        self._branching = branching
        self._trash = trash
        self._on_change = on_change
        self._preparing: asyncio.Task[None] | None = None
        self._asked: BacktrackRequest | None = None  # the last request that was begun
        self._alone: tuple[BacktrackRequest, Point, str] | None = None  # with the branch's name; until prepared
        self._is_final = False  # `status` is a failure without a writer, which outlives the next incarnations
        self._prepared: _Prepared | None = None  # from the end of the leadership until `switch`
        self._stack = AsyncExitStack()  # deletes the restored directory, and unpins its image

    @property
    def is_prepared(self) -> bool:
        """Return whether a backtrack's target state is restored and uploaded, so that `switch` can make it current."""
        return self._prepared is not None

    @property
    def is_busy(self) -> bool:
        """Return whether a backtrack is under way."""
        return self.is_prepared or self._alone is not None or bool(self._preparing and not self._preparing.done())

    def request(self, request: BacktrackRequest, leadership: Leadership) -> None:
        """Start a backtrack on the writer, unless one is running or this request has already succeeded or failed.

        Raise ValueError if the request's point cannot be parsed.
        """
        point = Point.parse(request.point)
        if self.is_busy or not self._admit(request, leadership.elected.result().history):
            return
        if request.leniency:
            self._tell(request.uid, BacktrackStage.FAILED, "the cluster has a writer again, so nothing needs recovery")
            return

        async def prepare() -> None:
            if await self._prepare(request, point, request.name, leadership):
                leadership.end(f"backtrack {request.name} to {request.point}", Cause.BACKTRACK)

        self._tell(request.uid, BacktrackStage.RESTORING, "choosing an image")
        self._preparing = start_task(prepare(), "the backtrack")

    def request_alone(self, request: BacktrackRequest, *, is_stranded: bool) -> bool:
        """Request a backtrack on a cluster without a writer. Return whether `prepare_alone` should now be called.

        `is_stranded` means that the backtrack abandons log that cannot be replayed, which the new branch's name
        records.
        """
        point = Point.parse(request.point)
        if self.is_busy or (self.status is not None and self.status.uid == request.uid):
            return False
        self._alone = request, point, STRANDED + request.name if is_stranded else request.name
        self._tell(request.uid, BacktrackStage.RESTORING, "asking the storage nodes")
        return True

    async def prepare_alone(self) -> None:
        """If a backtrack was requested while the cluster has no writer, restore the database as of its target.

        This instance holds the volume's leadership meanwhile, so that no other instance becomes the writer.
        """
        if self._alone is None:
            return
        request, point, name = self._alone
        leadership = self._branching.new_leadership(self._engine.log)
        try:
            elected = await campaign(leadership, lease=self._identity.lease)
            if self._admit(request, elected.history):
                await unless_ended(leadership, self._prepare(request, point, name, leadership))
            self._is_final = not self.is_prepared
        except LeadershipEnded as error:
            log.warning("backtrack %s is interrupted: %s", request.name, error)
            self._alone = None
            await self.abandon()
        finally:
            self._alone = None
            await leadership.aclose(resign=True)

    async def switch(self) -> None:
        """Make the restored state the current database, by starting a new branch of the log from it.

        Success is only known after the next election, whose epoch history then contains the backtrack.
        """
        prepared, self._prepared = self._prepared, None
        assert prepared is not None
        try:
            async with asyncio.timeout(SWITCH_S):
                await self._branching.switch(prepared.restored, prepared.name, after=prepared.epoch)
        except FAILURES as error:
            reason = str(error) or "the storage nodes are too slow"
            log.warning("backtrack %s is interrupted: %s", prepared.name, reason)
        else:  # clients wait for the next server, which starts before the restored files are deleted
            if prepared.restored.cache is not None:
                await prepared.restored.cache.freeze()  # eviction would use the directory's old name
            with suppress(OSError):  # then they are deleted now
                self._trash.add(prepared.restored.data.rename(self._setup.fresh("data")))
        finally:
            await self._stack.pop_all().aclose()

    async def abandon(self, history: History = ()) -> None:
        """Cancel any backtrack in progress, and delete its files.

        If the new writer's `history` contains the backtrack, report it as done without waiting for another request.
        """
        preparing, self._preparing = self._preparing, None
        if preparing is not None:
            await stop_tasks(preparing)
        self._prepared = None
        if self._alone is None and not self._is_final:
            self._report(_find_done(self._asked, history) if self._asked else None)
        await self._stack.pop_all().aclose()

    def _admit(self, request: BacktrackRequest, history: History) -> bool:
        """Return whether to start the requested backtrack. If it is already done or has failed, report that."""
        self._is_final = False
        if done := _find_done(request, history):
            self._report(done)
        elif sum(entry.epoch > request.epoch for entry in history) >= ATTEMPTS:
            self._tell(request.uid, BacktrackStage.FAILED, f"{ATTEMPTS} writers ended meanwhile: see their logs")
        elif self._alone is not None or self.status is None or self.status.uid != request.uid:
            self._asked = request
            return True
        return False

    async def _prepare(self, request: BacktrackRequest, point: Point, name: str, leadership: Leadership) -> bool:
        """Restore the database as of `point`, and upload its pages to the storage nodes. Return True on success.

        `name` is the name of the log branch that the backtrack will start. A failure does not affect clients.
        """

        def tell(step: str) -> None:
            self._tell(request.uid, BacktrackStage.RESTORING, step)

        try:
            origin = VolumeOrigin(point, self._members, zone=self._identity.zone, connections=self._images.connections)
            await self._stack.enter_async_context(aclosing(origin))
            async with sparing_disk(self._setup.data):
                restored = await self._restore(origin, tell, request.leniency)
                tell("uploading the restored pages to the storage nodes")
                await self._branching.upload(restored)
        except Exception as error:
            log.warning("backtrack %s has failed: %s", name, error, exc_info=not isinstance(error, FAILURES))
            await self._stack.pop_all().aclose()
            message = str(error) or type(error).__name__
            major = error.major if isinstance(error, OtherMajor) else ""
            self._report(BacktrackStatus(uid=request.uid, stage=BacktrackStage.FAILED, message=message, major=major))
            return False
        log.info("backtrack %s has restored the database as of %s", name, format_lsn(restored.reached))
        self._prepared = _Prepared(name=name, restored=restored, epoch=leadership.epoch)
        self._tell(request.uid, BacktrackStage.SWITCHING, "the instances restart")
        return True

    async def _restore(self, origin: VolumeOrigin, tell: Tell, leniency: Leniency) -> Restored:
        keys = self._members.keys
        stream = await self._stack.enter_async_context(aclosing(self._images.open_stream()))
        restore = partial(
            restore_point, origin, self._engine, self._setup, keys=keys, stream=stream, tell=tell, leniency=leniency
        )
        try:
            return await self._stack.enter_async_context(restore())
        except INTERRUPTIONS as error:
            log.warning("point-in-time recovery was interrupted, retrying: %s", error)
        return await self._stack.enter_async_context(restore())

    def _tell(self, uid: str, stage: BacktrackStage, message: str) -> None:
        self._report(BacktrackStatus(uid=uid, stage=stage, message=message))

    def _report(self, status: BacktrackStatus | None) -> None:
        if status != self.status:
            self.status = status
            self._on_change()


def _find_done(request: BacktrackRequest, history: History) -> BacktrackStatus | None:
    """Return the status DONE if the epoch history already contains the requested backtrack; otherwise None."""
    for entry in history:
        if entry.backtrack is not None and entry.backtrack.name.removeprefix(STRANDED) == request.name:
            stage = BacktrackStage.DONE
            return BacktrackStatus(uid=request.uid, stage=stage, left_lsn=entry.start, at=entry.backtrack.at)
    return None


@asynccontextmanager
async def sparing_disk(folder: Path) -> AsyncIterator[None]:
    """Abort the block with ImageNotMade if the disk is about to fill up, because that would crash the writer."""
    disk = DiskSpace.of(folder)
    least = min(disk.free, SpaceLimits.of(disk).least) // 2  # the caches keep at least twice as much free

    async def watch() -> None:
        while DiskSpace.of(folder).free >= least:  # noqa: ASYNC110
            await asyncio.sleep(LOOK_S)
        limit.reschedule(0)

    watching = start_task(watch(), "the disk space monitor of a backtrack")
    try:
        async with asyncio.timeout(None) as limit:
            yield
    except TimeoutError as error:
        if not limit.expired():
            raise
        remedy = "enlarge spec.instance.scratch, or clone the point instead"
        raise ImageNotMade(f"it has left less than {least >> 20} MiB of the writer's disk free: {remedy}") from error
    finally:
        watching.cancel()
