"""Samples the statistics of a writer or a reader, and finds the cause of each value that exceeds its threshold."""

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from typing import Final

from borealis_engine.contract.dangers import CulpritKind, Danger
from borealis_engine.contract.statistics import ServerFigures, ServerTotals
from borealis_engine.contract.status import Role
from borealis_engine.instance.agent.monitoring.statistics import dangers
from borealis_engine.instance.agent.monitoring.statistics.blocking import BRIEF_S, BlockingHistory, Outcomes
from borealis_engine.instance.agent.monitoring.statistics.collected import CollectionStep
from borealis_engine.instance.agent.monitoring.statistics.context import CollectionContext
from borealis_engine.instance.agent.monitoring.statistics.lock_queues import LockQueue, list_lock_queues
from borealis_engine.instance.sql_engine.statistics import Culprit
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.memory import memory
from borealis_engine.service.host.usage import measure_container
from borealis_engine.volume.transport.tasks import STEP_S, expect_within

PROBE_S: Final = 0.15  # InnoDB refreshes its list of transactions only after 0.1 s without a reader
PROBES: Final = 20  # for a waiter, if statements have timed out since the last sample


class FigureSampler:
    """Periodically samples the statistics of one server."""

    def __init__(self, context: CollectionContext) -> None:
        self._context = context
        self._first_seen: dict[tuple[str, str], float] = {}  # holders of the last sample, by name and position
        self._blocking = BlockingHistory()

    async def run(self) -> None:
        """Sample until cancelled. A persistent error is reported as a fault in the status."""
        context = self._context
        context.collected.server_totals = ServerTotals()
        try:
            with expect_within("the collection of statistics") as allow:
                while True:
                    await context.await_sample()
                    if context.is_collecting:
                        with context.attempting(CollectionStep.FIGURES):
                            await self.sample(time.monotonic())
                            allow(STEP_S)
                    else:
                        context.collected.forget()
                        allow(STEP_S)
        finally:
            context.collected.forget()

    async def sample(self, now: float) -> None:
        """Read and store the current statistics, and update the warnings."""
        context = self._context
        figures = await context.source.read_figures()
        holders = self._time_holders(await context.source.list_holders(), now)
        prepared = [each.seconds or 0.0 for each in holders if each.kind is CulpritKind.PREPARED]
        figures = replace(figures, oldest_transaction_s=max([figures.oldest_transaction_s, *prepared]))
        before = context.collected.server_totals
        outcomes = Outcomes(
            successes=max(0, figures.totals.successes - before.successes),
            timeouts=max(0, figures.totals.timeouts - before.timeouts),
        )
        context.collected.note_figures(figures)
        context.collected.holders = holders
        found = [each async for each in self._find_dangers(figures, holders)]
        queues = await self._list_queues(figures, outcomes)
        found += self._blocking.judge_sample(figures, outcomes, queues, context.settings().thresholds, now=now)
        context.collected.note_dangers(CollectionStep.FIGURES, found)

    async def _list_queues(self, figures: ServerFigures, outcomes: Outcomes) -> list[LockQueue]:
        """Return the lock queues, unless all is well. Waits with short timeouts take several probes to be seen."""
        source = self._context.source
        if not outcomes.timeouts:
            is_brief = max(figures.longest_lock_wait_s, figures.oldest_transaction_s) < BRIEF_S
            return await list_lock_queues(source) if figures.lock_waits and not is_brief else []
        for _ in range(PROBES):
            queues = await list_lock_queues(source)
            if any(queue.blocker for queue in queues):
                break
            await asyncio.sleep(PROBE_S)
        return queues

    def _time_holders(self, holders: Sequence[Culprit], now: float) -> list[Culprit]:
        """Fill in how long each transaction or slot has held back vacuum, and sort them oldest first.

        Every snapshot's xmin is that of the oldest running transaction, so the duration breaks ties in XID age.
        """
        if self._context.role() is not Role.WRITER:  # the writer reports the others
            holders = [each for each in holders if each.kind is CulpritKind.SESSION]
        keys = [(each.name, each.position) for each in holders if each.position]
        self._first_seen = {key: self._first_seen.get(key, now) for key in keys}
        timed = [
            replace(each, seconds=now - self._first_seen[each.name, each.position]) if each.position else each
            for each in holders
        ]
        return sorted(timed, key=lambda each: (each.xid_age, each.seconds or 0.0), reverse=True)

    async def _find_dangers(self, figures: ServerFigures, holders: Sequence[Culprit]) -> AsyncIterator[Danger]:
        context = self._context
        source = context.source
        limits = context.settings().thresholds
        suspect = dangers.choose_suspect(holders, limits)
        if context.role() is Role.WRITER and (reason := dangers.judge_age(figures, limits)):
            database = await source.find_oldest_database(by_multixacts=dangers.has_older_multixacts(figures))
            yield dangers.describe_wraparound(reason, figures, database, suspect)
        if reason := dangers.judge_connections(figures, limits):
            yield dangers.describe_connections(reason, figures, await source.find_largest_group())
        usage = measure_container()
        if usage and (ratio := usage.page_tables / memory()) >= dangers.PAGE_TABLE_RATIO:
            yield dangers.describe_page_tables(ratio)
        if figures.connections:
            for danger in dangers.describe_limit_uses(await source.list_limit_uses(), limits):
                yield danger
        if (ratio := figures.lock_table_ratio or 0.0) >= dangers.LOCK_TABLE_RATIO:
            yield dangers.describe_lock_table(ratio, await source.find_lock_user())
        used = figures.temp_used_bytes
        if used and used >= (limits.temp_bytes or DiskSpace.of(context.data).size // 2):
            yield dangers.describe_temp_files(used, await source.find_temp_user())
        if (length := figures.history_length or 0) >= limits.history_length:
            yield dangers.describe_history_list(length, suspect)
        for holder in dangers.list_old(holders, limits.transaction_s):
            yield dangers.describe_holder(holder)
