"""A cluster is backed up into a folder, deleted, and restored from there."""

import time
from typing import Any

import pytest
from borealis_engine.contract.volume import VolumeConfig
from borealis_local.cli.clusters import cluster_path
from borealis_local.local_cluster import LocalCluster
from borealis_local.statuses import StatusReader

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

RESTORED = """\
apiVersion: borealis.dev/v1alpha1
kind: DBCluster
metadata: {{name: quickstart}}
spec:
  source: {source}
  backup: {{url: "{url}"}}
  readers: 0
  databaseName: app
  storage: {{size: 2Gi}}
"""
SNAPSHOTS = "/apis/borealis.dev/v1alpha1/namespaces/default/snapshots"
YEARLY = "0 0 1 1 *"  # the first time is at once


def count(local: LocalCluster) -> str:
    return local.borealis("local", "psql", "--", "-Atc", "select count(*) from kept")


def write(local: LocalCluster, statement: str) -> None:
    """Run a statement, and wait until the backup has it."""
    local.borealis("local", "psql", "--", "-qc", statement)
    written, statuses = time.time(), StatusReader.of(local.client(), "quickstart")
    local.until(lambda: statuses.is_backed_up(written), "the backup does not reach what was written")


def stored(local: LocalCluster) -> dict[str, Any]:
    """Return the statuses of the Snapshots that are in the store, by name."""
    found = local.client().request("GET", SNAPSHOTS)["items"]
    return {each["metadata"]["name"]: each["status"] for each in found if "backup" in each.get("status", {})}


def pins(local: LocalCluster) -> list[str]:
    volume = local.client().request("GET", "/api/v1/namespaces/default/configmaps/quickstart-volume")
    return [pin.name for pin in VolumeConfig.from_json(volume["data"]["volume"]).pins or ()]


def apply(local: LocalCluster, text: str) -> None:
    manifest = local.scratch / "manifest.yaml"
    manifest.write_text(text)
    local.borealis("local", "apply", "--file", str(manifest))


def take(local: LocalCluster, name: str, policy: str) -> None:
    spec = f"{{clusterName: quickstart, deletionPolicy: {policy}}}"
    apply(local, f"{{apiVersion: borealis.dev/v1alpha1, kind: Snapshot, metadata: {{name: {name}}}, spec: {spec}}}")
    local.until(lambda: name in stored(local), "the Snapshot does not reach the store")


def delete(local: LocalCluster) -> None:
    local.borealis("local", "delete", "dbcluster", "quickstart")
    local.until(lambda: not local.client().items(cluster_path("default")), "it is not deleted")


def restore(local: LocalCluster, url: str, source: str) -> None:
    apply(local, RESTORED.format(url=url, source=source))
    local.until(lambda: local.status().get("status") == "available", "the cluster is not restored")


def test_a_deleted_cluster_comes_back_from_its_backup_and_from_a_snapshot(healthy: LocalCluster) -> None:
    store = healthy.scratch / "store"
    store.mkdir()
    url = f"file://{store}"
    healthy.patch({"backup": {"url": url, "verifySchedule": YEARLY}})
    write(healthy, "create table kept as select generate_series(1, 999) n")
    healthy.patch({"backup": {"snapshotSchedule": YEARLY}})
    healthy.until(lambda: stored(healthy) and not pins(healthy), "no scheduled Snapshot lets go of the volume")
    [scheduled] = stored(healthy)
    for name, policy in (("retained", "Retain"), ("passing", "Delete"), ("deleted", "Retain")):
        take(healthy, name, policy)
    healthy.borealis("local", "delete", "snapshot", "deleted")
    healthy.until(lambda: len([*store.glob("*/*/snapshots/*")]) == 3, "the store does not release the Snapshot")
    write(healthy, "insert into kept values (0)")
    healthy.until(lambda: "lastVerification" in healthy.status()["backup"], "the backup is not verified")
    assert healthy.status()["backup"]["lastVerification"]["fault"] == ""
    assert "quickstart" in healthy.borealis("backup", "ls", "quickstart")
    assert "all good" in healthy.borealis("backup", "verify", "quickstart")
    with pytest.raises(AssertionError, match="needs a new name"):
        healthy.borealis("backup", "restore", "quickstart", "quickstart")
    with pytest.raises(AssertionError, match=r"borealis: .*the backup does not reach the point. It has"):
        healthy.borealis("backup", "restore", "quickstart", "early", "--to", "-1d")
    assert "early" not in healthy.borealis("local", "get", "dbcluster")
    for rounds in range(2):  # the second time from the restored cluster's own backup, in the same place
        delete(healthy)
        if rounds:
            healthy.borealis("backup", "restore", "quickstart", "quickstart", f"--url={url}", "--database=app")
            healthy.patch({"backup": {"url": url}})
            healthy.until(lambda: healthy.status().get("status") == "available", "the cluster is not restored")
        else:
            restore(healthy, url, f'{{backup: {{url: "{url}", cluster: quickstart}}}}')
        assert count(healthy) == f"{1000 + rounds}"
        write(healthy, "insert into kept values (0)")
    assert (set(stored(healthy)), pins(healthy)) == ({scheduled, "retained"}, [])
    delete(healthy)
    restore(healthy, url, f"{{snapshot: {scheduled}}}")
    assert count(healthy) == "999"
