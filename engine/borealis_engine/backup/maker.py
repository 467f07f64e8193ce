"""Makes the backup of a volume, all the time: the log within seconds, an image now and then.

Invariants: log is copied only up to record ends at or below D, which never change (docs/volume.md), and an image is
named only once all its blobs are in the store. So whatever dies or freezes on the way, what is there can be restored,
and two makers at once do no harm.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from borealis_engine.backup.contents import ABOUT, About, Contents
from borealis_engine.backup.holds import HoldKeeper
from borealis_engine.backup.image_copier import LOOK_S, ImageCopier
from borealis_engine.backup.log_copier import LogCopier
from borealis_engine.backup.object_store import ObjectMissing, ObjectStore, StoreFailed
from borealis_engine.backup.verification import Verifier
from borealis_engine.client.committed_end import find_committed_end
from borealis_engine.client.connections import Connections
from borealis_engine.client.errors import LogGone, VolumeError
from borealis_engine.client.images import HOLD_S, ImageClient
from borealis_engine.client.log_source import NearestLogSource
from borealis_engine.client.members import Members
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.status import BackupStatus
from borealis_engine.contract.volume import Lsn
from borealis_engine.core.attachable import by_age, find_attachable
from borealis_engine.core.messages import History
from borealis_engine.postgres.attached import Site
from borealis_engine.postgres.errors import PostgresError
from borealis_engine.postgres.feed import FeedServer, System
from borealis_engine.postgres.starting_image import StartingImage
from borealis_engine.proto.backup import BackupImage, ObjectMalformed

log = logging.getLogger(__name__)
AGAIN_S: Final = 5.0  # seconds after a failure
WATCH_S: Final = 1.0  # seconds between two looks at the Snapshots, and at the schedule
COUNT_S: Final = 600.0  # seconds between two listings of all objects
EXPECTED: Final = (StoreFailed, ObjectMalformed, VolumeError, PostgresError)
WAITING: Final = 4  # log may wait for the store on a quarter of the smallest storage node's disk


class BackupMaker:
    """The maker in one process. `run` never ends, and `status` says how far the backup reaches."""

    def __init__(
        self, place: BackupPlace, secret: Path | None, members: Members, site: Site, *, zone: str,
        on_change: Callable[[], None],
    ) -> None:  # fmt: skip
        self.status = BackupStatus()
        self._place, self._secret, self._members, self._on_change = place, secret, members, on_change
        self._verifier = Verifier(replace(place, uid=members.config.cluster_uid), secret, site)
        self._source = NearestLogSource(members, zone=zone, batched=True)
        self._images = ImageClient(members, zone=zone)
        # To find out where the commits end, without an influence on where log is read
        self._connections, self._asked = Connections(members), NearestLogSource(members, zone=zone)
        self._log: LogCopier | None = None  # the last one; None until it is known how much log is in the store
        # Images in the store by the names of their objects. Their descriptions may have 100 MB, so a store that takes
        # nothing is not asked for them every AGAIN_S
        self._known = dict[str, BackupImage]()
        self._trouble = ""  # what failed lately beside the log; the next good look at the images clears it
        self._gone = False  # the volume has dropped log that is not in the store; the next attempt begins with an image

    async def run(self, is_ready: Callable[[], bool]) -> None:
        """Make the backup until cancelled. After a failure, begin again with what is in the store.

        A verification begins only while `is_ready`: the materializer has taken what it needs of the disk.
        """
        verifying = asyncio.create_task(self._verify(is_ready), name="verifies the backup")
        keeping = asyncio.create_task(self._keep_log(), name="keeps log for the backup")
        try:
            while True:
                try:
                    await self._make()
                except* Exception as group:  # noqa: BLE001 - no fault of the backup may end the making of images
                    self._fail(group)
                await asyncio.sleep(AGAIN_S)
        finally:
            keeping.cancel()
            verifying.cancel()
            await asyncio.gather(keeping, verifying, return_exceptions=True)
            await self._images.aclose()
            self._connections.close()

    def _fail(self, error: Exception) -> str:
        """Log and report a failure. Return what it was."""
        while isinstance(error, ExceptionGroup):
            error = error.exceptions[0]
        trouble = str(error) or type(error).__name__
        log.warning("the backup waits: %s", trouble, exc_info=None if isinstance(error, EXPECTED) else error)
        self._report(replace(self.status, trouble=trouble))
        return trouble

    def _report(self, status: BackupStatus) -> None:
        if status != self.status:
            self.status = status
            self._on_change()

    async def _make(self) -> None:
        """Copy log and images until something fails."""
        store = ObjectStore(self._place.url, self._secret)
        contents = Contents(store, f"{self._place.cluster}/{self._members.config.cluster_uid}/")
        contents.images = self._known
        await contents.read()
        self._known = contents.images
        history, durable = await self._source.find_durable()
        if not history:
            return  # there is no volume yet
        await contents.require_volume(history)
        copier = ImageCopier(
            contents, self._images, self._source, days=self._place.retention_days, describe=self._describe
        )
        restorable = contents.find_restorable()
        if self._gone or not restorable:
            first = await copier.choose(history)
            start, segment_size = first.log_start, first.segment_size
            await self._describe(contents, first)
        else:
            start, segment_size = restorable[-1].end, restorable[-1].image.segment_size
        system = System(identifier=0, version="", segment_size=segment_size)  # pieces of log depend on the size alone
        feed = FeedServer(self._source, system, history=history, durable=durable)
        self._trouble = ""
        self._log, self._gone = LogCopier(contents, feed, start), False
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._log.look_ahead(lambda: self._find_end(feed)))
            tasks.create_task(self._copy_log(self._log, contents))
            tasks.create_task(self._copy_images(copier, lambda: feed.history))
            tasks.create_task(self._hold_snapshots(HoldKeeper(contents)))
            tasks.create_task(self._count_bytes(contents))

    async def _hold_snapshots(self, keeper: HoldKeeper) -> None:
        """Keep the Snapshots of the configuration in the store. A failure does not keep log from there."""
        while True:
            try:
                await keeper.follow_pins(self._members.config)
            except EXPECTED as error:
                self._trouble = self._fail(error)
                await asyncio.sleep(AGAIN_S)
            self._report(replace(self.status, snapshots=keeper.stored))
            await asyncio.sleep(WATCH_S)

    async def _count_bytes(self, contents: Contents) -> None:
        """Report the size of the backup now and then. The copiers report a store that is away."""
        while True:
            await asyncio.sleep(AGAIN_S)
            if contents.earliest:
                with suppress(StoreFailed):
                    listed = await contents.store.list(contents.folder)
                    self._report(replace(self.status, size=sum(each.size for each in listed)))
                await asyncio.sleep(COUNT_S)

    async def _verify(self, is_ready: Callable[[], bool]) -> None:
        """Verify the backup whenever that is due, and there is something to restore."""
        while self._place.verify_schedule:
            try:
                if self.status.latest and is_ready():
                    await self._verifier.verify_if_due()
            except StoreFailed as error:
                self._trouble = self._fail(error)
                await asyncio.sleep(LOOK_S)
            last = self._verifier.last
            self._report(replace(self.status, verified_at=last.ended_at, fault=last.fault))
            await asyncio.sleep(WATCH_S)

    async def _find_end(self, feed: FeedServer) -> tuple[History, Lsn]:
        return await find_committed_end(self._connections, self._asked, feed.durable)

    async def _copy_images(self, copier: ImageCopier, history: Callable[[], History]) -> None:
        """Copy images, and begin again after failures. They do not keep log from the store."""
        while True:
            try:
                await copier.run(history, self._recover)
            except Exception as error:  # noqa: BLE001 - as in `run`
                self._trouble = self._fail(error)
            await asyncio.sleep(LOOK_S)

    def _recover(self) -> None:
        """Report that images can be copied again."""
        self._trouble = ""

    async def _copy_log(self, copier: LogCopier, contents: Contents) -> None:
        def tell(complete_at: float) -> None:
            latest = complete_at if contents.earliest else 0.0
            self._report(replace(self.status, earliest=contents.earliest, latest=latest, trouble=self._trouble))

        try:
            await copier.run(tell)
        except LogGone as error:
            self._gone = True
            raise LogGone(f"the volume has dropped log that the backup lacks, so it begins anew: {error}") from error

    async def _describe(self, contents: Contents, image: StartingImage) -> None:
        """Write which cluster it is, unless that is there."""
        with suppress(ObjectMissing):
            await contents.about()
            return
        about = About(
            uid=self._members.config.cluster_uid, cluster=self._place.cluster, major=image.major,
            master_username=self._place.master_username, system_identifier=image.system_identifier,
            began_at=time.time(),
        )  # fmt: skip
        await contents.store.put(contents.folder + ABOUT, about.to_json())

    async def _keep_log(self) -> None:
        """Keep the volume from dropping log that is not in the store yet, up to a bound."""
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
