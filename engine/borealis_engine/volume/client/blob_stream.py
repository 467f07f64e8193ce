"""Uploads the blobs of a page image during its capture, and protects them from garbage collection on the nodes.

A storage node deletes a blob that no page image references some minutes after the uploader last touched it.
`BlobStream` therefore touches all its blobs periodically. If a blob is lost nevertheless, publishing the image fails
with BlobsLost.

Invariant: an upload finishes only once the blob is stored in all three zones, or in two if its node in the third zone
has failed. The failed node fetches the blob from its peers later, once it has the image's manifest.
"""

import asyncio
import logging
import os
import time
from collections import defaultdict
from collections.abc import Callable, Set
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Member, MemberId
from borealis_engine.service.backoff import Backoff
from borealis_engine.volume.client import publication
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.errors import ImageVoid
from borealis_engine.volume.client.publication import (
    NO_PLAIN_IMAGE,
    RETRY_FIRST_S,
    RETRY_LAST_S,
    Delivery,
    count_needed_zones,
    deliver_blob,
    end_deliveries,
    read_file,
    remind,
)
from borealis_engine.volume.core.messages import Reason
from borealis_engine.volume.core.placement import places
from borealis_engine.volume.transport.errors import NetError, RequestRefused
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
LEAST_PAUSE_S: Final = 3.0  # between two rounds of reminders
REMINDERS_PER_S: Final = 100  # blobs; with many of them, the pause grows up to `publication.REMIND_S`


