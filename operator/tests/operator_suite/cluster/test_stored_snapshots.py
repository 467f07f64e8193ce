"""Snapshots in the object store: they outlive their cluster, come by a schedule, and can be shared."""

from typing import Any

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.volume import VolumeConfig
from borealis_operator.api.names import LABEL_SCHEDULED

from ..instances.test_backup import NOON, URL, report
from ..schemas import admit, manifest
from ..stage import KEY, Stage, change, told
from .test_snapshots import commit, declare, delete, remover, said
from .test_source import LSN, environment, put

pytestmark = pytest.mark.long

BACKUP = {"url": URL, "secret": {"name": "store"}}
HOURLY = {**BACKUP, "snapshotSchedule": "0 * * * *", "snapshotRetention": 2}
STORED = {**BACKUP, "masterUsername": "borealis", "only": False}
SHARED = {"snapshot": "before", "snapshotNamespace": "production"}


def config(stage: Stage) -> VolumeConfig:
    return VolumeConfig.from_json(stage.kube.objects["ConfigMap", KEY.namespace, "orders-volume"]["data"]["volume"])


async def store(stage: Stage) -> None:
    """Have the materializer say that it is up to date, and holds all that the configuration names."""
    await report(stage, latest=stage.now, snapshots=[pin.name for pin in config(stage).backup_pins or ()])


async def pass_hour(stage: Stage) -> None:
    """Let an hour pass, so that a Snapshot is made. It is not in the store yet."""
    stage.now += 3600
    await store(stage)


@pytest.fixture
async def saved(stage: Stage) -> Stage:
    stage.now = NOON
    stage.declare({"readers": 0, "backup": BACKUP})
    await stage.settle()
    commit(stage, 0x5000000)
    return stage


async def test_a_snapshot_holds_its_cluster_until_it_is_in_the_store(saved: Stage) -> None:
    declare(saved)
    delete(saved)
    await report(saved, latest=saved.now, snapshots=["before_another-uid"])
    assert await remover(saved).held(KEY)
    assert said(saved)["conditions"][-1]["reason"] == "Copying"
    await store(saved)
    assert (said(saved)["backup"], said(saved)["clusterUid"]) == (STORED, config(saved).cluster_uid)
    assert admit({**manifest({"clusterName": KEY.name}, kind="Snapshot"), "status": said(saved)}) == []
    declare(saved, "passing")
    saved.kube.objects["Snapshot", KEY.namespace, "passing"]["spec"]["deletionPolicy"] = "Delete"
    await report(saved, latest=saved.now, finishing=True, final=True)
    assert not await remover(saved).held(KEY)
    await remover(saved).once(KEY)
    assert saved.named("Snapshot") == ["before"]


async def test_a_snapshot_stays_where_it_is_until_it_is_deleted(saved: Stage) -> None:
    declare(saved)
    await report(saved, earliest=saved.now + 100, latest=saved.now + 100)
    assert said(saved)["conditions"][-1]["reason"] == "BeforeBackup"
    await store(saved)
    change(saved, backup={"url": "s3://elsewhere"})
    await saved.settle()
    assert said(saved)["backup"] == STORED
    assert config(saved).pins
    assert config(saved).backup_pins
    saved.kube.remove("Snapshot", KEY.namespace, "before")
    await saved.settle()
    assert config(saved).pins == config(saved).backup_pins == ()


async def test_the_store_keeps_a_deleted_snapshot_until_its_restore_ends(saved: Stage) -> None:
    for name in ("before", "before-that"):
        declare(saved, name)
    await saved.settle()
    await store(saved)
    put(saved, "DBCluster", "restored", spec={"source": {"snapshot": "before"}})
    put(saved, "DBCluster", "stranger", spec={"source": SHARED})
    for name in saved.named("Snapshot"):
        saved.kube.remove("Snapshot", KEY.namespace, name)
    await saved.settle()
    assert [pin.name.partition("_")[0] for pin in config(saved).backup_pins or ()] == ["before"]
    saved.kube.objects["DBCluster", KEY.namespace, "restored"]["status"] = {"epoch": 1}
    await saved.settle()
    assert config(saved).backup_pins == ()


