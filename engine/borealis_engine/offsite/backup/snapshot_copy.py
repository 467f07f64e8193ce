"""Copies a Snapshot's page image from the volume into a standalone backup, with the few bytes of log that it needs.

This is needed when the volume was recreated from another region before the Snapshot's log had been backed up. The
regular backup then cannot restore the Snapshot (docs/design/backup.md#earlier-histories).
"""

import asyncio
import math
from collections.abc import Mapping
from typing import Final

from borealis_engine.contract.volume import Pin
from borealis_engine.instance.agent.travel.kept_log import KeptLog
from borealis_engine.offsite.backup.image_copy import ImageCopy, ReadBlob
from borealis_engine.offsite.backup.store.contents import Contents
from borealis_engine.offsite.backup.store.holds import Hold
from borealis_engine.offsite.backup.store.stored_blobs import BlobListing
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.backup import BackupImage, LogSpan, name_place, render_log
from borealis_engine.volume.proto.manifest import parse_manifest

COPIER: Final = "snapshot"  # the folder of the blobs. All makers share it, so one can resume another's copy


async def copy_snapshot(
    contents: Contents, name: str, read_blob: ReadBlob, *, pin: str, version: tuple[int, int], keys: KeyRing | None
) -> None:
    """Copy a Snapshot's page image `name` into the standalone backup `contents`, skipping blobs already there.

    The marker that protects the Snapshot from expiry is written first, so that concurrent expiry does not delete the
    partial copy.

    That marker records `pin`, the name of the Snapshot's retention pin, and `version`, the version of a volume
    configuration that contains the pin.
    """
    manifest = await asyncio.to_thread(parse_manifest, await read_blob(name))
    point = manifest.point
    history = KeptLog(manifest).history
    store = contents.store
    await store.put(contents.folder + Hold(pin=Pin(name=pin, lsn=point.end), version=version).name, b"")
    listing = BlobListing(contents.blobs)

    async def copy_absent(sizes: Mapping[str, int]) -> None:
        for blob in sizes:
            if not await listing.has(place := name_place(blob, COPIER)):
                await contents.blobs.put(place, await read_blob(blob))

    copy = ImageCopy(contents, COPIER, {}, copy_absent)
    image = BackupImage(
        name=name,
        initial=False,
        log_start=point.log_start,
        end=point.end,
        epoch=history[0].epoch,
        alignment=point.alignment,
        made_at=point.made_at,
        blobs=await copy.copy_blobs({name: 1, **manifest.blobs}),
        indexes=await copy.copy_shards(manifest, read_blob),
    )
    span = LogSpan(start=history[0].start, end=point.end)
    await contents.put_history(history)
    await contents.put_log(span, render_log(span.start, manifest.log, complete_at=math.ceil(point.made_at), keys=keys))
    await contents.put_image(image)
