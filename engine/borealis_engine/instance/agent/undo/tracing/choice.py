"""Turns the incident and the transactions that a user has named into a list of transactions."""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import aclosing
from dataclasses import replace

from borealis_engine.contract.jobs import JobFailed
from borealis_engine.contract.tracing import (
    NOT_EXACT,
    LoggedTransaction,
    NearbyTransactions,
    TransactionChoice,
    TransactionReference,
)
from borealis_engine.instance.agent.undo.search.stored_files import read_terms
from borealis_engine.instance.agent.undo.search.stretches import SearchStart
from borealis_engine.instance.agent.undo.tracing.branch import PresentBranch
from borealis_engine.instance.agent.undo.tracing.members import IncidentMembers, find_members
from borealis_engine.instance.agent.undo.tracing.nearby import NearbyFinder
from borealis_engine.instance.sql_engine.search import ScanTerms, TransactionScan
from borealis_engine.instance.sql_engine.series import PAUSE_S


class ChosenTransactions:
    """Collects the chosen transactions from the commits of one scan. Does no I/O."""

    def __init__(self, choice: TransactionChoice, members: IncidentMembers | None) -> None:
        self.transactions = list[LoggedTransaction]()  # in the order of their commits
        self._members = members
        self._database = choice.database
        self._last = members.incident.last_position if members else 0
        self._through = choice.through or self._last
        self._included = [TransactionReference.parse(each) for each in choice.included]
        self._excluded = [TransactionReference.parse(each) for each in choice.excluded]
        self.missing = set(self._included)  # the references that have matched nothing so far
        self.needless = set(self._excluded)
        self._passed = 0  # the position of the last commit
        self._passed_at = 0.0  # and its time
        self.finder = NearbyFinder(members) if members else None
        self._has_statement = False  # since the last chosen transaction
        # A transaction that is named by its ID can be anywhere
        self.positions = [each.first for each in self._included if each.first] + [choice.incident] * bool(members)
        self.has_ids = not all(each.first for each in self._included)

    @property
    def is_complete(self) -> bool:
        """Whether later log can add nothing."""
        if self._members and self._passed_at <= self._members.incident.ended_at + PAUSE_S:
            return False
        return not self.missing and self._passed >= max((self._last, *(each.last for each in self._included)))

    def add_commit(self, transaction: LoggedTransaction) -> None:
        """Keep a transaction if it is chosen."""
        self._passed = max(self._passed, transaction.position)
        self._passed_at = transaction.committed_at
        self._has_statement |= transaction.is_statement
        naming = {each for each in self._included if each.matches(transaction)}
        self.missing -= naming
        if self._database and transaction.databases and self._database not in transaction.databases:
            return
        is_member = self._members is not None and self._members.includes(transaction)
        if self.finder and is_member:
            self.finder.add_member(transaction)
        if not naming and not is_member:
            if self.finder:
                self.finder.add_other(transaction)
            return
        in_incident = is_member and transaction.position <= self._through
        if excluding := {each for each in self._excluded if each.matches(transaction)}:
            self.needless -= excluding
        elif naming or in_incident:
            chosen = replace(transaction, in_incident=in_incident, follows_statement=self._has_statement)
            self.transactions.append(chosen)
            self._has_statement = False


async def choose_transactions(
    branch: PresentBranch, begin_scan: Callable[[ScanTerms], TransactionScan], choice: TransactionChoice
) -> tuple[SearchStart, list[LoggedTransaction], NearbyTransactions]:
    """Return an image from before all the chosen transactions began, those, and the ones around them."""
    members = await find_members(branch, begin_scan, choice.incident, choice.min_rows) if choice.incident else None
    first = min(ChosenTransactions(choice, members).positions, default=branch.stretch.end)
    lead = min(first, members.lead) if members else first
    for start in branch.go_back(first):
        chosen = ChosenTransactions(choice, members)
        await _scan(branch, begin_scan, start, chosen, 0 if chosen.has_ids else lead)
        if not any(each.is_partial for each in chosen.transactions) and all(each.first for each in chosen.missing):
            break
    _require_whole(chosen)
    around = chosen
    if members and members.start.end < start.end and lead < start.end:  # the image is from just before the incident
        around = ChosenTransactions(choice, members)
        await _scan(branch, begin_scan, members.start, around, lead)
    return start, chosen.transactions, around.finder.finish() if around.finder else NearbyTransactions()


async def _scan(
    branch: PresentBranch,
    begin_scan: Callable[[ScanTerms], TransactionScan],
    start: SearchStart,
    chosen: ChosenTransactions,
    first: int,
) -> None:
    scan = await asyncio.to_thread(begin_scan, await read_terms(await start.open_image(), None))
    at = int(scan.start)
    async with aclosing(branch.read_log(start, scan.start, branch.stretch.end, "listing the transactions")) as log:
        async for batch in log:
            at += len(batch)
            if at > first:
                scan.report_commits(chosen.add_commit)
            await asyncio.to_thread(list, scan.receive_data(batch))
            scan.series.take_ended()
            if chosen.is_complete:
                return


def _require_whole(chosen: ChosenTransactions) -> None:
    if chosen.missing:
        problem = f"no transaction that has changed data matches {_list_texts(chosen.missing)}"
        raise JobFailed(f"{problem} in the retained log", code="NotFound", remedy="see `borealis history`")
    if chosen.needless:
        problem = f"none of the chosen transactions matches {_list_texts(chosen.needless)}"
        raise JobFailed(problem, code="InvalidArgument", remedy="correct --exclude")
    if not chosen.transactions:
        raise JobFailed("no transaction is left to undo", code="InvalidArgument")
    for each in chosen.transactions:
        if each.is_partial:
            raise JobFailed(f"transaction {each.id} began before the retained log", code=NOT_EXACT)


def _list_texts(references: Iterable[TransactionReference]) -> str:
    return ", ".join(sorted(each.text for each in references))
