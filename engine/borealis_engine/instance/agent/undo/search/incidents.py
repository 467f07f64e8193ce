"""Groups the transactions of one scan into incidents. Does no I/O.

The groups do not depend on the filters by table and database, so an incident keeps its ID in a narrower search.
"""

import heapq
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from borealis_engine.contract.transactions import FoundIncident, FoundTransaction, name_incident
from borealis_engine.instance.agent.undo.search.bursts import Burst, ChangeKey, are_related, identify_change
from borealis_engine.instance.sql_engine.search import ScanTerms, list_row_changes
from borealis_engine.instance.sql_engine.series import PAUSE_S, Commit, RowSeries

LEAST_PRUNED: Final = 2000  # series that are too small to be listed alone
_DEFINITIONS: Final = frozenset[ChangeKey]()  # the key of a burst of DDL, whose transactions each change other objects


class IncidentFinder:
    """Collects the bursts of one scan. A small series is kept only while a notable burst may belong to it."""

    def __init__(self, terms: ScanTerms) -> None:
        self._terms = terms
        self._open: dict[frozenset[ChangeKey], Burst] = {}  # of listed transactions, by their changes
        self._notable: list[Burst] = []
        self._small: list[Burst] = []
        self._series: list[Burst] = []  # the notable bursts that are series
        self._minutes = set[int]()  # in which something notable has happened, in units of PAUSE_S
        self._pruned_at = LEAST_PRUNED

    def add_transaction(self, found: FoundTransaction) -> Burst:
        """Add a transaction that is listed by itself, and return its burst."""
        changes = [each for each in found.changes if not each.is_staging]
        commit = Commit(found.committed_at, found.position, found.id)
        has_ddl = any(each.rows is None for each in changes)
        key = _DEFINITIONS if has_ddl else frozenset(map(identify_change, changes))
        if not changes:
            return Burst(first=commit, last=commit)
        burst = self._open.get(key)
        if burst is None or commit.committed_at - burst.last.committed_at > PAUSE_S:
            burst = self._open[key] = Burst(first=commit, last=commit)
            self._notable.append(burst)
        burst.first = min(burst.first, commit, key=lambda each: each.position)  # a prepared transaction can be earlier
        burst.last = commit
        burst.is_partial |= found.is_partial
        burst.add_changes(changes)
        self._minutes.add(_find_minute(commit))
        return burst

    def add_series(self, ended: Iterable[RowSeries]) -> None:
        """Add series that no later transaction can continue."""
        for series in ended:
            if series.table.is_staging:
                continue
            is_notable = self._terms.is_notable(series.rows, lambda: series.rows_before)  # noqa: B023
            burst = Burst(first=series.first, last=series.last, series=series, is_notable=is_notable)
            counts = filter(None, (series.deletions, series.updates))
            changes = zip(list_row_changes(series.table, series.rows), counts, strict=True)
            burst.add_changes(replace(change, transactions=count) for change, count in changes)
            if is_notable:
                self._notable.append(burst)
                self._series.append(burst)
                self._minutes.update(map(_find_minute, (burst.first, burst.last)))
            else:
                self._small.append(burst)

    def prune_series(self, still_open: Iterable[RowSeries], now: float) -> None:
        """Forget the small series that are far from all that is notable, or can still become so."""
        if len(self._small) < self._pruned_at:
            return
        commits = (commit for series in still_open for commit in (series.first, series.last))
        minutes = self._minutes | {*map(_find_minute, commits), int(now // PAUSE_S)}
        near = {minute + step for minute in minutes for step in (-1, 0, 1)}
        self._small = [each for each in self._small if near & {_find_minute(each.first), _find_minute(each.last)}]
        self._pruned_at = max(LEAST_PRUNED, 2 * len(self._small))

    def find_incidents(self, known_since: float) -> list[FoundIncident]:
        """Return the incidents, and set `incident` in their bursts. Commits before `known_since` were not scanned."""
        incidents = list[FoundIncident]()
        for members in _group_bursts([*self._notable, *self._small]):
            whole = Burst(
                first=min((each.first for each in members), key=lambda commit: commit.position),
                last=max((each.last for each in members), key=lambda commit: commit.position),
            )
            for burst in members:
                burst.incident = name_incident(whole.first.position)
                whole.add_changes(burst.changes.values())
            may_begin_earlier = whole.first.committed_at - known_since <= PAUSE_S
            incident = FoundIncident(
                position=whole.first.position,
                began_at=whole.first.committed_at,
                last_position=whole.last.position,
                ended_at=whole.last.committed_at,
                changes=tuple(whole.changes.values()),
                is_partial=may_begin_earlier or any(each.is_partial for each in members),
            )
            incidents.append(incident)
        return incidents

    def list_series(self) -> Iterator[Burst]:
        """Yield the series that belong to an incident. Call `find_incidents` first."""
        return (each for each in (*self._series, *self._small) if each.incident)


def _find_minute(commit: Commit) -> int:
    return int(commit.committed_at // PAUSE_S)


def _group_bursts(bursts: Iterable[Burst]) -> list[list[Burst]]:
    """Add each burst to the group of the earliest notable one that is related. Small series alone form no group."""
    groups = list[list[Burst]]()
    notable = dict[Burst, list[Burst]]()  # the recent bursts, in the order of their beginnings, with their groups
    loose = dict[Burst, None]()  # the recent small series without a group
    ends = list[tuple[float, int, Burst]]()  # a heap of both
    for number, burst in enumerate(sorted(bursts, key=lambda each: each.first)):
        while ends and ends[0][0] < burst.first.committed_at - PAUSE_S:
            past = heapq.heappop(ends)[-1]
            notable.pop(past, None)
            loose.pop(past, None)
        heapq.heappush(ends, (burst.last.committed_at, number, burst))
        group = next((members for earlier, members in notable.items() if are_related(earlier, burst)), None)
        if group is None and not burst.is_notable:
            loose[burst] = None
            continue
        if group is None:
            groups.append(group := [])
        group.append(burst)
        if burst.is_notable:
            notable[burst] = group
            for earlier in [each for each in loose if are_related(each, burst)]:
                del loose[earlier]
                group.append(earlier)
    return groups
