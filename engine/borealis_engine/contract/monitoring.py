"""The settings of `spec.monitoring`: statistics collection, custom metric queries and warning thresholds."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.formats import JsonValue

MONITOR_ROLE: Final = "borealis_monitor"  # runs the queries of users
VALUE: Final = "value"  # the result column that holds the metric's value
WITHHELD: Final = "its message may quote a row, so run the query to see it"  # follows the code of an error
MOST_ROWS: Final = 200  # of one query
LONGEST_LABEL: Final = 200  # characters


@dataclass(frozen=True, slots=True, kw_only=True)
class Thresholds(JsonValue):
    """The thresholds at which database statistics raise a health warning."""

    transaction_id_age: int = 1_000_000_000  # also of multixacts
    transaction_s: float = 3600.0  # also of a slot without a consumer
    lock_wait_s: float = 30.0
    timeouts_percent: int = 2
    connections_percent: int = 80
    temp_bytes: int = 0  # 0: half of the instance's disk
    history_length: int = 1_000_000
    sequence_percent: int = 80


@dataclass(frozen=True, slots=True, kw_only=True)
class MetricQuery(JsonValue):
    """A user's query, each row of which is a series of the metric `borealis_query_NAME`."""

    name: str
    sql: str
    database: str = ""  # empty if the cluster has no first database
    labels: tuple[str, ...] = ()  # columns
    help: str = ""
    is_counter: bool = False
    on_readers: bool = False  # it runs on the writer in any case
    interval_s: float = 60.0
    timeout_s: float = 5.0


def render_subquery(tokens: Iterable[tuple[str, bool]]) -> str:
    """Return a user's query for a FROM clause, without the semicolons and comments at its end.

    `tokens` has the text of each token, and whether it is a comment.
    """
    kept = list(tokens)
    for text, is_comment in kept[::-1]:
        if not is_comment and text.strip() not in ("", ";"):
            break
        kept.pop()
    return f"({''.join(text for text, _ in kept)}) as metric"


@dataclass(frozen=True, slots=True, kw_only=True)
class Monitoring(JsonValue):
    """The monitoring settings, which are the same for all instances."""

    enabled: bool = True
    interval_s: float = 15.0
    thresholds: Thresholds = field(default_factory=Thresholds)
    queries: tuple[MetricQuery, ...] = ()


DEFAULT_MONITORING: Final = Monitoring()
