"""Limits the transactions and incidents that a search of the transaction log returns. Does no I/O."""

import heapq
from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from borealis_engine.contract.transactions import (
    MOST_CHANGES,
    MOST_INCIDENT_CHANGES,
    MOST_PARTITIONS,
    ChangeKind,
    FoundIncident,
    FoundTransaction,
    TableChange,
    TransactionQuery,
)
from borealis_engine.instance.agent.undo.search.bursts import Burst, identify_change

ALL_CHANGES: Final = 5000  # in each list, because the result is returned through a pod's log
_SEVERITY: Final = {kind: number for number, kind in enumerate(ChangeKind)}


class _Rank(NamedTuple):
    """Within a group, the entry of the lowest rank is omitted first."""

    is_beginning: bool
    rows: int
    order: int


class _Selection[T]:
    """A limited number of entries. The largest group loses entries first, so routine jobs displace no mistake."""

    def __init__(self, query: TransactionQuery) -> None:
        self.omitted = 0
        self._query = query
        self._groups = defaultdict[Hashable, list[tuple[_Rank, int, int, T]]](list)  # heaps
        self._added = 0
        self._changes = 0

    def _list_kept(self) -> Iterable[T]:
        return (entry for group in self._groups.values() for *_, entry in group)

    def _add(self, group: Hashable, rank: _Rank, entry: T, changes: int) -> None:
        heapq.heappush(self._groups[group], (rank, self._added, changes, entry))
        self._added += 1
        self._changes += changes
        while self._added - self.omitted > self._query.limit or self._changes > ALL_CHANGES:
            self._omit_one()

    def _omit_one(self) -> None:
        group, ranked = max(self._groups.items(), key=lambda item: (len(item[1]), -item[1][0][1]))
        self._changes -= heapq.heappop(ranked)[2]
        self.omitted += 1
        if not ranked:
            del self._groups[group]


class TransactionSelection(_Selection[tuple[FoundTransaction, Burst]]):
    """Collects the transactions that match a search.

    Those that make the same kinds of change to the same tables form a group, and so does a burst of DDL. The first
    transaction of a burst is omitted after all its others.
    """

    @property
    def transactions(self) -> tuple[FoundTransaction, ...]:
        """The matching transactions that fit within the search's limit, oldest first."""
        kept = (replace(found, incident=burst.incident) for found, burst in self._list_kept())
        return tuple(sorted(kept, key=lambda found: (found.committed_at, found.position)))

    def add_transaction(self, found: FoundTransaction, burst: Burst) -> None:
        """Add a transaction to the results, with only its changes that match the search. Skip it if none matches."""
        changes = list(filter(self._query.selects, found.changes))
        if not changes:
            return
        listed = _shorten(changes, MOST_CHANGES)
        kept = replace(found, changes=listed, more_changes=len(changes) - len(listed))
        group: Hashable = frozenset(map(identify_change, listed))
        if burst.last != burst.first and any(each.rows is None for each in listed):
            group = burst.first.position
        if found.position == burst.first.position:
            rank = _Rank(is_beginning=True, rows=_count_rows(changes), order=found.position)
        else:
            rank = _Rank(is_beginning=False, rows=_count_rows(changes), order=-found.position)
        self._add(group, rank, (kept, burst), len(listed))

    def add_series(self, series: Burst) -> None:
        """Add a series as one entry, which has the commit of its first transaction."""
        changes = tuple(series.changes.values())
        self.add_transaction(FoundTransaction(**series.first._asdict(), changes=changes), series)


class IncidentSelection(_Selection[FoundIncident]):
    """Collects the incidents of which any change matches a search. Each has all its changes, not only those."""

    @property
    def incidents(self) -> tuple[FoundIncident, ...]:
        """The matching incidents that fit within the search's limit, oldest first."""
        return tuple(sorted(self._list_kept(), key=lambda found: (found.began_at, found.position)))

    def add_incident(self, found: FoundIncident) -> None:
        """Add an incident to the results, if it matches the search."""
        if not self._query.overlaps(found.began_at, found.ended_at) or not any(map(self._query.selects, found.changes)):
            return
        listed = _shorten([each for each in found.changes if self._query.knows(each.kind)], MOST_INCIDENT_CHANGES)
        kept = replace(found, changes=listed, more_changes=len(found.changes) - len(listed))
        rank = _Rank(is_beginning=True, rows=_count_rows(found.changes), order=found.position)
        self._add(frozenset(map(identify_change, listed)), rank, kept, len(listed))


def _count_rows(changes: Iterable[TableChange]) -> int:
    return sum(each.rows or 0 for each in changes)


def _shorten(changes: Sequence[TableChange], most: int) -> tuple[TableChange, ...]:
    """Return the most destructive changes, each with its first partitions."""
    return tuple(
        replace(
            each, partitions=each.partitions[:MOST_PARTITIONS], more_partitions=len(each.partitions[MOST_PARTITIONS:])
        )
        for each in sorted(changes, key=_by_severity)[:most]
    )


def _by_severity(change: TableChange) -> tuple[int, int, str, str, str]:
    return _SEVERITY[change.kind], -(change.rows or 0), change.database, change.schema, change.table
