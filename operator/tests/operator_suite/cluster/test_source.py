"""A new cluster that begins with the content of another one."""

from collections.abc import Set
from dataclasses import replace
from typing import Any

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.status import ImageStatus, InstanceStatus, Role
from borealis_engine.contract.volume import OriginVolume, VolumeConfig
from borealis_operator.api.clone import find_concerned
from borealis_operator.plan.storage.configuration import make_config
from borealis_operator.reconcile.removal import Remover

from ..schemas import admit, manifest
from ..stage import KEY, Stage, report_storage, told, volume_of

LSN = "0/5000000"
TIME = "2026-05-04T03:02:01Z"
MAIN = make_config("main", "its-uid", (), entropy="e")


def put(stage: Stage, kind: str, name: str, **parts: Any) -> None:
    stage.kube.put({"kind": kind, "metadata": {"name": name, "namespace": KEY.namespace}, **parts})


@pytest.fixture
def stocked(stage: Stage) -> Stage:
    """There is a cluster `main` with a volume, and a Snapshot of it."""
    put(stage, "DBCluster", "main", spec={}, status={"epoch": 2, "engineVersion": "15"})
    put(stage, "ConfigMap", "main-volume", data={"volume": MAIN.to_json()})
    put(stage, "Secret", "main-tls-guest", data={})
    put(stage, "Snapshot", "before", spec={"clusterName": "main"}, status={"status": "available", "lsn": LSN})
    return stage


def environment(stage: Stage) -> dict[str, str]:
    """Return the variables of the first instance pod."""
    (pod,) = (stage.pod(name) for name in stage.named("Pod") if "-instance-" in name)
    return {each["name"]: each.get("value", "") for each in pod["spec"]["containers"][0]["env"]}


@pytest.mark.parametrize(
    ("source", "point"),
    [
        ({"cluster": "main"}, "latest"),
        ({"cluster": "main", "lsn": LSN}, LSN),
        ({"cluster": "main", "time": TIME}, TIME),
        ({"snapshot": "before"}, LSN),
    ],
    ids=["now", "lsn", "time", "snapshot"],
)
async def test_the_first_instance_reads_the_source(stocked: Stage, source: dict[str, str], point: str) -> None:
    stocked.declare({"readers": 0, "source": source})
    await stocked.settle()
    found = environment(stocked)
    assert found[names.ENV_SOURCE_POINT] == point
    assert VolumeConfig.from_json(found[names.ENV_VOLUME]).origins == (OriginVolume(cluster="main", config=MAIN),)
    assert (found[names.ENV_ENGINE_VERSION], stocked.status["engineVersion"]) == ("15", "15")
    (pod,) = (stocked.pod(name) for name in stocked.named("Pod") if "-instance-" in name)
    assert pod["metadata"]["labels"]["origin.borealis.dev/main"] == "true"
    assert {"secretName": "main-tls-guest", "defaultMode": 0o440, "optional": True} in [
        v.get("secret") for v in pod["spec"]["volumes"]
    ]


@pytest.mark.parametrize("source", [{"cluster": "main"}, {"snapshot": "before"}, {"snapshot": "stored"}], ids=str)
async def test_a_source_of_another_engine_is_refused(stocked: Stage, source: dict[str, str]) -> None:
    stored = {"status": "available", "lsn": LSN, "engineVersion": "15", "backup": {"url": "s3://b"}}
    put(stocked, "Snapshot", "stored", spec={"clusterName": "gone"}, status=stored)
    stocked.declare({"engine": "mysql", "source": source})
    await stocked.reconciler.once(KEY)
    assert told(stocked)["Ready"]["message"] == (
        "spec.engine: the source runs PostgreSQL, not MySQL; "
        "delete this DBCluster, and recreate it with engine: postgresql"
    )
    assert stocked.named("Pod") == []


BACKUP = {"url": "s3://bucket/shop", "cluster": KEY.name, "secret": {"name": "store"}}


