"""A cluster is backed up into a folder, deleted, and restored from there."""

import time

import pytest
from borealis_local.cli.clusters import cluster_path
from borealis_local.local_cluster import LocalCluster
from borealis_local.statuses import StatusReader

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

RESTORED = """\
apiVersion: borealis.dev/v1alpha1
kind: DBCluster
metadata: {{name: quickstart}}
spec:
  source:
    backup: {{url: "{url}", cluster: quickstart}}
  backup: {{url: "{url}"}}
  readers: 0
  databaseName: app
  storage: {{size: 2Gi}}
"""


def count(local: LocalCluster) -> str:
    return local.borealis("local", "psql", "--", "-Atc", "select count(*) from kept")


def write(local: LocalCluster, statement: str) -> None:
    """Run a statement, and wait until the backup has it."""
    local.borealis("local", "psql", "--", "-qc", statement)
    written, statuses = time.time(), StatusReader.of(local.client(), "quickstart")

    def reached() -> bool:
        return any(each.backup is not None and each.backup.latest > written for each in statuses.materializers())

    local.until(reached, "the backup does not reach what was written")


def test_a_deleted_cluster_comes_back_from_its_backup(healthy: LocalCluster) -> None:
    store = healthy.scratch / "store"
    store.mkdir()
    healthy.patch({"backup": {"url": f"file://{store}"}})
    write(healthy, "create table kept as select generate_series(1, 1000) n")
    assert "quickstart" in healthy.borealis("backup", "ls", "quickstart")
    assert "all good" in healthy.borealis("backup", "verify", "quickstart")
    with pytest.raises(AssertionError, match="needs a new name"):
        healthy.borealis("backup", "restore", "quickstart", "quickstart")
    with pytest.raises(AssertionError, match=r"borealis: .*the backup does not reach the point. It has"):
        healthy.borealis("backup", "restore", "quickstart", "early", "--to", "-1d")
    healthy.borealis("local", "delete", "dbcluster", "early")
    manifest = healthy.scratch / "restored.yaml"
    manifest.write_text(RESTORED.format(url=f"file://{store}"))
    for rounds in range(2):  # the second time from the restored cluster's own backup, in the same place
        healthy.borealis("local", "delete", "dbcluster", "quickstart")
        healthy.until(lambda: not healthy.client().items(cluster_path("default")), "it is not deleted")
        if rounds:
            healthy.borealis("backup", "restore", "quickstart", "quickstart", f"--url=file://{store}", "--database=app")
            healthy.patch({"backup": {"url": f"file://{store}"}})
        else:
            healthy.borealis("local", "apply", "--file", str(manifest))
        healthy.until(lambda: healthy.status().get("status") == "available", "the cluster is not restored")
        assert count(healthy) == f"{1000 + rounds}"
        write(healthy, "insert into kept values (0)")
