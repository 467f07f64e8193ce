"""Renders the collected statistics as Prometheus metrics. An unknown value has a description, but no sample."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from borealis_engine.contract.dangers import CulpritKind
from borealis_engine.contract.statistics import MOST_DATABASES
from borealis_engine.instance.agent.monitoring.statistics.collected import CollectedStatistics, CollectionStep
from borealis_engine.instance.agent.monitoring.statistics.sequences import FULLEST

PREFIX: Final = "borealis_instance_"
_GAUGES: Final = {  # the field of `ServerFigures`, and its meaning
    "connection_limit": (
        "connection_limit",
        "Connections that applications can open: max_connections, less the reserved ones and those of the agent.",
    ),
    "lock_waits": ("lock_waits", "Sessions that wait for a lock other than an advisory one."),
    "longest_lock_wait_seconds": ("longest_lock_wait_s", "Duration of the longest current wait for such a lock."),
    "lock_table_used_ratio": ("lock_table_ratio", "Used share of the shared lock table; PostgreSQL only."),
    "oldest_transaction_seconds": ("oldest_transaction_s", "Age of the oldest open or prepared transaction."),
    "prepared_transactions": ("prepared_transactions", "Transactions that are prepared for a two-phase commit."),
    "temp_used_bytes": ("temp_used_bytes", "Size of the temporary files that exist."),
    "transaction_id_age": ("transaction_id_age", "Age of the oldest unfrozen transaction ID; PostgreSQL only."),
    "multixact_age": ("multixact_age", "Age of the oldest multixact ID; PostgreSQL only."),
    "history_list_length": ("history_length", "Committed transactions whose undo log is not purged; MySQL only."),
}
_COUNTERS: Final = {  # the field of `ServerTotals`, and its meaning
    "transactions_committed": ("commits", "Committed transactions, including read-only ones and those of the agent."),
    "transactions_rolled_back": ("rollbacks", "Transactions that were rolled back."),
    "deadlocks": ("deadlocks", "Deadlocks that the server has detected."),
    "statements_timed_out": ("timeouts", "Statements that have timed out, or were cancelled."),
    "buffer_hits": ("buffer_hits", "Requests for a page that was in the server's buffers."),
    "buffer_misses": ("buffer_misses", "Requests for a page that the server had to read from a file."),
    "temp_files": ("temp_files", "Temporary files that were created; on MySQL also temporary tables on disk."),
    "temp_bytes": ("temp_bytes", "Bytes of the temporary files that were closed; PostgreSQL only."),
    "rows_read": ("rows_read", "Rows that scans have read."),
    "rows_inserted": ("rows_inserted", "Rows that were inserted."),
    "rows_updated": ("rows_updated", "Rows that were updated."),
    "rows_deleted": ("rows_deleted", "Rows that were deleted."),
}
_HOLDERS: Final = (CulpritKind.SESSION, CulpritKind.PREPARED, CulpritKind.SLOT, CulpritKind.READER)


def render_statistics(collected: CollectedStatistics) -> Iterator[Metric]:
    """Yield the metrics of the database, and those of the user's queries."""
    figures = collected.report.figures
    for name, (field, text) in _GAUGES.items():
        yield GaugeMetricFamily(PREFIX + name, text, value=getattr(figures, field) if figures else None)
    for name, (field, text) in _COUNTERS.items():
        yield CounterMetricFamily(PREFIX + name, text, value=getattr(figures.totals, field) if figures else None)
    kinds = _HOLDERS if figures and figures.transaction_id_age is not None else ()
    yield _gauges(
        "vacuum_holder_age",
        "Transactions by which the oldest `session`, `prepared_transaction`, `slot` and `reader` hold vacuum back; "
        "PostgreSQL only.",
        ["holder"],
        {(kind,): max((each.xid_age for each in collected.holders if each.kind is kind), default=0) for kind in kinds},
    )
    yield _gauges(
        "database_size_bytes",
        f"Size of each of the {MOST_DATABASES} largest databases; on the writer, or on the readers of a secondary.",
        ["database"],
        {(each.name,): each.size for each in collected.databases if each.size is not None},
    )
    yield _gauges(
        "sequence_used_ratio",
        f"Used share of the {FULLEST} fullest sequences or auto-increment columns; on the writer only.",
        ["database", "sequence"],
        {(each.database, each.name): each.ratio for each in collected.sequences},
    )
    text = "Elapsed time of the collection of statistics, including waits."
    seconds = CounterMetricFamily(f"{PREFIX}collection_seconds", text, labels=["step"])
    for step in CollectionStep:
        seconds.add_metric([step.value], collected.seconds[step])
    yield seconds
    yield from _render_queries(collected)


def _render_queries(collected: CollectedStatistics) -> Iterator[Metric]:
    yield _gauges(
        "query_succeeded",
        "1 if the last run of a query in spec.monitoring.queries has succeeded.",
        ["query"],
        {(name,): float(not result.error) for name, result in collected.results.items()},
    )
    for query, series, _ in collected.results.values():
        kind = CounterMetricFamily if query.is_counter else GaugeMetricFamily
        family = kind(f"borealis_query_{query.name}", query.help or "A query of spec.monitoring.", labels=query.labels)
        for labels, value in series.items():
            family.add_metric(labels, value)
        yield family


def _gauges(name: str, text: str, labels: Sequence[str], series: Mapping[tuple[str, ...], float]) -> Metric:
    family = GaugeMetricFamily(PREFIX + name, text, labels=labels)
    for values, value in series.items():
        family.add_metric(values, value)
    return family
