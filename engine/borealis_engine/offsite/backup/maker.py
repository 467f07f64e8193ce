"""Backs up a volume continuously: the log within seconds, and page images periodically.

Invariants: log is copied only up to record boundaries at or below the durable LSN, so it never changes. A page image is
listed only once all its blobs are in the store. The stored data is therefore restorable even if a process crashes or
freezes, and two processes can safely write the same backup concurrently. The key ring of an encrypted volume is stored
before anything that needs it.

All log is copied, but a time counts as restorable only once the materializer has replayed the commits before it.
"""

import asyncio
import logging
import platform
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from pathlib import Path
from typing import Any, Final

from borealis_engine.contract.backup import SNAPSHOT_COPY, BackupPlace
from borealis_engine.contract.status import BackupStatus
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.attachment import Attachment, InstanceIdentity
from borealis_engine.instance.images.starting_image import StartingImage
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.offsite.backup.earlier_backups import EarlierBackups
from borealis_engine.offsite.backup.fence import FinalEnd, hold_log_end
from borealis_engine.offsite.backup.image_copier import LOOK_S, ImageCopier
from borealis_engine.offsite.backup.log_copier import LogCopier
from borealis_engine.offsite.backup.replay_proof import ReplayProof
from borealis_engine.offsite.backup.store.choice import PointNotReached, choose_restorable
from borealis_engine.offsite.backup.store.contents import ABOUT, IMAGE_VARIANT, NAMESPACE, About, Contents
from borealis_engine.offsite.backup.store.errors import ObjectMissing, StoreFailed
from borealis_engine.offsite.backup.store.holds import HoldKeeper
from borealis_engine.offsite.backup.store.key_ring import keep_key_ring
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.offsite.backup.store.platform import Platform, keep_platform
from borealis_engine.offsite.backup.store.stored_log import REST_S
from borealis_engine.offsite.backup.verification import Verifier
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.errors import ImageNotMade, LogGone, VolumeError
from borealis_engine.volume.client.images import HOLD_S, ImageClient
from borealis_engine.volume.client.log.committed_end import find_committed_end
from borealis_engine.volume.client.log.log_source import NearestLogSource
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.attachable import by_age, find_attachable
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.core.point import Point
from borealis_engine.volume.proto.backup import ObjectMalformed
from borealis_engine.volume.transport.tasks import describe_error, keep_trying, start_task, stop_tasks

log = logging.getLogger(__name__)
AGAIN_S: Final = 5.0  # retry delay after a failure
WATCH_S: Final = 1.0  # seconds between checks of the Snapshots and the schedule
COUNT_S: Final = 600.0  # seconds between two listings of all objects, at least
EXPECTED: Final = (StoreFailed, ObjectMalformed, VolumeError, InstanceError)
WAITING: Final = 4  # log that is not backed up yet may use a quarter of the smallest storage node's disk


class Part(Enum):
    """The backup tasks that fail and retry independently. The status shows the error of the first failing one."""

    FENCE = auto()
    LOG = auto()
    KEY_RING = auto()
    IMAGES = auto()
    SNAPSHOTS = auto()
    EARLIER = auto()
    VERIFICATION = auto()


