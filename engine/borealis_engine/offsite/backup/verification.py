"""Verifies a backup on a schedule, by restoring it into a scratch server and checking its tables.

The verification restores the last commit with the code of a real restore, and reads only the object store. The result
is kept in the store, so a new process neither forgets a failure nor repeats the work. The start time is stored too, so
a verification that crashes its pod does not cause a crash loop.

See docs/design/backup.md#verification.
"""

import asyncio
import logging
import time
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from borealis_engine.contract.backup import BackupPlace, allow_for_verification, find_owner
from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.progress import Work
from borealis_engine.contract.schedule import last_due
from borealis_engine.instance.agent.travel.restoration import FAILURES, restore_point
from borealis_engine.instance.images.image_reader import Stretch, read_tree, visit_pages
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.offsite.backup.origin import BackupOrigin
from borealis_engine.offsite.backup.store.errors import ObjectMissing
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.offsite.backup.store.survey import check_backups
from borealis_engine.service.progress import Meter, count_progress, track_work
from borealis_engine.volume.client.errors import OtherMajor
from borealis_engine.volume.core.point import Point
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.pages import PAGE
from borealis_engine.volume.transport.tasks import start_task

log = logging.getLogger(__name__)
VERIFICATION: Final = "verification"  # the name of the object in the store
AGAIN_S: Final = 3600.0  # seconds until a failed or interrupted verification is repeated
PATIENCE: Final = 10  # a stalled verification is abandoned after this multiple of its allowed time
LOOK_S: Final = 10.0  # seconds between checks for progress


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification(JsonValue):
    """The start and result of the last verification. Times are in seconds since 1970, or 0 before the first."""

    began_at: float = 0.0
    ended_at: float = 0.0  # below `began_at` while one runs, and after an interruption
    fault: str = ""

    def is_due(self, schedule: str, now: float) -> bool:
        """Return whether a verification has to begin now."""
        last = max(self.began_at, self.ended_at)
        unproven = bool(self.fault) or self.ended_at < self.began_at
        return last_due(schedule, now) > last or (unproven and now - last >= AGAIN_S)


class Verifier:
    """Runs the scheduled test restores of one backup."""

    def __init__(
        self,
        place: BackupPlace,
        secret: Path | None,
        engine: SqlEngine,
        setup: InstanceSetup,
        keys: KeyRing | None = None,
    ) -> None:
        """Set up the scheduled test restores of the backup at `place`.

        `place.uid` must be set, to select one backup. `secret` is the directory with the object store's credentials.
        """
        self.last = Verification()
        self._place = place
        self._secret = secret
        self._engine = engine
        self._setup = setup
        self._keys = keys
        self._name = f"{place.cluster}/{place.uid}/{VERIFICATION}"

    async def verify_if_due(self, size: int = 0) -> None:
        """Verify the backup if that is due. Raise StoreFailed if the start or the result cannot be stored.

        `size` is the backup's size in bytes, which determines the time limit.
        """
        if not self.last.is_due(self._place.verify_schedule, time.time()):
            return
        store = ObjectStore(self._place.url, self._secret)
        self.last = await self._read_last(store)
        if not self.last.is_due(self._place.verify_schedule, time.time()):
            return
        begun = replace(self.last, began_at=time.time())
        await store.put(self._name, begun.to_json().encode())
        try:
            with track_work(Work.VERIFICATION) as meter:
                fault = await self._find_fault(PATIENCE * allow_for_verification(size), meter)
        except OtherMajor as error:  # the store has no image of the present version yet
            log.info("postponed the backup verification: %s", error)
            self.last = begun
            return
        ended = replace(begun, ended_at=time.time(), fault=fault)
        elapsed_s = time.time() - begun.began_at
        log.info("backup verification finished in %.1f s: %s", elapsed_s, fault or "no problems found")
        try:
            await store.put(self._name, ended.to_json().encode())
        finally:
            self.last = ended  # only now, or the status could show an outcome that a restart then forgets

    async def _read_last(self, store: ObjectStore) -> Verification:
        try:
            return Verification.from_json(await store.get(self._name))
        except ObjectMissing, ValueError:
            return self.last

    async def _find_fault(self, seconds: float, meter: Meter) -> str:
        """Run a test restore. Return a description of the failure, timeout or corruption; empty on success."""
        origin = _OwnBackup(self._place, self._secret, self._keys)
        step = "reading the backup"

        def tell(text: str) -> None:
            nonlocal step
            step = text

        limit = asyncio.timeout(None)
        watching = start_task(_expire_when_idle(limit, seconds, meter), "the time limit of a verification")
        try:
            async with (
                limit,
                restore_point(
                    origin, self._engine, self._setup, keys=self._keys, stream=None, tell=tell, check=True
                ) as restored,
            ):
                if isinstance(restored.image, LaterImage) and restored.image.lazily:
                    tell("reading all pages of the page image")
                    await _read_all_pages(restored.image)
                tell("reading the backups from before a rebuild")
                return await self._check_earlier()
        except OtherMajor:
            raise
        except Exception as error:  # a real restore would hit the same error
            if limit.expired():
                return f"it was abandoned after {meter.describe().elapsed_s / 60:.0f} minutes, while {step}"
            log.warning("backup verification failed: %s", error, exc_info=not isinstance(error, FAILURES))
            return str(error) or type(error).__name__
        finally:
            watching.cancel()

    async def _check_earlier(self) -> str:
        """Verify the objects of the backups from before the volume was rebuilt.

        Return a description of the first missing or damaged object, or an empty string if there is none.
        """
        place = self._place
        owner = find_owner(self._place.uid)
        if owner == place.uid:
            return ""
        checked = await check_backups(ObjectStore(place.url, self._secret), place.cluster, owner, without=place.uid)
        return next(iter(checked.faults), "")


class _OwnBackup(BackupOrigin):
    """A restore source for the latest commit in the cluster's own backup."""

    field = "spec.backup"

    def __init__(self, place: BackupPlace, secret: Path | None, keys: KeyRing | None) -> None:
        super().__init__(Point(), place, secret, own=place.uid, keys=keys, encrypted=keys is not None)


async def _expire_when_idle(limit: asyncio.Timeout, seconds: float, meter: Meter) -> None:
    await asyncio.sleep(seconds)
    while meter.describe().advancing:  # noqa: ASYNC110
        await asyncio.sleep(LOOK_S)
    limit.reschedule(0)


async def _read_all_pages(image: LaterImage) -> None:
    """Read and unpack every page of a backed-up page image, to verify it.

    The test restore alone is not enough: if the database is larger than the disk, its server reads only some pages.
    """

    def unpack(path: str, stretches: Iterable[Stretch]) -> None:
        deque(stretches, maxlen=0)  # the iterator decrypts and decompresses

    tree = await read_tree(image.manifest, image.read, image.keys)
    await visit_pages(tree, image.read, unpack, count_progress("reading all pages", image.manifest.point.size // PAGE))