@pytest.mark.parametrize("namespace", [KEY.namespace, "staging"])
async def test_the_store_keeps_a_deleted_snapshot_until_its_cluster_is_independent(
    saved: Stage, namespace: str
) -> None:
    declare(saved)
    await saved.settle()
    await store(saved)
    spec = {"source": {"snapshot": "before", "snapshotNamespace": KEY.namespace}}
    for each in (namespace, "without-a-grant"):
        saved.kube.put({"kind": "DBCluster", "metadata": {"name": "restored", "namespace": each}, "spec": spec})
    saved.kube.remove("Snapshot", KEY.namespace, "before")
    for epoch, state, pins in ((0, "", 1), (1, "copying", 1), (1, "independent", 0)):
        status = {"engineVersion": "17", "epoch": epoch, "source": {"state": state} if state else None}
        saved.kube.objects["DBCluster", namespace, "restored"]["status"] = status
        await saved.settle()
        assert len(config(saved).backup_pins or ()) == pins, status


async def test_a_scheduled_snapshot_does_not_expire_while_it_is_restored(saved: Stage) -> None:
    change(saved, backup={**HOURLY, "snapshotRetention": 1})
    await pass_hour(saved)
    await store(saved)
    [first] = saved.named("Snapshot")
    put(saved, "DBCluster", "restored", spec={"source": {"snapshot": first}})
    await pass_hour(saved)
    await store(saved)
    assert first in saved.named("Snapshot")
    saved.kube.remove("DBCluster", KEY.namespace, "restored")
    await saved.settle()
    assert first not in saved.named("Snapshot")


async def test_a_schedule_leaves_a_users_snapshot_with_a_copied_label_alone(saved: Stage) -> None:
    declare(saved)
    saved.kube.objects["Snapshot", KEY.namespace, "before"]["metadata"]["labels"] = {LABEL_SCHEDULED: "1700000000"}
    await saved.settle()
    assert saved.named("Snapshot") == ["before"]


async def test_a_snapshot_of_the_future_neither_ends_the_schedule_nor_displaces_others(saved: Stage) -> None:
    change(saved, backup={**HOURLY, "snapshotRetention": 1})
    saved.now += 86400
    await pass_hour(saved)
    await store(saved)
    saved.now = NOON  # the clocks are corrected
    await pass_hour(saved)
    await store(saved)
    assert len(saved.named("Snapshot")) == 2


@pytest.mark.core
async def test_a_schedule_keeps_the_newest_snapshots_and_nothing_on_the_volume(saved: Stage) -> None:
    change(saved, backup=HOURLY)
    for _ in range(3):
        await pass_hour(saved)
        made = saved.named("Snapshot")
        assert [pin.name for pin in config(saved).pins or ()] == [f"Snapshot/{made[-1]}"]
        await store(saved)
    assert len(made) == 3, "an old one goes only once the new one is in the store"
    assert (saved.named("Snapshot"), len(config(saved).backup_pins or ())) == (made[1:], 2)
    del saved.kube.objects["Snapshot", KEY.namespace, made[1]]["metadata"]["labels"]
    saved.now += 60
    await store(saved)
    saved.kube.remove("Snapshot", KEY.namespace, made[2])
    await store(saved)
    assert (saved.named("Snapshot"), config(saved).pins) == ([made[1]], ()), "neither Snapshot nor pin comes back"


