"""A search of the log for transactions that destroyed data, and its result.

See docs/design/undo.md#log-search.
"""

import re
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from borealis_engine.contract.formats import JsonValue

MANY_ROWS: Final = 1000
DEFAULT_LIMIT: Final = 100
LARGEST_LIMIT: Final = 1000
MOST_CHANGES: Final = 50  # that one transaction lists
MOST_INCIDENT_CHANGES: Final = 1000
MOST_PARTITIONS: Final = 3  # that one change lists
STAGING: Final = "borealis_restore_"  # begins the names of the databases and schemas that a restore loads and drops
NEAR_S: Final = 10  # changes in different tables that are this close may belong to one mistake
UNDO_SCHEMA: Final = "borealis_undo"  # has the records of undos, and their side tables. On MySQL, it is a database


class ChangeKind(StrEnum):
    """The kinds of changes to a database or to an object in it, most destructive first."""

    DROP_DATABASE = "drop database"
    DROP_TABLE = "drop table"
    TRUNCATE = "truncate"
    REPLACE_TABLE = "replace table"
    DROP_PARTITION = "drop partition"
    DETACH_PARTITION = "detach partition"
    DROP_COLUMN = "drop column"
    DELETE = "delete"
    UPDATE = "update"
    REWRITE = "rewrite"
    DROP_SEQUENCE = "drop sequence"
    DROP_VIEW = "drop view"
    DROP_ROUTINE = "drop routine"
    DROP_TRIGGER = "drop trigger"
    DROP_EVENT = "drop event"

    @property
    def is_of_rows(self) -> bool:
        """Whether a change of this kind leaves all definitions as they are."""
        return self in (ChangeKind.DELETE, ChangeKind.UPDATE, ChangeKind.TRUNCATE)

    @property
    def is_of_table(self) -> bool:
        """Whether a change of this kind names a table."""
        return self is not ChangeKind.DROP_DATABASE and self not in _OF_OTHER_OBJECTS


_OF_OTHER_OBJECTS: Final = frozenset(
    (
        ChangeKind.DROP_SEQUENCE,
        ChangeKind.DROP_VIEW,
        ChangeKind.DROP_ROUTINE,
        ChangeKind.DROP_TRIGGER,
        ChangeKind.DROP_EVENT,
    )
)
# A command that does not ask for them cannot parse them
_ADDED_KINDS: Final = _OF_OTHER_OBJECTS | {ChangeKind.REPLACE_TABLE, ChangeKind.DETACH_PARTITION}
_INCIDENT: Final = re.compile("i-([0-9a-f]{1,16})")


def name_incident(position: int) -> str:
    """Return the ID of the incident that begins at a position. It contains the position, so no search resolves it."""
    return f"i-{position:x}"


def parse_incident(text: str) -> int | None:
    """Return the position before an incident, or None if the text is not the ID of one."""
    found = _INCIDENT.fullmatch(text)
    return int(found[1], 16) if found else None


@dataclass(frozen=True, slots=True, kw_only=True)
class TableChange(JsonValue):
    """A change that one transaction made to a table or a database, such as a DROP or a deletion of rows.

    Objects are identified by the names that they had just before the transaction committed.
    """

    kind: ChangeKind
    database: str
    schema: str = ""  # empty on MySQL
    table: str = ""  # or another object; empty for a database. Partitions count for the partitioned table
    rows: int | None = None  # that were updated or deleted; None for other kinds
    partitions: tuple[str, ...] = ()  # the affected partitions, if the log identifies them
    more_partitions: int = 0  # beyond MOST_PARTITIONS
    transactions: int = 1  # in a series or an incident, how many have made this change

    @property
    def is_staging(self) -> bool:
        """Whether it changes only the temporary objects of a restore, or drops a side table of an undo on MySQL."""
        is_side_table = (self.database, self.schema, self.kind) == (UNDO_SCHEMA, "", ChangeKind.DROP_TABLE)
        return is_side_table or self.database.startswith(STAGING) or self.schema.startswith(STAGING)


@dataclass(frozen=True, slots=True, kw_only=True)
class FoundTransaction(JsonValue):
    """A committed transaction that a search of the log for destructive changes has found."""

    committed_at: float  # by the writer's clock, in seconds since 1970
    position: int  # an LSN at which the database lacks this transaction, and has the earlier ones
    id: str  # PostgreSQL's transaction ID, or MySQL's GTID
    changes: tuple[TableChange, ...]
    more_changes: int = 0  # beyond MOST_CHANGES
    is_partial: bool = False  # it began before the oldest retained page image, so it may have changed more
    incident: str = ""  # the ID; empty from an earlier release


@dataclass(frozen=True, slots=True, kw_only=True)
class FoundIncident(JsonValue):
    """A burst of related transactions, which may have been one mistake."""

    position: int  # before its first transaction
    began_at: float  # the time of that one's commit
    last_position: int  # before its last transaction
    ended_at: float
    changes: tuple[TableChange, ...]  # summed over its transactions
    more_changes: int = 0  # beyond MOST_INCIDENT_CHANGES
    is_partial: bool = False  # it may have begun before the log that was searched

    @property
    def id(self) -> str:
        """The ID, which commands take in place of `position`."""
        return name_incident(self.position)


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
    knows_all_kinds: bool = False  # the commands of earlier releases know fewer kinds of change

    def covers(self, committed_at: float) -> bool:
        """Return whether a commit time lies in the period that this query searches."""
        return self.overlaps(committed_at, committed_at)

    def overlaps(self, first: float, last: float) -> bool:
        """Return whether any time from `first` to `last` lies in the period that this query searches."""
        return self.since <= last and (self.until is None or first <= self.until)

    def knows(self, kind: ChangeKind) -> bool:
        """Return whether the sender of this query can parse a kind of change."""
        return self.knows_all_kinds or kind not in _ADDED_KINDS

    def selects(self, change: TableChange) -> bool:
        """Return whether a change matches the database and table filters, ignoring case.

        A dropped database matches any table filter, because it may have contained the table.
        """
        if change.is_staging or not self.knows(change.kind):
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
    # Small transactions in quick succession, each series as one entry with the commit of its first transaction
    series: tuple[FoundTransaction, ...] = ()
    omitted_series: int = 0
    incidents: tuple[FoundIncident, ...] = ()
    omitted_incidents: int = 0
    retained_since: float = 0.0  # if it is later than the query's `since`, earlier commits may be missing
    backtracks: tuple[int, ...] = ()  # the LSN at which each Backtrack has left its branch
    scanned: int = 0  # bytes of log
    notes: tuple[str, ...] = ()  # which log could not be searched, and why
