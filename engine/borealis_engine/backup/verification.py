"""Proves a backup on a schedule: restores its last commit into a scratch PostgreSQL, and runs amcheck (decision 049).

It reads the store alone, by the code of a real restore. The outcome is kept in the store, so a new maker neither
forgets a failure nor verifies again. So is the beginning: a verification that kills its pod does not do so in a loop.
"""

import logging
import time
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from borealis_engine.backup.object_store import ObjectMissing, ObjectStore
from borealis_engine.backup.origin import BackupOrigin
from borealis_engine.client.errors import ImageNotMade
from borealis_engine.client.log_until import LogUntil
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.schedule import last_due
from borealis_engine.contract.status import JsonValue
from borealis_engine.postgres.amcheck import require_intact
from borealis_engine.postgres.attached import Site
from borealis_engine.postgres.disk_room import DiskRoom
from borealis_engine.postgres.origin import Point
from borealis_engine.postgres.restoration import FAILURES, restore_point
from borealis_engine.postgres.settings import ServerConfiguration
from borealis_engine.postgres.starting_image import LaterImage, StartingImage

log = logging.getLogger(__name__)
VERIFICATION: Final = "verification"  # the object
AGAIN_S: Final = 3600.0  # seconds until one that failed or was interrupted is repeated


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification(JsonValue):
    """The last attempt and the last outcome. Times are in seconds since 1970, and 0 before the first one."""

    began_at: float = 0.0
    ended_at: float = 0.0  # below `began_at` while one runs, and after an interruption
    fault: str = ""

    def is_due(self, schedule: str, now: float) -> bool:
        """Return whether another one is to begin."""
        last = max(self.began_at, self.ended_at)
        unproven = bool(self.fault) or self.ended_at < self.began_at
        return last_due(schedule, now) > last or (unproven and now - last >= AGAIN_S)


class Verifier:
    """The verifications of one backup."""

    def __init__(self, place: BackupPlace, secret: Path | None, site: Site) -> None:
        """`place` names the cluster's uid."""
        self.last = Verification()
        self._place, self._secret, self._site = place, secret, site
        self._name = f"{place.cluster}/{place.uid}/{VERIFICATION}"

    async def verify_if_due(self) -> None:
        """Verify the backup if the schedule asks for it. Raise StoreFailed if that cannot be noted."""
        if not self.last.is_due(self._place.verify_schedule, time.time()):
            return
        store = ObjectStore(self._place.url, self._secret)
        self.last = await self._read_last(store)
        if not self.last.is_due(self._place.verify_schedule, time.time()):
            return
        begun = replace(self.last, began_at=time.time())
        await store.put(self._name, begun.to_json().encode())
        fault = await self._find_fault()
        self.last = replace(begun, ended_at=time.time(), fault=fault)
        log.info("verified the backup in %.1f s: %s", time.time() - begun.began_at, fault or "all good")
        await store.put(self._name, self.last.to_json().encode())

    async def _read_last(self, store: ObjectStore) -> Verification:
        try:
            return Verification.from_json(await store.get(self._name))
        except (ObjectMissing, ValueError):
            return self.last

    async def _find_fault(self) -> str:
        """Return why the backup cannot be restored, or what is damaged in the result; empty if all is good."""
        origin = _OwnBackup(self._place, self._secret, self._site)
        try:
            async with restore_point(origin, self._site, tell=log.debug, inspect=require_intact):
                return ""
        except Exception as error:  # whatever it is, a real restore would meet it too
            log.warning("the verification fails: %s", error, exc_info=not isinstance(error, FAILURES))
            return str(error) or type(error).__name__


class _OwnBackup(BackupOrigin):
    """The end of a cluster's own backup, if it fits on the disk beside the materializer's data directory."""

    field = "spec.backup"

    def __init__(self, place: BackupPlace, secret: Path | None, site: Site) -> None:
        super().__init__(Point(), place, secret, own=place.uid)
        self._site = site

    async def choose_image(self, log: LogUntil) -> StartingImage:
        image, disk = await super().choose_image(log), DiskRoom.of(self._site.data)
        size = (image.manifest.point.size if isinstance(image, LaterImage) else 0) + log.end - image.log_start
        needed = size + disk.reserve(size, ServerConfiguration(place=self._site.place))
        if needed > disk.free:
            raise ImageNotMade(
                f"a second copy of the database needs {needed >> 20} MiB, and the materializer's disk has"
                f" {disk.free >> 20} MiB left: raise spec.instance.scratch.size"
            )
        return image
