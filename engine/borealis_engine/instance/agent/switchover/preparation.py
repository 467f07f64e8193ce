"""The part of a switchover that the old writer can do while it still serves.

Invariant: no client waits for it, and it needs no undoing if the switchover does not follow.
"""

import asyncio
import logging
import math
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from borealis_engine.contract.switchover import PREPARATION_S
from borealis_engine.instance.agent.roles import Writing
from borealis_engine.instance.agent.settings.libraries import Libraries
from borealis_engine.instance.agent.switchover.closing import TRANSACTIONS_S
from borealis_engine.instance.sql_engine.setup import LocalSettings
from borealis_engine.instance.sql_engine.writer import Writer
from borealis_engine.service.host.connections import read_port
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.service.host.shared_closing import YOUNG_S, SharedClosing
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
BRIEF_S: Final = 0.1  # a session that ends within this time hardly lengthens the pause
LONG_TRANSACTION_S: Final = 1.0
FRESH_S: Final = 3.0  # after so long, the saved counters are out of date


class Preparation:
    """Waits for a moment at which the writer's sessions can close quickly, and saves the tables' counters."""

    def __init__(self, place: LocalSettings, libraries: Libraries, writing: Callable[[], Writing | None]) -> None:
        self._place = place
        self._libraries = libraries
        self._writing = writing
        self._task: asyncio.Task[None] | None = None
        self._fresh_until = 0.0  # monotonic; reset by `begin` and `abandon`
        self._began_at = 0.0  # monotonic
        self._was_quick = False  # the last preparation has met no long transaction

    @property
    def is_fresh(self) -> bool:
        """Whether the writer has just completed a preparation, and so has saved the counters."""
        return time.monotonic() < self._fresh_until

    @property
    def overdue(self) -> float:
        """The monotonic time before which a transaction must have begun to have had its TRANSACTIONS_S already."""
        return self._began_at if self.is_fresh else -math.inf

    def begin(self) -> None:
        """Begin a preparation, unless one is running or this instance is not the writer."""
        if (writing := self._writing()) and (self._task is None or self._task.done()):
            self._fresh_until = 0.0
            self._task = start_task(self._prepare(writing.writer), "the preparation of a switchover")

    async def run(self) -> bool:
        """Prepare for at most PREPARATION_S, and return whether that is done, and has met no long transaction."""
        self.begin()
        if self._task is not None:
            await asyncio.wait({self._task}, timeout=PREPARATION_S)
        return self.is_fresh and self._was_quick

    async def abandon(self) -> None:
        """Forget the preparation, after its server has stopped."""
        if self._task is not None:
            await stop_tasks(self._task)
        self._fresh_until = 0.0

    async def _prepare(self, writer: Writer) -> None:
        began = self._began_at = time.monotonic()
        try:
            await writer.await_transactions(TRANSACTIONS_S)
            self._was_quick = time.monotonic() - began < LONG_TRANSACTION_S
            if (table := self._libraries.closing) is not None:
                with suppress(TimeoutError):
                    async with asyncio.timeout(YOUNG_S):
                        await self._outlast_young_sessions(table)
            await writer.save_counters()
        except InstanceError as error:
            log.warning("switchover: the preparation has failed: %s", error)
            return
        self._fresh_until = time.monotonic() + FRESH_S
        outcome = "took" if self._was_quick else "has met a long transaction, and took"
        log.info("switchover: the preparation %s %.3f s", outcome, time.monotonic() - began)

    async def _outlast_young_sessions(self, table: SharedClosing) -> None:
        """Wait until all young sessions are brief. The server spares young ones, and all clients would wait for it."""

        async def list_young() -> set[int]:
            use = await asyncio.to_thread(read_port, self._place.addresses, self._place.port)
            return set(filter(table.is_young, use.accepted))

        while young := await list_young():
            await asyncio.sleep(BRIEF_S)
            if young.isdisjoint(await list_young()):
                return
