"""Collects the transactions around an incident that it does not include, although they may belong to the mistake.

The log does not tell a script's small statements from an application's work, so the plan names them, and the user
decides. This module does no I/O.
"""

import heapq
from collections import deque
from dataclasses import replace
from math import inf
from typing import Final

from borealis_engine.contract.tracing import KeptTransactions, LoggedTransaction, NearbyTransactions
from borealis_engine.contract.transactions import NEAR_S
from borealis_engine.instance.agent.undo.search.bursts import ChangeKey, identify_change
from borealis_engine.instance.agent.undo.tracing.members import IncidentMembers
from borealis_engine.instance.sql_engine.series import PAUSE_S

NAMED: Final = 5  # of each sort
MOST_WAITING: Final = 100_000


class NearbyFinder:
    """Receives the commits of one scan, in their order, without those in databases that the user has left out."""

    def __init__(self, members: IncidentMembers) -> None:
        self._members = members
        self._found = NearbyTransactions()
        self._waiting = deque[LoggedTransaction](maxlen=MOST_WAITING)  # a member may yet come close enough to them
        self._waiting_ddl = deque[LoggedTransaction](maxlen=MOST_WAITING)
        self._member_at = -inf  # the time of the last member
        self._databases = set[str]()  # of the members so far
        self._kept = dict[frozenset[ChangeKey], KeptTransactions]()

    def add_member(self, member: LoggedTransaction) -> None:
        """Add a transaction of the incident."""
        _drop_older(self._waiting, member.committed_at - NEAR_S)
        _drop_older(self._waiting_ddl, member.committed_at - PAUSE_S)
        self._databases |= member.databases
        if self._member_at == -inf:
            earlier = [each.position for each in self._waiting_ddl]
            self._found = replace(self._found, earlier_ddl=tuple(earlier[-NAMED:]))
            self._waiting_ddl.clear()
        while self._waiting_ddl:
            self._add_later_ddl(self._waiting_ddl.popleft())
        while self._waiting:
            self._add_kept(self._waiting.popleft())
        self._member_at = member.committed_at

    def add_other(self, transaction: LoggedTransaction) -> None:
        """Add a transaction that is neither a member nor named by the user."""
        since = transaction.committed_at - self._member_at
        if transaction.is_undo:
            return
        is_alike = since <= PAUSE_S and self._add_alike(transaction)
        if self._members.is_related_ddl(transaction):
            if since <= PAUSE_S:
                self._add_later_ddl(transaction)
            else:
                self._waiting_ddl.append(transaction)
        elif is_alike:
            return
        elif since <= NEAR_S:
            self._add_kept(transaction)
        else:
            self._waiting.append(transaction)
            _drop_older(self._waiting, transaction.committed_at - NEAR_S)

    def finish(self) -> NearbyTransactions:
        """Return the result. An application repeats its changes, so the rarest ones are named."""
        kept = self._kept.values()
        rarest = heapq.nsmallest(NAMED, kept, key=lambda each: each.count)
        return replace(self._found, kept_count=sum(each.count for each in kept), rarest=tuple(rarest))

    def _add_alike(self, transaction: LoggedTransaction) -> bool:
        """Add a transaction if it makes one of the incident's changes, and return whether it does."""
        if changes := self._members.list_alike(transaction):
            candidates = (*self._found.largest, replace(transaction, changes=changes, children=()))
            largest = heapq.nlargest(NAMED, candidates, key=lambda one: sum(each.rows or 0 for each in one.changes))
            self._found = replace(self._found, count=self._found.count + 1, largest=tuple(largest))
        return bool(changes)

    def _add_later_ddl(self, transaction: LoggedTransaction) -> None:
        first = self._found.later_ddl[0] if self._found.later_ddl else transaction.position
        self._found = replace(self._found, later_ddl=(first, transaction.position))

    def _add_kept(self, transaction: LoggedTransaction) -> None:
        if self._databases.isdisjoint(transaction.databases):
            return
        kind = frozenset(map(identify_change, transaction.changes))
        if earlier := self._kept.get(kind):
            self._kept[kind] = replace(earlier, count=earlier.count + 1, last=transaction.position)
        else:
            position = transaction.position
            self._kept[kind] = KeptTransactions(changes=transaction.changes[:NAMED], first=position, last=position)


def _drop_older(transactions: deque[LoggedTransaction], time: float) -> None:
    while transactions and transactions[0].committed_at < time:
        transactions.popleft()
