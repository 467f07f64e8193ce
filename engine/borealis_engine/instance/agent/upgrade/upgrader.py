"""The upgrader: prepares another major version while the writer runs, then leads the volume to start a new log branch.

For an upgrade, it first rehearses all steps at the current end of the log. After the writer has resigned, it repeats
them at the final end. For a backtrack across an upgrade, it restores the target point once, with the old binaries.

Invariant: the upgrader holds no durable state. Until the single log record that it writes is durable, the volume has
the old version, and any instance may become the writer again. Afterwards the volume has the new version.
"""

import asyncio
import logging
import secrets
import shutil
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import Any, Final

from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.contract.upgrade import CutoverRequest, UpgraderStage, UpgraderStatus, UpgraderTask
from borealis_engine.contract.volume import Epoch, Lsn, VolumeConfig
from borealis_engine.instance.agent.attachment import Attachment, InstanceIdentity
from borealis_engine.instance.agent.failover.takeover import campaign, unless_ended
from borealis_engine.instance.agent.travel.branching import DRAFT, Branching, Overtaken
from borealis_engine.instance.agent.travel.origin import VolumeOrigin
from borealis_engine.instance.agent.travel.restoration import FAILURES, Restored, recover_point, restore_point
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.major_upgrade import Conversion, Converted, MajorUpgrade
from borealis_engine.instance.sql_engine.setup import InstanceSetup, Purpose
from borealis_engine.service.host.account import make_private
from borealis_engine.service.host.errors import BinariesMissing, StartFailed, UpgradeBlocked
from borealis_engine.volume.client.blob_stream import BlobStream
from borealis_engine.volume.client.errors import ImageNotMade
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.history import backtracks, describe_version
from borealis_engine.volume.core.journal import NOBODY
from borealis_engine.volume.core.leading.fault_detection import MemberHealth
from borealis_engine.volume.core.placement import largest_blob
from borealis_engine.volume.core.point import Point
from borealis_engine.volume.transport.tasks import race, start_task, stop_tasks

log = logging.getLogger(__name__)
ATTEMPTS: Final = 3  # per process
# A cut-over times out after SWITCH_S seconds plus SWITCH_FACTOR times the duration of its rehearsal
SWITCH_S = 90.0
SWITCH_FACTOR = 4
NEW_DIRECTORY: Final = 64 << 20  # bytes of an empty database, which is written without waiting for the cache
LONGEST_TAIL: Final = 600  # characters of a server's log in the status
NO_SPACE: Final = (
    "the storage nodes have no free space for the new page image: raise spec.storage.maxSize, or enlarge the claims"
)


