"""The materializer: a replica without clients that turns the log into page images.

Invariant: it holds no durable state. It is never promoted, and if it crashes or hangs, another one continues from the
newest committed image. It needs no full copy of the database: like an instance's, its disk is a cache
(docs/design/images.md#the-materializer).
"""

import asyncio
import logging
import shutil
import time
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from typing import Final, Protocol

from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import IMAGING, BackupStatus, InstanceStatus, Role
from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.instance.agent.attachment import (
    OBSERVE_S,
    OTHER_VERSION_S,
    Attachment,
    InstanceIdentity,
    rest_between_looks,
)
from borealis_engine.instance.agent.imaging.image_comparison import IN_PARTS, ComparisonPolicy
from borealis_engine.instance.agent.imaging.imaging import Imaging
from borealis_engine.instance.agent.imaging.own_rebase import OwnRebase
from borealis_engine.instance.agent.imaging.replay_position import publish_replay_position
from borealis_engine.instance.agent.imaging.replay_report import ReplayReport
from borealis_engine.instance.agent.imaging.snapshot_imaging import SnapshotImaging
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.supervisor import Supervisor
from borealis_engine.instance.cache.fetching.page_filling import fill_pages, stays_sparse
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.data_directory import DataDirectory
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.replay_rate import ReplayRate, ReplayWork
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup, Purpose
from borealis_engine.instance.sql_engine.values import ReplayProgress
from borealis_engine.service.host.account import make_private
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import DiskTooSmall, InstanceError, OtherVersion
from borealis_engine.service.host.stalls import find_bottleneck
from borealis_engine.service.rest import is_resting
from borealis_engine.volume.client.errors import Cause
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.journal import NOWHERE
from borealis_engine.volume.core.leading.fault_detection import MemberHealth
from borealis_engine.volume.proto.pages import PAGE
from borealis_engine.volume.transport.tasks import expect_within, start_task, stop_tasks

log = logging.getLogger(__name__)
WATCH_S: Final = 1.0  # seconds between two checks of whether an image is due
COUNT_EVERY: Final = 64 << 10  # bytes of log after which the written pages are counted again
COUNT_SHARE: Final = 0.02  # maximum fraction of the time spent counting written pages
REPEATED: Final = 3  # after so many failed incarnations in a row, the status names the error
STEADY_S: Final = 60.0  # seconds after which an incarnation that is ready resets the count of failures
BEHIND_S: Final = 30.0  # seconds after which it makes images before it has caught up, so that a restart loses little
IMAGE_S: Final = 3600.0  # seconds after which the capture of an image is reported as hanging


class Backup(Protocol):
    """The interface through which the materializer runs the continuous backup. `BackupMaker` implements it."""

    @property
    def status(self) -> BackupStatus:
        """Return the status of the backup, including the LSN that it has reached."""

    async def run(self, replay: Attachment, second_server: asyncio.Lock) -> None:
        """Run the continuous backup until cancelled.

        `replay` is the materializer's replica, whose progress proves how much log can be restored. A backup
        verification holds the lock `second_server` while it runs its own database server.
        """

    def finish(self) -> None:
        """Start the final backup: stop writes to the volume permanently, and copy the rest of the log."""


