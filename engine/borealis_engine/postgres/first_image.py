"""The first image of a new volume: an empty database, or the content of another volume or of a backup at some point.

Restored files get a new log on timeline 1, like that of every new volume. Image 0 has this log alone. The files become
an image of pages, which is published before the volume begins. It borrows the blobs of its origin instead of copying
them (decisions 045 and 054).

Invariants: no volume begins before its origin has promised to keep what it borrows. Several instances may make a first
image, of which one wins; no image of the others is ever taken for one of the volume. So each log begins at a random
position, and an image counts only if it lies in the volume's log.
"""

import asyncio
import logging
import secrets
import time
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import replace
from typing import Final

from borealis_engine.client.borrowing import TOO_SMALL
from borealis_engine.client.errors import ImageNotMade
from borealis_engine.client.images import ImageClient
from borealis_engine.client.members import Members
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.core.placement import largest_blob
from borealis_engine.postgres.attached import Site
from borealis_engine.postgres.image import assemble_image, make_image
from borealis_engine.postgres.origin import OpenOrigin, Origin
from borealis_engine.postgres.restoration import FAILURES, Restored, restore_point
from borealis_engine.proto.image import Image, ImageDescription
from borealis_engine.proto.manifest import Loan, parse_manifest, render_manifest

log = logging.getLogger(__name__)
APART: Final = 1 << 24  # segments of log, of which each attempt skips a random number


async def make_first_image(
    open_origin: OpenOrigin | None, site: Site, members: Members, images: ImageClient, *, zone: str,
    tell: Callable[[str], None],
) -> Image:  # fmt: skip
    """Return image 0 of a new volume. Raise ImageNotMade with the reason if the origin's point cannot be reached.

    `members` and `images` are those of the new volume. `tell` is called with the present step.
    """
    if open_origin is None:
        return await asyncio.to_thread(make_image, site.binaries, site.fresh("initdb"), site.account)
    began = time.monotonic()
    try:
        async with aclosing(open_origin(members, zone)) as origin, restore_point(origin, site, tell=tell) as restored:
            made = await _publish(origin, restored, members, images, tell)
    except FAILURES as error:
        raise ImageNotMade(f"the source's content cannot be restored: {error}") from error
    log.info("restored the source's content in %.1f s", time.monotonic() - began)
    return made


async def _publish(
    origin: Origin, restored: Restored, members: Members, images: ImageClient, tell: Callable[[str], None]
) -> Image:
    """Bring the files to the new volume's storage nodes, and return the image 0 that belongs to them."""
    tell("making the first image")
    size, identifier = restored.image.segment_size, secrets.randbits(63)
    start = Lsn((restored.lowest // size + 2 + secrets.randbelow(APART)) * size)
    captured, first_log = await restored.make_image(
        start, Epoch(1), system_identifier=identifier, made_at=time.time(), largest_blob=largest_blob(members.config)
    )
    manifest = parse_manifest(captured.manifest)
    borrowed = frozenset(manifest.blobs.keys() - captured.blobs.keys())
    loan = Loan(image=restored.image.name, blobs=borrowed).within(borrowed)
    await images.publish(render_manifest(replace(manifest, loan=loan)), captured.blobs, on_full=lambda: tell(TOO_SMALL))
    if borrowed:
        tell("waiting until the source keeps its pages for this cluster")
        await origin.await_loan(members, loan.image)
    description = ImageDescription(
        system_identifier=identifier, major=restored.image.major, segment_size=size, wal_start=start,
        wal_end=manifest.point.end, has_files=False,
    )  # fmt: skip
    return assemble_image(description, first_log)
