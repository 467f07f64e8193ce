"""Records a sample of the performance history every 15 seconds, for as long as the agent runs.

Invariants: recording never waits for a storage node. It does not keep the agent from being considered idle
(`service.rest`), and a paused instance records nothing.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from borealis_engine.contract.insights import STEP_S, Figure
from borealis_engine.instance.agent.attachment import Attachment
from borealis_engine.instance.agent.monitoring.history.archive import ChunkArchive
from borealis_engine.instance.agent.monitoring.history.chunks import RecentChunks
from borealis_engine.instance.agent.monitoring.history.figures import FigureReader
from borealis_engine.service.rest import is_resting
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
RESTING_STEPS: Final = 4  # samples between two writes of an idle instance
LAST_WRITE_S: Final = 1.0  # the longest that an unreachable member may delay the exit
LATE_S: Final = 0.05  # margin after the end of an interval, because a timer may fire early


class HistoryRecorder:
    """Records one pod's performance metrics over time. The history survives restarts of the database server."""

    def __init__(self, pod: str, attachment: Attachment, volume: Members, refresh: Callable[[], object]) -> None:
        """Create the recorder of one pod's performance history.

        `refresh` is called to bring the agent's counters up to date with the commits that native code has handled.
        """
        self.recent = RecentChunks(pod)
        self.archive = ChunkArchive(volume, self.recent)
        self._attachment = attachment
        self._refresh = refresh
        self._figures = FigureReader(attachment)
        self._due = asyncio.Event()  # there are steps to store
        self._unstored = 0  # steps since `_due` was last set

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Record the performance history while the context is active, and save the unsaved remainder on exit."""
        recording = start_task(self._record(), "the recording of the performance history")
        storing = start_task(self._store(), "the storing of the performance history")
        try:
            yield
        finally:
            await stop_tasks(recording, storing)
        counters = self._attachment.counters
        load = counters.load.take_unrecorded()
        if load or counters.writer_changes:
            self.recent.add_step(time.time(), {}, load, counters.writer_changes)
        try:
            async with asyncio.timeout(LAST_WRITE_S):
                await self.archive.store_last()
        except TimeoutError:
            log.info("timed out storing the last of the performance history on some storage nodes")

    async def _record(self) -> None:
        await self._figures.read()  # rates need an earlier reading
        while True:
            await asyncio.sleep(STEP_S - time.time() % STEP_S + LATE_S)
            await self.record_step(time.time() - STEP_S)

    async def record_step(self, at: float) -> None:
        """Record the activity since the last call, for the sampling interval that contains the time `at`."""
        counters = self._attachment.counters
        load = counters.load.take_unrecorded()
        if self._attachment.state.paused:
            if self.recent.open_name:
                self.recent.finish()
                self._due.set()
            return
        self._refresh()
        figures = await self._figures.read()
        if fullest := self.archive.fullest:
            figures[Figure.STORAGE] = fullest
        self.recent.add_step(at, figures, load, counters.writer_changes)
        self._unstored += 1
        has_news = bool(counters.writer_changes or (load and load.total)) or not fullest
        counters.writer_changes.clear()
        if has_news or not is_resting() or self._unstored >= RESTING_STEPS:
            self._unstored = 0
            self._due.set()

    async def _store(self) -> None:
        while await self._due.wait():
            self._due.clear()
            await self.archive.store_recent()
            await self.archive.repair_if_due(time.time())