async def test_the_first_instance_reads_a_backup(stage: Stage) -> None:
    """The cluster that was backed up is gone, and had the same name."""
    put(stage, "Secret", "store", data={})
    stage.declare({"readers": 0, "masterUsername": "chief", "source": {"backup": BACKUP, "time": TIME}})
    await stage.settle()
    found = environment(stage)
    assert BackupPlace.from_json(found[names.ENV_SOURCE_BACKUP]) == BackupPlace(
        url="s3://bucket/shop", cluster=KEY.name, master_username="chief"
    )
    assert found[names.ENV_SOURCE_POINT] == TIME
    assert not VolumeConfig.from_json(found[names.ENV_VOLUME]).origins
    (pod,) = (stage.pod(name) for name in stage.named("Pod") if "-instance-" in name)
    (mount,) = (m for m in pod["spec"]["containers"][0]["volumeMounts"] if m["name"] == "source")
    assert mount["mountPath"] == found[names.ENV_SOURCE_SECRET_DIR]
    (volume,) = (v for v in pod["spec"]["volumes"] if v["name"] == "source")
    assert volume["secret"]["secretName"] == "store"


async def test_a_backup_without_a_secret_is_read_as_the_pod(stage: Stage) -> None:
    stage.declare({"readers": 0, "source": {"backup": {"url": "gs://bucket", "cluster": "other"}}})
    await stage.settle()
    found = environment(stage)
    assert found[names.ENV_SOURCE_POINT] == "latest"
    assert names.ENV_SOURCE_SECRET_DIR not in found


async def test_the_cluster_says_why_its_copy_fails(stage: Stage) -> None:
    stage.declare({"readers": 0, "source": {"backup": {"url": "gs://bucket", "cluster": "other"}}})
    while not (first := [name for name in stage.named("Pod") if "-instance-" in name]):
        await stage.reconciler.once(KEY)
        stage.world.run()
    uid = stage.pod(first[0])["metadata"]["uid"]
    status = stage.world.statuses[uid]
    assert isinstance(status, InstanceStatus)
    stage.world.statuses[uid] = replace(status, role=Role.ATTACHING, message="the backup is of PostgreSQL 15")
    await stage.reconciler.once(KEY)
    assert told(stage)["Ready"]["message"] == f"{first[0]}: the backup is of PostgreSQL 15"


async def test_a_cluster_with_a_volume_needs_no_source(stocked: Stage) -> None:
    stocked.declare({"readers": 0, "source": {"cluster": "main"}})
    await stocked.settle()
    del stocked.kube.objects["DBCluster", KEY.namespace, "main"]
    del stocked.kube.objects["Pod", KEY.namespace, stocked.status["writer"]]
    await stocked.settle()
    assert names.ENV_SOURCE_POINT not in environment(stocked)


async def test_a_copy_ends_well_although_its_source_is_deleted_meanwhile(stocked: Stage) -> None:
    stocked.declare({"readers": 0, "source": {"cluster": "main"}})
    while not stocked.world.asked:
        stocked.world.run()
        await stocked.reconciler.once(KEY)
    del stocked.kube.objects["DBCluster", KEY.namespace, "main"]
    stocked.world.run()
    await stocked.settle()
    assert stocked.status["status"] == "available"


async def test_no_instance_is_made_that_cannot_read_the_source_any_more(stocked: Stage) -> None:
    """It would begin with an empty database."""
    stocked.declare({"readers": 0, "source": {"cluster": "main"}})
    while not (first := [name for name in stocked.named("Pod") if "-instance-" in name]):
        await stocked.reconciler.once(KEY)
        stocked.world.run()
    del stocked.kube.objects["DBCluster", KEY.namespace, "main"]
    del stocked.kube.objects["Pod", KEY.namespace, first[0]]
    await stocked.settle()
    assert "there is no DBCluster 'main'" in told(stocked)["Reconciled"]["message"]
    assert not [name for name in stocked.named("Pod") if "-instance-" in name]


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"source": {"cluster": "gone"}}, "spec.source.cluster: there is no DBCluster 'gone' in this namespace"),
        ({"source": {"snapshot": "gone"}}, "spec.source.snapshot: there is no Snapshot 'gone' in this namespace"),
        ({"source": {"snapshot": "new"}}, "spec.source.snapshot: 'new' is creating; this cluster begins once"),
        (
            {"source": {"cluster": "later"}, "engineVersion": "15"},
            "spec.engineVersion: the source runs 17; leave it out",
        ),
        (
            {"source": {"backup": BACKUP}},
            "spec.source.backup.secret.name: there is no Secret 'store' in this namespace; make it, or name another",
        ),
        ({"source": {"cluster": KEY.name}}, "spec.source.cluster: is this cluster itself; name another one"),
        (
            {"source": {"cluster": "main"}, "masterUsername": "chief"},
            "spec.masterUsername: all tables belong to the source's user 'borealis'; set it to borealis",
        ),
        (
            {"source": {"cluster": "main", "time": "2020-05-04T03:02:01Z"}},
            "spec.source.time: the source was created at 2026-01-01T00:00:00Z; name a later time",
        ),
    ],
    ids=["cluster", "snapshot", "creating", "version", "backup", "itself", "user", "time"],
)
async def test_what_is_missing_is_told_and_nothing_begins(stocked: Stage, spec: dict[str, Any], words: str) -> None:
    put(stocked, "Snapshot", "new", spec={"clusterName": "main"}, status={"status": "creating"})
    put(stocked, "DBCluster", "later", spec={}, status={"epoch": 2, "engineVersion": "17"})
    put(stocked, "ConfigMap", "later-volume", data={"volume": MAIN.to_json()})
    put(stocked, "Secret", "later-tls-guest", data={})
    stocked.declare({"readers": 0, **spec})
    await stocked.settle()
    assert [c for c in stocked.status["conditions"] if words in c["message"]]
    assert not stocked.named("Pod")


