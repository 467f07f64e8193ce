"""Makes page images for Snapshots, using a temporary database server beside the materializer's own.

The operator requests each image in the volume's configuration. Invariant: the image stays pinned until the request is
withdrawn. The operator withdraws it in the same configuration update that pins the image permanently.

See docs/design/backup.md#snapshot-images.
"""

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from borealis_engine.contract.progress import Work
from borealis_engine.contract.status import SNAPSHOT_IMAGING
from borealis_engine.contract.volume import Pin, format_lsn
from borealis_engine.instance.agent.travel.own_image import NO_SPACE, make_own_image
from borealis_engine.instance.agent.travel.restoration import FAILURES
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.progress import track_work
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.client.errors import ImageNotMade
from borealis_engine.volume.client.images import ImageClient, repeat
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.transport.tasks import describe_error, start_task, stop_tasks

log = logging.getLogger(__name__)
WATCH_S: Final = 1.0  # polling interval for the configuration
AGAIN_S: Final = 5.0  # seconds after the first failure
LATEST_S: Final = 1800.0  # seconds after many failures, or after one for lack of space
FULL_S: Final = 120.0  # how long an attempt continues after a node has run out of space


class SnapshotImaging:
    """Makes the page images that the operator requests for Snapshots.

    `made` maps a request to the name of its image, and `faults` to its error, until the operator withdraws the request.
    """

    def __init__(
        self,
        engine: SqlEngine,
        setup: InstanceSetup,
        members: Members,
        images: ImageClient,
        *,
        zone: str,
        second_server: asyncio.Lock,
        on_change: Callable[[], None],
    ) -> None:
        """Prepare to make the page images that Snapshots request.

        Each takes a temporary database server. The lock `second_server` ensures that only one such server runs beside
        the materializer's own.
        """
        self.made: dict[str, str] = {}  # the name of the image, by that of the request
        self.faults: dict[str, str] = {}
        self._make_image = partial(make_own_image, members, images, engine, setup, zone=zone)
        self._members = members
        self._images = images
        self._second_server = second_server
        self._on_change = on_change

    async def run(self, is_ready: Callable[[], bool]) -> None:
        """Handle Snapshot requests until cancelled. Each waits until the materializer's own replica is ready."""
        while True:
            await sleep_or_rest(WATCH_S)
            request = self._members.config.snapshot_due
            if request is None or not is_ready():
                continue
            answering = start_task(self._answer(request), SNAPSHOT_IMAGING)
            try:
                while self._members.config.snapshot_due == request:
                    await sleep_on_grid(WATCH_S)
            finally:
                await stop_tasks(answering)
                self._report(made={}, faults={})

    async def _answer(self, request: Pin) -> None:
        name = await self._make_with_retries(request)
        log.info("published image %s of Snapshot %s", name[:12], request.name, extra={"lsn": format_lsn(request.lsn)})
        self._report(made={request.name: name}, faults={})
        await repeat(partial(self._images.list_images, reading=name))

    async def _make_with_retries(self, request: Pin) -> str:
        backoff = Backoff(AGAIN_S, LATEST_S, factor=2)
        snapshot = request.name.partition("_")[0]
        while True:
            try:
                async with self._second_server:
                    with track_work(Work.SNAPSHOT):
                        return await self._make_unless_full(request)
            except Exception as error:  # the Snapshot keeps its pin, so any failure only costs space
                is_bug = not isinstance(error, FAILURES)
                log.warning("could not make the page image of Snapshot %s: %s", snapshot, error, exc_info=is_bug)
                fault = f"fails, so Snapshot {snapshot} retains the transaction log: {describe_error(error)}"
                self._report(made={}, faults={SNAPSHOT_IMAGING: fault})
                is_full = str(error) == NO_SPACE
            # Ordinary images come first, and the storage nodes take minutes to drop what this attempt has uploaded
            await asyncio.sleep(LATEST_S if is_full else backoff.next_pause())

    async def _make_unless_full(self, request: Pin) -> str:
        def tell(step: str) -> None:
            if step == NO_SPACE and limit.when() is None:
                limit.reschedule(asyncio.get_running_loop().time() + FULL_S)

        try:
            async with asyncio.timeout(None) as limit:
                return await self._make_image(request.lsn, tell=tell)
        except TimeoutError as error:
            if not limit.expired():
                raise
            raise ImageNotMade(NO_SPACE) from error

    def _report(self, *, made: dict[str, str], faults: dict[str, str]) -> None:
        self.made = made
        self.faults = faults
        self._on_change()
