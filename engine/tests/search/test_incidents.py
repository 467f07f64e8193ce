"""Which transactions form one incident. Positions are times in milliseconds."""

from collections.abc import Iterable
from typing import NamedTuple

import pytest
from borealis_engine.contract.transactions import (
    ChangeKind,
    FoundIncident,
    FoundTransaction,
    TableChange,
    TransactionQuery,
    parse_incident,
)
from borealis_engine.instance.agent.undo.search import incidents as module
from borealis_engine.instance.agent.undo.search.incidents import IncidentFinder
from borealis_engine.instance.agent.undo.search.selection import IncidentSelection, TransactionSelection
from borealis_engine.instance.sql_engine.search import ScanTerms
from borealis_engine.instance.sql_engine.series import ChangedRows, Commit, SeriesTracker
from borealis_engine.volume.fastpath.walker import RowTally

TERMS = ScanTerms(files=None, major="17", alignment=0, redo=0, end=0, min_rows=None)


class Step(NamedTuple):
    at: float
    table: str
    deleted: int | None  # None: the table is dropped
    database: str = "app"


def job(table: str, rows: int, *, start: float, count: int, every: float = 1) -> list[Step]:
    return [Step(start + number * every, table, rows) for number in range(count)]


def search(steps: Iterable[Step], query: TransactionQuery, known_since: float = -100) -> tuple[tuple, tuple]:
    finder = IncidentFinder(TERMS)
    tracker = SeriesTracker(0)
    transactions = TransactionSelection(query)
    for step in sorted(steps, key=lambda each: each.at):
        commit = Commit(step.at, round(1000 * step.at))
        table = TableChange(kind=ChangeKind.DROP_TABLE, database=step.database, table=step.table)
        rows = [ChangedRows(table, RowTally(deleted=step.deleted), lambda: 10**9, None)] if step.deleted else []
        if changes := TERMS.list_changes([] if rows else [table], rows):
            found = FoundTransaction(**commit._asdict(), changes=tuple(changes))
            transactions.add_transaction(found, finder.add_transaction(found))
        else:
            tracker.add_transaction(commit, 0, rows)
        finder.add_series(tracker.take_ended())
        finder.prune_series(tracker.list_open(), step.at)
    finder.add_series(tracker.list_open())
    incidents = IncidentSelection(query)
    for incident in finder.find_incidents(known_since):
        incidents.add_incident(incident)
    return transactions.transactions, incidents.incidents


def describe(incidents: Iterable[FoundIncident]) -> list[tuple]:
    return [(each.began_at, each.ended_at, {it.table: it.rows for it in each.changes}) for each in incidents]


QUEUE = job("queue", 1, start=0, count=3000)
NOISE = [step for table in "xyz" for step in job(table, 1, start=0, count=40, every=77)]
CASES = {
    "large batches": (job("t", 1000, start=5, count=150), [(5, 154, {"t": 150_000})]),
    "small batches with pauses": (job("t", 450, start=5, count=6, every=50), [(5, 255, {"t": 2700})]),
    "a small first and last batch": (
        [Step(5, "t", 60), *job("t", 500, start=30, count=4, every=40), Step(200, "t", 70)],
        [(5, 200, {"t": 2130})],
    ),
    "row by row in two tables": (
        [*job("users", 1, start=500, count=300), *job("events", 20, start=500.5, count=300)],
        [(500, 799.5, {"users": 300, "events": 6000})],
    ),
    "one table after another": (
        [*job("child", 500, start=5, count=30), *job("parent", 500, start=40, count=30), Step(75, "old", None)],
        [(5, 75, {"child": 15_000, "parent": 15_000, "old": None})],
    ),
    "two mistakes": ([Step(5, "t", 5000), Step(500, "t", 5000)], [(5, 5, {"t": 5000}), (500, 500, {"t": 5000})]),
    "two databases": ([Step(5, "t", 5000), Step(6, "t", 5000, "other")], [(5, 5, {"t": 5000}), (6, 6, {"t": 5000})]),
    "a mistake in a queue": (
        [*QUEUE, Step(1000.5, "queue", 5000)],
        [(0, 2999, {"queue": 3000}), (1000.5, 1000.5, {"queue": 5000})],
    ),
    "single deletions beside the batches": (
        [*job("t", 1, start=4.5, count=4), *job("t", 1000, start=5, count=3)],
        [(5, 7, {"t": 3000})],
    ),
    "a mistake that stops the application": (
        [*QUEUE, Step(3000, "queue", None)],
        [(0, 2999, {"queue": 3000}), (3000, 3000, {"queue": None})],
    ),
    "a mistake beside a routine job": (
        [*job("log", 2000, start=0, count=100, every=5), Step(251, "t", None)],
        [(0, 495, {"log": 200_000}), (251, 251, {"t": None})],
    ),
    "a restore": ([Step(5, "t", None, "borealis_restore_1"), Step(9, "t", None)], [(9, 9, {"t": None})]),
}


@pytest.mark.parametrize("case", CASES)
def test_what_belongs_together(monkeypatch: pytest.MonkeyPatch, case: str) -> None:
    monkeypatch.setattr(module, "LEAST_PRUNED", 1)
    steps, expected = CASES[case]
    assert describe(search([*steps, *NOISE], TransactionQuery())[1]) == expected


@pytest.mark.parametrize("deleted", [1000, None])
def test_the_limit_omits_neither_the_beginning_nor_a_later_mistake(deleted: int | None) -> None:
    burst = [Step(5 + number / 10, "t" if deleted else f"t{number}", deleted) for number in range(173)]
    transactions, [first, second] = search([*burst, Step(900, "later", None)], TransactionQuery(limit=10))
    assert [each.position for each in transactions] == [*range(5000, 5900, 100), 900_000]
    assert [each.incident for each in transactions] == [first.id] * 9 + [second.id]
    assert parse_incident(first.id) == 5000
    assert sum(each.transactions for each in first.changes) == 173


def test_a_narrower_search_shows_the_whole_incident() -> None:
    steps = [Step(5, "a", None), Step(30, "b", None), Step(500, "c", None)]
    assert describe(search(steps, TransactionQuery(table="b", since=20))[1]) == [(5, 30, {"a": None, "b": None})]


def test_an_incident_at_the_start_of_the_scan_may_have_begun_earlier() -> None:
    _, incidents = search([Step(5, "a", None), Step(500, "b", None)], TransactionQuery(), known_since=0)
    assert [each.is_partial for each in incidents] == [True, False]