@pytest.mark.parametrize(
    ("source", "words"),
    [
        ({"cluster": "a", "snapshot": "b"}, "must name one of cluster, snapshot and backup"),
        ({"cluster": "a", "backup": BACKUP}, "must name one of cluster, snapshot and backup"),
        ({"time": TIME}, "must name one of cluster, snapshot and backup"),
        ({"snapshot": "b", "time": TIME}, "names more than one point"),
        ({"cluster": "a", "time": TIME, "lsn": LSN}, "names more than one point"),
    ],
    ids=["two", "backup", "none", "a point of a snapshot", "two points"],
)
def test_impossible_sources_are_refused(source: dict[str, str], words: str) -> None:
    assert any(words in cause for cause in admit(manifest({"source": source})))


async def test_a_clone_reads_its_source_until_every_storage_node_has_its_blobs(stocked: Stage) -> None:
    stocked.declare({"readers": 0, "source": {"cluster": "main"}})
    await stocked.settle()
    first = ImageStatus(name="own", redo_lsn=1, end_lsn=2, made_at=1.0, size=9, complete=True, borrows="theirs")
    report_storage(stocked, images=(first,), bytes_borrowed=9)
    moved = replace(MAIN, revision=5, members=tuple(replace(m, address="10.9.9.9:7400") for m in MAIN.members))
    stocked.kube.objects["ConfigMap", KEY.namespace, "main-volume"]["data"]["volume"] = moved.to_json()
    await stocked.settle()
    assert stocked.status["source"] == {"cluster": "main", "state": "copying", "images": ["theirs"]}
    assert volume_of(stocked).origins[0].config == moved
    report_storage(stocked, bytes_borrowed=0)
    stocked.world.unplug(stocked.pod("orders-storage-1")["metadata"]["uid"], silent_for=2)
    await stocked.settle()
    assert stocked.status["source"]["state"] == "copying", "a silent node may lack some"
    stocked.world.unplugged.clear()
    await stocked.settle()
    assert (stocked.status["source"]["state"], volume_of(stocked).origins) == ("independent", ())


async def test_a_restored_cluster_reads_the_store_until_every_storage_node_has_its_blobs(stage: Stage) -> None:
    def secrets() -> list[bool]:
        pods = (stage.pod(name) for name in stage.named("Pod") if "-storage-" not in name)
        return [any(each.get("secret", {}).get("secretName") == "store" for each in p["spec"]["volumes"]) for p in pods]

    put(stage, "Secret", "store", data={})
    stage.declare({"readers": 1, "source": {"backup": BACKUP}})
    await stage.settle()
    first = ImageStatus(name="own", redo_lsn=1, end_lsn=2, made_at=1.0, size=9, complete=True, borrows="theirs")
    report_storage(stage, images=(first,), bytes_borrowed=9)
    await stage.settle()
    assert stage.status["source"] == {"backup": BACKUP["url"], "state": "copying", "images": ["theirs"]}
    assert secrets() == [True] * 3, "reader and materializer came after the volume had begun"
    assert not stage.status.get("clones"), "the cluster that was backed up had the same name"
    report_storage(stage, bytes_borrowed=0)
    await stage.settle()
    assert (stage.status["source"]["state"], volume_of(stage).origin_backup) == ("independent", None)


