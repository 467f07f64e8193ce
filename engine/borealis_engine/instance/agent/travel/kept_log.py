"""Serves the few bytes of log that the manifest of a Snapshot's page image contains, as if they came from a volume."""

import asyncio
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn, Member, MemberId
from borealis_engine.volume.client.log.log_source import BEGINNING, Feeds
from borealis_engine.volume.core.messages import EpochStart, Feed, History
from borealis_engine.volume.proto.manifest import Manifest

HEARTBEAT_S: Final = 1.0
_MANIFEST: Final = Member(id=MemberId("manifest"), name="the image's manifest", zone="")


class KeptLog:
    """A LogSource for the short log stored in a Snapshot's manifest, just enough to make its page image consistent."""

    def __init__(self, manifest: Manifest) -> None:
        self.end = manifest.point.end
        self._log = manifest.log
        self.history: History = (EpochStart(epoch=Epoch(1), start=Lsn(self.end - len(self._log))),)

    def order(self) -> list[Member]:
        """Return the only source of log: a placeholder `Member` for the page image's manifest, which embeds the log."""
        return [_MANIFEST]

    def demote(self, member: Member) -> None:
        """Ignore the request to prefer another source of log, because the page image's manifest is the only source."""

    async def follow_log(self, member: Member, start: Lsn) -> Feeds:
        """Yield the log from `start` on, and then heartbeats."""
        first = self.history[0].start
        yield Feed(lsn=start or first, durable=self.end, data=self._log[max(0, start - first) :], history=self.history)
        while True:
            await asyncio.sleep(HEARTBEAT_S)
            yield Feed(lsn=self.end, durable=self.end, data=b"", history=None)

    async def find_durable(self, start: Lsn = BEGINNING) -> tuple[History, Lsn]:
        """Return the epoch history and the end of the log."""
        return self.history, self.end
