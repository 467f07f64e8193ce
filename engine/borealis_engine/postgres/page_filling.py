"""Fetches the missing pages that nobody asks for, so that an attachment no longer depends on its image."""

import asyncio
import logging
import time
from typing import Final

from borealis_engine.client.errors import BlobAbsent, BlobUnavailable
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.postgres.attached import Attached
from borealis_engine.postgres.image_choice import ImageChoice
from borealis_engine.postgres.page_faults import PageFaults
from borealis_engine.proto.manifest import ManifestMalformed

log = logging.getLogger(__name__)
AGAIN_S: Final = 1.0  # seconds until missing pages are asked for again after an error


def stays_sparse(faults: PageFaults, config: VolumeConfig) -> bool:
    """Return whether only pages come that are needed: the disk is small, or a clone copies on write."""
    return faults.evicts or config.copy_on_write


async def fill_pages(attached: Attached, faults: PageFaults, choice: ImageChoice) -> None:
    """Fetch all missing pages, and release their image.

    If the storage nodes have lost some, and there is a newer image, stop PostgreSQL. Storage nodes keep an image
    for as long as they hear that it is read. So they lose it only if this process was silent for long, or all
    places of a blob were damaged.
    """
    began, missing = time.monotonic(), faults.left
    while faults.left:
        try:
            await faults.fill()
        except (BlobUnavailable, ManifestMalformed, OSError) as error:
            log.warning("%d pages cannot be fetched now: %s", faults.left, error)
            if isinstance(error, BlobAbsent) and await choice.is_replaced(attached.feed.history):
                log.error("the next attempt begins with a newer image")
                await attached.halt()
                return
            await asyncio.sleep(AGAIN_S)
    log.info("fetched the last of %d pages after %.1f s", missing, time.monotonic() - began)
    choice.release_pages()
