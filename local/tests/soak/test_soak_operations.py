"""The soak of operations draws every pair, and each rule of its oracle finds its own violation."""

from itertools import combinations, islice, permutations

import pytest
from borealis_local.ledger.book import Attempt, Outcome
from borealis_local.soak.operations import oracle
from borealis_local.soak.operations.steps import DECK, StepKind, draw_cycles

SETTLED = {"status": "available", "storage": "6/6", "epoch": 2}


def cluster(**status):
    return {"metadata": {}, "spec": {"failover": {"epoch": 1}}, "status": SETTLED | status}


def acked(*seconds):
    return [Attempt(id=second, outcome=Outcome.ACKED, start=second, end=second + 0.1) for second in seconds]


def test_a_seed_repeats_its_cycles_and_they_have_every_ordered_pair():
    cycles = list(islice(draw_cycles(7, regions=2), 80))
    assert cycles == list(islice(draw_cycles(7, regions=2), 80))
    pairs = {(first.kind, second.kind) for steps in cycles for first, second in combinations(steps, 2)}
    assert pairs >= set(permutations((*DECK, StepKind.REGION_SWITCHOVER), 2))


@pytest.mark.parametrize(
    ("waiting", "count"), [([], 1), ([{"kind": "stop"}], 1), ([{"kind": "stop", "reason": "R", "message": "m"}], 0)]
)
def test_each_wait_needs_a_reason(waiting, count):
    operation = {"kind": "stop", "step": "waiting", "waiting": waiting}
    assert len([*oracle.find_unexplained_waits(cluster(operation=operation))]) == count


@pytest.mark.parametrize(
    "status",
    [
        {"storage": "5/6"},
        {"operation": {"kind": "stop"}},
        {"epoch": 1},
        {"conditions": [{"type": "ProxyReady", "status": "False", "reason": "NoPodReady", "message": ""}]},
    ],
)
def test_unfinished_work_is_found(status):
    assert not [*oracle.find_unsettled(cluster(), [])]
    assert [*oracle.find_unsettled(cluster(**status), [])]


@pytest.mark.parametrize(
    ("kind", "reason", "count"),
    [("Backtrack", "Failed", 0), ("Backtrack", "Interrupted", 1), ("Snapshot", "Failed", 1)],
)
def test_only_a_backtrack_that_changed_nothing_may_fail(kind, reason, count):
    status = {"status": "failed", "conditions": [{"reason": reason, "message": ""}]}
    assert len([*oracle.find_broken([{"kind": kind, "metadata": {"name": "a"}, "status": status}])]) == count


def test_commits_that_alternate_between_regions_are_found():
    assert not [*oracle.find_second_writer({"eu": acked(1, 2), "us": acked(3, 4)}, 1)]
    assert [*oracle.find_second_writer({"eu": acked(1, 3), "us": acked(2, 4)}, 1)]


def test_only_a_completed_backtrack_explains_a_missing_commit():
    done = {
        "spec": {"time": "1970-01-01T00:00:02Z"},
        "status": {"status": "completed", "leftTime": "1970-01-01T00:00:04Z"},
    }
    assert oracle.audit_rows(acked(1, 3, 5), [1, 5], [done]) == ([], [])
    assert oracle.audit_rows(acked(1, 3, 5), [1, 5], []) == ([3], [])
    assert oracle.audit_rows(acked(1, 3, 5), [1, 3, 5, 5], [done]) == ([], [3, 5])
