"""When a backup is verified."""

import pytest
from borealis_engine.backup.verification import Verification

MIDNIGHT, HOUR = 1_799_971_200.0, 3600.0


@pytest.mark.parametrize(
    ("last", "due"),
    [
        (Verification(began_at=MIDNIGHT, ended_at=MIDNIGHT + 9), MIDNIGHT + 24 * HOUR),
        (Verification(began_at=MIDNIGHT - 9, ended_at=MIDNIGHT + 9), MIDNIGHT + 24 * HOUR),
        (Verification(began_at=MIDNIGHT, ended_at=MIDNIGHT + 9, fault="damaged"), MIDNIGHT + 9 + HOUR),
        (Verification(began_at=MIDNIGHT), MIDNIGHT + HOUR),
    ],
    ids=["passed", "ran-over", "failed", "interrupted"],
)
def test_the_next_one_is_due(last: Verification, due: float) -> None:
    assert [last.is_due("0 0 * * *", now) for now in (due - 1, due)] == [False, True]
