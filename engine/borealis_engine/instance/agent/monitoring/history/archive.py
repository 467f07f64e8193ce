"""Decides which members of the volume get which chunks of the performance history.

The chunk that is still being recorded is saved to only one storage node at a time, round robin, so that its disk flush
slows down at most one node of a commit's quorum. A finished chunk goes to all nodes. An hourly repair adds the copies
that are missing because an instance crashed or a node was down.
"""

import asyncio
import logging
import random
from contextlib import closing
from typing import Final

from borealis_engine.contract.insights import ChunkName, HistoryPage
from borealis_engine.contract.versions import Level
from borealis_engine.contract.volume import MemberId
from borealis_engine.instance.agent.monitoring.history.chunks import RecentChunks
from borealis_engine.volume.client.insights import ChunkExchange
from borealis_engine.volume.client.members import Members

log = logging.getLogger(__name__)
REPAIR_S: Final = 3600.0
OLDER: Final = "a pod runs an older release, or spec.storage.compatibleWith names one"


class ChunkArchive:
    """Stores this agent's performance history on the volume, and reads that of all instances."""

    def __init__(self, volume: Members, recent: RecentChunks) -> None:
        self.problem = ""  # why the last attempt has stored nothing
        self._volume = volume
        self._recent = recent
        self._turn = random.randrange(len(volume.config.members))
        self._stored: set[ChunkName] = set()  # of the finished chunks, those that some member has
        self._bytes_used: dict[MemberId, int] = {}
        self._repaired_at = 0.0
        self._repaired_for = -1  # the generation of the membership then

    @property
    def fullest(self) -> int:
        """The most bytes of performance history that any storage node has reported storing; 0 before any report."""
        return max(self._bytes_used.get(member.id, 0) for member in self._volume.config.members)

    def _find_blocker(self) -> str:
        if self._volume.config.level < Level.SAFEGUARDS:
            return OLDER
        if self._volume.keys is not None and not self._volume.keys.key_ids:
            return "the KMS key is not available"
        return ""

    async def store_recent(self) -> None:
        """Save the performance history to the volume: unsaved finished chunks, and the chunk being recorded."""
        problem = self._find_blocker()
        if not problem:
            with closing(ChunkExchange(self._volume)) as exchange:
                await self._store_finished(exchange)
                for name, packed in self._recent.pack_open().items():
                    await self._store_once(exchange, name, packed)
            self._bytes_used |= exchange.bytes_used
            if not exchange.bytes_used:
                problem = min(exchange.failures.values(), default="")
        if problem and not self.problem:
            log.info("the performance history is not being stored: %s", problem)
        self.problem = problem

    async def _store_finished(self, exchange: ChunkExchange) -> None:
        self._stored &= self._recent.finished.keys()
        for name, packed in self._list_unstored().items():
            for member in self._volume.config.everyone:
                if await exchange.store(member, name, packed):
                    self._stored.add(name)

    async def _store_once(self, exchange: ChunkExchange, name: ChunkName, packed: bytes) -> None:
        members = self._volume.config.members
        for _ in members:
            self._turn += 1
            if await exchange.store(members[self._turn % len(members)], name, packed):
                return

    def _list_unstored(self) -> dict[ChunkName, bytes]:
        return {name: packed for name, packed in self._recent.finished.items() if name not in self._stored}

    async def store_last(self) -> None:
        """Send the unsaved performance history to all storage nodes in parallel, before the process exits."""
        if self._find_blocker():
            return
        left = self._list_unstored() | self._recent.pack_open()
        members = self._volume.config.members
        with closing(ChunkExchange(self._volume)) as exchange:
            await asyncio.gather(*(exchange.store(member, *chunk) for chunk in left.items() for member in members))

    async def repair_if_due(self, now: float) -> None:
        """Copy performance history to the storage nodes that lack it, hourly and after each membership change."""
        generation = self._volume.config.generation
        if self._find_blocker() or (generation == self._repaired_for and abs(now - self._repaired_at) < REPAIR_S):
            return
        self._repaired_at = now
        self._repaired_for = generation
        with closing(ChunkExchange(self._volume)) as exchange:
            await exchange.repair(int(now))

    async def read_page(self, since: int, until: int, first: ChunkName) -> HistoryPage:
        """Read the performance history of all instances between `since` and `until` from the volume.

        The result is paginated. `first` names the chunk of history at which this page begins.
        """
        if blocker := self._find_blocker():
            return HistoryPage(problem=blocker)
        with closing(ChunkExchange(self._volume)) as exchange:
            return await exchange.read_page(since, until, first)
