"""Protects Snapshots in a backup from expiry.

A hold is an empty object with an LSN in its name. Expiry keeps the page image and log needed to restore that LSN.

Invariants: a Snapshot is reported only once its hold, page image and log are in the store. A hold is deleted only on
the basis of a configuration newer than the one that created it, and pin names are never reused. So a frozen or
partitioned backup process never releases an existing Snapshot.

See docs/design/backup.md#holds.
"""

import time
from collections.abc import Iterable, Set
from dataclasses import dataclass
from typing import Final, Self

from borealis_engine.contract.volume import Lsn, Pin, VolumeConfig
from borealis_engine.offsite.backup.store.contents import Contents
from borealis_engine.offsite.backup.store.stored_blobs import BlobListing
from borealis_engine.volume.proto.backup import BackupImage, ObjectMalformed

HOLDS: Final = "snapshots"  # a folder
CHECK_S: Final = 3600.0  # seconds after which the objects of the Snapshots are listed again


@dataclass(frozen=True, slots=True, kw_only=True)
class Hold:
    """A marker object that keeps one Snapshot's page image and log from expiring."""

    pin: Pin
    version: tuple[int, int]  # of a configuration that has the pin

    @property
    def name(self) -> str:
        """The name of the object that protects this Snapshot from expiry, relative to the backup's folder."""
        return f"{HOLDS}/{self.pin.lsn:016X}-{self.version[0]}-{self.version[1]}-{self.pin.name}"

    @classmethod
    def parse(cls, name: str) -> Self:
        """Parse the object name of a Snapshot's hold (expiry protection). Raise ObjectMalformed if it is invalid."""
        try:
            lsn, generation, revision, pin = name.rpartition("/")[2].split("-", 3)
            return cls(pin=Pin(name=pin, lsn=Lsn(int(lsn, 16))), version=(int(generation), int(revision)))
        except ValueError as error:
            raise ObjectMalformed(f"{name} is not a valid Snapshot name: remove that object") from error


async def list_holds(contents: Contents) -> list[Hold]:
    """Return the Snapshot holds that are currently in the store, sorted by LSN."""
    return [Hold.parse(each.name) for each in await contents.store.list(contents.folder + HOLDS)]


async def find_images(contents: Contents, lsns: Set[Lsn]) -> dict[Lsn, BackupImage]:
    """Map each LSN to the newest page image from which the backup can restore it, and which has all its blobs.

    An LSN that cannot be restored is left out.
    """
    restorable = contents.find_restorable()
    found = dict[Lsn, BackupImage]()
    listing = BlobListing(contents.blobs)
    for lsn in lsns:
        for each in reversed(restorable):
            if each.image.end <= lsn <= each.end and await listing.is_whole(each.image):
                found[lsn] = each.image
                break
    return found


class HoldKeeper:
    """Keeps one hold, a marker that prevents expiry, in a backup for each Snapshot in the volume's configuration."""

    def __init__(self, contents: Contents) -> None:
        self.stored: tuple[str, ...] = ()  # names of the pins that are held and can be restored
        self.missing: tuple[str, ...] = ()  # names of the other pins, unless their log is still to come
        self._contents = contents
        self._checked_at = 0.0  # monotonic clock
        self._followed: object = None  # the inputs from which `stored` was last computed

    async def follow_pins(self, config: VolumeConfig) -> None:
        """Protect the restorable Snapshots in `config` from backup expiry, and stop protecting deleted Snapshots.

        Do nothing if nothing has changed since the last call.
        """
        contents = self._contents
        pins = config.backup_pins
        if pins is None:
            return
        state = (pins, [pin.lsn <= contents.end for pin in pins], list(contents.images), contents.earliest)
        if state == self._followed and time.monotonic() - self._checked_at < CHECK_S:
            return
        async with contents.expiring:
            holds = await list_holds(contents)
            end = contents.end  # more log may arrive during the search
            images = await find_images(contents, {pin.lsn for pin in pins})
            reached = [pin for pin in pins if pin.lsn in images]
            missing = tuple(pin.name for pin in pins if pin.lsn <= end and pin.lsn not in images)
            for pin in set(reached) - {hold.pin for hold in holds}:
                await contents.store.put(contents.folder + Hold(pin=pin, version=config.version).name, b"")
        self.stored = tuple(pin.name for pin in reached)
        self.missing = missing
        await release_holds(contents, [hold for hold in holds if hold.pin not in pins], config)
        self._followed = state
        self._checked_at = time.monotonic()


async def release_holds(contents: Contents, holds: Iterable[Hold], config: VolumeConfig) -> None:
    """Delete the markers (`holds`) that protect deleted Snapshots from backup expiry.

    A marker is kept unless `config` is newer than the volume configuration under which it was written. An outdated
    configuration may simply not list the Snapshot yet.
    """
    await contents.store.delete([contents.folder + hold.name for hold in holds if hold.version < config.version])