class Upgrader:
    """Runs one major upgrade, or one backtrack to a point before a major upgrade.

    The callback `open_upgrade` creates the engine's `MajorUpgrade`. It blocks, and is not called for a backtrack.
    """

    member_health: tuple[MemberHealth, ...] = ()  # only a writer tracks the health of members

    def __init__(
        self,
        task: UpgraderTask,
        engine: SqlEngine,
        open_upgrade: Callable[[], MajorUpgrade],
        setup: InstanceSetup,
        identity: InstanceIdentity,
        members: Members,
        on_change: Callable[[], None],
    ) -> None:
        self.attachment = Attachment(engine, setup, identity, members, on_change, purpose=Purpose.RECOVERY)
        self._task = task
        self._engine = engine
        self._open_upgrade = open_upgrade
        self._setup = setup
        self._identity = identity
        self._members = members
        self._on_change = on_change
        self._branching = Branching(identity, members, self.attachment.images)
        self._status = UpgraderStatus(attempt="", stage=UpgraderStage.PREPARING)
        self._asked = asyncio.Event()  # set by the `CutoverRequest` of the current attempt
        self._after = NOBODY  # the epoch in that request
        self._leadership: Leadership | None = None  # set during the cut-over
        self._online_s = 0.0  # `Converted.online_s` of the last conversion

    @property
    def status(self) -> InstanceStatus:
        """Return the status for the operator."""
        return replace(self.attachment.status, role=Role.UPGRADER, upgrader=self._status)

    @property
    def where(self) -> tuple[int, Lsn]:
        """Return the upgrader's epoch and durable LSN while it leads the volume, and zeros at other times."""
        return (self._leadership.epoch, self._leadership.durable) if self._leadership else (0, Lsn(0))

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Adopt a volume configuration if it is newer than the current one. Return the newer of the two."""
        kept = self._members.configure(config)
        if self._leadership is not None:
            self._leadership.configure(kept)
        return kept

    def want_cutover(self, request: CutoverRequest) -> bool:
        """Start the final phase of the upgrade, which switches the volume to the other major version.

        Return False if `request` is for a different upgrade attempt, or if this one is still preparing or has failed.
        """
        if request.attempt != self._status.attempt or self._status.stage in (
            UpgraderStage.PREPARING,
            UpgraderStage.FAILED,
        ):
            return False
        if self._status.stage is UpgraderStage.READY:
            self._after = Epoch(request.epoch)
            self._report(stage=UpgraderStage.SWITCHING, message="fixing the end of the log")
            self._asked.set()
        return True

    async def run(self, stopping: asyncio.Event) -> bool:
        """Run the major upgrade or its undo, then keep reporting the result in the status until `stopping` is set."""
        self.attachment.state.become(Role.UPGRADER, "", ready=True)
        working = start_task(self._keep_trying(), "the upgrader")
        try:
            await stopping.wait()
        finally:
            await stop_tasks(working)
        return True

    async def _keep_trying(self) -> None:
        for left in reversed(range(ATTEMPTS)):
            self._asked.clear()
            self._status = UpgraderStatus(attempt=secrets.token_hex(8), stage=UpgraderStage.PREPARING)
            async with AsyncExitStack() as stack:  # clients do not wait for the deletion of its files
                try:
                    await (self._upgrade(stack) if self._task.source else self._backtrack(stack))
                    return
                except Exception as error:
                    reason = explain_failure(error)
                    log.warning("could not change major version: %s", reason, exc_info=not isinstance(error, FAILURES))
                    if isinstance(error, UpgradeBlocked | BinariesMissing) or not left:
                        obstacles = error.obstacles if isinstance(error, UpgradeBlocked) else (reason,)
                        self._report(stage=UpgraderStage.FAILED, message="", obstacles=obstacles)
                        return
                    self._report(stage=UpgraderStage.PREPARING, message=f"retrying after an error: {reason}")

    async def _upgrade(self, stack: AsyncExitStack) -> None:
        upgrade = await asyncio.to_thread(self._open_upgrade)
        began = time.monotonic()
        async with AsyncExitStack() as rehearsal:
            rehearsed = await self._convert(rehearsal, upgrade, Point(), NOBODY)
            identifier = rehearsed.image.system_identifier
            largest = largest_blob(self._members.config)
            await rehearsed.make_image(
                DRAFT,
                NOBODY,
                system_identifier=identifier,
                made_at=0.0,
                largest_blob=largest,
                image_format=self._members.config.image_format,
            )
            self._report(rehearsed_s=round(time.monotonic() - began - self._online_s, 1))
        async with self._switch(rehearsed) as leadership:
            elected = leadership.elected.result()
            converting = self._convert(stack, upgrade, Point(lsn=elected.end), elected.epoch)
            await self._write(leadership, await unless_ended(leadership, converting))

    async def _backtrack(self, stack: AsyncExitStack) -> None:
        origin = await stack.enter_async_context(self._open_origin(Point.parse(self._task.point)))
        stream = await self._open_stream(stack)
        restoring = restore_point(
            origin, self._engine, self._setup, keys=self._members.keys, stream=stream, tell=self._tell
        )
        restored = await stack.enter_async_context(restoring)
        self._tell("uploading the restored pages to the storage nodes")
        await self._branching.upload(restored)
        async with self._switch(restored) as leadership:
            # Replay begins at a multiple of the alignment, and refuses log pages of another version there
            size = restored.image.alignment
            lowest = Lsn((max(restored.lowest, leadership.elected.result().end) // size + 1) * size)
            await self._write(leadership, replace(restored, lowest=lowest))

    def _open_origin(self, point: Point) -> aclosing[VolumeOrigin]:
        return aclosing(VolumeOrigin(point, self._members, zone=self._identity.zone))

    async def _open_stream(self, stack: AsyncExitStack) -> BlobStream:
        return await stack.enter_async_context(aclosing(self.attachment.images.open_stream()))

    async def _convert(self, stack: AsyncExitStack, upgrade: MajorUpgrade, point: Point, epoch: Epoch) -> Restored:
        """Recover the database to `point` and convert it to the new version. The files exist until `stack` closes.

        `epoch` is the epoch in which the new version's log begins, or 0 for a dry run.
        """
        setup = self._setup
        work = self._setup.fresh("upgrade")
        origin = await stack.enter_async_context(self._open_origin(point))
        recovering = recover_point(origin, upgrade.source, setup, keys=self._members.keys, tell=self._tell)
        recovered = await stack.enter_async_context(recovering)
        stack.push_async_callback(asyncio.to_thread, partial(shutil.rmtree, work, ignore_errors=True))
        make_private(work, setup.account)
        replica = recovered.replica
        assert replica.directory is not None
        await replica.directory.create_all_files()  # each one is linked into the new directory
        if replica.cache is not None:
            await replica.cache.make_space(NEW_DIRECTORY)
        conversion = Conversion(
            old=replica.data,
            new=work / "data",
            environment=recovered.environment,
            files=replica.directory.lazy_files(),
            alignment=replica.image.alignment,
            origin=replica.records.history[0].start,
            epoch=epoch,
            tell=self._tell,
            is_rehearsal=epoch == NOBODY,
        )
        lost = replica.cache.has_lost_pages if replica.cache else asyncio.Event()
        converted = await unless_pages_lost(lost, upgrade.convert(replica.server, conversion))
        self._online_s = converted.online_s
        self._report(message="making the page image", notes=converted.notes)
        await asyncio.to_thread(recovered.capture.follow_links, converted.data)
        stream = None if conversion.is_rehearsal else await self._open_stream(stack)
        return await recovered.seal(self._engine, converted.data, converted.lowest, stream)

    @asynccontextmanager
    async def _switch(self, prepared: Restored) -> AsyncIterator[Leadership]:
        """Wait for the operator's request to switch major versions, and lead the volume during the block.

        Afterwards hold another election to verify that the log branch begun in the block is in the volume's history.
        """
        self._report(stage=UpgraderStage.READY, message="")
        await self._asked.wait()
        seconds = SWITCH_S + SWITCH_FACTOR * self._status.rehearsed_s
        try:
            async with (
                asyncio.timeout(seconds),
                self._branching.lead(prepared.log, self._task.name, after=self._after) as marked,
            ):
                self._leadership = marked
                yield marked
            self._leadership = deciding = self._branching.new_leadership(prepared.log, known=marked.epoch)
            try:
                history = (await campaign(deciding, lease=self._identity.lease)).history
            finally:
                await deciding.aclose(resign=True)
        except TimeoutError as error:
            raise ImageNotMade(
                f"the cut-over was abandoned after {seconds:.0f} s, while {self._status.message}"
            ) from error
        finally:
            self._leadership = None
        if [entry.epoch for entry in backtracks(history)[-1:]] != [marked.epoch]:
            raise Overtaken("another instance has been elected before the branch began")
        self.attachment.data_version = describe_version(self._engine.major, history)
        self._report(stage=UpgraderStage.DONE, message="")

    async def _write(self, leadership: Leadership, restored: Restored) -> None:
        self._tell("writing the branch to the storage nodes")
        writing = self._branching.write(leadership, restored, on_full=lambda: leadership.end(NO_SPACE))
        await unless_ended(leadership, writing)  # also cancels a capture that is waiting for the storage nodes

    def _tell(self, step: str) -> None:
        if step != self._status.message:
            log.info("%s", step)
            self._report(message=step)

    def _report(self, **changes: object) -> None:
        self._status = replace(self._status, **changes)  # type: ignore[arg-type]
        self._on_change()


def explain_failure(error: Exception) -> str:
    """Return the error message for a failed major upgrade.

    If a database server failed to start, include the end of its log, which would otherwise be lost with the pod.
    """
    reason = str(error) or type(error).__name__
    if isinstance(error, StartFailed) and error.log_tail not in reason:
        return f"{reason}: {error.log_tail[:LONGEST_TAIL]}"
    return reason


async def unless_pages_lost(lost: asyncio.Event, work: Coroutine[Any, Any, Converted]) -> Converted:
    """Run `work`, the conversion of a data directory. Cancel it and raise ImageNotMade if spilled pages are lost.

    The disk cache sets `lost` in that case, but stops only the old version's server. The new version's mysqld may hang
    after a failed read instead of exiting.
    """
    converting = asyncio.create_task(work)
    await race(converting, asyncio.create_task(lost.wait()))
    if lost.is_set():
        raise ImageNotMade("the storage nodes have lost pages that were spilled during the upgrade")
    return converting.result()
