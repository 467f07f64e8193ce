"""A gateway's view of its own cluster's volume: which database it holds, and its durable LSN."""

import asyncio
import itertools
import time
from typing import Final

from borealis_engine.contract.regions import GlobalConfig, Tip
from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.client.creation import open_image
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.log.committed_end import ask_pre_vote
from borealis_engine.volume.client.log.log_source import NearestLogSource
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.history import epoch_of
from borealis_engine.volume.core.lineage import find_tip
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.proto.image import Image, ImageDescription

LOOK_S: Final = 0.25  # seconds without an update of the durable LSN, after which a member is polled


class OwnVolume:
    """The state of the local region's volume, and the storage clients that all parts of a gateway share."""

    def __init__(self, members: Members, *, zone: str) -> None:
        self.members = members
        self.zone = zone
        self.images = ImageClient(members, zone=zone)
        self.log = NearestLogSource(members, zone=zone, paced=True)
        self.history: History = ()  # with `durable`, the highest (epoch, durable LSN) so far
        self.durable = Lsn(0)
        self.description: ImageDescription | None = None  # of image 0; None while the volume is empty or unread
        self._described = ""  # digest of that image
        # Digest of image 0 from a member that knows no durable LSN. A relay may have died before announcing one
        self._unproven = ""
        self._unfinished = Tip(), Tip()  # no record ends after the first tip and at or before the second
        self.known = asyncio.Event()  # the description was read, or a read quorum has shown an empty volume
        self._learned_at = float("-inf")

    @property
    def config(self) -> GlobalConfig:
        """Return the cluster's global database configuration. Once set, it is never removed from a volume."""
        regions = self.members.config.regions
        assert regions is not None
        return regions

    @property
    def tip(self) -> Tip:
        """Return the value by which regions compare their durable logs: the end LSN and its writer's identity."""
        return find_tip(self.history, self.durable)

    @property
    def first_image(self) -> str:
        """Return the digest of the initial page image; empty until a member has reported any log."""
        return self.history[0].image if self.history else self._unproven

    def note_unfinished(self, whole: Tip, scanned: Tip) -> None:
        """Note that the durable log ends in an incomplete record, which cannot be sent to other regions yet.

        `whole` is the end of the last complete record, and `scanned` is the end of the log read so far.
        """
        self._unfinished = whole, scanned

    def find_reached(self, theirs: Tip) -> Lsn:
        """Return the LSN up to which a peer region has replicated this volume's log; 0 if its log has diverged.

        `theirs` is the end of the peer's log. An incomplete record at the end of the local log cannot be sent yet, so a
        peer that has everything before that record is counted as having it too.
        """
        if not find_tip(self.history, Lsn(theirs.end)).matches(theirs):
            return Lsn(0)
        whole, scanned = self._unfinished
        is_caught_up = theirs.matches(whole) and find_tip(self.history, Lsn(scanned.end)).matches(scanned)
        return Lsn(min(self.durable, scanned.end if is_caught_up else theirs.end))

    def learn(self, history: History, durable: Lsn) -> None:
        """Record a durable LSN and its epoch history, as reported by a storage node or the relay, if it is newer."""
        self._learned_at = time.monotonic()
        if history and (epoch_of(history), durable) > (epoch_of(self.history), self.durable):
            self.history = history
            self.durable = durable

    async def read_first_image(self) -> Image:
        """Read the initial page image (image 0) from the volume. Raise FeedBroken if no member serves it."""
        digest = self.first_image
        return await asyncio.to_thread(open_image, await self.log.image(digest), digest)

    async def describe(self) -> ImageDescription:
        """Return the database's metadata from the volume's initial page image. The volume must not be empty.

        Raise FeedBroken if the image is unavailable.
        """
        if self.description is None or self._described != self.first_image:
            image = await self.read_first_image()
            self.description = image.head.description
            self._described = image.digest
        self.known.set()
        return self.description

    async def watch(self) -> None:
        """Keep the gateway's copy of the volume's durable LSN up to date, until cancelled.

        Whenever no update has arrived for LOOK_S seconds, ask the next storage node in turn.
        """
        empty = set[str]()
        self._unproven = ""
        for turn in itertools.count():
            members = self.members.config.members
            if time.monotonic() - self._learned_at >= LOOK_S:
                member = members[turn % len(members)]
                reply = await ask_pre_vote(self.images.connections, member)
                if reply is not None and not reply.position.history:
                    empty.add(member.id)
                elif reply is not None and reply.position.durable_epoch == epoch_of(reply.position.history):
                    self.learn(reply.position.history, reply.position.durable)
                elif reply is not None:
                    self._unproven = reply.position.history[0].image
            if self.first_image:
                await self.describe()
            elif len(empty) >= self.members.config.read_quorum:
                self.known.set()
            await asyncio.sleep(LOOK_S if self.known.is_set() else LOOK_S / 10)
