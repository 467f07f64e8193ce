"""A major upgrade loses no commit, whatever is killed: encrypted, and with a backup, a slot and a reader."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from borealis_local.local_cluster import LocalCluster

from .upgrading import OPERATOR, allow_replication, check_integrity, consuming, follow, kill, read_version, run_cluster

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.long]
UPGRADE = ("upgrade", "shop", "--to", "18")
UNDO = ("upgrade", "shop", "--undo")
ROWS = "select count(*) from borealis_ledger"
DROP_SLOTS = "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_type = 'logical'"


@pytest.fixture(scope="module")
def local(scratch: Path) -> Iterator[LocalCluster]:
    (store := scratch / "store").mkdir()
    spec = {"readers": 1, "backup": {"url": f"file://{store}"}, "parameters": {"wal_level": "logical"}}
    with run_cluster(scratch, spec, "17", "18") as running:
        allow_replication(running)
        yield running


@pytest.mark.parametrize(
    ("victim", "steps", "undo_steps"),
    [
        pytest.param(
            "-upgrader-",
            ["rehearsing: running pg_upgrade", "switching: (fixing|replaying|looking)", "switching: writing"],
            ["uploading the restored|writing the branch"],
            id="upgrader",
        ),
        pytest.param(
            "-upgrader-", ["switching: the", "switching: running pg_upgrade"], ["writing the branch"], id="upgrader-too"
        ),
        pytest.param(
            "-instance-",
            ["rehearsing: running", "switching: the", "switching: running", "starting: ", "analyzing: |runs 18"],
            ["waiting for the upgrader", "writing the branch"],
            id="instances",
        ),
        pytest.param(
            OPERATOR,
            ["rehearsing: the upgrader", "(waiting|shop): ", "switching: the", "switching: ", "starting: "],
            ["waiting for the upgrader", "writing the branch|the instances restart"],
            id="operator",
        ),
    ],
)
def test_no_commit_is_lost(local: LocalCluster, victim: str, steps: list[str], undo_steps: list[str]) -> None:
    local.until(lambda: local.healthy(1) and local.settled(), "the cluster is not healthy")
    local.ask(DROP_SLOTS)  # the undo of the previous case has restored its slot
    with consuming(local), local.ledger(rate=30) as ledger:
        follow(local, *UPGRADE, faults=dict.fromkeys(steps, kill(local, victim)))
        ledger.await_commit(since=time.time())
        found = ledger.audit()
        assert (found["lost"], read_version(local)) == (0, "18")
    check_integrity(local)
    [rows] = local.ask(ROWS)

    follow(local, *UNDO, faults=dict.fromkeys(undo_steps, kill(local, victim)))
    assert read_version(local) == "17"
    assert 0 < local.ask(ROWS)[0] < rows
    check_integrity(local)
