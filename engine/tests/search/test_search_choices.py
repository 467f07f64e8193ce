"""Which log a search reads, and which transactions it keeps."""

from dataclasses import replace

import pytest
from borealis_engine.contract.transactions import (
    MOST_CHANGES,
    ChangeKind,
    FoundTransaction,
    TableChange,
    TransactionQuery,
)
from borealis_engine.instance.agent.undo.search.incidents import IncidentFinder
from borealis_engine.instance.agent.undo.search.selection import TransactionSelection
from borealis_engine.instance.agent.undo.search.stretches import SearchStart, list_rewound, plan_stretches
from borealis_engine.volume.core.messages import BacktrackMark, EpochStart

DROP = TableChange(kind=ChangeKind.DROP_TABLE, database="app", schema="s", table="Orders", partitions=("old",))


def start(log: str, end: int, reach: int) -> SearchStart:
    """Times equal positions. Backtracks have left their branches at 29 and 79."""
    return SearchStart(end=end, made_at=end, begins_branch=end in (30, 80), log=log, reach=reach, open_image=None)


VOLUME = [start("volume", 50, 79), start("volume", 60, 79), start("volume", 80, 99)]
BACKUP = [start("backup", 10, 29), start("backup", 30, 79), start("backup", 55, 79), start("backup", 80, 95)]


@pytest.mark.parametrize(
    ("since", "until", "expected"),
    [
        (0, None, [([10], 29), ([30], 79), ([80], 99)]),
        (65, None, [([30, 50, 60], 79), ([80], 99)]),
        (57, 70, [([30, 50], 79)]),
        (90, None, [([80], 99)]),
    ],
)
def test_each_branch_of_the_period_is_read_once(since: int, until: int | None, expected: list) -> None:
    stretches = plan_stretches(VOLUME, BACKUP, TransactionQuery(since=since, until=until))
    assert [([start.end for start in each.starts], each.end) for each in stretches] == expected


def test_the_backup_gives_only_what_the_volume_lacks() -> None:
    stretch, _ = plan_stretches(VOLUME, BACKUP, TransactionQuery(since=35))
    assert stretch.list_sources(stretch.starts[-1]) == [("backup", 50), ("volume", 79)]


def test_a_gap_ends_a_stretch() -> None:
    stretches = plan_stretches(VOLUME, [start("backup", 30, 45)], TransactionQuery())
    assert [each.end for each in stretches] == [45, 79, 99]


def test_only_a_backtrack_undoes_commits() -> None:
    names = ("back/0a1b", "stranded:back/0a1b", "upgrade:18/2", "stranded:resync")
    marked = [EpochStart(epoch=at, start=at, backtrack=BacktrackMark(name=name, at=0)) for at, name in enumerate(names)]
    assert list_rewound((*marked, EpochStart(epoch=9, start=9))) == (0, 1)


def select(query: TransactionQuery, *transactions: list[TableChange]) -> TransactionSelection:
    selection = TransactionSelection(query)
    finder = IncidentFinder(terms=None)
    for at, changes in enumerate(transactions):
        found = FoundTransaction(committed_at=100 * at, position=at, id="", changes=tuple(changes))
        selection.add_transaction(found, finder.add_transaction(found))
    return selection


def test_routine_work_displaces_no_mistake() -> None:
    routine = replace(DROP, kind=ChangeKind.DELETE, rows=2)
    selection = select(TransactionQuery(limit=3), [DROP], [replace(routine, rows=900)], *[[routine]] * 98)
    assert ([each.position for each in selection.transactions], selection.omitted) == ([0, 1, 99], 97)


@pytest.mark.parametrize("table", ["orders", "s.Orders", "app.s.orders", "old"])
def test_a_table_is_found_among_more_changes_than_are_listed(table: str) -> None:
    changes = [*(replace(DROP, table=f"A{number}", partitions=()) for number in range(MOST_CHANGES)), DROP]
    assert select(TransactionQuery(), changes).transactions[0].more_changes == 1
    assert select(TransactionQuery(table=table), changes).transactions[0].changes == (DROP,)
    assert select(TransactionQuery(table=table, database="other"), changes).transactions == ()


@pytest.mark.parametrize("field", ["database", "schema"])
def test_the_staging_of_a_restore_is_no_mistake(field: str) -> None:
    assert select(TransactionQuery(), [replace(DROP, **{field: "borealis_restore_1f"})]).transactions == ()


def test_a_command_of_an_earlier_release_gets_only_the_kinds_that_it_knows() -> None:
    view = replace(DROP, kind=ChangeKind.DROP_VIEW)
    assert select(TransactionQuery.from_json("{}"), [view], [DROP, view]).transactions[0].changes == (DROP,)
    assert len(select(TransactionQuery(knows_all_kinds=True), [view], [DROP, view]).transactions) == 2
