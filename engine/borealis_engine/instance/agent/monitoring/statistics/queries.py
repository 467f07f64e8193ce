"""Runs the queries of `spec.monitoring.queries`, one at a time.

Invariant: no query outlasts its timeout, and one that fails has no series and affects no other one.

See docs/design/monitoring.md#metric-queries.
"""

import asyncio
import math
import time
from collections.abc import Sequence
from typing import Final

from borealis_engine.contract.monitoring import MOST_ROWS, VALUE, MetricQuery
from borealis_engine.contract.status import Role
from borealis_engine.instance.agent.monitoring.statistics.collected import (
    CollectedStatistics,
    CollectionStep,
    QueryResult,
)
from borealis_engine.instance.agent.monitoring.statistics.context import CollectionContext
from borealis_engine.instance.agent.monitoring.statistics.dangers import MOST, describe_query_error
from borealis_engine.instance.sql_engine.statistics import MonitorSession
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.host.errors import ServerDied, SessionLost, StatementFailed
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

TICK_S: Final = 5.0  # the shortest interval of a query
LONGEST_ERROR: Final = 300  # characters


async def run_queries(context: CollectionContext, role: Role) -> None:
    """Run each query at its interval while the instance has `role`, until cancelled."""
    due = dict[MetricQuery, float]()
    collected = context.collected
    while True:
        await (sleep_on_grid(TICK_S) if due else context.await_sample())
        if not context.is_collecting or context.role() is not role:
            due.clear()
            continue
        now = time.monotonic()
        due = {
            each: due.get(each, now) for each in context.settings().queries if each.on_readers or role is Role.WRITER
        }
        collected.results = {name: each for name, each in collected.results.items() if each.query in due}
        _report_errors(collected)
        for query in [each for each, at in due.items() if at <= now]:
            if context.is_collecting and context.role() is role:
                due[query] = now + query.interval_s - TICK_S / 2
                with collected.timing(CollectionStep.QUERIES):
                    result = await run_query(context, query)
                if not context.is_collecting:  # the error of a server that was stopped is not the query's
                    break
                collected.results[query.name] = result
                _report_errors(collected)


def _report_errors(collected: CollectedStatistics) -> None:
    failed = [describe_query_error(name, each.error) for name, each in collected.results.items() if each.error]
    collected.note_dangers(CollectionStep.QUERIES, failed[:MOST])


async def run_query(context: CollectionContext, query: MetricQuery) -> QueryResult:
    """Run a user-defined metric query, and return its series or its error."""
    last = context.collected.results.get(query.name)
    try:
        if context.role() is Role.WRITER and (last is None or last.error):
            await context.source.keep_monitor_role()
        try:
            return await _run_once(context, query)
        except SessionLost:  # an administrator may have terminated all sessions, and the next run may be an hour away
            return await _run_once(context, query)
    except (ServerDied, StatementFailed) as error:
        return QueryResult(query, {}, str(error)[:LONGEST_ERROR])


async def _run_once(context: CollectionContext, query: MetricQuery) -> QueryResult:
    async with context.source.open_monitor(query) as session:
        return QueryResult(query, _parse_series(await _fetch_within(session, query.timeout_s)))


async def _fetch_within(session: MonitorSession, seconds: float) -> Sequence[Sequence[object]]:
    """Fetch a user-defined query's rows, and terminate its session if that takes longer than `seconds`.

    A server-side statement timeout is not enough, because the query could catch or disable it.
    """
    expired = asyncio.Event()

    async def enforce() -> None:
        await asyncio.sleep(seconds)
        expired.set()
        await session.terminate()

    watchdog = start_task(enforce(), "the timeout of a metric query")
    try:
        try:
            found = await session.fetch_series()
            if not expired.is_set():
                return found
        except ServerDied, StatementFailed:
            if not expired.is_set():
                raise
        await watchdog  # a cancellation could hit the next statement of the agent's session
        raise StatementFailed(f"it has exceeded its timeout of {seconds:g} s")
    finally:
        await stop_tasks(watchdog)


def _parse_series(found: Sequence[Sequence[object]]) -> dict[tuple[str, ...], float]:
    if len(found) > MOST_ROWS:
        raise StatementFailed(f"it returns more than {MOST_ROWS} rows")
    series = {tuple(str(each or "") for each in labels): _parse_number(value) for *labels, value in found}
    if len(series) < len(found):
        raise StatementFailed("two of its rows have the same labels")
    return series


def _parse_number(value: object) -> float:
    if value is None:
        return math.nan
    if value in ("true", "false"):
        return float(value == "true")
    try:
        return float(str(value))
    except ValueError:
        raise StatementFailed(f"its column {VALUE} is not a number") from None
