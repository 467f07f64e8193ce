"""The materializer: a standby without clients that turns the log into images.

Invariant: it owns nothing. It is never promoted, and whenever it dies, freezes or fails, another one goes on from the
newest image that counts. It needs no copy of the database: it starts without pages, as instances do (decision 052).
"""

import asyncio
import logging
import shutil
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, Protocol

from borealis_engine.client.errors import Cause
from borealis_engine.client.members import Members
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import BackupStatus, InstanceStatus, Role
from borealis_engine.contract.volume import Lsn
from borealis_engine.core.messages import History
from borealis_engine.postgres.account import make_private
from borealis_engine.postgres.attached import Attached, Site
from borealis_engine.postgres.capture import Capture
from borealis_engine.postgres.disk_room import DiskRoom
from borealis_engine.postgres.errors import DirectorySpent, DiskTooSmall, PostgresError
from borealis_engine.postgres.image_proof import A_PART, Scrutiny
from borealis_engine.postgres.imaging import Imaging
from borealis_engine.postgres.lazy_files import find_lazy_files
from borealis_engine.postgres.lives import OBSERVE_S, InstanceIdentity, Lives
from borealis_engine.postgres.materializer_disk import DiskUse, Remedy, decide_remedy, is_full
from borealis_engine.postgres.page_filling import fill_pages, stays_sparse
from borealis_engine.postgres.process import read_schedule
from borealis_engine.postgres.replay_rate import ReplayRate, ReplayWork
from borealis_engine.postgres.restartpoint import resume_replay
from borealis_engine.postgres.settings import ServerConfiguration
from borealis_engine.postgres.sql import Session, persist, rows
from borealis_engine.postgres.starting_image import LaterImage, StartingImage
from borealis_engine.postgres.write_notes import WriteNotes

log = logging.getLogger(__name__)
WATCH_S: Final = 1.0  # seconds between two looks at whether an image is due
_READS: Final = "select prefetch from pg_stat_recovery_prefetch"
_STARTUP: Final = "select pid from pg_stat_activity where backend_type = 'startup'"


class Backup(Protocol):
    """The maker of a backup; `backup.maker` has it."""

    @property
    def status(self) -> BackupStatus:
        """Return how far the backup reaches."""

    async def run(self, is_ready: Callable[[], bool]) -> None:
        """Make the backup until cancelled. `is_ready` says whether the materializer has taken its room on the disk."""


