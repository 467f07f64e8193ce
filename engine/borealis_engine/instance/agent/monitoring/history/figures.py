"""Derives the metrics of the performance history from the agent's existing counters, without sending a query."""

import asyncio
import time
from collections.abc import Mapping
from contextlib import suppress

from borealis_engine.contract.insights import Figure
from borealis_engine.contract.statistics import StatisticsReport
from borealis_engine.contract.status import Role
from borealis_engine.instance.agent.attachment import Attachment
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.host.usage import measure_container, measure_usage


class CounterRates:
    """Turns counters into rates."""

    def __init__(self) -> None:
        self._last: dict[Figure, tuple[float, float, float | None]] = {}  # the time, the count, and the rate until then

    def derive(self, figure: Figure, count: float, at: float) -> float | None:
        """Return the rise per second since the last reading; None for the first one, and after a reset."""
        before_at, before, rate = self._last.get(figure, (at, count, None))
        if count < before or at < before_at:
            rate = None
        elif at > before_at:
            rate = (count - before) / (at - before_at)
        self._last[figure] = at, count, rate
        return rate


class FigureReader:
    """Reads one instance's metrics for the performance history."""

    def __init__(self, attachment: Attachment) -> None:
        self._attachment = attachment
        self._rates = CounterRates()
        self._server_rates = CounterRates()  # the counters of two servers cannot be compared
        self._attachments = 0  # when `_server_rates` began

    async def read(self) -> dict[Figure, float]:
        """Return the metrics for the interval since the last call, omitting unknown ones."""
        attachment = self._attachment
        is_writer = attachment.state.role is Role.WRITER
        commits = self._read_commits()
        found = {
            Figure.WRITER: float(is_writer),
            Figure.CONNECTIONS: sum(attachment.counters.sessions.by_state.values()),
            **(commits if is_writer else {Figure.LAG: attachment.following.lag_seconds}),
            **self._read_statistics(attachment.counters.statistics.report),
            **await self._read_usage(),
        }
        return {figure: value for figure, value in found.items() if value is not None}

    def _read_commits(self) -> Mapping[Figure, float | None]:
        latency = self._attachment.counters.latency
        now = time.monotonic()
        commits = self._rates.derive(Figure.GROUP_COMMITS, sum(latency.counts), now)
        waited = self._rates.derive(Figure.COMMIT_LATENCY, latency.seconds, now)
        return {Figure.GROUP_COMMITS: commits, Figure.COMMIT_LATENCY: waited / commits if waited and commits else None}

    def _read_statistics(self, report: StatisticsReport) -> Mapping[Figure, float | None]:
        if (server := report.figures) is None:
            return {}
        if self._attachments != self._attachment.counters.attachments:
            self._attachments = self._attachment.counters.attachments
            self._server_rates = CounterRates()
        counts = {
            Figure.TRANSACTIONS: server.totals.commits + server.totals.rollbacks,
            Figure.BUFFER_MISSES: server.totals.buffer_misses,
        }
        return {
            **{
                figure: self._server_rates.derive(figure, count, report.collected_at)
                for figure, count in counts.items()
            },
            Figure.LOCK_WAITS: server.lock_waits,
            Figure.OLDEST_TRANSACTION: server.oldest_transaction_s,
            Figure.TEMPORARY: server.temp_used_bytes,
            Figure.TRANSACTION_ID_AGE: server.transaction_id_age,
            Figure.HISTORY_LENGTH: server.history_length,
        }

    async def _read_usage(self) -> Mapping[Figure, float | None]:
        usage = measure_container()
        if usage is None and (replica := self._attachment.replica):
            with suppress(ServerDied):  # it has not started yet
                usage = await asyncio.to_thread(measure_usage, replica.server.process.pid)
        if usage is None:
            return {}
        cores = self._rates.derive(Figure.CPU, usage.cpu_s, time.monotonic())
        return {Figure.CPU: cores, Figure.MEMORY: usage.private + usage.shared}
