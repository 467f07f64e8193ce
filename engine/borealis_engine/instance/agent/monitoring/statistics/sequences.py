"""Finds the sequences that are closest to exhaustion in all databases, reading a few batches of them at a time.

Invariant: one step reads at most BATCHES + 1 batches, and a database that cannot be read delays no other one.
"""

import heapq
import logging
from collections import deque
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from borealis_engine.instance.sql_engine.statistics import SequenceUse, StatisticsSource
from borealis_engine.service.host.errors import ServerDied, StatementFailed

log = logging.getLogger(__name__)
BATCH: Final = 500  # PostgreSQL locks each sequence until the statement ends
BATCHES: Final = 4
FULLEST: Final = 10


class _BatchStart(NamedTuple):
    database: str
    first: str


class SequenceScan:
    """Scans all sequences of one server incrementally, in repeated passes."""

    def __init__(self, source: StatisticsSource) -> None:
        self._source = source
        self._due = deque[_BatchStart]()  # in this round
        self._fullest: dict[_BatchStart, Sequence[SequenceUse]] = {}
        self._visited = set[_BatchStart]()  # in this round

    @property
    def is_complete(self) -> bool:
        """Whether the last call of `advance` has finished scanning the sequences of all databases."""
        return not self._due

    async def advance(self, databases: Collection[str], urgent_ratio: float) -> list[SequenceUse]:
        """Read the next few batches of sequences, and return those known to be closest to exhaustion.

        If the closest one has used `urgent_ratio` of its range, read it again too, so that its warning clears soon
        after the user fixes it.
        """
        if self.is_complete:
            self._due.extend(_BatchStart(name, "") for name in databases)
            self._visited.clear()
        read = set[_BatchStart]()
        while self._due and len(read) < BATCHES:
            start = self._due.popleft()
            if start.database in databases:
                read.add(start)
                if following := await self._read_batch(start):
                    self._due.appendleft(_BatchStart(start.database, following))
        self._visited |= read
        self._fullest = {
            start: found
            for start, found in self._fullest.items()
            if found and start.database in databases and (self._due or start in self._visited)
        }
        worst = max(self._fullest, key=lambda start: self._fullest[start][0], default=None)
        if worst is not None and worst not in read and self._fullest[worst][0].ratio >= urgent_ratio:
            await self._read_batch(worst)
        # Batches of two rounds overlap after DDL. The one that was read last comes last
        latest = {(each.database, each.name): each for found in self._fullest.values() for each in found}
        return heapq.nlargest(FULLEST, latest.values())

    async def _read_batch(self, start: _BatchStart) -> str:
        """Read one batch of a database's sequences. Return the cursor of its next batch, or "" if there is none.

        After an error, return "" and keep the database's previous results.
        """
        try:
            batch = await self._source.read_sequences(start.database, start.first, BATCH)
        except (ServerDied, StatementFailed) as error:
            log.info("could not read the sequences of database %s: %s", start.database, error)
            self._visited.update(each for each in self._fullest if each.database == start.database)
            return ""
        self._fullest.pop(start, None)
        self._fullest[start] = heapq.nlargest(FULLEST, batch.found)
        return batch.following
