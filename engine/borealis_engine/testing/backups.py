"""A backup without a cluster behind it, for tests."""

import hashlib
import os
import time
from pathlib import Path
from typing import Self

from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.offsite.backup.expiry import DAY_S
from borealis_engine.offsite.backup.store.contents import ABOUT, About, Contents
from borealis_engine.offsite.backup.store.key_ring import keep_key_ring
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.volume.core.messages import EpochStart
from borealis_engine.volume.proto.backup import BLOBS, BackupImage, LogSpan, render_log

SIZE = 100  # bytes of log between two images


class FakeBackup:
    """A fake backup of a cluster named `shop`, stored in a local folder.

    Its page image number `n` consists of the blobs `n` and `n + 1`. Replay from it starts at the LSN `n * SIZE`.
    """

    def __init__(self, folder: Path, uid: str = "uid") -> None:
        self.folder = folder
        self.url = f"file://{folder}"
        self.contents = Contents(ObjectStore(self.url, None), f"shop/{uid}/")

    async def begin(self, ring: WrappedRing | None = None) -> None:
        """Write the backup's cluster description, its first epoch and, if it is encrypted, its key ring."""
        if ring is not None:
            await keep_key_ring(self.contents, ring, (1, 1))
        about = About(
            uid=self.contents.uid,
            cluster="shop",
            master_username="app",
            major="17",
            system_identifier=1,
            began_at=1.0,
            encrypted=ring is not None,
        )
        await self.contents.store.put(self.contents.folder + ABOUT, about.to_json())
        await self.contents.put_history((EpochStart(epoch=Epoch(1), start=Lsn(0)),))

    async def blob(self, number: int, *, age: float) -> None:
        """Add a blob. Ages are in days."""
        name = f"{BLOBS}/copier/{blob_name(number)}"
        await self.contents.store.put(self.contents.folder + name, str(number).encode())
        self.set_age(name, age)

    async def image(self, number: int, *, age: float) -> None:
        """Add page image `number`, the one blob that the previous image lacks, and the log up to the next image.

        `age` is the image's age in days.
        """
        await self.blob(number + 1, age=age)
        start = Lsn(number * SIZE)
        image = BackupImage(
            name=f"{number:064}",
            initial=False,
            log_start=start,
            end=start,
            epoch=Epoch(1),
            alignment=SIZE,
            made_at=time.time() - age * DAY_S,
            blobs={blob_name(each): "copier" for each in (number, number + 1)},
        )
        await self.contents.put_image(image)
        self.set_age(image.object_name, age)
        span = LogSpan(start=start, end=Lsn(start + SIZE))
        await self.contents.put_log(span, render_log(start, bytes(SIZE), complete_at=time.time() - age * DAY_S))

    async def fill(self, *ages: float, ring: WrappedRing | None = None) -> Self:
        """Populate the backup with its cluster description, and one page image for each of `ages`, in days.

        `ring` is the key ring of an encrypted backup.
        """
        await self.begin(ring)
        await self.blob(0, age=ages[0])
        for number, age in enumerate(ages):
            await self.image(number, age=age)
            self.set_age(LogSpan(start=Lsn(number * SIZE), end=Lsn((number + 1) * SIZE)).name, age)
        return self

    def set_age(self, name: str, age: float) -> None:
        """Set an object's modification time to `age` days ago."""
        at = time.time() - age * DAY_S
        os.utime(self.folder / self.contents.folder / name, (at, at))

    def names(self, kind: str) -> list[str]:
        """Return the names of all objects of one kind."""
        return sorted(path.name for path in (self.folder / self.contents.folder / kind).rglob("*") if path.is_file())


def make_ring(kms_key_id: str = "secret://shop-key", version: str = "1", *key_ids: str) -> WrappedRing:
    """Return a dummy wrapped key ring, which no key can unwrap."""
    return WrappedRing(kms_key_id=kms_key_id, version=version, key_ids=key_ids, wrapping_key="", data_keys="")


def blob_name(number: int) -> str:
    """Return the name of test blob `number`, which is the digest of its content, the number as text."""
    return hashlib.sha256(str(number).encode()).hexdigest()