async def test_a_wrong_retention_deletes_nothing(saved: Stage) -> None:
    for number in range(1, 10):
        name = f"{KEY.name}-19700101-00000{number}"
        metadata = {"name": name, "namespace": KEY.namespace, "labels": {LABEL_SCHEDULED: str(number)}}
        status = {"status": "available", "lsn": LSN, "backup": STORED}
        saved.kube.put({"kind": "Snapshot", "metadata": metadata, "spec": {"clusterName": KEY.name}, "status": status})
    change(saved, backup={**HOURLY, "snapshotRetention": 365, "verifySchedule": "0 25 * * *"})
    await saved.settle()
    assert len(saved.named("Snapshot")) == 9
    assert "verifySchedule: '0 25 * * *' is not a valid schedule: bad hour" in told(saved)["Reconciled"]["message"]


async def test_a_schedule_holds_no_log_while_the_store_is_away(saved: Stage) -> None:
    change(saved, backup=HOURLY)
    await pass_hour(saved)
    saved.now += 700
    await saved.settle()
    assert (saved.named("Snapshot"), config(saved).pins) == ([], ())
    assert "SnapshotGivenUp" in saved.events()
    await store(saved)
    assert len(saved.named("Snapshot")) == 1, "the time that was missed is made up for"


def leave(
    stage: Stage, namespace: str, *, backup: dict[str, Any] | None = STORED, major: str = "15", **spec: Any
) -> None:
    """Add the Snapshot of a cluster that is gone."""
    status = {"status": "available", "lsn": LSN, "engineVersion": major, "clusterUid": "old", "backup": backup}
    metadata = {"name": "before", "namespace": namespace}
    stage.kube.put(
        {"kind": "Snapshot", "metadata": metadata, "spec": {"clusterName": "gone", **spec}, "status": status}
    )


@pytest.mark.parametrize(
    ("cluster", "source"),
    [
        ("gone", {"snapshot": "before"}),
        (KEY.name, {"snapshot": "before"}),
        ("gone", SHARED),
        ("gone", {"backup": {**BACKUP, "cluster": "gone", "uid": "old"}, "lsn": LSN}),
    ],
    ids=["gone", "same-name", "shared", "without-the-object"],
)
async def test_a_snapshot_is_restored_from_the_store(stage: Stage, cluster: str, source: dict[str, Any]) -> None:
    leave(stage, source.get("snapshotNamespace", KEY.namespace), clusterName=cluster, sharedWith=[KEY.namespace])
    put(stage, "Secret", "store", data={})
    stage.declare({"readers": 0, "source": source, "backup": BACKUP})
    await stage.settle()
    found = environment(stage)
    place = BackupPlace(url=URL, cluster=cluster, master_username="borealis", uid="old")
    assert (BackupPlace.from_json(found[names.ENV_SOURCE_BACKUP]), found[names.ENV_SOURCE_POINT]) == (place, LSN)
    assert found[names.ENV_ENGINE_VERSION] == ("15" if "snapshot" in source else "17")
    assert config(stage).pins == config(stage).backup_pins == ()


@pytest.mark.parametrize(
    ("snapshot", "spec", "words"),
    [
        ({"sharedWith": ["other"]}, {}, "have its owner add 'shop' to spec.sharedWith"),
        ({}, {"source": {**SHARED, "snapshot": "none"}}, "have its owner add 'shop' to spec.sharedWith"),
        ({"backup": None}, {}, "wait for its condition Stored"),
        ({"major": "17"}, {"engineVersion": "15"}, "spec.engineVersion: the source runs 17"),
        ({}, {"masterUsername": "chief"}, "set it to borealis"),
        ({}, {}, f"needs the keys of {URL}: there is no Secret 'store' in this namespace"),
    ],
    ids=["no-grant", "missing", "not-stored", "major", "user", "keys"],
)
async def test_what_cannot_be_restored_is_told(
    stage: Stage, snapshot: dict[str, Any], spec: dict[str, Any], words: str
) -> None:
    leave(stage, "production", **{"sharedWith": [KEY.namespace], **snapshot})
    stage.declare({"source": SHARED, **spec})
    await stage.settle()
    assert words in told(stage)["Reconciled"]["message"]
    assert stage.named("Pod") == []