class BlobStream:
    """Uploads blobs for the page images of one data directory.

    Create it on the event loop, and call `aclose` at the end.
    """

    def __init__(self, connections: Connections, away: set[MemberId]) -> None:
        """Create an uploader that sends blobs to the storage nodes over `connections`.

        `away` is the set of unresponsive nodes, for which uploads do not wait. `Publication` updates the same set.
        """
        self._connections = connections
        self._away = away
        self._loop = asyncio.get_running_loop()
        self._holders: dict[str, set[MemberId]] = {}  # the nodes that have stored each blob; see `keep_only`
        self._uploads: set[asyncio.Task[None]] = set()
        self._reminding: asyncio.Task[None] | None = None  # None until the first upload
        self._is_closed = False

    def send(
        self,
        blob: str,
        path: Path,
        *,
        is_encrypted: bool,
        on_full: Callable[[], None] = lambda: None,
        timeout_s: float | None = None,
    ) -> Future[None]:
        """Start uploading a blob, from any thread. The returned future completes only after two zones have stored it.

        `on_full` is called on the event loop whenever a node has no space. The returned future fails with TimeoutError
        after `timeout_s` seconds, and is cancelled by `aclose`. Raise ImageVoid if the volume is encrypted and the blob
        is not.
        """
        if self._connections.config.encrypted and not is_encrypted:
            raise ImageVoid(NO_PLAIN_IMAGE)
        return asyncio.run_coroutine_threadsafe(self._upload(blob, path, on_full, timeout_s), self._loop)

    def mark_away(self, members: Set[MemberId]) -> None:
        """Mark storage nodes as unresponsive, so that uploads do not wait for them until they make progress again."""
        self._away.update(members)

    def keep_only(self, blobs: Set[str]) -> None:
        """Stop protecting the uploaded blobs from garbage collection, except for `blobs`.

        Storage nodes may then delete the unprotected blobs that no page image uses.
        """
        self._holders = {blob: holders for blob, holders in self._holders.items() if blob in blobs}

    async def aclose(self) -> None:
        """Cancel current and future uploads, and let the storage nodes delete the blobs that no page image uses."""
        self._is_closed = True
        await stop_tasks(*self._uploads, *filter(None, [self._reminding]))

    async def _upload(self, blob: str, path: Path, on_full: Callable[[], None], timeout_s: float | None) -> None:
        if self._is_closed:
            raise asyncio.CancelledError
        task = asyncio.current_task()
        assert task is not None
        self._uploads.add(task)
        self._reminding = self._reminding or start_task(self._keep_reminding(), "the upload of a page image")
        deliveries = dict[MemberId, Delivery]()
        try:
            async with asyncio.timeout(timeout_s):
                await self._distribute(blob, path, deliveries, on_full)
        finally:
            await end_deliveries(deliveries.values())
            self._uploads.discard(task)

    async def _distribute(
        self, blob: str, path: Path, deliveries: dict[MemberId, Delivery], on_full: Callable[[], None]
    ) -> None:
        """Upload a blob to the storage nodes on which it belongs under the current configuration.

        Return once all have stored it, or once the required number of zones has it and the remaining uploads have
        failed or stalled. `deliveries` collects the upload to each node. `on_full` is called if a node has no space.
        """
        holders = self._holders.setdefault(blob, set())
        while True:
            config = self._connections.config
            nodes = places(blob, config)
            for member in nodes:
                if member.id not in deliveries:
                    delivery = deliveries[member.id] = Delivery.begin(member, is_away=member.id in self._away)
                    delivery.task = asyncio.create_task(self._deliver(delivery, blob, path, holders, on_full))
                deliveries[member.id].member = member  # its address may have changed
            late = [deliveries[member.id] for member in nodes if member.id not in holders]
            zones = {member.zone for member in nodes if member.id in holders}
            is_awaited = any(not each.problem and not each.is_stalled for each in late)
            if not late or (len(zones) >= count_needed_zones(config) and not is_awaited):
                self._away.update(each.member.id for each in late)
                return
            tasks = [each.task for each in late if each.task is not None]
            done, _ = await asyncio.wait(tasks, timeout=RETRY_FIRST_S, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()  # an error that no other attempt would repair, such as a missing file

    async def _deliver(
        self, delivery: Delivery, blob: str, path: Path, holders: set[MemberId], on_full: Callable[[], None]
    ) -> None:
        backoff = Backoff(RETRY_FIRST_S, RETRY_LAST_S, factor=2)
        with path.open("rb") as file:
            size = file.seek(0, os.SEEK_END)
            while True:
                try:
                    if delivery.is_stalled:  # a node that answers again is waited for again
                        await remind(self._connections, delivery.member, [blob])
                        delivery.advance("answer", 1)
                    await deliver_blob(self._connections, delivery, blob, size, partial(read_file, file))
                    break
                except NetError as error:
                    self._record_problem(delivery, error, on_full)
                await backoff.wait()
        holders.add(delivery.member.id)
        self._away.discard(delivery.member.id)

    def _record_problem(self, delivery: Delivery, error: NetError, on_full: Callable[[], None]) -> None:
        if not delivery.problem and delivery.member.id not in self._away:
            log.warning("could not upload a blob of the next page image to %s: %s", delivery.member.name, error)
        delivery.problem = str(error)
        if isinstance(error, RequestRefused) and error.refused.reason is Reason.FULL:
            on_full()

    async def _keep_reminding(self) -> None:
        while True:
            began = time.monotonic()
            held = defaultdict[MemberId, list[str]](list)
            for blob, holders in self._holders.items():
                for holder in holders:
                    held[holder].append(blob)
            nodes = (node for node in self._connections.config.storage_nodes if node.id in held)
            await asyncio.gather(*(self._remind(node, held[node.id]) for node in nodes))
            pause = min(publication.REMIND_S, max(LEAST_PAUSE_S, len(self._holders) / REMINDERS_PER_S))
            await asyncio.sleep(began + pause - time.monotonic())

    async def _remind(self, member: Member, blobs: list[str]) -> None:
        try:
            await remind(self._connections, member, blobs)
        except NetError as error:  # the next round is early enough, and other zones have the blobs
            log.debug(
                "could not extend the retention of uploaded blobs, will retry: %s", error, extra={"peer": member.name}
            )
