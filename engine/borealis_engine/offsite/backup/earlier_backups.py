"""Maintains the backups that a cluster made before its volume was recreated from another region.

It updates their key rings, protects their Snapshots, and expires old data. All state is in the object store and in the
volume's configuration, so a new process continues the work of an earlier one.

Invariants: only folders with this cluster's uid are changed. Nothing in an earlier backup expires while its Snapshots
are unknown, or before the current backup can be restored. A cluster that runs on restored copies of another cluster's
disks leaves that cluster's folders alone, because that cluster may still exist.

See docs/design/backup.md#earlier-histories.
"""

import asyncio
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from borealis_engine.contract.backup import SNAPSHOT_COPY, BackupPlace, name_backup, name_snapshot_copy
from borealis_engine.contract.volume import Pin, VolumeConfig
from borealis_engine.offsite.backup.expiry import expire_ended, remove_backup
from borealis_engine.offsite.backup.image_copy import ReadBlob
from borealis_engine.offsite.backup.snapshot_copy import copy_snapshot
from borealis_engine.offsite.backup.store.contents import ABOUT, IMAGE_VARIANT, NAMESPACE, Contents
from borealis_engine.offsite.backup.store.errors import StoreFailed
from borealis_engine.offsite.backup.store.holds import CHECK_S, HoldKeeper, find_images, list_holds, release_holds
from borealis_engine.offsite.backup.store.key_ring import keep_key_ring
from borealis_engine.offsite.backup.store.platform import PLATFORM
from borealis_engine.volume.client.errors import VolumeError
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.backup import ObjectMalformed

CLOCK: Final = "clock"  # an empty object, which is written to learn the store's time


