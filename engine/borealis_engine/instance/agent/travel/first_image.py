"""Creates a new volume's initial content: an empty database, or a past state of another volume or of a backup.

A clone or restore gets a new log in epoch 1, as every new volume does. Its initial page image (image 0) contains only
that log. The restored files become a second page image, which is published before the volume is initialized. That image
references the source's blobs instead of copying them (docs/design/backup.md#clones and docs/design/backup.md#restores),
unless the rules for encryption keys in the module `source_keys` forbid that.

Invariants: a volume is initialized only after its source has pinned the referenced blobs. Several instances may restore
concurrently, and only the image of the one that wins the election may be used. So each starts its log at a random LSN,
and an image is valid only if its LSN lies in the volume's log.
"""

import asyncio
import logging
import secrets
import time
from collections.abc import Callable, Mapping
from contextlib import aclosing
from functools import partial
from typing import Final

from borealis_engine.contract.encryption import WrappedRing
from borealis_engine.contract.progress import Work
from borealis_engine.contract.reasons import NOT_RESTORED
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.agent.travel.origin import OpenOrigin, Origin
from borealis_engine.instance.agent.travel.restoration import FAILURES, INTERRUPTIONS, Restored, restore_point
from borealis_engine.instance.agent.travel.source_keys import decide_borrowing, unwrap_source
from borealis_engine.instance.images.initial_image import encrypt_image
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.progress import track_work
from borealis_engine.volume.client.borrowing import TOO_SMALL
from borealis_engine.volume.client.errors import ImageNotMade, OtherMajor, RestoreFailed
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.placement import largest_blob
from borealis_engine.volume.proto.image import Image, ImageDescription, assemble_image
from borealis_engine.volume.proto.manifest import parse_manifest

log = logging.getLogger(__name__)
APART: Final = 1 << 24  # each attempt skips a random number of alignments of log, below this one
INTERRUPTED: Final = "the restore was interrupted, and begins again"


async def make_first_image(
    open_origin: OpenOrigin | None,
    engine: SqlEngine,
    setup: InstanceSetup,
    members: Members,
    images: ImageClient,
    *,
    zone: str,
    tell: Callable[[str], None],
    parameters: Mapping[str, str],
    is_repeated: bool = False,
) -> Image:
    """Return the initial page image of a new volume. Raise ImageNotMade if a clone or restore cannot reach its target.

    `open_origin` opens the source volume or backup, and is None for an empty database. `members` and `images` belong to
    the new volume. `tell` reports the current step. A server crash is blamed on the source only if the attempt
    `is_repeated`, since the first server may simply have been killed. The user's `parameters` apply only to an empty
    database.
    """
    if open_origin is None:
        return await asyncio.to_thread(lambda: encrypt_image(engine.create(setup, parameters), members.keys))
    began = time.monotonic()
    try:
        with track_work(Work.RESTORE):
            async with aclosing(open_origin(members, zone)) as origin, aclosing(images.open_stream()) as stream:
                await _unlock(origin, members)
                async with restore_point(
                    origin, engine, setup, keys=members.keys, stream=stream, tell=tell
                ) as restored:
                    made = await _publish(origin, restored, members, images, tell)
    except OtherMajor:
        raise
    except FAILURES as error:
        if isinstance(error, INTERRUPTIONS) and not is_repeated:
            raise ImageNotMade(f"{INTERRUPTED}: {error}") from error
        raise RestoreFailed(f"{NOT_RESTORED}: {error}") from error
    log.info("restored the database from spec.source in %.1f s", time.monotonic() - began)
    return encrypt_image(made, members.keys)


async def find_inherited_ring(open_origin: OpenOrigin | None, members: Members) -> WrappedRing | None:
    """Return the key ring whose data keys a new volume may inherit; None if it has no encrypted source.

    Also return None if the source's KMS key is configured separately but has the same ID as the new volume's, because
    the same ID may then refer to two different keys.
    """
    if open_origin is None:
        return None
    try:
        async with aclosing(open_origin(members, "")) as origin:
            ring = await origin.find_key_ring()
            return None if ring and origin.kms_key and ring.kms_key_id == members.config.kms_key_id else ring
    except ImageNotMade as error:
        raise RestoreFailed(f"{NOT_RESTORED}: {error}") from error


async def _unlock(origin: Origin, members: Members) -> None:
    """Decide whether a clone or restore may share its source's blobs, and obtain the keys to read them.

    Data keys that the new volume has not inherited are kept only in this process's memory. They are never added to the
    new volume's stored key ring.
    """
    ring = await origin.find_key_ring()
    if decide_borrowing(ring, members.config):
        return
    origin.shares_blobs = False
    if ring is not None:
        assert members.keys is not None
        members.keys.inherit(await unwrap_source(ring, origin.kms_key))


async def _publish(
    origin: Origin, restored: Restored, members: Members, images: ImageClient, tell: Callable[[str], None]
) -> Image:
    """Publish the restored files as a page image of the new volume, and return the volume's image 0, unencrypted.

    Image 0 is a separate image with the start of the new log and no files. `tell` receives progress messages.
    """
    tell("making the first image")
    size = restored.image.alignment
    identifier = secrets.randbits(63)
    start = Lsn((restored.lowest // size + 2 + secrets.randbelow(APART)) * size)
    on_full = partial(tell, TOO_SMALL)
    await asyncio.to_thread(restored.capture.manifests.borrow, restored.image.name)
    captured, first_log = await restored.make_image(
        start,
        Epoch(1),
        system_identifier=identifier,
        made_at=time.time(),
        largest_blob=largest_blob(members.config),
        image_format=members.config.image_format,
        on_full=on_full,
    )
    manifest = parse_manifest(captured.manifest)
    await images.publish(captured.manifest, captured.blobs, on_full=on_full)
    if manifest.loan.image:
        tell("waiting until the source keeps its pages for this cluster")
        await origin.await_loan(members, manifest.loan.image)
    description = ImageDescription(
        system_identifier=identifier,
        engine=restored.image.engine,
        major=restored.image.major,
        alignment=size,
        log_start=start,
        log_end=manifest.point.end,
        has_files=False,
    )
    return assemble_image(description, first_log)
