"""Parse `spec.monitoring`: the collection interval, the warning thresholds, and the user's metric queries."""

import re
from collections.abc import Mapping
from typing import Final

from borealis_engine.contract.monitoring import DEFAULT_MONITORING, VALUE, MetricQuery, Monitoring, Thresholds
from borealis_engine.contract.quantities import parse_bytes

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw, duration, flag, number, quantity, subsection, text

FIELD: Final = "spec.monitoring"
QUERIES: Final = f"{FIELD}.queries"
MOST_QUERIES: Final = 32
NAME: Final = r"[a-z][a-z0-9_]{0,62}"
_NAMING: Final = "use lower case letters, digits and _, such as open_orders"


def parse_monitoring(spec: Raw, database: str) -> Monitoring | None:
    """Return the settings; None if all have their defaults. A query runs in `database` unless it names one."""
    given = subsection(spec, "monitoring")
    default_s = int(DEFAULT_MONITORING.interval_s)
    parsed = Monitoring(
        enabled=flag(given, "enabled", f"{FIELD}.enabled", default=True),
        interval_s=number(given, "intervalSeconds", f"{FIELD}.intervalSeconds", default=default_s, low=1, high=60),
        thresholds=_parse_thresholds(subsection(spec, "monitoring", "thresholds")),
        queries=_parse_queries(given.get("queries"), database),
    )
    return None if parsed == DEFAULT_MONITORING else parsed


def _parse_thresholds(given: Raw) -> Thresholds:
    field = f"{FIELD}.thresholds"
    usual = Thresholds()

    def count(key: str, default: int, high: int) -> int:
        return number(given, key, f"{field}.{key}", default=default, low=1, high=high)

    def seconds(key: str, default: float) -> float:
        return duration(given, key, f"{field}.{key}", default=f"{default:g}s")

    size = quantity(given, "tempFiles", f"{field}.tempFiles", zero=False)
    return Thresholds(
        transaction_id_age=count("transactionIdAge", usual.transaction_id_age, 2_100_000_000),
        transaction_s=seconds("transactionDuration", usual.transaction_s),
        lock_wait_s=seconds("lockWait", usual.lock_wait_s),
        timeouts_percent=count("timeoutsPercent", usual.timeouts_percent, 100),
        connections_percent=count("connectionsPercent", usual.connections_percent, 100),
        temp_bytes=parse_bytes(size) if size else 0,
        history_length=count("historyListLength", usual.history_length, 2_000_000_000),
        sequence_percent=count("sequencePercent", usual.sequence_percent, 100),
    )


def _parse_queries(given: object, database: str) -> tuple[MetricQuery, ...]:
    if given is None:
        return ()
    if not isinstance(given, list) or len(given) > MOST_QUERIES or not all(isinstance(it, Mapping) for it in given):
        raise ConfigInvalid(QUERIES, f"is not a list of up to {MOST_QUERIES} queries", "give each a name and sql")
    queries = dict[str, MetricQuery]()
    for entry in given:
        try:
            query = _parse_query(entry, database)
        except ConfigInvalid as error:
            problem = f"{error.field} of query {entry.get('name')!r}: {error.problem}"
            raise ConfigInvalid(QUERIES, problem, error.remedy) from error
        if query.name in queries:
            raise ConfigInvalid(QUERIES, f"two queries are named {query.name}", "rename one")
        queries[query.name] = query
    return tuple(queries.values())


def _parse_query(entry: Raw, database: str) -> MetricQuery:
    for key in ("name", "sql"):
        if not entry.get(key):
            raise ConfigInvalid(key, "is missing", "give each query a name and sql")
    name = text(entry, "name", "name", pattern=NAME, remedy=_NAMING)
    if name.endswith("_total"):
        raise ConfigInvalid("name", "ends with _total", "leave that out: a counter gets it by itself")
    return MetricQuery(
        name=name,
        sql=text(entry, "sql", "sql"),
        database=text(entry, "database", "database", default=database),
        labels=_parse_labels(entry.get("labels") or []),
        help=text(entry, "help", "help"),
        is_counter=text(entry, "type", "type", pattern="gauge|counter", remedy="use gauge or counter") == "counter",
        on_readers=flag(entry, "onReaders", "onReaders"),
        interval_s=number(entry, "intervalSeconds", "intervalSeconds", default=60, low=5, high=86400),
        timeout_s=number(entry, "timeoutSeconds", "timeoutSeconds", default=5, low=1, high=60),
    )


def _parse_labels(given: object) -> tuple[str, ...]:
    if not isinstance(given, list) or not all(isinstance(each, str) and re.fullmatch(NAME, each) for each in given):
        raise ConfigInvalid("labels", f"{given!r} is not a list of column names", _NAMING)
    if VALUE in given:
        raise ConfigInvalid("labels", f"the column {VALUE} has the number", "leave it out")
    return tuple(dict.fromkeys(given))
