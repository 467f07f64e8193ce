"""The ledger's oracle knows which commits a database had at a time, across backtracks."""

import pytest
from borealis_local.ledger.book import Attempt, Outcome
from borealis_local.ledger.past import Jump, audit_past, find_spans

BOOK = [Attempt(id=at, outcome=Outcome.ACKED, start=at, end=at + 1) for at in (10, 20, 40, 60)]
JUMPS = [Jump(at=30, to=15), Jump(at=50, to=29)]


@pytest.mark.parametrize(
    ("time", "lost", "risen"),
    [
        (15, [10], [20, 40, 60]),
        (20.5, [10], [40, 60]),
        (25, [10, 20], [40, 60]),
        (45, [10, 40], [20, 60]),
        (70, [10, 20, 60], [40]),
    ],
    ids=["early", "during a commit", "on the branch that was left", "after the backtrack", "after its undoing"],
)
def test_rows_are_missed_and_refused_by_the_time(time: float, lost: list[int], risen: list[int]) -> None:
    spans = find_spans(time, JUMPS)
    assert audit_past(BOOK, (), spans) == (lost, [])
    assert audit_past(BOOK, (10, 20, 40, 60), spans) == ([], risen)
