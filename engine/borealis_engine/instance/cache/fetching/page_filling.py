"""Fetches all missing pages in the background, so that the instance no longer needs its starting page image."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.instance.cache.fetching.hot_pages import parse_hot_pages
from borealis_engine.instance.cache.fetching.page_faults import PageFaults
from borealis_engine.instance.images.image_choice import ImageChoice
from borealis_engine.volume.client.errors import BlobAbsent, BlobUnavailable
from borealis_engine.volume.client.hot_pages import recall_hot_pages
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.proto.manifest import ManifestMalformed

log = logging.getLogger(__name__)
AGAIN_S: Final = 1.0  # seconds until missing pages are asked for again after an error


def stays_sparse(faults: PageFaults, config: VolumeConfig) -> bool:
    """Return whether pages are fetched only on demand, as on a small disk or in a copy-on-write clone."""
    return faults.evicts or config.copy_on_write


async def warm_up(
    faults: PageFaults,
    choice: ImageChoice,
    members: Members,
    serving: asyncio.Event,
    *,
    history: Callable[[], History],
    halt: Callable[[], Awaitable[None]],
    on_warm: Callable[[], None],
    fill_delay_s: float,
) -> None:
    """Warm the disk cache: first fetch the pages that the writer had in memory, then all other missing pages.

    The second step is skipped on a small disk and in a clone that shares its source's pages. `on_warm` is called after
    the first step, even if it has failed. The second step starts `fill_delay_s` seconds later.

    Nothing is fetched before the event `serving` is set. `halt` stops the server if pages of its page image are lost.
    """
    await serving.wait()  # until then, replay needs the CPU and the storage nodes
    with suppress(BlobUnavailable, ManifestMalformed, OSError):  # The server asks for them if it needs them
        if faults.left:
            await faults.fetch_hot(parse_hot_pages(await recall_hot_pages(members)))
    on_warm()
    await asyncio.sleep(fill_delay_s)
    if not stays_sparse(faults, members.config):
        await fill_pages(faults, choice, history=history, halt=halt)


async def fill_pages(
    faults: PageFaults, choice: ImageChoice, *, history: Callable[[], History], halt: Callable[[], Awaitable[None]]
) -> None:
    """Fetch all missing pages, then let the volume discard their page image. Stop early if the disk is too small.

    If the storage nodes have lost some of the pages and a newer image exists, stop the server, so that it restarts from
    that image. Pages are lost only if this process failed to renew its pin on the image for a long time, or if all
    copies of a blob were damaged.
    """
    began = time.monotonic()
    missing = faults.left
    while faults.left and not faults.evicts:
        try:
            await faults.fill()
        except (BlobUnavailable, ManifestMalformed, OSError) as error:
            log.warning("could not fetch the remaining %d pages from the storage nodes: %s", faults.left, error)
            if isinstance(error, BlobAbsent) and await choice.is_replaced(history()):
                log.error("restarting from a newer page image, because pages of the current one are lost")
                await halt()
                return
            await asyncio.sleep(AGAIN_S)
    if faults.sources.image is not None and await faults.leave_image():
        log.info("fetched the last of %d pages of the database after %.1f s", missing, time.monotonic() - began)
        choice.release_pages()
