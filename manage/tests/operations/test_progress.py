"""Each wait shows the operator's reason, and ends at a refusal. The verdicts need no API server."""

from functools import partial

import pytest
from borealis_engine.contract.dbcluster.annotations import ANNOTATION_APPLY, ANNOTATION_CHECK
from borealis_engine.contract.dbcluster.upgrade import CHECK
from borealis_manage.cli.output import word
from borealis_manage.errors import Refused
from borealis_manage.operations import creation, deletion, failovers
from borealis_manage.operations.maintenance import restarts, stopping, upgrades
from borealis_manage.operations.regions import switchovers
from borealis_manage.operations.regions.members import Member
from borealis_manage.operations.waiting import Pending

JUDGES = {
    "stop": stopping.stop_progress,
    "delete": partial(deletion.deletion_progress, uid="1"),
    "switchover": partial(failovers.failover_progress, request={"epoch": 1}),
    "instance-rollout": restarts.maintenance_progress,
    "storage-rollout": restarts.maintenance_progress,
    "upgrade-check": partial(upgrades.upgrade_progress, CHECK, "18/a"),
    "region-switchover": lambda cluster: switchovers.handover_progress(Member(None, cluster), to="us"),
}


def waiting(kind, reason, *, generation=1):
    """Return a cluster that is asked for an operation, which waits."""
    annotations = {ANNOTATION_APPLY: "true", ANNOTATION_CHECK: "18/a"}
    return {
        "metadata": {"name": "shop", "uid": "1", "generation": generation, "annotations": annotations},
        "spec": {
            "stopped": kind == "stop",
            "failover": {"epoch": 1},
            "global": {"region": "eu", "primary": "us", "term": 2},
        },
        "status": {
            "observedGeneration": 1,
            "global": {"role": "primary", "primary": "eu", "term": 1},
            "upgradeCheck": {"request": "18/a", "step": "rehearsing"},
            "operation": {"kind": "backtrack", "waiting": [{"kind": kind, "reason": reason, "message": "because"}]},
        },
    }


@pytest.mark.parametrize("kind", JUDGES)
def test_a_wait_has_the_reason_of_the_operator(kind):
    verdict = JUDGES[kind](waiting(kind, "OperationInProgress"))
    assert (verdict.reason, verdict.noticed) == ("OperationInProgress", True)
    assert word(verdict.message).startswith("shop: because")


@pytest.mark.parametrize(
    ("kind", "reason"), [*((kind, "Refused") for kind in JUDGES), ("region-switchover", "PeerStopping")]
)
def test_a_refusal_ends_the_wait_unless_it_is_of_an_earlier_spec(kind, reason):
    with pytest.raises(Refused, match="because") as raised:
        JUDGES[kind](waiting(kind, reason))
    assert raised.value.reason == reason
    assert isinstance(JUDGES[kind](waiting(kind, reason, generation=2)), Pending)


def test_a_failed_restore_is_known_by_its_reason_or_by_the_words_of_an_older_operator():
    def judge(reason, message):
        ready = {"type": "Ready", "status": "False", "reason": reason, "message": message}
        return creation.creation_progress({"metadata": {"name": "shop"}, "status": {"conditions": [ready]}})

    assert judge("Copying", "reading the source") == Pending("shop: reading the source")
    for said in (("RestoreFailed", "any words"), ("Copying", "a: the source's content cannot be restored: b")):
        with pytest.raises(Refused) as raised:
            judge(*said)
        assert raised.value.reason == "RestoreFailed"