class Materializer(Lives):
    """One maker of images. `_end` resets what belongs to one life."""

    def __init__(
        self, site: Site, identity: InstanceIdentity, members: Members, on_change: Callable[[], None],
        settings: Settings | None = None, *, scrutiny: Scrutiny = A_PART, rate: ReplayRate | None = None,
        backup: Backup | None = None,
    ) -> None:  # fmt: skip
        """`scrutiny` says how much of the images is compared with the directory, and `rate` how fast replay is.

        `backup` is made beside the images, whatever becomes of PostgreSQL.
        """
        super().__init__(site, identity, members, on_change, settings)
        self._scrutiny, self._backup = scrutiny, backup
        self._rate = rate or ReplayRate()  # outlives each life: the machine stays the same
        self._scratch: Path | None = None  # holds the notes of what PostgreSQL writes, and new blobs
        self._imaging: Imaging | None = None  # None until PostgreSQL has started
        self._began, self._free_at_start = 0.0, 0  # when this life's directory was laid out, and bytes free then
        self._sparse = False  # this life's directory lacks pages, and does not get them in the background
        self._disk_needed = 0  # bytes, if the disk is too small; outlives each life, until an image is published

    @property
    def status(self) -> InstanceStatus:
        """Return the status for the operator."""
        backup, imaging = self._backup.status if self._backup else None, self._imaging
        status = replace(super().status, disk_needed=self._disk_needed, backup=backup)
        if imaging is None:
            return status
        redo = imaging.newest.redo if imaging.newest else 0
        return replace(status, image_lsn=redo, message=status.message or imaging.trouble)

    async def run(self, stopping: asyncio.Event) -> bool:
        """Make images, and the backup if there is to be one."""
        if self._backup is None:
            return await super().run(stopping)
        backing_up = asyncio.create_task(self._backup.run(lambda: self._ready), name="backup")
        try:
            return await super().run(stopping)
        finally:
            backing_up.cancel()
            await asyncio.gather(backing_up, return_exceptions=True)

    async def _start(
        self, image: StartingImage, history: History, durable: Lsn, configuration: ServerConfiguration
    ) -> Attached:
        if isinstance(image, LaterImage):
            image.stays_sparse = self._members.config.copy_on_write
        try:
            return await super()._start(image, history, durable, replace(configuration, makes_images=True))
        except PostgresError as error:
            if isinstance(error, DiskTooSmall) or (self._disk_at_failure and is_full(self._disk_at_failure)):
                self._ask_for_disk()
            raise

    async def _live(self) -> None:
        history, durable = await self._find_volume()
        attached = await self._attach(history, durable)
        self._sparse = attached.faults is not None and stays_sparse(attached.faults, self._members.config)
        self._following.begin(attached.feed)
        await persist(self._site.sql_address, lambda connection: self._work(attached, connection))

    async def _prepare(self, attached: Attached) -> None:
        """Have PostgreSQL note what it writes, from its start on."""
        await self._clear()
        scratch = self._scratch = self._site.fresh("maker")
        make_private(scratch, self._site.account)
        notes, image = WriteNotes(scratch / "notes"), attached.image
        attached.variables = notes.environment
        tree = image.tree if isinstance(image, LaterImage) else None
        lazy = find_lazy_files(attached)
        capture = partial(Capture, attached.data, scratch / "spool", notes=notes)

        def renew() -> Capture:
            if tree is None or lazy.is_complete():
                return capture()
            renewed = capture(base=tree, lazy=lazy)  # only that image has the missing pages
            renewed.copy_whole(*tree.files)
            return renewed

        self._began, self._free_at_start = time.monotonic(), DiskRoom.of(attached.data).free
        self._imaging = Imaging(
            attached, await asyncio.to_thread(capture, base=tree, lazy=lazy), self._images, self._rate,
            lambda: self._members.config, self.counters.images, scrutiny=self._scrutiny, renew=renew,
        )  # fmt: skip

    async def _work(self, attached: Attached, connection: Session) -> None:
        """Follow the log and make images. This begins again whenever the session is lost."""
        assert self._imaging is not None
        await resume_replay(connection)
        [(startup,)] = await rows(connection, _STARTUP)
        while True:
            await self._observe_replay(attached, connection)
            await self._measure_rate(attached, connection, int(str(startup)))
            if not self._ready and self._following.caught_up:
                await self._imaging.learn_newest()
                self._become(Role.MATERIALIZER, "", ready=True)
                if attached.faults is not None and not self._sparse:
                    self._accompany(fill_pages(attached, attached.faults, self._choice))
            early = self._keep_room(self._imaging) is not Remedy.NONE
            if self._ready or early or self._imaging.is_publishing:  # a long backlog may need images on the way
                await self._imaging.look(connection, self._following.progress.replay, early=early)
            await self._pause(seconds=WATCH_S if self._ready else OBSERVE_S)
            attached.require_following()

    async def _measure_rate(self, attached: Attached, connection: Session, startup: int) -> None:
        """Note the work of the startup process. While pages are missing, only its processor time counts.

        Waiting for pages would look like slow replay. Images would follow each other, and hold replay up further.
        """
        replayed, (running, queued) = self._following.progress.replay, read_schedule(startup)
        backlog = 0 if attached.faults and attached.faults.left else max(0, attached.feed.whole - replayed)
        [(reads,)] = await rows(connection, _READS)
        self._rate.observe(
            ReplayWork(
                replayed=replayed,
                backlog=backlog,
                at=time.monotonic(),
                running=running,
                queued=queued,
                reads=int(str(reads)),
            )
        )

    def _keep_room(self, imaging: Imaging) -> Remedy:
        """Return what the disk needs. Raise DirectorySpent if that is a new directory."""
        use = DiskUse(
            disk=DiskRoom.of(self._site.data), free_at_start=self._free_at_start, age_s=time.monotonic() - self._began,
            sparse=self._sparse, publishing=imaging.is_publishing, saved=imaging.saved, overflowed=imaging.overflowed,
        )  # fmt: skip
        if use.saved:
            self._served, self._disk_needed = True, 0
        remedy = decide_remedy(use)
        if remedy in (Remedy.FREE_DISK, Remedy.RELEASE_IMAGE):
            raise DirectorySpent(remedy.value)
        if remedy is Remedy.LARGER_DISK:
            self._ask_for_disk()
        return remedy

    def _ask_for_disk(self) -> None:
        if not self._disk_needed:
            log.warning("%s (spec.instance.scratch)", Remedy.LARGER_DISK.value)
            self._disk_needed = 2 * DiskRoom.of(self._site.data).size
            self._on_change()

    async def _end(self, reason: str, cause: Cause) -> None:
        if self._imaging is not None and not self._imaging.saved and is_full(DiskRoom.of(self._site.data)):
            self._ask_for_disk()
        await super()._end(reason, cause)
        await self._clear()

    async def _clear(self) -> None:
        """Stop the work on images, and delete what it has left. The directory is gone, or was never used."""
        if self._imaging is not None:
            await self._imaging.aclose()
        if self._scratch is not None:
            await asyncio.to_thread(shutil.rmtree, self._scratch, ignore_errors=True)
        self._imaging = self._scratch = None
