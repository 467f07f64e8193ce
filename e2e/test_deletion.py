"""Deletion of a database, the last theme of a run: Snapshots delay it, and then nothing of the database is left."""

import json
import time
from typing import Any

import pytest

from e2e import scripts
from e2e.conftest import READERS
from e2e.database import API, Database
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.report import Scenario
from e2e.workload import ClientPod, Ledger

pytestmark = pytest.mark.core

SNAPSHOT = "quickstart-monday"


def test_snapshot_holds_deletion_up(scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database) -> None:
    """A Snapshot pins what was committed, and holds a deletion up while the database goes on being served."""
    quickstart.wait_until_whole(READERS, timeout=180)
    with Ledger(client=client, url=quickstart.url(), name="snapshot") as ledger:
        before = _position(client.python(scripts.COMMITTED, quickstart.url()).strip())
        start = time.monotonic()
        _snapshot(cluster, quickstart)
        status = wait_until("the Snapshot is available", lambda: _available(cluster), timeout=60)
        scenario.seconds = time.monotonic() - start
        scenario.figures |= {key: status[key] for key in ("lsn", "logStart", "logBytes", "restorable")}
        assert _position(status["lsn"]) >= before, f"{status['lsn']} is before what was committed"
        assert status["restorable"]
        assert status["epoch"] == quickstart.status()["epoch"]
        assert SNAPSHOT in quickstart.status()["snapshots"]
        cluster.expect_no_foreground_deletion(quickstart.name)
        cluster.kubectl("delete", "dbcluster", quickstart.name, "--wait=false")
        condition = quickstart.wait_for_condition("SnapshotsExist", "True", timeout=60)
        assert SNAPSHOT in condition["message"], condition
        cluster.expect_no_foreground_deletion(quickstart.name)  # a second request can change the propagation policy
        ledger.wait_for_commits(200, timeout=60)
        later = wait_until("the Snapshot is still available", lambda: _available(cluster), timeout=60)
        fixed = status.keys() - {"logStart", "logBytes"}  # these two follow its page image
        assert {key: later[key] for key in fixed} == {key: status[key] for key in fixed}, "a Snapshot moved"
    ledger.audit(scenario)
    assert ledger.summary["refused"] == ledger.summary["unknown"] == 0, ledger.summary
    quickstart.wait_until_whole(READERS, timeout=60, word="deleting")


def test_failover_while_deletion_waits(scenario: Scenario, cluster: Kind, quickstart: Database) -> None:
    """While a deletion waits for Snapshots, a lost writer is replaced as ever."""
    old = quickstart.status()
    assert quickstart.raw()["metadata"].get("deletionTimestamp"), "the deletion does not wait"
    start = time.monotonic()
    cluster.kubectl("delete", "pod", old["writer"], "--wait=false")
    wait_until("a failover", lambda: quickstart.status()["epoch"] > old["epoch"], timeout=60)
    quickstart.wait_until_whole(READERS, timeout=180, word="deleting")
    scenario.seconds = time.monotonic() - start
    assert quickstart.condition("SnapshotsExist")["status"] == "True"


def test_delete_leaves_nothing(scenario: Scenario, cluster: Kind, quickstart: Database) -> None:
    """Deletion goes on when the last Snapshot is gone, and leaves nothing of the cluster."""
    kinds = "pods,pvc,services,endpointslices,secrets,configmaps,dbinstances,dbclusters,hpa,pdb"
    start = time.monotonic()
    cluster.kubectl("delete", "snapshot", "--all", "--timeout=60s")
    cluster.kubectl("delete", "dbcluster", quickstart.name, "--ignore-not-found", "--timeout=180s", timeout=200)

    def left() -> list[str]:
        names = cluster.kubectl("get", kinds, "-o", "name").split() + cluster.kubectl("get", "pv", "-o", "name").split()
        return [name for name in names if quickstart.name in name or name.startswith("persistentvolume/")]

    wait_until(f"nothing is left: {left()}", lambda: not left(), timeout=120)
    scenario.seconds = time.monotonic() - start


def _snapshot(cluster: Kind, database: Database) -> None:
    spec = {"clusterName": database.name}
    manifest = {"apiVersion": API, "kind": "Snapshot", "metadata": {"name": SNAPSHOT}, "spec": spec}
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))


def _available(cluster: Kind) -> dict[str, Any] | None:
    raw = json.loads(cluster.kubectl("get", "snapshot", SNAPSHOT, "-o", "json"))
    status: dict[str, Any] = raw.get("status", {})
    return status if status.get("status") == "available" else None


def _position(lsn: str) -> int:
    high, low = lsn.split("/")
    return (int(high, 16) << 32) + int(low, 16)
