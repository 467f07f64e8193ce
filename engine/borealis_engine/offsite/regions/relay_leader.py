"""Makes a secondary region's gateway the leader of its volume, so that it can append the primary's log.

The gateway holds a new election for each writer epoch of the primary that it copies.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from borealis_engine.contract.volume import Lsn, VolumeConfig, format_lsn
from borealis_engine.instance.agent.attachment import InstanceIdentity
from borealis_engine.instance.agent.failover.takeover import campaign
from borealis_engine.offsite.regions.own_volume import OwnVolume
from borealis_engine.volume.client.errors import ImageNotMade, LeadershipEnded
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.log.log_format import LogFormat
from borealis_engine.volume.client.log.retention import RetentionKeeper
from borealis_engine.volume.core.lineage import LeaderKind, Office
from borealis_engine.volume.core.messages import EpochStart, History
from borealis_engine.volume.proto.image import Image
from borealis_engine.volume.transport.tasks import start_task

log = logging.getLogger(__name__)
CAPACITY_POLL_S: Final = (
    0.05  # seconds between checks whether the volume accepts more log, unless the durable LSN moves
)


class RelayLeader:
    """Holds the elections by which a secondary region's gateway leads its volume, and appends log as the leader.

    The methods raise LeadershipEnded once the current leadership is lost.
    """

    def __init__(
        self, own: OwnVolume, identity: InstanceIdentity, log_format: LogFormat, on_change: Callable[[], None]
    ) -> None:
        # `resign` resets these four
        self.history: History = ()  # of the present leadership; empty without one
        self.end = Lsn(0)  # of the log that was appended
        self.elected_under = 0  # generation of the configuration
        self.retention: RetentionKeeper | None = None
        self._own = own
        self._identity = identity
        self._log = log_format
        self._on_change = on_change
        self._leadership: Leadership | None = None
        self._closing: asyncio.Future[None] | None = None  # of the last leadership; it outlives a cancellation
        self._advanced = asyncio.Event()
        self._ended = asyncio.Event()

    @property
    def leadership(self) -> Leadership | None:
        """Return the gateway's current leadership of the local volume, or None if it has not won an election."""
        return self._leadership if self.history else None

    def configure(self, config: VolumeConfig) -> None:
        """Forward a newer volume configuration to the current leadership."""
        if self._leadership is not None:
            self._leadership.configure(config)

    async def elect(self, copies: EpochStart | None = None, first: Image | None = None) -> bool:
        """Become the leader of the local volume, in order to append log replicated from the primary region.

        `copies` is the primary's epoch whose log comes next. Without it, the last copied epoch is continued. An empty
        volume is initialized from the page image `first`. Return False if the volume is empty and `first` is None.
        """

        async def make_image() -> Image:
            if first is None:
                raise ImageNotMade("the volume is empty")
            return first

        await self.resign()
        own = self._own
        identity = self._identity
        alignment = own.description.alignment if own.description else self._log.alignment
        generation = own.members.config.generation
        leadership = self._leadership = Leadership(
            config=own.members.config,
            tls=identity.tls,
            lease=identity.lease,
            log=self._log.with_alignment(alignment),
            make_image=make_image,
            keys=own.members.keys,
            eager=True,
            office=Office(kind=LeaderKind.RELAY, copies=copies),
        )
        try:
            elected = await campaign(leadership, lease=identity.lease)
        except LeadershipEnded:
            await self.resign()
            if leadership.creating and first is None:
                return False
            raise
        log.info(
            "the gateway was elected leader of the volume for cross-region replication",
            extra={"epoch": elected.epoch, "lsn": format_lsn(elected.end)},
        )
        own.learn(elected.history, elected.end)
        self._lead(leadership, elected.history, (await own.describe()).alignment)
        self.history = elected.history
        self.end = elected.end
        self.elected_under = generation
        self._on_change()
        return True

    def _lead(self, leadership: Leadership, history: History, alignment: int) -> None:
        def note_durable(lsn: Lsn) -> None:
            self._own.learn(history, lsn)
            self._advanced.set()

        def note_end(_: object) -> None:
            if self._leadership is leadership:
                self._ended.set()

        leadership.on_durable = note_durable
        leadership.ended.add_done_callback(note_end)
        self.retention = RetentionKeeper(
            leadership,
            self._own.images,
            lambda: self._own.members.config,
            history=history,
            alignment=alignment,
            on_change=self._on_change,
        )
        leadership.tasks.spawn(self.retention.run(lambda: leadership.ticker.is_still))

    async def append(self, data: bytes) -> None:
        """Append `data` to the local volume's log, waiting whenever the volume cannot accept more."""
        leadership = self._require()
        at = 0
        while at < len(data):
            if (capacity := leadership.capacity) > 0:
                part = data[at : at + capacity]
                leadership.append_wal(self.end, part)
                at = at + len(part)
                self.end = Lsn(self.end + len(part))
            else:
                await self._await_news()

    async def await_durable(self, end: Lsn) -> None:
        """Wait until the log up to `end` is durable, under this leadership or a later one."""
        while self._own.durable < end:  # noqa: ASYNC110 - it outlives leaderships, each of which has its own events
            await asyncio.sleep(CAPACITY_POLL_S / 5)

    async def watch(self) -> None:
        """Wait until the gateway involuntarily loses the leadership of its volume, then raise LeadershipEnded."""
        await self._ended.wait()
        self._require()

    async def resign(self) -> None:
        """Stop being the leader of the local volume. Do nothing if the gateway is not the leader."""
        leadership, self._leadership = self._leadership, None
        self.history = ()
        self.end = Lsn(0)
        self.elected_under = 0
        self.retention = None
        self._ended.clear()
        if leadership is not None:
            leadership.end("the relay resigns")
            self._closing = start_task(leadership.aclose(resign=True), "the resignation of the relay")
            self._on_change()
        if (closing := self._closing) is not None and not closing.done():
            await asyncio.shield(closing)

    def _require(self) -> Leadership:
        if self._leadership is None:
            raise LeadershipEnded("the relay has resigned")
        if self._leadership.ended.done():
            self._leadership.ended.result()
        return self._leadership

    async def _await_news(self) -> None:
        self._advanced.clear()
        try:
            async with asyncio.timeout(CAPACITY_POLL_S):
                await self._advanced.wait()
        except TimeoutError:
            self._require()