class BackupMaker:
    """Runs a cluster's continuous backup. `run` never returns, and `status` reports the restorable window."""

    def __init__(
        self,
        place: BackupPlace,
        secret: Path | None,
        members: Members,
        engine: SqlEngine,
        setup: InstanceSetup,
        identity: InstanceIdentity,
        *,
        on_change: Callable[[], None],
    ) -> None:
        self._place = place
        self._secret = secret
        self._members = members
        self._identity = identity
        self._status = BackupStatus(keeps_earlier=True)
        self._on_change = on_change
        zone = identity.zone
        self._verifier = Verifier(replace(place, uid=members.config.backup_uid), secret, engine, setup, members.keys)
        self._log_format = engine.log
        self._platform = Platform(architecture=platform.machine(), version=engine.version)
        self._source = NearestLogSource(members, zone=zone, batched=True)
        self._images = ImageClient(members, zone=zone)
        # Used to find the end of the committed log, without affecting which storage node the log is read from
        self._connections = Connections(members)
        self._asked = NearestLogSource(members, zone=zone)
        self._log: LogCopier | None = None  # of the last attempt; None until it is known how much log is in the store
        # Cached across failures. Image descriptions may total 100 MB and the log may have millions of parts, so they
        # must not be read again every AGAIN_S while the store refuses writes
        self._contents: Contents | None = None
        self._errors = dict[Part, str]()  # the next success of a part removes its entry
        self._needs_new_image = (
            False  # the store lacks something that a restore needs; the next attempt begins with an image
        )
        self._settled = False  # this attempt has copied all images that were due
        self._finishing = asyncio.Event()
        self._proof = ReplayProof()
        self._fixed: FinalEnd | None = None  # while this process leads the volume
        self._concluded: FinalEnd | None = None  # the last end up to which the store was found to be complete

    @property
    def status(self) -> BackupStatus:
        """Return the backup's restorable window, current error and last verification result."""
        fixed = self._fixed
        last = self._verifier.last
        return replace(
            self._status,
            trouble=next((self._errors[part] for part in Part if part in self._errors), ""),
            verified_at=last.ended_at,
            fault=last.fault,
            finishing=self._finishing.is_set(),
            final=fixed is not None and (fixed is self._concluded or not fixed.history),
        )

    def finish(self) -> None:
        """Start the final backup: fence the writers and copy the remaining log. `status.final` reports completion."""
        self._finishing.set()
        self._on_change()

    async def run(self, replay: Attachment, second_server: asyncio.Lock) -> None:
        """Run the continuous backup until cancelled. After a failure, resume from the state in the object store.

        A test restore needs disk space for a second server. It therefore starts only while the materializer's own
        server (`replay`) is ready, by which time that server has claimed the space that it needs.
        """
        self._proof.attachment = replay
        verify = partial(self._verify, lambda: replay.state.fit, second_server)
        tasks = (
            start_task(self._keep_trying(Part.VERIFICATION, verify, LOOK_S), "the schedule of verifications"),
            start_task(self._keep_trying(Part.FENCE, self._fence, WATCH_S), "the fencing for the final backup"),
            start_task(self._keep_log(), "the retention of log that is not backed up yet"),
        )
        try:
            await self._keep_trying(Part.LOG, self._make, AGAIN_S)
        finally:
            await stop_tasks(*tasks)
            await self._images.aclose()
            self._connections.close()

    async def _keep_trying(self, part: Part, work: Callable[[], Coroutine[Any, Any, None]], pause_s: float) -> None:
        await keep_trying(work, partial(self._fail, part), pause_s)

    def _fail(self, part: Part, error: BaseException) -> None:
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        expected = isinstance(error, EXPECTED)
        self._errors[part] = (expected and str(error)) or describe_error(error)
        log.warning("backup failed, will retry: %s", self._errors[part], exc_info=None if expected else error)
        self._on_change()

    def _recover(self, *parts: Part) -> None:
        if [part for part in parts if self._errors.pop(part, None)]:
            self._on_change()

    def _report(self, status: BackupStatus) -> None:
        if status != self._status:
            self._status = status
            self._on_change()

    def _note_progress(self) -> None:
        if not self._status.latest:
            self._report(replace(self._status, progressed_at=time.time()))

    async def _make(self) -> None:
        """Continuously copy the transaction log and page images into the backup. Exit only by an exception."""
        folder = f"{self._place.cluster}/{self._members.config.backup_uid}/"
        if self._contents is not None:
            self._contents.store.reopen()  # the Secret may have changed
        contents = self._contents = self._contents or Contents(ObjectStore(self._place.url, self._secret), folder)
        await contents.read()
        history, durable = await self._source.find_durable()
        if not history:
            return  # there is no volume yet
        await self._prepare_folder(contents, history)
        copier = ImageCopier(
            contents,
            self._images,
            self._source,
            days=self._place.retention_days,
            describe=self._describe,
            on_blob=self._note_progress,
        )
        restorable = contents.find_restorable()
        if self._needs_new_image or not restorable:
            first = await copier.choose(history)
            start = first.log_start
            alignment = first.alignment
            await self._describe(contents, first)
        else:
            start = restorable[-1].end
            alignment = restorable[-1].image.alignment
        records = RecordStream(
            self._source, self._log_format.with_alignment(alignment), history=history, durable=durable
        )
        self._recover(Part.IMAGES, Part.SNAPSHOTS, Part.VERIFICATION)
        self._log = LogCopier(contents, records, start, self._members.keys, replayed=self._proof.find_end)
        self._needs_new_image = self._settled = False
        await self._copy(contents, records, self._log, copier)

    async def _copy(self, contents: Contents, records: RecordStream, copier: LogCopier, images: ImageCopier) -> None:
        members = self._members
        earlier = EarlierBackups(self._place, contents, lambda: members.config, self._images.read_blob, members.keys)
        copy_images = partial(images.run, lambda: records.history, self._settle)
        hold_snapshots = partial(self._hold_snapshots, HoldKeeper(contents), earlier)
        follow_key_ring = partial(self._follow_key_ring, contents, earlier)

        async def find_end() -> tuple[History, Lsn]:
            if self._platform.is_secondary != members.config.is_secondary:
                self._platform = replace(self._platform, is_secondary=members.config.is_secondary)
                await keep_platform(contents, self._platform)
            return await find_committed_end(self._connections, self._asked, records.durable)

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(copier.look_ahead(find_end))
            tasks.create_task(self._copy_log(copier, contents))
            tasks.create_task(self._conclude(copier, contents, earlier))
            tasks.create_task(self._count_bytes(contents, earlier))
            # A failure in these tasks does not stop the upload of log
            tasks.create_task(self._keep_trying(Part.IMAGES, copy_images, LOOK_S))
            tasks.create_task(self._keep_trying(Part.SNAPSHOTS, hold_snapshots, AGAIN_S))
            if members.config.rebuilds:
                tasks.create_task(self._keep_trying(Part.EARLIER, partial(self._maintain, earlier), LOOK_S))
            if members.config.encrypted:
                tasks.create_task(self._keep_trying(Part.KEY_RING, follow_key_ring, AGAIN_S))

    async def _prepare_folder(self, contents: Contents, history: History) -> None:
        """Check that the backup folder belongs to this volume, and write the metadata that a restore needs.

        The metadata is the wrapped key ring, the cluster's namespace, the variant of its container image, and the
        platform.
        """
        await contents.require_volume(history)
        if (config := self._members.config).key_ring is not None:
            await keep_key_ring(contents, config.key_ring, config.version)
        if self._place.namespace and not await contents.read_text(NAMESPACE):
            await contents.store.put(contents.folder + NAMESPACE, self._place.namespace.encode())
        if (variant := self._place.image_variant) and variant != await contents.read_text(IMAGE_VARIANT):
            await contents.store.put(contents.folder + IMAGE_VARIANT, variant.encode())
        self._platform = replace(self._platform, is_secondary=config.is_secondary)
        await keep_platform(contents, self._platform)

    async def _store_key_ring(self, contents: Contents, earlier: EarlierBackups) -> None:
        """Store the cluster's wrapped data keys (its key ring) in its current and earlier backups.

        Once all of these backups need the same KMS key version, report that version in the backup status.
        """
        config = self._members.config
        if config.key_ring is not None:
            stored = await keep_key_ring(contents, config.key_ring, config.version)
            if await earlier.store_key_rings() <= {stored.version}:
                self._report(replace(self._status, key_version=stored.version))
            self._recover(Part.KEY_RING)

    async def _follow_key_ring(self, contents: Contents, earlier: EarlierBackups) -> None:
        """Store the key ring after each rotation, and check periodically that it exists, since a restore needs it."""
        while True:
            ring = self._members.config.key_ring
            until = time.monotonic() + COUNT_S
            await self._store_key_ring(contents, earlier)
            while self._members.config.key_ring == ring and time.monotonic() < until:  # noqa: ASYNC110
                await asyncio.sleep(WATCH_S)

    def _settle(self) -> None:
        self._settled = True
        self._recover(Part.IMAGES)

    async def _hold_snapshots(self, keeper: HoldKeeper, earlier: EarlierBackups) -> None:
        """Keep the configured Snapshots pinned in the backup, and report which of them are restorable.

        `earlier` has the backups that the cluster made before its volume was rebuilt. Their Snapshots are reported too.
        """
        while True:
            try:
                await keeper.follow_pins(self._members.config)
            finally:
                found = earlier.stored.items()
                stored = (*keeper.stored, *(name for name, uid in found if uid))
                missing = (*keeper.missing, *(name for name, uid in found if not uid))
                copied = tuple(name for name, uid in found if SNAPSHOT_COPY in uid)
                self._report(replace(self._status, snapshots=stored, missing=missing, copied=copied))
            self._recover(Part.SNAPSHOTS)
            await asyncio.sleep(WATCH_S)

    async def _maintain(self, earlier: EarlierBackups) -> None:
        while True:
            await earlier.maintain()
            self._recover(Part.EARLIER)
            await asyncio.sleep(WATCH_S)

    async def _count_bytes(self, contents: Contents, earlier: EarlierBackups) -> None:
        """Report the size of the backup periodically. Store errors are ignored here, since the copiers report them."""
        while True:
            await asyncio.sleep(AGAIN_S if self._status.size else WATCH_S)
            if contents.earliest:
                with suppress(StoreFailed):
                    count, size = map(sum, zip(await contents.measure(), *await earlier.measure(), strict=True))
                    self._report(replace(self._status, size=size))
                    await asyncio.sleep(max(COUNT_S, count * REST_S))

    async def _verify(self, is_ready: Callable[[], bool], second_server: asyncio.Lock) -> None:
        """Test-restore the backup on its verification schedule, once it contains a restorable point.

        A test starts only while the materializer's own server `is_ready`. It holds the lock `second_server`, so that
        the pod runs at most one additional database server.
        """
        while self._place.verify_schedule and not self._finishing.is_set():
            if self._status.latest and self._status.size and is_ready():
                async with second_server:
                    await self._verifier.verify_if_due(self._status.size)
            self._recover(Part.VERIFICATION)
            await asyncio.sleep(WATCH_S)

    async def _copy_log(self, copier: LogCopier, contents: Contents) -> None:
        def tell(complete_at: float) -> None:
            latest, end = (complete_at, copier.end) if contents.earliest else (0.0, 0)
            if end > self._status.end_lsn:
                self._note_progress()
            self._report(replace(self._status, earliest=contents.earliest, latest=latest, end_lsn=end))
            if copier.is_working:
                self._recover(Part.LOG)

        try:
            await copier.run(tell)
        except LogGone as error:
            self._needs_new_image = True
            raise LogGone(
                f"the volume has removed transaction log that the backup lacks, so the backup starts over: {error}"
            ) from error

    async def _fence(self) -> None:
        """Wait until a final backup is requested, then fence all writers so that the log cannot grow."""

        def tell(fixed: FinalEnd | None) -> None:
            self._fixed = fixed
            if fixed is not None:
                self._recover(Part.FENCE)
            self._on_change()

        await self._finishing.wait()
        await hold_log_end(self._members, self._identity, self._log_format, tell)

    async def _conclude(self, copier: LogCopier, contents: Contents, earlier: EarlierBackups) -> None:
        """Complete the final backup: once the end of the log is fixed, wait until the backup can restore up to it."""
        await self._finishing.wait()
        while True:
            fixed = self._fixed
            if fixed is not None and fixed.history and fixed is not self._concluded:
                await self._store_key_ring(contents, earlier)
                at = fixed.at if await self._proof.reaches(fixed.end) else 0.0
                await copier.conclude(fixed.history, fixed.end, at)
                while not contents.earliest or not await self._is_restorable(contents, fixed.end):  # noqa: ASYNC110
                    await asyncio.sleep(WATCH_S)
                log.info("final backup completed: the entire transaction log is in the object store")
                self._concluded = fixed
                latest = max(self._status.latest, at)
                self._status = replace(self._status, earliest=contents.earliest, latest=latest, end_lsn=fixed.end)
                self._on_change()
            await asyncio.sleep(WATCH_S / 10)

    async def _is_restorable(self, known: Contents, end: Lsn) -> bool:
        """List the backup again, and return whether a restore to the latest commit would reach LSN `end`.

        If the restore would fall short although all uploads have finished, objects must have been deleted from the
        store. In that case, schedule another upload of the page image and raise ImageNotMade.
        """
        contents = Contents(known.store, known.folder)
        settled = self._settled
        contents.images = dict(known.images)
        with suppress(PointNotReached, ObjectMissing):
            await contents.about()
            if (await choose_restorable(contents, Point())).end >= end:
                return True
        if settled:
            self._needs_new_image = True
            self._contents = None
            raise ImageNotMade("the store lacks objects that were copied there, so the last image is copied again")
        return False

    async def _describe(self, contents: Contents, image: StartingImage) -> None:
        """Write the backup's metadata object if it is missing, or update its major version to that of `image`."""
        with suppress(ObjectMissing):
            if (about := await contents.about()).major != image.major:
                await contents.store.put(contents.folder + ABOUT, replace(about, major=image.major).to_json())
            return
        about = About(
            uid=self._members.config.backup_uid,
            cluster=self._place.cluster,
            engine=image.engine,
            major=image.major,
            master_username=self._place.master_username,
            system_identifier=image.system_identifier,
            began_at=time.time(),
            encrypted=self._members.config.encrypted,
        )
        await contents.store.put(contents.folder + ABOUT, about.to_json())

    async def _keep_log(self) -> None:
        """Keep the storage nodes from deleting log that is not backed up yet, until cancelled.

        The log is released once it exceeds a share of the smallest member's disk, so that a stalled backup cannot fill
        the volume.
        """
        using = ""
        while True:
            lists = await self._images.list_images(using=using)
            images = sorted(find_attachable(lists.values()), key=by_age)
            # Log stays from where replay of a used image begins
            copied = self._log.end if self._log else Lsn(0)
            below = [image for image in images if image.redo <= copied][-1:] or images[:1]
            most = min(member.weight for member in self._members.config.members) << 30
            using = below[0].manifest if below and images[-1].redo - below[0].redo < most // WAITING else ""
            await asyncio.sleep(HOLD_S)