async def test_a_count_from_before_the_first_image_ends_no_loan_in_a_backup(stage: Stage) -> None:
    stage.declare({"readers": 0, "source": {"backup": {"url": "gs://bucket", "cluster": "other"}}})
    while not stage.status.get("epoch"):
        stage.world.run()
        await stage.reconciler.once(KEY)
    first = ImageStatus(name="own", redo_lsn=1, end_lsn=2, made_at=1.0, size=9, complete=True, borrows="theirs")
    report_storage(stage, images=(first,), bytes_borrowed=0, pages_revision=volume_of(stage).revision)
    await stage.reconciler.once(KEY)
    assert volume_of(stage).origin_backup is not None


async def test_a_source_keeps_image_and_volume_until_its_clone_is_independent(running: Stage) -> None:
    needy = {"cluster": KEY.name, "images": ["lent"]}
    remover = Remover(kube=running.kube, agents=running.world)
    put(running, "DBCluster", "test", spec={"source": {"snapshot": "gone"}}, status={"source": needy})
    clone = running.kube.objects["DBCluster", KEY.namespace, "test"]
    await running.settle()
    assert (volume_of(running).lent, running.status["clones"]) == ({"lent"}, ["test"])
    clone["status"] = {}
    await running.settle()
    assert volume_of(running).lent == {"lent"}, "a status that was lost ends no loan"
    clone["status"] = {"source": needy}
    running.kube.objects["DBCluster", KEY.namespace, KEY.name]["metadata"]["deletionTimestamp"] = TIME
    await running.settle()
    assert await remover.held(KEY)
    assert "waits for clones that read its pages: test" in told(running)["ClonesExist"]["message"]
    clone["status"] = {"source": {**needy, "state": "independent"}}
    assert not await remover.held(KEY)
    put(running, "DBCluster", "young", spec={"source": {"cluster": KEY.name}})
    assert await remover.held(KEY), "a clone holds its source before its first pass"


async def test_the_status_names_a_clone_before_its_loan(running: Stage) -> None:
    """The admission policy reads the status, and the operator may die at any write."""
    needy = {"cluster": KEY.name, "images": ["lent"]}
    seen = set[tuple[bool, bool]]()
    put(running, "DBCluster", "test", spec={"source": {"cluster": KEY.name}}, status={"source": needy})
    running.kube.on_write = lambda *_: seen.add(("clones" in running.status, bool(volume_of(running).lent)))
    await running.settle()
    assert volume_of(running).lent
    assert (False, True) not in seen
    running.kube.remove("DBCluster", KEY.namespace, "test")
    await running.settle()
    assert "clones" not in running.status


async def test_a_clone_is_woken_once_when_its_loan_is_written(running: Stage) -> None:
    woken = list[tuple[str, Set[str]]]()
    running.reconciler.wake = lambda key: woken.append((key.name, volume_of(running).lent))
    needy = {"cluster": KEY.name, "images": ["lent"]}
    put(running, "DBCluster", "test", spec={"source": {"cluster": KEY.name}}, status={"source": needy})
    put(running, "DBCluster", "young", spec={"source": {"cluster": KEY.name}})
    await running.settle()
    assert woken == [("test", {"lent"})]


@pytest.mark.parametrize(
    ("status", "before", "concerned"),
    [
        ({"source": {"cluster": "main"}}, {"cluster": "main"}, ("test",)),
        ({"source": {"cluster": "main"}}, {}, ("test", "main")),
        ({"source": {"cluster": "main"}}, None, ("test", "main")),
        ({"source": {"cluster": "main", "images": ["lent"]}}, {"cluster": "main"}, ("test", "main")),
        ({"source": {"cluster": "main"}, "epoch": 2, "clones": ["b"]}, {"cluster": "main"}, ("test", "main", "b")),
    ],
    ids=["a step", "begun", "gone", "borrows", "serves"],
)
def test_a_new_clone_wakes_its_source_only_with_news(
    status: dict[str, Any], before: dict[str, str] | None, concerned: tuple[str, ...]
) -> None:
    assert find_concerned({"metadata": {"name": "test"}, "status": status}, source_before=before) == concerned
