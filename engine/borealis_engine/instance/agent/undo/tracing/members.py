"""Finds the transactions of an incident again, by the rules with which `borealis history` has formed it."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from functools import cached_property
from math import inf
from typing import Final

from borealis_engine.contract.jobs import JobFailed
from borealis_engine.contract.tracing import LoggedTransaction
from borealis_engine.contract.transactions import ChangeKind, FoundIncident, TableChange, name_incident
from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.instance.agent.undo.search.bursts import Burst, ChangeKey, identify_change
from borealis_engine.instance.agent.undo.search.incidents import IncidentFinder
from borealis_engine.instance.agent.undo.search.stored_files import read_terms
from borealis_engine.instance.agent.undo.search.stretches import SearchStart
from borealis_engine.instance.agent.undo.tracing.branch import PresentBranch
from borealis_engine.instance.sql_engine.search import ScanTerms, TransactionScan
from borealis_engine.instance.sql_engine.series import BATCH_ROWS, PAUSE_S, RowSeries

FIRST_SPAN_S: Final = 600.0  # of log after the incident's beginning. A scan that does not see its end is repeated
LONGER: Final = 8


@dataclass(frozen=True, kw_only=True)
class IncidentMembers:
    """The transactions of one incident."""

    incident: FoundIncident
    listed: dict[int, bool]  # by position, whether each transaction that is listed by itself is a member
    series: Sequence[RowSeries]
    start: SearchStart  # from which the log was read
    lead: int  # a position at least PAUSE_S before the incident, or 0

    def includes(self, transaction: LoggedTransaction) -> bool:
        """Return whether a transaction is a member. An undo resembles its mistake, but is no part of it."""
        if transaction.is_undo:
            return transaction.position == self.incident.position
        if transaction.position in self.listed:
            return self.listed[transaction.position]
        return any(_continues(series, transaction) for series in self.series)

    def list_alike(self, transaction: LoggedTransaction) -> tuple[TableChange, ...]:
        """Return the changes that a transaction shares with the incident."""
        return tuple(each for each in transaction.changes if identify_change(each) in self._kinds)

    def is_related_ddl(self, transaction: LoggedTransaction) -> bool:
        """Return whether a transaction is DDL that the same migration or dump may have run. The search lists none."""
        is_ddl = transaction.is_statement or transaction.defines
        return is_ddl and not self.redefined.isdisjoint(transaction.databases)

    @cached_property
    def redefined(self) -> frozenset[str]:
        """The databases in which the incident has dropped or altered something."""
        return frozenset(each.database for each in self.incident.changes if not each.kind.is_of_rows)

    @cached_property
    def _kinds(self) -> frozenset[ChangeKey]:
        return frozenset(map(identify_change, self.incident.changes))


def _continues(series: RowSeries, transaction: LoggedTransaction) -> bool:
    is_batch = sum(each.rows or 0 for each in transaction.changes) >= BATCH_ROWS
    if is_batch != series.is_of_batches or not series.first.position <= transaction.position <= series.last.position:
        return False
    table = identify_change(series.table)[1:]
    counted = (each for each in transaction.changes if is_batch or each.kind is ChangeKind.DELETE)
    return any(identify_change(each)[1:] == table for each in counted)


class _IncidentScan:
    """One scan, which ends `span_s` after the transaction at `position`."""

    def __init__(self, terms: ScanTerms, scan: TransactionScan, position: int, span_s: float) -> None:
        self.scan = scan
        self.passed_at = inf  # the time of the log at `position`, or somewhat later
        self._finder = IncidentFinder(terms)
        self._position = position
        self._span_s = span_s
        self._at = int(scan.start)
        self._bursts = dict[int, Burst]()  # by the positions of the listed transactions
        self._times = dict[int, float]()  # of the last commit before each of some positions

    @property
    def is_over(self) -> bool:
        return self.scan.committed_at > self.passed_at + self._span_s

    def receive_data(self, data: bytes) -> None:
        scan = self.scan
        for found in scan.receive_data(data):
            burst = self._finder.add_transaction(found)
            if found.changes:
                self._bursts[found.position] = burst
        self._finder.add_series(scan.series.take_ended())
        self._finder.prune_series(scan.series.list_open(), scan.committed_at)
        self._at += len(data)
        self._times[self._at] = scan.committed_at
        if self._at > self._position and scan.committed_at:
            self.passed_at = min(self.passed_at, scan.committed_at)

    def finish(self, start: SearchStart) -> IncidentMembers | None:
        """Return the incident that includes the transaction at the position, or None. It may begin earlier."""
        self._finder.add_series((*self.scan.series.take_ended(), *self.scan.series.list_open()))
        known_since = 0.0 if start.begins_branch else start.made_at
        incidents = {each.id: each for each in self._finder.find_incidents(known_since)}
        name = name_incident(self._position)
        if name not in incidents and (burst := self._bursts.get(self._position)):
            name = burst.incident
        if name not in incidents:
            return None
        return IncidentMembers(
            incident=incidents[name],
            listed={position: burst.incident == name for position, burst in self._bursts.items()},
            series=[each.series for each in self._finder.list_series() if each.series and each.incident == name],
            start=start,
            lead=max((at for at, time in self._times.items() if time < incidents[name].began_at - PAUSE_S), default=0),
        )


async def find_members(
    branch: PresentBranch, begin_scan: Callable[[ScanTerms], TransactionScan], position: int, min_rows: int | None
) -> IncidentMembers:
    """Return the members of the incident that begins at `position`. Raise JobFailed if none begins there."""

    async def scan_from(start: SearchStart, span_s: float) -> tuple[IncidentMembers | None, _IncidentScan]:
        terms = await read_terms(await start.open_image(), min_rows)
        run = _IncidentScan(terms, await asyncio.to_thread(begin_scan, terms), position, span_s)
        async with aclosing(branch.read_log(start, run.scan.start, branch.stretch.end, "finding the incident")) as log:
            async for batch in log:
                await asyncio.to_thread(run.receive_data, batch)
                if run.is_over:
                    break
        return run.finish(start), run

    members = None
    span_s = FIRST_SPAN_S
    for start in branch.go_back(position):
        members, run = await scan_from(start, span_s)
        while members and run.is_over and members.incident.ended_at + 2 * PAUSE_S > run.scan.committed_at:
            span_s *= LONGER
            members, run = await scan_from(start, span_s)
        if members and not members.incident.is_partial:
            break
        if not members and start.made_at < run.passed_at - FIRST_SPAN_S:
            break
    if members is None:
        raise JobFailed(
            f"no incident begins at {format_lsn(Lsn(position))}",
            code="NotFound",
            remedy="give the same --min-rows as to `borealis history`, or the position of a single transaction",
        )
    if members.incident.position != position:
        problem = f"{name_incident(position)} is a part of incident {members.incident.id}, which begins earlier"
        raise JobFailed(problem, code="InvalidArgument", remedy="give that ID, or a range of positions")
    return members
