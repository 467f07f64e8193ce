"""Makes a cleanly shut down data directory the current database of its volume, on a new log branch.

The agent wins an election for a new epoch, which is marked as a backtrack. It then publishes the directory as a page
image, and writes one record at which every replica stops. Every instance then attaches again from that image.

Invariants:
- The image is committed before its record is written. The branch has begun if the next election finds the record.
  Otherwise the epoch wrote nothing and is dropped from the history, and the database is unchanged.
- A branch never begins if another writer has written log since the directory was prepared.

See docs/design/backup.md#backtracks.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.instance.agent.attachment import InstanceIdentity
from borealis_engine.instance.agent.failover.takeover import campaign, unless_ended
from borealis_engine.instance.agent.travel.restoration import Restored
from borealis_engine.instance.directory.capture import Captured
from borealis_engine.volume.client.errors import FeedBroken, ImageNotMade, LeadershipEnded
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.log.log_format import LogFormat
from borealis_engine.volume.client.log.log_source import NearestLogSource
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.history import find_logged_epoch
from borealis_engine.volume.core.journal import NOBODY
from borealis_engine.volume.core.messages import BacktrackMark, History
from borealis_engine.volume.core.placement import largest_blob
from borealis_engine.volume.proto.image import Image

log = logging.getLogger(__name__)
DRAFT: Final = Lsn(1 << 62)  # position of the unfinished image that keeps the uploaded blobs: above all other images
ANSWER_S: Final = 15.0  # seconds for one of the storage nodes to report the history
UPLOAD_S: Final = 600.0  # timeout for uploading one streamed blob, or all spooled ones
APPEND_RETRY_S: Final = 0.05  # interval for retrying an append that did not fit, unless the durable LSN advances


class Overtaken(LeadershipEnded):
    """Raised when a new log branch cannot start, because a later epoch has written log since its files were prepared.

    That later epoch may belong to another writer, or to an earlier attempt to start the same branch.
    """


class Branching:
    """Starts a new branch of the log. The instance leads the volume for this, without running a database server."""

    def __init__(self, identity: InstanceIdentity, members: Members, images: ImageClient) -> None:
        self._identity = identity
        self._members = members
        self._images = images

    def new_leadership(self, log: LogFormat, *, known: Epoch = NOBODY, mark: BacktrackMark | None = None) -> Leadership:
        """Return a `Leadership` with which this pod can campaign to lead an existing volume.

        `known` is an epoch whose writer has certainly stopped. `mark` labels the new epoch as a backtrack.
        """
        return Leadership(
            config=self._members.config,
            tls=self._identity.tls,
            lease=self._identity.lease,
            known=known,
            log=log,
            make_image=_refuse_creation,
            backtrack=mark,
            keys=self._members.keys,
        )

    async def upload(self, restored: Restored) -> None:
        """Upload the restored database's pages while clients are still served, to shorten the later downtime."""
        try:
            draft, _ = await self._make_image(restored, DRAFT, NOBODY, time.time(), timeout_s=UPLOAD_S)
            async with asyncio.timeout(UPLOAD_S):
                await self._images.upload(draft.manifest, draft.blobs)
        except TimeoutError as error:
            raise ImageNotMade("the storage nodes do not take the restored pages: enlarge their claims") from error

    async def switch(
        self, restored: Restored, name: str, *, after: Epoch, on_full: Callable[[], None] = lambda: None
    ) -> None:
        """Make the `restored` files the volume's current database, on a new branch of the log.

        This wins an election (`lead`), and then publishes the files as a page image and writes the log record that
        starts the branch (`write`).

        `name` identifies the backtrack. Raise Overtaken if an epoch later than `after` has written log. `on_full` is
        called if the storage nodes have no space for the image.
        """
        async with self.lead(restored.log, name, after=after) as leadership:
            await self.write(leadership, restored, on_full=on_full)

    @asynccontextmanager
    async def lead(self, log_format: LogFormat, name: str, *, after: Epoch) -> AsyncIterator[Leadership]:
        """Win an election, and hold the volume's leadership while the context is active, to write the backtrack `name`.

        `after` is the last epoch that is expected to contain log, and its writer must have stopped. Raise Overtaken if
        log was written in a later epoch.
        """
        if self._members.config.is_secondary:
            raise Overtaken("another region has become the primary")
        mark = BacktrackMark(name=name, at=time.time())  # after the last commit: the server has stopped
        leadership = self.new_leadership(log_format, known=after, mark=mark)
        try:
            elected = await campaign(leadership, lease=self._identity.lease)
            if elected.history[-2].epoch > after:
                raise Overtaken("another instance has been the writer meanwhile")
            log.info(
                "elected for backtrack %s: this pod now leads the volume, to start a new branch of the log",
                name,
                extra={"epoch": elected.epoch},
            )
            yield leadership
        finally:
            await leadership.aclose(resign=True)

    async def write(self, leadership: Leadership, restored: Restored, *, on_full: Callable[[], None]) -> None:
        """Publish the restored files as a page image, and append the log record that starts a new branch from it.

        `leadership` must come from `lead`. If a storage node has no space for the image, `on_full` is called and the
        upload waits. If one of `restoration.FAILURES` is raised, the branch may or may not have begun.
        """
        elected = leadership.elected.result()
        mark = elected.history[-1].backtrack
        assert mark is not None
        image, record = await self._make_image(restored, elected.end, elected.epoch, mark.at, on_full=on_full)
        await unless_ended(leadership, self._images.publish(image.manifest, image.blobs, on_full=on_full))
        log.info("published the image of backtrack %s: the storage nodes now have its pages", mark.name)
        await unless_ended(leadership, append_durably(leadership, elected.end, record))
        log.info(
            "wrote backtrack %s to the log: instances will restart from its page image",
            mark.name,
            extra={"epoch": elected.epoch, "lsn": format_lsn(elected.end)},
        )

    async def find_history(self, *, after: Epoch) -> History:
        """Return the volume's epoch history. Raise Overtaken if an epoch later than `after` has durable log.

        That epoch's writer may stay in place indefinitely, so campaigning against it would be futile. Raise FeedBroken
        if no storage node answers, so that the caller can report why it waits.
        """
        try:
            async with asyncio.timeout(ANSWER_S):
                history, durable = await NearestLogSource(self._members, zone=self._identity.zone).find_durable()
        except TimeoutError as error:
            raise FeedBroken("no storage node is reachable") from error
        if find_logged_epoch(history, durable) > after:
            raise Overtaken("the log has continued in a later epoch")
        return history

    async def _make_image(
        self,
        restored: Restored,
        start: Lsn,
        epoch: Epoch,
        at: float,
        *,
        on_full: Callable[[], None] = lambda: None,
        timeout_s: float | None = None,
    ) -> tuple[Captured, bytes]:
        identifier = restored.image.system_identifier
        largest = largest_blob(self._members.config)
        return await restored.make_image(
            start,
            epoch,
            system_identifier=identifier,
            made_at=at,
            largest_blob=largest,
            image_format=self._members.config.image_format,
            on_full=on_full,
            timeout_s=timeout_s,
        )


async def append_durably(leadership: Leadership, start: Lsn, records: bytes) -> None:
    """Append `records` to the log directly, without a database server, and wait until they are durable."""
    advanced = asyncio.Event()
    offered = 0
    leadership.on_durable = lambda _: advanced.set()
    while leadership.durable < start + len(records):
        if part := records[offered : offered + max(0, leadership.capacity)]:
            leadership.append_wal(Lsn(start + offered), part)
            offered += len(part)
        with suppress(TimeoutError):
            async with asyncio.timeout(APPEND_RETRY_S):
                await advanced.wait()
        advanced.clear()


async def _refuse_creation() -> Image:
    raise ImageNotMade("a backtrack makes no new volume")
