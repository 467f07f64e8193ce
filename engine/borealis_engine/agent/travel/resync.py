"""Resynchronizes all replicas from the writer's own files, if replay has stopped or gives other rows (decision 107).

The writer shuts its server down, and its data directory begins a new branch of the log, as in a backtrack.

Invariant: after the shutdown this directory is the only complete copy. It is kept, and the switch is repeated, until
the branch has begun or another writer has served.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from typing import Any, Final

from borealis_engine.agent.attachment import Attachment
from borealis_engine.agent.replica import Replica
from borealis_engine.agent.roles import Writing
from borealis_engine.agent.travel.branching import Branching, Overtaken
from borealis_engine.agent.travel.restoration import FAILURES, Restored
from borealis_engine.client.errors import BlobsLost
from borealis_engine.contract.status import ResyncStatus, Role
from borealis_engine.contract.volume import Lsn
from borealis_engine.core.history import STRANDED, backtracks, branch_start
from borealis_engine.core.messages import History
from borealis_engine.host.disk_space import DiskSpace
from borealis_engine.images.capture import Capture
from borealis_engine.images.image_choice import newest_usable
from borealis_engine.proto.manifest import parse_manifest

log = logging.getLogger(__name__)
NAME: Final = f"{STRANDED}resync"
# An application may repeat the cause. So a writer serves for this long after a resynchronization, twice as long after
# each further one within RECENT_S, and at most for LONGEST_REST_S
REST_S: Final = 20.0
LONGEST_REST_S: Final = 600.0
RECENT_S: Final = 3600.0
AGAIN_S: Final = 2.0  # seconds between two attempts


def find_rest(history: History, now: float) -> float:
    """Return for how many seconds a new writer serves before a resynchronization."""
    marks = (entry.backtrack for entry in backtracks(history))
    recent = [mark.at for mark in marks if mark and mark.name == NAME and now - mark.at < RECENT_S]
    return min(REST_S * 2.0 ** min(len(recent) - 1, 16), LONGEST_REST_S) if recent else 0.0


class Resync:
    """The resynchronizations of one instance."""

    def __init__(self, attachment: Attachment, branching: Branching, on_change: Callable[[], None]) -> None:
        self.status: ResyncStatus | None = None  # `forget` resets it
        self._attachment, self._branching, self._on_change = attachment, branching, on_change
        self._wanted = asyncio.Event()

    @property
    def is_running(self) -> bool:
        """Return whether the writer has stopped serving for a resynchronization."""
        return self.status is not None and self.status.running

    def request(self, lsn: Lsn, history: History) -> None:
        """Ask for one, unless the replica that has stopped at `lsn` is on a branch that the volume has left."""
        if lsn > branch_start(history) and not self._wanted.is_set():
            self._wanted.set()
            self._tell("it is about to begin")

    def forget(self) -> None:
        """Forget the request and the status, because the writer's incarnation has ended."""
        self._wanted.clear()
        self._report(None)

    async def serve(self, writing: Writing, find_obstacle: Callable[[], str]) -> bool:
        """Return False when the leadership ends, or True after a resynchronization has ended it."""
        leadership, replica, began = writing.leadership, self._attachment.replica, time.monotonic()
        assert replica is not None
        history, waiting = leadership.elected.result().history, asyncio.create_task(self._wanted.wait())
        either: set[asyncio.Future[Any]] = {waiting, leadership.ended}
        try:
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        finally:
            waiting.cancel()
        rest = find_rest(history, time.time())
        if (left := began + rest - time.monotonic()) > 0 and not leadership.ended.done():
            self._tell(f"it begins {rest:.0f} s after the last one, so that clients can work in between")
            await asyncio.wait({leadership.ended}, timeout=left)
        while not leadership.ended.done():
            obstacle = await self._check_disk(replica, history) or find_obstacle()
            if not obstacle and not leadership.ended.done():
                await self._run(writing, replica, history)
                return True
            self._tell(f"it cannot begin: {obstacle}")
            await asyncio.wait({leadership.ended}, timeout=AGAIN_S)
        return False

    async def _check_disk(self, replica: Replica, history: History) -> str:
        """Say why the changed pages could not be captured; empty if nothing is known against it."""
        try:
            needed = await asyncio.to_thread((await self._begin_capture(replica, history)).estimate)
        except FAILURES as error:  # such as a file that was deleted during the listing
            return str(error)
        if needed <= (spare := DiskSpace.of(replica.data).spare):
            return ""
        return (
            f"the changed pages need up to {needed >> 20} MiB of the writer's disk, which has {spare >> 20} MiB free; "
            "drop data that is not needed, or dump the database into a new DBCluster"
        )

    async def _run(self, writing: Writing, replica: Replica, history: History) -> None:
        log.warning("the replicas are resynchronized from this writer's files")
        self._step("the writer shuts down")
        lowest = await replica.server.shut_down(is_current=True)
        await self._attachment.stop_companions()
        await writing.leadership.aclose(resign=True)
        self._step("the writer's changed pages become the next page image")
        capture: Capture | None = None
        while True:
            try:
                capture = capture or await self._begin_capture(replica, history)
                await self._switch(writing, replica, lowest, capture)
                return
            except Overtaken as error:
                log.warning("the resynchronization ends: %s", error)
                return
            except FAILURES as error:
                log.warning("the resynchronization is interrupted: %s", error)
                self._step(f"it is repeated after an error: {error}")
                if capture is not None and isinstance(error, BlobsLost):
                    capture = await asyncio.to_thread(capture.renew)
            await asyncio.sleep(AGAIN_S)

    async def _switch(self, writing: Writing, replica: Replica, lowest: Lsn, capture: Capture) -> None:
        restored = Restored(
            image=replica.image,
            reached=writing.leadership.durable,
            lowest=lowest,
            engine=replica.engine,
            log=replica.records.log,
            data=replica.data,
            capture=capture,
        )
        await self._branching.switch(restored, NAME, after=writing.leadership.epoch)

    async def _begin_capture(self, replica: Replica, history: History) -> Capture:
        """Return a capture that names only blobs which the volume still keeps."""
        images, directory = self._attachment.images, replica.directory
        assert directory is not None
        assert replica.changes is not None
        capture = await asyncio.to_thread(replica.changes.begin_capture, directory.lazy_files(), images.keys)
        if directory.tree is not None and not directory.needs_image:  # no pin holds its image any more
            capture.keep_only(await self._list_kept_blobs(history))
        return capture

    async def _list_kept_blobs(self, history: History) -> frozenset[str]:
        images = self._attachment.images
        try:
            newest = newest_usable((await images.list_images()).values(), history)
            return frozenset(parse_manifest(await images.read_blob(newest.manifest)).blobs if newest else ())
        except FAILURES as error:
            log.warning("all pages are copied, because the newest image cannot be read: %s", error)
            return frozenset()

    def _tell(self, message: str) -> None:
        self._report(ResyncStatus(running=False, message=message))

    def _step(self, message: str) -> None:
        self._report(ResyncStatus(running=True, message=message))
        self._attachment.state.become(Role.PROMOTING, message)

    def _report(self, status: ResyncStatus | None) -> None:
        if status != self.status:
            self.status = status
            self._on_change()