class EarlierBackups:
    """A cluster's backup folders from before its volume was rebuilt. `present` is the current backup."""

    def __init__(
        self,
        place: BackupPlace,
        present: Contents,
        config: Callable[[], VolumeConfig],
        read_blob: ReadBlob,
        keys: KeyRing | None,
    ) -> None:
        """Set up the maintenance of the backups that preceded the cluster's current backup, `present`.

        `config` returns the volume's newest configuration, and `read_blob` reads from the volume.
        """
        self.stored = dict[str, str]()  # by the name of each pin that was checked: the uid that keeps it, or ""
        self._place = place
        self._present = present
        self._store = present.store
        self._config = config
        self._read_blob = read_blob
        self._keys = keys
        self._appearing = asyncio.Lock()  # no folder becomes a backup, or ceases to be one, while rings are written
        self._followed: object = None  # the inputs of the last pass that succeeded
        self._checked_at = 0.0  # monotonic clock

    async def store_key_rings(self) -> set[str]:
        """Write the volume's key ring into all earlier backups, and return the KMS key versions that they now need."""
        async with self._appearing:
            return {await self._store_key_ring(each) for each in await self._list() if await each.exists()}

    async def measure(self) -> list[tuple[int, int]]:
        """Return the object count and the size in bytes of each earlier backup."""
        return [await each.measure() for each in await self._list()]

    async def maintain(self) -> None:
        """Maintain the backups from before the volume was rebuilt: expire old data, but keep Snapshots restorable.

        If a Snapshot cannot be restored from its backup, its page image is copied from the volume. The data of a
        deleted Snapshot is allowed to expire. Nothing is done if the inputs are unchanged since a recent call. A
        failure in one backup folder does not block the other folders: StoreFailed is raised at the end for the first
        failure.
        """
        config = self._config()
        failures = list[str]()
        state = (config.earlier_pins, config.loans, bool(self._present.earliest))
        if not config.earlier_pins or (state == self._followed and time.monotonic() - self._checked_at < CHECK_S):
            return
        await self._store.put(self._present.folder + CLOCK, b"")
        now = min(time.time(), (await self._store.describe(self._present.folder + CLOCK)).written_at)
        names = {pin.name for pins in config.earlier_pins for pin in pins}
        self.stored = {name: uid for name, uid in self.stored.items() if name in names}
        unreached = set[str]()  # an error of the store is no evidence that a history lacks a Snapshot
        for rebuilds, pins in enumerate(config.earlier_pins[: config.rebuilds]):
            contents = self._open(name_backup(config.backup_prefix, rebuilds))
            with _noting(failures, contents):
                try:
                    await contents.read()
                except ObjectMalformed:  # no restore can read this history
                    unreached |= {pin.name for pin in pins}
                    raise
                unreached |= await self._hold_snapshots(contents, pins, config)
                await self._expire(contents, days=self._place.retention_days, now=now)
        copies = {name_snapshot_copy(config.backup_prefix, name): name for name in sorted(names)}
        for uid, name in copies.items():
            if name in unreached:
                with _noting(failures, contents := self._open(uid)):
                    await self._keep_copy(contents, name, config)
        are_all_pins_known = len(config.earlier_pins) == config.rebuilds
        backups = await self._list() if are_all_pins_known else []
        for contents in backups:
            if SNAPSHOT_COPY in contents.uid and contents.uid not in copies:
                with _noting(failures, contents):
                    await self._release_copy(contents, config, now=now)
        if failures:
            raise StoreFailed(failures[0])
        self._followed = state
        self._checked_at = time.monotonic()

    def _open(self, uid: str) -> Contents:
        return Contents(self._store, f"{self._place.cluster}/{uid}/")

    async def _list(self) -> list[Contents]:
        config = self._config()
        uids = await self._store.list_folders(self._place.cluster) if config.rebuilds else ()
        ended = {name_backup(config.backup_prefix, rebuilds) for rebuilds in range(config.rebuilds)}
        return [self._open(uid) for uid in uids if uid in ended or uid.startswith(config.backup_prefix + SNAPSHOT_COPY)]

    async def _store_key_ring(self, contents: Contents) -> str:
        """Store the cluster's wrapped data keys in a backup, and return the KMS key version needed to unwrap them.

        A rebuild of the volume keeps the data keys, so the same keys decrypt all of the cluster's backups.
        """
        config = self._config()
        return (await keep_key_ring(contents, config.key_ring, config.version)).version if config.key_ring else ""

    async def _hold_snapshots(self, contents: Contents, pins: Sequence[Pin], config: VolumeConfig) -> set[str]:
        """Protect the Snapshots in `pins` from expiry in one backup. Return the names of those it cannot restore."""
        keeper = HoldKeeper(contents)
        await keeper.follow_pins(replace(config, backup_pins=tuple(pins)))
        held = keeper.stored if contents.epochs and await contents.exists() else ()
        self.stored |= dict.fromkeys(held, contents.uid)
        return {pin.name for pin in pins}.difference(held)

    async def _keep_copy(self, contents: Contents, pin: str, config: VolumeConfig) -> None:
        """Ensure that `contents`, a separate backup that holds only the Snapshot `pin`, can be restored.

        Missing objects are copied from the volume, provided that the volume still has the Snapshot's page image.
        """
        if not await _is_whole(contents):
            self.stored[pin] = ""
            image = next((loan.image for loan in config.loans if pin.endswith(f"_{loan.clone}")), "")
            if not image:
                return
            await copy_snapshot(contents, image, self._read_blob, pin=pin, version=config.version, keys=self._keys)
            about = replace(await self._present.about(), uid=contents.uid, began_at=contents.earliest)
            await self._store.put(contents.folder + NAMESPACE, self._place.namespace.encode())
            if variant := self._place.image_variant:
                await self._store.put(contents.folder + IMAGE_VARIANT, variant.encode())
            if platform := await self._present.read_text(PLATFORM):
                await self._store.put(contents.folder + PLATFORM, platform.encode())
            async with self._appearing:
                await self._store_key_ring(contents)
                await self._store.put(contents.folder + ABOUT, about.to_json())
            await self._open(contents.uid).read()  # raises if copying has not replaced a damaged object
        self.stored[pin] = contents.uid

    async def _release_copy(self, contents: Contents, config: VolumeConfig, *, now: float) -> None:
        await release_holds(contents, await list_holds(contents), config)
        if not await list_holds(contents):
            await contents.read()
            await self._expire(contents, days=0, now=now)

    async def _expire(self, contents: Contents, *, days: int, now: float) -> None:
        if self._present.earliest and await expire_ended(contents, days=days, now=now):
            async with self._appearing:
                await remove_backup(contents)


async def _is_whole(copy: Contents) -> bool:
    """Load the standalone backup of one Snapshot, and return whether it has all the objects that a restore needs."""
    try:
        await copy.read()
    except ObjectMalformed:
        return False
    reached = await find_images(copy, {hold.pin.lsn for hold in await list_holds(copy)})
    return bool(reached and copy.epochs) and await copy.exists()


@contextmanager
def _noting(failures: list[str], contents: Contents) -> Iterator[None]:
    try:
        yield
    except (StoreFailed, ObjectMalformed, VolumeError) as error:
        failures.append(f"{contents.folder}, a backup from before a rebuild: {error}")
