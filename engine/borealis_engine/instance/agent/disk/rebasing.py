"""Switches a running instance to newer page images, which frees its spilled pages and its older image.

Each switch starts recording which pages are written, waits for the transactions running at that moment, waits for an
image whose replay starts after they ended, and makes that image the disk cache's source of missing pages. An instance
whose data fits its disk does nothing.

Invariant: an image is used only if it lies in the replica's own history, its replay starts at or after the position at
which those transactions had ended, and it becomes consistent at or before the replica's present position.

See docs/design/cache.md#re-basing.
"""

import logging
import time
from collections.abc import Callable
from typing import Final

from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.cache.page_cache import PageCache
from borealis_engine.instance.images.image_choice import ImageChoice
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.sql_engine.rebase_guard import RebaseGuard
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.client.errors import VolumeError
from borealis_engine.volume.core.history import branch_start
from borealis_engine.volume.proto.manifest import ManifestMalformed
from borealis_engine.volume.transport.tasks import STEP_S, expect_within

log = logging.getLogger(__name__)
REBASING: Final = "the freeing of spilled pages"  # a key of an instance's `faults`
LOOK_S: Final = 2.0
REPEATED: Final = 3  # failed rounds in a row, after which waiting no longer counts as progress
RESPITE: Final = 4  # the pause after a re-base, as a multiple of its duration
# Seconds after the last spill at which the writer asks for an image. The first ends a round that began during the load,
# the second the next round, and the others are for readers that lag
REQUESTS_S: Final = (10.0, 30.0, 120.0, 600.0)


class ImageRequests:
    """Decides when to request a page image after a bulk load, since none is made automatically without new log."""

    def __init__(self) -> None:
        self._spilled = 0
        self._due: list[float] = []

    def is_due(self, spilled_pages: int, now: float) -> bool:
        """Return whether to request a page image now. `spilled_pages` is the total number spilled so far."""
        if spilled_pages != self._spilled:
            self._spilled = spilled_pages
            self._due = [now + delay for delay in REQUESTS_S]
        is_due = bool(self._due) and self._due[0] <= now
        self._due = [due for due in self._due if due > now]
        return is_due


async def request_images(cache: PageCache, guard: RebaseGuard) -> None:
    """Periodically request a new page image if the disk cache has spilled pages to storage nodes, until cancelled.

    Switching to a newer image lets the instance free those pages.
    """
    requests = ImageRequests()
    while True:
        await _pause(cache)
        if cache.wants_rebase and requests.is_due(cache.usage.spilled_pages, time.monotonic()):
            try:
                await guard.request_image()
            except InstanceError as error:
                log.warning("could not request a page image to free space on the storage nodes: %s", error)


class Rebasing:
    """Repeatedly switches one replica's disk cache to newer page images, also after its promotion."""

    def __init__(self, replica: Replica, cache: PageCache, guard: RebaseGuard, choice: ImageChoice) -> None:
        self._replica = replica
        self._cache = cache
        self._guard = guard
        self._choice = choice
        self._rest_until = 0.0  # see RESPITE
        self._failures = 0  # rounds in a row
        self._allow: Callable[[float], None] = lambda seconds: None  # postpones the report of a fault

    async def run(self) -> None:
        """Switch the disk cache to a newer page image whenever it needs one, until cancelled.

        Repeated failures are reported as a fault in the status.
        """
        with expect_within(REBASING) as self._allow:
            while True:
                while not self._cache.wants_rebase:
                    await self._wait()
                try:
                    await self.make_round()
                    self._failures = 0
                except (InstanceError, VolumeError, ManifestMalformed, OSError) as error:
                    self._failures += 1
                    log.warning("could not free the pages spilled to the storage nodes, will retry: %s", error)
                await self._wait()

    async def make_round(self) -> None:
        """Wait for a page image that contains the changes made so far, and switch the disk cache to it.

        After an error, the older image remains in use.
        """
        begun = await self._cache.begin_cut()
        image = await self._await_image(await self._await_transactions())
        async with self._choice.moving_to(image):
            await self._await_position(image.end)
            began = time.monotonic()
            await self._cache.rebase(begun, image)
        seconds = time.monotonic() - began
        self._rest_until = time.monotonic() + RESPITE * seconds
        where = {"lsn": format_lsn(image.end)}
        log.info("switched the disk cache to page image %s in %.2f s", image.name[:12], seconds, extra=where)

    async def _await_transactions(self) -> Lsn:
        """Wait for the currently running transactions to end, and return the log position at that time."""
        seen = await self._guard.observe_activity()
        running = seen.transactions
        while running:
            await self._wait()
            seen = await self._guard.observe_activity()
            running &= seen.transactions
        return seen.position

    async def _await_image(self, earliest: Lsn) -> LaterImage:
        """Wait for a page image whose replay starts at or after the LSN `earliest`."""
        while True:
            await self._wait()
            if time.monotonic() >= self._rest_until:
                image = await self._choice.open_newest(self._replica.records.history, earliest=earliest)
                if image is not None:
                    return image

    async def _await_position(self, end: Lsn) -> None:
        """Wait until the server has replayed up to `end`.

        If `end` lies on a log branch that this server cannot follow, as after a backtrack, this never returns.
        """
        replica = self._replica
        while branch_start(replica.records.history) >= replica.image.end:
            await self._wait()
        while (await self._guard.observe_activity()).position < end:
            await self._wait()

    async def _wait(self) -> None:
        if self._failures < REPEATED:
            self._allow(STEP_S)
        await _pause(self._cache)


async def _pause(cache: PageCache) -> None:
    """Sleep until the next check for a newer page image.

    An idle agent normally polls rarely. It keeps the full rate while the disk cache needs a newer image, because the
    publication of an image would not wake it.
    """
    await (sleep_on_grid(LOOK_S) if cache.wants_rebase else sleep_or_rest(LOOK_S))
