"""Bursts of alike transactions, and the rules by which two bursts belong to one incident. Does no I/O.

Only the user knows which transactions were one mistake. The rules therefore propose a group, and prefer a beginning
that is too early to one that is too late. A job that runs all day must not absorb the mistakes that happen beside it.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final

from borealis_engine.contract.transactions import NEAR_S, ChangeKind, TableChange
from borealis_engine.instance.sql_engine.series import BATCH_ROWS, PAUSE_S, Commit, RowSeries

ALIKE_ROWS: Final = 10  # the largest factor between the sizes of one job's transactions
ALIKE_COUNTS: Final = 2  # the largest factor between the numbers of transactions that one job makes in two tables
type ChangeKey = tuple[ChangeKind, str, str, str]


@dataclass(slots=True, kw_only=True, eq=False)
class Burst:
    """Transactions that make the same kinds of change without a pause."""

    first: Commit
    last: Commit
    changes: dict[ChangeKey, TableChange] = field(default_factory=dict)  # summed over its transactions
    series: RowSeries | None = None  # None if its transactions are listed one by one
    is_notable: bool = True  # it is listed even if it belongs to no other burst
    is_partial: bool = False  # see `FoundTransaction`
    incident: str = ""  # set when the scan has ended; stays empty if the burst is not listed

    def add_changes(self, changes: Iterable[TableChange]) -> None:
        """Add changes to the sums."""
        for change in changes:
            key = identify_change(change)
            self.changes[key] = _add_change(self.changes[key], change) if key in self.changes else change

    @property
    def count(self) -> int:
        """The number of its transactions that made the most frequent change."""
        return max((each.transactions for each in self.changes.values()), default=1)

    @property
    def is_row_by_row(self) -> bool:
        """Whether its transactions are as small as an application's, which any outage interrupts."""
        changes = self.changes.values()
        return not self.changes_definitions and sum(each.rows or 0 for each in changes) < BATCH_ROWS * self.count

    @property
    def changes_definitions(self) -> bool:
        """Whether it drops or alters objects."""
        return any(each.rows is None for each in self.changes.values())


def identify_change(change: TableChange) -> ChangeKey:
    """Return what is equal for the changes that can be added up."""
    return change.kind, change.database, change.schema, change.table


def are_related(earlier: Burst, later: Burst) -> bool:
    """Return whether two bursts belong to one incident. `later` must not begin before `earlier`."""
    after_beginning = later.first.committed_at - earlier.first.committed_at
    after_end = later.first.committed_at - earlier.last.committed_at
    if after_end <= PAUSE_S and _have_alike_rows(earlier, later):
        return True
    if after_end > NEAR_S or not _share_database(earlier, later):
        return False
    if not earlier.is_notable or not later.is_notable:
        if not earlier.changes.keys().isdisjoint(later.changes):  # in transactions of another size, so by another job
            return False
        end_together = abs(later.last.committed_at - earlier.last.committed_at) <= NEAR_S
        return after_beginning <= NEAR_S and end_together and _have_alike_counts(earlier, later)
    return after_beginning <= NEAR_S or (after_end >= -NEAR_S and not earlier.is_row_by_row)


def _have_alike_rows(one: Burst, other: Burst) -> bool:
    """Return whether both bursts make the same change to a table, in transactions of a similar size."""
    for key in one.changes.keys() & other.changes.keys():
        pair = (one.changes[key], other.changes[key])
        smaller, larger = sorted((each.rows or 0) / each.transactions for each in pair)
        if smaller and larger <= ALIKE_ROWS * smaller:
            return True
    return False


def _have_alike_counts(one: Burst, other: Burst) -> bool:
    fewer, more = sorted((one.count, other.count))
    return fewer > 1 and more <= ALIKE_COUNTS * fewer


def _share_database(one: Burst, other: Burst) -> bool:
    databases = {each.database for each in one.changes.values()}
    return any(each.database in databases for each in other.changes.values())


def _add_change(total: TableChange, change: TableChange) -> TableChange:
    return replace(
        total,
        rows=None if total.rows is None else total.rows + (change.rows or 0),
        transactions=total.transactions + change.transactions,
        partitions=tuple(sorted({*total.partitions, *change.partitions})),
    )
