"""Snapshots of one cluster: they get page images, go into the store of its backup, and outlive it there."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from borealis_engine.contract.names import ENV_HASTY_IMAGES
from borealis_engine.contract.volume import VolumeConfig, parse_lsn
from borealis_local.local_cluster import LocalCluster
from borealis_local.statuses import StatusReader
from borealis_manage.operations.clusters import cluster_path, object_path, render_object

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

SMALL = {"readers": 0, "databaseName": "app", "storage": {"size": "2Gi"}}
FILL = "create table if not exists filling (line text); insert into filling select repeat(md5(n::text), 30)"
COUNT = "select count(*) from kept"
YEARLY = "0 0 1 1 *"  # the first time is at once


@pytest.fixture(scope="module")
def local(scratch: Path) -> Iterator[LocalCluster]:
    """Start a cluster without readers, whose images are due after a few MiB of log however fast replay is."""
    running = LocalCluster(state=scratch / "state", scratch=scratch, env={ENV_HASTY_IMAGES: "true"})
    try:
        running.borealis("local", "up", "--empty")
        create(running, "quickstart")
        yield running
    finally:
        running.borealis("local", "down", "--purge")


def create(local: LocalCluster, name: str, **spec: Any) -> None:
    local.client().apply(render_object("DBCluster", name, SMALL | spec), "default")
    local.until(lambda: is_available(local, name), f"{name} does not become available")


def is_available(local: LocalCluster, name: str) -> bool:
    return local.client().request("GET", cluster_path("default", name)).get("status", {}).get("status") == "available"


def delete(local: LocalCluster, name: str) -> None:
    local.borealis("local", "delete", "dbcluster", name)
    local.until(lambda: local.client().find(cluster_path("default", name)) is None, f"{name} is not deleted")


def take(local: LocalCluster, name: str, **spec: str) -> None:
    local.client().apply(render_object("Snapshot", name, {"clusterName": "quickstart", **spec}), "default")


def snapshots(local: LocalCluster) -> dict[str, Any]:
    """Return the statuses of all Snapshots by name."""
    found = local.client().items(object_path("snapshots", "default"))
    return {each["metadata"]["name"]: each.get("status", {}) for each in found}


def stored(local: LocalCluster) -> set[str]:
    return {name for name, status in snapshots(local).items() if "backup" in status}


def pins(local: LocalCluster) -> list[str]:
    volume = local.client().request("GET", "/api/v1/namespaces/default/configmaps/quickstart-volume")
    return [pin.name for pin in VolumeConfig.from_json(volume["data"]["volume"]).pins or ()]


def fill(local: LocalCluster, megabytes: int) -> None:
    local.ask(f"{FILL} from generate_series(1, {megabytes * 1000}) n")


def back_up(local: LocalCluster, statement: str) -> None:
    """Run a statement, and wait until the backup has it."""
    local.ask(statement)
    local.await_backup()


def newest_image(statuses: StatusReader) -> int:
    """Return where replay begins in the newest image that some storage node knows to be complete; 0 without one."""
    images = [image.redo_lsn for status in statuses.storage() for image in status.images if image.complete]
    return max(images, default=0)


def test_an_idle_cluster_makes_no_images(local: LocalCluster) -> None:
    local.until(lambda: local.status()["materializer"], "no materializer replays the log")
    assert not newest_image(StatusReader.of(local.client(), "quickstart"))


def test_a_snapshot_costs_its_pages_until_it_is_deleted(local: LocalCluster) -> None:
    statuses = StatusReader.of(local.client(), "quickstart")
    local.patch({"storage": {"replayTarget": "1s"}})
    fill(local, 80)
    local.until(lambda: newest_image(statuses), "no image is made")
    take(local, "before")
    local.until(lambda: snapshots(local)["before"].get("status") == "available", "it is not taken")
    position = parse_lsn(snapshots(local)["before"]["lsn"])
    fill(local, 40)
    local.until(lambda: newest_image(statuses) > position, "no later image is made")
    local.until(lambda: "image" in snapshots(local)["before"] and not pins(local), "it gets no image of its own")
    local.until(lambda: all(s.log_start > position for s in statuses.storage()), "the log is still held")
    manifest = snapshots(local)["before"]["image"]
    assert list(local.state.rglob(f"*{manifest}*"))
    create(local, "restored", source={"snapshot": "before"})
    assert local.ask("select count(*) from filling", "restored") == [80_000]
    assert local.ask("select count(*) from filling") == [120_000]
    local.borealis("local", "delete", "dbcluster", "restored")
    local.borealis("local", "delete", "snapshot", "before")
    fill(local, 40)
    local.until(lambda: not list(local.state.rglob(f"*{manifest}*")), "its image stays", every=2.0)
    local.ask("drop table filling")


def test_snapshots_go_into_the_store_and_the_backup_is_verified(local: LocalCluster) -> None:
    (store := local.scratch / "store").mkdir()
    local.patch({"backup": {"url": f"file://{store}", "verifySchedule": YEARLY}})
    back_up(local, "create table kept as select generate_series(1, 999) n")
    local.patch({"backup": {"snapshotSchedule": YEARLY}})
    local.until(lambda: stored(local) and not pins(local), "no scheduled Snapshot lets go of the volume")
    policies = {"retained": "Retain", "passing": "Delete", "deleted": "Retain"}
    for name, policy in policies.items():
        take(local, name, deletionPolicy=policy)
    local.until(lambda: stored(local) > policies.keys(), "the Snapshots do not reach the store")
    local.borealis("local", "delete", "snapshot", "deleted")
    local.until(lambda: len([*store.glob("*/*/snapshots/*")]) == 3, "the store does not release the Snapshot")
    back_up(local, "insert into kept values (0)")
    local.until(lambda: "lastVerification" in local.status()["backup"], "the backup is not verified")
    assert local.status()["backup"]["lastVerification"]["fault"] == ""
    assert "quickstart" in local.borealis("backup", "ls", "quickstart")
    assert "all good" in local.borealis("backup", "verify", "quickstart")
    with pytest.raises(AssertionError, match="needs a new name"):
        local.borealis("backup", "restore", "quickstart", "quickstart")
    with pytest.raises(AssertionError, match=r"borealis: .*the backup does not reach the point. It has"):
        local.borealis("backup", "restore", "quickstart", "early", "--to", "-1d")
    assert local.names("dbclusters") == ["quickstart"]
    [scheduled] = stored(local) - policies.keys()
    delete(local, "quickstart")
    local.until(lambda: stored(local) == {scheduled, "retained"}, "the Snapshots do not follow their policies")


def test_the_deleted_cluster_comes_back_from_its_backup_and_from_a_snapshot(local: LocalCluster) -> None:
    """The second restore is from the restored cluster's own backup, in the same place."""
    url = f"file://{local.scratch / 'store'}"
    [scheduled] = stored(local) - {"retained"}
    create(local, "quickstart", source={"backup": {"url": url, "cluster": "quickstart"}}, backup={"url": url})
    assert local.ask(COUNT) == [1000]
    back_up(local, "insert into kept values (0)")
    uid = local.client().request("GET", cluster_path("default", "quickstart"))["metadata"]["uid"]
    delete(local, "quickstart")
    words = ("backup", "restore", "quickstart", "quickstart", f"--url={url}", "--database=app")
    with pytest.raises(AssertionError, match=f"uid {uid}.*choose one with --uid"):
        local.borealis(*words)
    local.borealis(*words, f"--uid={uid}")
    local.patch({"backup": {"url": url}})
    local.until(lambda: is_available(local, "quickstart"), "the cluster is not restored")
    assert local.ask(COUNT) == [1001]
    back_up(local, "insert into kept values (0)")
    assert (stored(local), pins(local)) == ({scheduled, "retained"}, [])
    delete(local, "quickstart")
    create(local, "quickstart", source={"snapshot": scheduled}, backup={"url": url})
    assert local.ask(COUNT) == [999]