class Materializer:
    """Runs a database server without clients that replays the log, and makes page images from its files.

    After each failure, the method `end` discards the server and its state, and a new server is started.
    """

    member_health: tuple[MemberHealth, ...] = ()  # only a writer tracks the health of members

    def __init__(
        self,
        engine: SqlEngine,
        setup: InstanceSetup,
        identity: InstanceIdentity,
        members: Members,
        on_change: Callable[[], None],
        settings: Settings | None = None,
        *,
        policy: ComparisonPolicy = IN_PARTS,
        rate: ReplayRate | None = None,
        backup: Backup | None = None,
    ) -> None:
        """Create a materializer, the replica without clients that makes page images.

        `policy` sets how much of each image is verified against the data directory, and `rate` measures replay speed.
        `backup` is the continuous backup, which runs alongside and is unaffected by restarts of the database server.
        """
        self.attachment = Attachment(engine, setup, identity, members, on_change, settings, purpose=Purpose.IMAGES)
        self._state = self.attachment.state
        self._setup = setup
        self._members = members
        self._on_change = on_change
        self._policy = policy
        self.backup = backup
        self._second_server = asyncio.Lock()  # the pod has memory and sockets for one server beside the replica
        self._snapshots = SnapshotImaging(
            engine,
            setup,
            members,
            self.attachment.images,
            zone=identity.zone,
            second_server=self._second_server,
            on_change=on_change,
        )
        self._rate = rate or ReplayRate()  # outlives each replica: the machine stays the same
        self._scratch: Path | None = None  # holds the notes of what the server writes, and new blobs
        self._imaging: Imaging | None = None  # None until the directory is extracted
        self._notes: WriteNotes | None = None  # likewise
        self._report = ReplayReport()  # of the present replica
        self._counted = NOWHERE  # the position at which the written pages were last counted
        self._reported = (0, "")  # the next image's size and error, as last reported to the operator
        self._count_at = 0.0  # not again before this time
        self._began = 0.0  # when the directory was extracted
        self._disk_needed = 0  # bytes, if the disk is too small; outlives each replica, until an image is published
        self._failures = 0  # consecutive incarnations that have failed
        self._failure = ""  # the error of the last one

    @property
    def status(self) -> InstanceStatus:
        """Return the status for the operator."""
        backup = self.backup.status if self.backup else None
        imaging = self._imaging
        problem = imaging.problem if imaging else ""
        if self._failures >= REPEATED:
            problem = self._failure
        status = replace(
            self.attachment.status, disk_needed=self._disk_needed, backup=backup, bottleneck=find_bottleneck()
        )
        status = replace(
            status, snapshot_images=self._snapshots.made, faults={**status.faults, **self._snapshots.faults}
        )
        if problem:
            status = replace(status, faults={**status.faults, IMAGING: f"fails: {problem}"})
        if imaging is None:
            return status
        redo = imaging.newest.redo if imaging.newest else 0
        return replace(status, image_lsn=redo, next_image=imaging.next_image, message=status.message or imaging.problem)

    @property
    def where(self) -> tuple[int, Lsn]:
        """Return the epoch that the materializer follows, and the highest known durable LSN; 0 while unknown."""
        return self.attachment.where

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Adopt a volume configuration if it is newer than the current one. Return the newer of the two."""
        return self._members.configure(config)

    async def run(self, stopping: asyncio.Event) -> bool:
        """Make page images, and the backup if one is configured. Return False if the process must be restarted."""
        tasks = [
            start_task(self._snapshots.run(lambda: self._state.fit), "the Snapshot request monitor"),
            start_task(publish_replay_position(self.attachment, self._members), "the report of the replay position"),
        ]
        try:
            if self.backup is None:
                return await Supervisor(self).run(stopping)
            tasks.append(start_task(self.backup.run(self.attachment, self._second_server), "the backup"))
            if not await Supervisor(self).run(stopping) and self.backup.status.finishing:
                await stopping.wait()  # a new process would have to begin again, and no more images are needed
            return stopping.is_set()
        finally:
            await stop_tasks(*tasks)

    async def serve(self) -> None:
        """Start a replica on the volume, replay the log, and make a page image whenever one is due."""
        attachment = self.attachment
        while (replica := attachment.replica) is None:
            try:
                await attachment.attach(*await attachment.find_volume(), self._launch)
            except OtherVersion:
                await attachment.pause(seconds=OTHER_VERSION_S)
        self._report = ReplayReport()
        imaging = self._imaging
        assert imaging is not None
        attachment.accompany(self._report.run(self._members, lambda: imaging.is_refused, lambda: imaging.feedback))
        async with aclosing(attachment.observe_replay(replica)) as reports:
            async for progress in reports:
                self._measure_rate(replica, progress)
                await self._step(replica, progress)
                if is_resting() and not (self._imaging and self._imaging.is_publishing):
                    await rest_between_looks(attachment)
                else:
                    self._report.requested.clear()
                    await attachment.pause(self._report.requested, seconds=WATCH_S if self._state.fit else OBSERVE_S)
                replica.require_following()

    async def drain(self, serving: asyncio.Task[None]) -> None:
        """Do nothing: a materializer has no clients."""

    async def _launch(self, replica: Replica) -> None:
        """Start the database server, and track which pages it writes.

        If the start fails for lack of space, report to the operator that the pod needs a larger disk.
        """
        try:
            files = await replica.lay_out()
            notes = await self._prepare_imaging(replica, files)
            await replica.start(environment=notes.environment, while_closed=self.attachment.while_closed)
        except InstanceError as error:
            if isinstance(error, DiskTooSmall) or self.attachment.is_disk_full:
                self._ask_for_disk()
            raise

    async def _prepare_imaging(self, replica: Replica, files: DataDirectory) -> WriteNotes:
        """Record the state of the files before the server starts. Return the tracker of the pages that it writes."""
        await self._clear()
        scratch = self._scratch = self._setup.fresh("maker")
        make_private(scratch, self._setup.account)
        notes = self._notes = WriteNotes(scratch / "notes")
        capture = await asyncio.to_thread(
            Capture,
            files.path,
            scratch / "spool",
            files.rules,
            base=files.tree,
            notes=notes,
            lazy=files.lazy_files(),
            keys=self._members.keys,
        )
        self._began = time.monotonic()
        rebase = None
        if files.cache is not None:
            rebase = OwnRebase(
                files.cache,
                self.attachment.images,
                self.attachment.choice,
                copies_on_write=lambda: self._members.config.copy_on_write,
            )
        self._imaging = Imaging(
            files,
            capture,
            self.attachment.images,
            self._rate,
            lambda: self._members.config,
            self.attachment.counters.images,
            policy=self._policy,
            history=lambda: replica.records.history,
            rebase=rebase,
            is_full=lambda: self._report.is_full,
            buffers=self._setup.place.shared_buffers,
        )
        return notes

    async def _step(self, replica: Replica, progress: ReplayProgress) -> None:
        """Become ready once replay has caught up, and make an image if one is due."""
        attachment = self.attachment
        state = self._state
        imaging = self._imaging
        assert imaging is not None
        if not state.fit and attachment.following.caught_up:
            await imaging.learn_newest()
            state.become(Role.MATERIALIZER, "", ready=True)
            if replica.faults is not None and not stays_sparse(replica.faults, self._members.config):
                fill = partial(fill_pages, history=lambda: replica.records.history, halt=replica.server.stop)
                attachment.accompany(fill(replica.faults, attachment.choice))
        if state.fit and time.monotonic() - self._began > STEADY_S:
            self._failures = 0
        if imaging.saved:
            state.mark_served()
            self._disk_needed = 0
        self._report.observe(progress.replay, makes_images=not imaging.problem and self._failures < REPEATED)
        await self._count_written(imaging, progress.replay)
        imaging.pace.wanted = self._report.wanted
        is_behind = time.monotonic() - self._began > BEHIND_S
        if state.fit or is_behind or imaging.is_publishing or self._report.is_full:
            with expect_within(IMAGING, IMAGE_S):
                await imaging.make_if_due(replica.server.quiesced, progress.replay, repeated_s=progress.repeated_s)

    async def _count_written(self, imaging: Imaging, replayed: Lsn) -> None:
        """Update the expected size of the next page image. The operator uses it to enlarge the volume in time."""
        began = time.monotonic()
        if self._notes is not None and abs(replayed - self._counted) >= COUNT_EVERY and began >= self._count_at:
            written = await asyncio.to_thread(self._notes.read)
            imaging.note_written(PAGE * await asyncio.to_thread(written.count), replayed)
            self._counted = replayed
            self._count_at = began + (time.monotonic() - began) / COUNT_SHARE
        if (current := (imaging.next_image >> 24, imaging.problem)) != self._reported:
            self._reported = current
            self._on_change()

    def _measure_rate(self, replica: Replica, progress: ReplayProgress) -> None:
        """Update the estimated replay rate. While pages still have to be fetched, count only replay's CPU time.

        Time spent waiting for pages would make replay look slow. A low rate makes page images due more often, and each
        capture pauses replay, which would slow it down further.
        """
        replayed = progress.replay
        effort = progress.effort
        assert effort is not None
        backlog = 0 if replica.faults and replica.faults.left else max(0, replica.records.whole - replayed)
        self._rate.observe(ReplayWork(replayed=replayed, backlog=backlog, at=time.monotonic(), **asdict(effort)))

    def _ask_for_disk(self) -> None:
        if not self._disk_needed:
            log.warning(
                "the materializer's disk is too small for the files that cannot be evicted: see spec.instance.scratch"
            )
            self._disk_needed = 2 * DiskSpace.of(self._setup.data).size
            self._on_change()

    async def end(self, reason: str, cause: Cause) -> None:
        """Count a failure, stop the server, and delete the directory and the unpublished blobs."""
        replica = self.attachment.replica
        if self._imaging is not None:
            await self._imaging.stop_publishing()
            if cause is not Cause.STOPPED and self.attachment.is_disk_full:
                self._ask_for_disk()
        if cause is not Cause.STOPPED and not (replica and replica.records.gone):  # as after a backtrack
            self._failures += 1
            self._failure = reason
        await self.attachment.halt(reason)
        await self.attachment.detach()
        await self._clear()

    async def _clear(self) -> None:
        """Stop making page images and delete their temporary files.

        The caller must already have deleted the data directory, unless no server has used it.
        """
        if self._imaging is not None:
            await self._imaging.aclose()
        if self._scratch is not None:
            await asyncio.to_thread(shutil.rmtree, self._scratch, ignore_errors=True)
        self._imaging = self._scratch = self._notes = None
