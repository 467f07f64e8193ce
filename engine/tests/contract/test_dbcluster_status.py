"""The typed status of a DBCluster opens what any release of the operator has written."""

import dataclasses

import pytest
from borealis_engine.contract.dbcluster.conditions import ConditionType, read_condition
from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.dbcluster.status import DBClusterStatus, read_status
from borealis_engine.contract.dbcluster.upgrade import CHECK, UPGRADE, UpgradeStep

READY = {"type": "Ready", "status": "True", "reason": "Serving", "message": "", "lastTransitionTime": "then"}


@pytest.mark.parametrize(
    "cluster",
    [{}, {"status": None}, {"status": {}}, {"status": {"writer": None, "global": None, "operation": {}}}],
    ids=["absent", "null", "empty", "null fields"],
)
def test_a_status_that_nobody_has_written_is_empty(cluster):
    status = read_status(cluster)
    assert status.is_empty
    assert (status.phase, status.writer, status.epoch, status.operation) == ("", "", 0, None)
    assert (status.regions.role, status.volume.size, status.conditions) == ("", "", ())


def test_keys_become_fields_and_lists_become_tuples():
    raw = {
        "status": "failing-over",
        "readerEndpoint": "shop-ro",
        "customEndpoints": [{"name": "reports", "members": ["one", "two"]}],
        "global": {"role": "secondary", "switchingTo": "us", "peers": [{"region": "us", "state": "holding"}]},
        "lastVersionChange": {"from": "15", "to": "18"},
    }
    status = read_status({"status": raw})
    assert (status.phase, status.reader_endpoint, status.is_empty) == (Phase.FAILING_OVER, "shop-ro", False)
    assert status.custom_endpoints[0].members == ("one", "two")
    assert (status.is_secondary, status.regions.switching_to) == (True, "us")
    assert [status.regions.find_peer(region).state for region in ("us", "eu")] == ["holding", ""]
    assert status.last_version_change.is_upgrade
    assert hash(status) == hash(read_status({"status": raw}))
    with pytest.raises(dataclasses.FrozenInstanceError):
        status.phase = Phase.AVAILABLE


def test_zero_and_an_empty_list_differ_from_a_field_that_an_older_operator_lacks():
    status = read_status({"status": {"capacity": 0, "pendingMaintenance": []}})
    assert (repr(status.capacity), status.pending_maintenance) == ("0", ())
    assert (DBClusterStatus().capacity, DBClusterStatus().pending_maintenance) == (None, None)


def test_values_of_a_later_release_keep_their_text_and_its_fields_are_ignored():
    raw = {
        "status": "hibernating",
        "tomorrow": {"required": ["anything"]},
        "operation": {"kind": "defragment", "percent": 3},
        "upgrade": {"request": "19/a", "step": "warming"},
        "upgradeCheck": {"request": "19/b", "step": "passed"},
    }
    status = read_status({"status": raw})
    assert (status.phase, status.operation.kind) == ("hibernating", "defragment")
    step = status.find_upgrade(UPGRADE).step
    assert (f"{step}", step.is_known, step.is_final, step.is_unsuccessful) == ("warming", False, False, False)
    assert status.find_upgrade(CHECK).step is UpgradeStep.PASSED


@pytest.mark.parametrize(
    ("conditions", "expected"),
    [
        ([READY], (True, True, False)),
        ([READY | {"status": "False"}], (True, False, True)),
        ([READY | {"status": "Unknown"}], (True, False, False)),
        ([READY | {"type": "Paused"}], (False, False, False)),
    ],
    ids=["true", "false", "unknown", "absent"],
)
def test_a_condition_is_true_false_unknown_or_absent(conditions, expected):
    cluster = {"status": {"conditions": conditions}}
    found = read_status(cluster).condition(ConditionType.READY)
    assert (bool(found), found.is_true, found.is_false) == expected
    assert found == read_condition(cluster, ConditionType.READY)
