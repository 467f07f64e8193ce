"""Collects the statistics whose cost grows with the schema: the list of databases, their sizes, and their sequences.

Invariant: after collecting one of these statistics, the agent pauses for PAUSE_FACTOR times as long as that took, up to
LONGEST_PAUSE_S. Only a change of the monitoring settings ends the pause early. The list and the sizes repeat the same
work, so the shorter of their last two durations counts: one stall of four seconds must not suspend them for an hour.
"""

import asyncio
import heapq
import os
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.contract.statistics import MOST_DATABASES, DatabaseSize
from borealis_engine.contract.status import Role
from borealis_engine.contract.text import escape_line
from borealis_engine.instance.agent.monitoring.statistics.collected import CollectionStep
from borealis_engine.instance.agent.monitoring.statistics.context import CollectionContext
from borealis_engine.instance.agent.monitoring.statistics.dangers import describe_sequences
from borealis_engine.instance.agent.monitoring.statistics.sequences import SequenceScan
from borealis_engine.instance.cache.fetching.deferred_files import DeferredFiles
from borealis_engine.service.rest import is_resting

PAUSE_FACTOR: Final = 1000
LONGEST_PAUSE_S: Final = 3600.0
SHORTEST_PAUSE: Final = 20  # intervals, after sizes and after sequences; a new database ends it


@dataclass(slots=True)
class _PacedStep:
    name: CollectionStep
    work: Callable[[], Awaitable[None]]
    intervals: int = 0  # of its shortest pause
    repeats_work: bool = True  # whether each run costs about as much as the previous one
    last_s: float = 0.0  # the duration of its previous run
    due: float = 0.0  # the end of the pause for its cost, on the monotonic clock
    fresh_until: float = 0.0  # the end of its shortest pause
    settled: object = None  # the inputs of its last success while idle, when no commit is about to become visible

    def pause_after(self, began: float, ended: float) -> None:
        """Postpone the next run in proportion to the cost of this one."""
        took_s = ended - began
        cost_s = min(took_s, self.last_s) if self.repeats_work else took_s
        self.last_s = took_s
        self.due = ended + min(PAUSE_FACTOR * cost_s, LONGEST_PAUSE_S)


class SchemaSurvey:
    """Collects the database sizes and sequence usage of one server, at a pace that limits their cost."""

    def __init__(
        self, context: CollectionContext, deferred: DeferredFiles | None, log_end: Callable[[], object]
    ) -> None:
        """Create the collector of database sizes and sequence usage.

        `log_end` returns a value that changes whenever the durable log grows, so that an unchanged database is skipped.
        """
        self._context = context
        self._deferred = deferred
        self._log_end = log_end
        self._settings = context.settings()
        self._scan = SequenceScan(context.source)
        self._folders: Mapping[str, str] = {}  # by database
        self._sizes: Mapping[str, int] = {}  # by folder
        self._steps = (
            _PacedStep(CollectionStep.DATABASES, self._list_databases),
            _PacedStep(CollectionStep.SIZES, self._measure_sizes, SHORTEST_PAUSE),
            _PacedStep(CollectionStep.SEQUENCES, self._scan_sequences, SHORTEST_PAUSE, repeats_work=False),
        )

    async def run(self) -> None:
        """At each sampling interval, collect the database list, sizes and sequence usage if due, until cancelled."""
        while True:
            await self._context.await_sample()
            await self.take_due_steps()

    async def take_due_steps(self) -> None:
        """Collect whichever of the database list, sizes and sequences are due. Skip an idle, unchanged server."""
        context = self._context
        if self._folders and not context.is_collecting:
            self._folders = {}
            self._publish_sizes()
        is_edited = context.settings() != self._settings
        self._settings = context.settings()
        for step in self._steps:
            if is_edited:
                step.due = 0.0
                step.fresh_until = 0.0
            if not context.is_collecting:
                step.settled = None
                continue
            began = time.monotonic()
            inputs = (self._log_end(), context.settings(), self._folders) if is_resting() else None
            is_unfinished = step.name is CollectionStep.SEQUENCES and not self._scan.is_complete
            is_current = began < step.fresh_until or (inputs is not None and inputs == step.settled)
            if began < step.due or (is_current and not is_unfinished):
                continue
            with context.attempting(step.name):
                await step.work()
                if not is_unfinished:  # a round has seen only what was there when it began
                    step.settled = inputs
                    step.fresh_until = began + step.intervals * self._settings.interval_s
            step.pause_after(began, time.monotonic())

    async def _list_databases(self) -> None:
        folders = await self._context.source.list_databases()
        if folders != self._folders:
            for step in self._steps:
                step.fresh_until = 0.0
        self._folders = folders
        self._publish_sizes()

    async def _measure_sizes(self) -> None:
        deferred = await self._deferred.read_sizes() if self._deferred else {}
        self._sizes = await asyncio.to_thread(measure_folders, self._context.data, self._folders.values(), deferred)
        self._publish_sizes()

    def _publish_sizes(self) -> None:
        sizes = {escape_line(name): self._sizes.get(folder) for name, folder in self._folders.items()}
        largest = heapq.nsmallest(MOST_DATABASES, sizes, key=lambda name: (-(sizes[name] or 0), name))
        collected = self._context.collected
        collected.databases = tuple(DatabaseSize(name=name, size=sizes[name]) for name in largest)
        collected.more_databases = len(sizes) - len(largest)

    async def _scan_sequences(self) -> None:
        context = self._context
        if context.role() is not Role.WRITER:
            return
        limits = context.settings().thresholds
        context.collected.sequences = await self._scan.advance(self._folders.keys(), limits.sequence_percent / 100)
        context.collected.note_dangers(
            CollectionStep.SEQUENCES, describe_sequences(context.collected.sequences, limits)
        )


def measure_folders(data: Path, folders: Iterable[str], deferred: Mapping[str, int]) -> dict[str, int]:
    """Return the bytes in each folder. `deferred` gives the sizes of files not created locally yet. This blocks.

    Asking the server would make it open every table, or force the creation of the deferred files.
    """
    sizes = dict.fromkeys(folders, 0)
    for path, size in deferred.items():
        if (folder := path.rpartition("/")[0]) in sizes:
            sizes[folder] += size
    for folder in sizes:
        with suppress(FileNotFoundError), os.scandir(data / folder) as entries:  # the database may be dropped
            for entry in entries:
                with suppress(FileNotFoundError):
                    sizes[folder] += entry.stat().st_size - deferred.get(f"{folder}/{entry.name}", 0)
    return sizes
