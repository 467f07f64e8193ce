"""Collects a limited number of the transactions that match a search of the transaction log. Does no I/O."""

import heapq
from collections import defaultdict
from dataclasses import replace
from typing import Final, TypeAlias

from borealis_engine.contract.transactions import (
    MOST_CHANGES,
    MOST_PARTITIONS,
    ChangeKind,
    FoundTransaction,
    TableChange,
    TransactionQuery,
)

ALL_CHANGES: Final = 5000  # limit over all kept transactions, because the result is returned through a pod's log
_SEVERITY: Final = {kind: number for number, kind in enumerate(ChangeKind)}
_Ranked: TypeAlias = tuple[int, int, FoundTransaction]  # rows and position


class TransactionSelection:
    """Collects the transactions that a search of the transaction log finds, up to a limit.

    Transactions that make the same kinds of change to the same tables form a group. Above the limit, the largest group
    loses its transaction with the fewest changed rows, so that routine jobs do not crowd out a one-off mistake.
    """

    def __init__(self, query: TransactionQuery) -> None:
        self.omitted = 0
        self._query = query
        self._groups = defaultdict[frozenset[TableChange], list[_Ranked]](list)  # heaps
        self._count = 0
        self._changes = 0

    @property
    def transactions(self) -> tuple[FoundTransaction, ...]:
        """The matching transactions that fit within the search's limit, oldest first."""
        kept = (found for group in self._groups.values() for _, _, found in group)
        return tuple(sorted(kept, key=lambda found: (found.committed_at, found.position)))

    def add_transaction(self, found: FoundTransaction) -> None:
        """Add a transaction to the results, with only its changes that match the search. Skip it if none matches."""
        changes = sorted(filter(self._query.selects, found.changes), key=_by_severity)
        if not changes:
            return
        listed = tuple(map(_shorten, changes[:MOST_CHANGES]))
        group = frozenset(replace(each, rows=None, partitions=(), more_partitions=0) for each in listed)
        kept = replace(found, changes=listed, more_changes=len(changes) - len(listed))
        heapq.heappush(self._groups[group], (sum(each.rows or 0 for each in changes), found.position, kept))
        self._count += 1
        self._changes += len(listed)
        while self._count > self._query.limit or self._changes > ALL_CHANGES:
            self._omit_one()

    def _omit_one(self) -> None:
        group, ranked = max(self._groups.items(), key=lambda item: (len(item[1]), -item[1][0][1]))
        self._changes -= len(heapq.heappop(ranked)[2].changes)
        self._count -= 1
        self.omitted += 1
        if not ranked:
            del self._groups[group]


def _by_severity(change: TableChange) -> tuple[int, int, str, str, str]:
    return _SEVERITY[change.kind], -(change.rows or 0), change.database, change.schema, change.table


def _shorten(change: TableChange) -> TableChange:
    more = len(change.partitions[MOST_PARTITIONS:])
    return replace(change, partitions=change.partitions[:MOST_PARTITIONS], more_partitions=more)
