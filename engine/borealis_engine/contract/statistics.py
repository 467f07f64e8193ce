"""The database statistics that an instance last collected, as served at `GET /statistics`.

Invariant: the report contains no statement text, because every client of the probe port can read it.
"""

from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.formats import JsonValue

STATISTICS: Final = "/statistics"
MOST_DATABASES: Final = 100
STOP_AGE: Final = (1 << 31) - 1 - 3_000_000  # the database age at which PostgreSQL stops assigning transaction IDs


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerTotals:
    """Counters summed over all databases. The reported values decrease only when the agent restarts."""

    commits: int = 0  # read-only transactions too
    rollbacks: int = 0
    deadlocks: int = 0
    timeouts: int = 0  # statements that a timeout has ended. Drivers implement theirs by a cancellation
    successes: int = 0  # transactions of clients that have ended without a timeout
    buffer_hits: int = 0  # requests for a page that was in the server's memory
    buffer_misses: int = 0
    temp_files: int = 0
    temp_bytes: int | None = None  # None: the engine does not count them
    rows_read: int = 0
    rows_inserted: int = 0
    rows_updated: int = 0
    rows_deleted: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerFigures:
    """A sample of one server's statistics. None means that the SQL engine has no such statistic."""

    totals: ServerTotals = field(default_factory=ServerTotals)
    connections: int = 0  # of clients
    connection_limit: int = 0  # the most that applications can open
    lock_waits: int = 0  # sessions that wait for a lock
    longest_lock_wait_s: float = 0.0
    lock_table_ratio: float | None = None  # the used share of its nominal size, which it may exceed
    oldest_transaction_s: float = 0.0  # open or prepared
    prepared_transactions: int = 0
    temp_used_bytes: int = 0  # of the temporary files that exist
    transaction_id_age: int | None = None  # of the oldest database
    multixact_age: int | None = None
    history_length: int | None = None  # committed transactions whose undo log InnoDB has not purged


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseSize:
    """The size of a database, whether or not a Database object declares it."""

    name: str
    size: int | None = None  # bytes; None: not measured yet


@dataclass(frozen=True, slots=True, kw_only=True)
class StatisticsReport(JsonValue):
    """The latest statistics of one instance."""

    collected_at: float = 0.0  # of `figures`, in seconds since 1970
    figures: ServerFigures | None = None  # None: no server runs, it does not answer, or collection is disabled
    # The largest MOST_DATABASES, largest first, without templates and system schemas. Only the writer lists them,
    # and the readers of a secondary region
    databases: tuple[DatabaseSize, ...] = ()
    more_databases: int = 0  # that are left out
