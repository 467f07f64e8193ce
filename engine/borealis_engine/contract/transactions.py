"""A search of the log for transactions that destroyed data, and its result (decision 153)."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from borealis_engine.contract.formats import JsonValue

MANY_ROWS: Final = 1000
DEFAULT_LIMIT: Final = 100
LARGEST_LIMIT: Final = 1000
MOST_CHANGES: Final = 50  # that one transaction lists
MOST_PARTITIONS: Final = 3  # that one change lists
STAGING: Final = "borealis_restore_"  # begins the names of the databases and schemas that a restore loads and drops


class ChangeKind(StrEnum):
    """The kinds of changes to a table or a database, most destructive first."""

    DROP_DATABASE = "drop database"
    DROP_TABLE = "drop table"
    TRUNCATE = "truncate"
    DROP_PARTITION = "drop partition"
    DROP_COLUMN = "drop column"
    DELETE = "delete"
    UPDATE = "update"
    REWRITE = "rewrite"


@dataclass(frozen=True, slots=True, kw_only=True)
class TableChange(JsonValue):
    """A change that one transaction made to a table or a database, such as a DROP or a deletion of rows.

    Objects are identified by the names that they had just before the transaction committed.
    """

    kind: ChangeKind
    database: str
    schema: str = ""  # empty on MySQL
    table: str = ""  # empty for a database. The rows of partitions count for the partitioned table
    rows: int | None = None  # that were updated or deleted; None for other kinds
    partitions: tuple[str, ...] = ()  # the affected partitions, if the log identifies them
    more_partitions: int = 0  # beyond MOST_PARTITIONS


@dataclass(frozen=True, slots=True, kw_only=True)
class FoundTransaction(JsonValue):
    """A committed transaction that a search of the log for destructive changes has found."""

    committed_at: float  # by the writer's clock, in seconds since 1970
    position: int  # an LSN at which the database lacks this transaction, and has the earlier ones
    id: str  # PostgreSQL's transaction ID, or MySQL's GTID
    changes: tuple[TableChange, ...]
    more_changes: int = 0  # beyond MOST_CHANGES
    is_partial: bool = False  # it began before the oldest retained page image, so it may have changed more


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionQuery(JsonValue):
    """The filters of a search of the transaction log for transactions that destroyed data.

    `since` and `until` bound the commit time, in seconds since 1970.
    """

    since: float = 0.0
    until: float | None = None
    database: str = ""
    table: str = ""  # alone, or qualified by its schema or database
    min_rows: int | None = None  # of one table. None: MANY_ROWS, or a large share of a small table
    limit: int = DEFAULT_LIMIT

    def covers(self, committed_at: float) -> bool:
        """Return whether a commit time lies in the period that this query searches."""
        return self.since <= committed_at and (self.until is None or committed_at <= self.until)

    def selects(self, change: TableChange) -> bool:
        """Return whether a change matches the database and table filters, ignoring case.

        A dropped database matches any table filter, because it may have contained the table.
        """
        if change.database.startswith(STAGING) or change.schema.startswith(STAGING):
            return False
        if self.database and self.database.casefold() != change.database.casefold():
            return False
        prefixes = ("", f"{change.schema}.", f"{change.database}.", f"{change.database}.{change.schema}.")
        spellings = ((prefix + name).casefold() for name in (change.table, *change.partitions) for prefix in prefixes)
        return not self.table or not change.table or self.table.casefold() in spellings


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchResult(JsonValue):
    """The result of searching the transaction log for the transactions that match a `TransactionQuery`."""

    query: TransactionQuery
    transactions: tuple[FoundTransaction, ...] = ()  # the oldest first
    omitted: int = 0  # beyond the limit
    retained_since: float = 0.0  # if it is later than the query's `since`, earlier commits may be missing
    backtracks: tuple[int, ...] = ()  # the LSN at which each Backtrack has left its branch
    scanned: int = 0  # bytes of log
    notes: tuple[str, ...] = ()  # which log could not be searched, and why
