"""An encrypted cluster outlives its DBCluster twice: orphaned under load, and restored from disk copies."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.startup import ENCRYPTED, start_cluster
from borealis_manage.operations.clusters import cluster_path, object_path, render_object

from tests.restored_disks import KINDS, MERGE, collection, copy_disk, restore

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.long]

CLUSTER = cluster_path("default", "quickstart")
SMALL = {"readers": 0, "databaseName": "app", "storage": {"size": "2Gi"}}
STORAGE = [f"quickstart-storage-{number}" for number in range(6)]
NOTES = "select note from notes order by 1"


@pytest.fixture(scope="module")
def local(scratch: Path) -> Iterator[LocalCluster]:
    running = LocalCluster(state=scratch / "state", scratch=scratch)
    (scratch / "store").mkdir()
    try:
        start_cluster(running, SMALL | {"backup": {"url": f"file://{scratch / 'store'}"}}, encrypted=True)
        yield running
    finally:
        running.borealis("local", "down", "--purge")


def note(local: LocalCluster, text: str) -> None:
    """Commit a row, and wait until the backup has it."""
    local.ask(f"create table if not exists notes (note text); insert into notes values ('{text}')")
    local.await_backup()


def read_copy(local: LocalCluster, name: str, source: dict[str, Any]) -> list[str]:
    """Return the notes of a new cluster that begins with `source`."""
    client = local.client()
    path = cluster_path("default", name)
    client.apply(render_object("DBCluster", name, SMALL | ENCRYPTED | {"source": source}), "default")
    local.until(lambda: client.request("GET", path).get("status", {}).get("status") == "available", f"no {name}")
    notes = local.ask(NOTES, name)
    client.request("DELETE", path)
    return notes


def test_no_commit_is_lost(local: LocalCluster) -> None:
    client = local.client()
    first = client.request("GET", CLUSTER)
    note(local, "1 first")
    local.borealis("snapshot", "create", "quickstart", "early")

    with local.ledger() as ledger:
        client.request("DELETE", CLUSTER, {"propagationPolicy": "Orphan"})
        local.until(lambda: client.find(CLUSTER) is None, "the DBCluster stays")
        client.apply(render_object("DBCluster", "quickstart", first["spec"]), "default")
        local.until(lambda: "NameTaken" in str(local.status()), "a namesake does not say that the name is taken")
        notes = {"borealis.dev/volume-id": first["metadata"]["uid"]}
        client.request("PATCH", CLUSTER, {"metadata": {"annotations": notes}}, kind=MERGE)
        local.until(lambda: local.healthy(0), "the volume is not adopted")
        assert local.status()["epoch"] == first["status"]["epoch"]
        local.kill_server(local.status()["writer"])
        local.until(lambda: local.status()["epoch"] > first["status"]["epoch"], "no new writer")
        local.until(lambda: local.healthy(0), "the adopted cluster does not recover")

        # Only the last copy has all commits, and any four of the others would elect a writer without them
        for name in STORAGE[1:]:
            copy_disk(local, name)
            ledger.await_commit(since=time.time())
        ledger.stop()
        note(local, "2 copied")
        copy_disk(local, STORAGE[0])
        saved = {kind: client.items(collection(local, kind)) for kind in KINDS}
        note(local, "3 too late")
        client.request("DELETE", CLUSTER)
        local.until(lambda: not any(map(local.names, ("dbclusters", "pods", "dbinstances"))), "it is not deleted")
        client.request("DELETE", object_path("snapshots", "default", "early"))
        for kind in KINDS:
            for each in saved[kind]:
                restore(local, kind, each)
        local.until(lambda: local.healthy(0), "the restored cluster does not come back")
        result = ledger.audit()

    assert (result["lost"], result["doubled"], result["acked"] > 0) == (0, 0, True)
    assert local.ask(NOTES) == ["1 first", "2 copied"]
    note(local, "4 restored")
    assert "all good" in local.borealis("backup", "verify", "quickstart")
    place = {"url": first["spec"]["backup"]["url"], "cluster": "quickstart"}
    earlier, present = (
        place | {"uid": uid} for uid in (first["metadata"]["uid"], local.status()["adoption"]["backupUid"])
    )
    assert read_copy(local, "earlier", {"backup": earlier}) == ["1 first", "2 copied", "3 too late"]
    assert read_copy(local, "present", {"backup": present}) == ["1 first", "2 copied", "4 restored"]
    assert read_copy(local, "pinned", {"snapshot": "early"}) == ["1 first"]
