"""`spec.stopped` ends the pods once the backup is complete, keeps all else, and can be undone at any step."""

from typing import Any

import pytest
from borealis_operator.api.errors import KubeDown
from borealis_operator.api.snapshot import parse_snapshot
from borealis_operator.plan.storage.pins import backup_pin_name
from borealis_operator.render.objects import rfc3339

from tests.suites import FULL

from ..access.certified import DAY, all_connect, pass_time
from ..cluster.test_final_backup import CLAIM, backup, handle, metadata, pods
from ..cluster.test_source import environment, put, stocked  # noqa: F401
from ..pods.placed import deleted, start
from ..pods.test_storage_rollout import ALL, passes
from ..reconcile.test_gauges import value
from ..schemas import admit
from ..stage import KEY, Stage, change, told, volume_of

pytestmark = pytest.mark.long

STAYING = (CLAIM, "Secret", "Service", "ConfigMap", "DBInstance")
GOING = ("Pod", "PodDisruptionBudget", "HorizontalPodAutoscaler")


async def set_stopped(stage: Stage, stopped: Any = True) -> None:
    change(stage, stopped=stopped)
    await stage.settle()


def status_of(stage: Stage, kind: str, name: str) -> dict[str, Any]:
    return stage.kube.objects[kind, KEY.namespace, name]["status"]


@pytest.fixture
async def backed_up(stage: Stage) -> Stage:
    """A cluster with a reader and a backup that is up to date."""
    await start(stage)
    backup(stage)
    await stage.settle()
    return stage


@pytest.fixture
async def stopped(running: Stage) -> Stage:
    """A stopped cluster without a backup."""
    await set_stopped(running)
    assert running.status["status"] == "stopped"
    return running


@pytest.mark.parametrize("engine", ["postgresql", "mysql"])
async def test_only_what_needs_pods_goes_and_comes_back(stage: Stage, engine: str) -> None:
    stage.declare({"engine": engine, "readers": 2, "readerAutoscaling": {"maxReaders": 5}})
    await stage.settle()
    staying, going = ([stage.named(kind) for kind in kinds] for kinds in (STAYING, GOING))
    members = [member.id for member in volume_of(stage).members]
    earlier = len(stage.events())
    await set_stopped(stage)
    assert ([stage.named(kind) for kind in STAYING], [stage.named(kind) for kind in GOING]) == (staying, [[], [], []])
    assert (deleted(stage)[-6:], stage.addresses(KEY.name), stage.addresses(f"{KEY.name}-ro")) == (ALL, [], [])
    assert {kind: each["reason"] for kind, each in told(stage).items()} == {
        "Ready": "Stopped",
        "Stopped": "Stopped",
        "CertificatesReady": "Renewing",
        "Reconciled": "Done",
    }
    assert {(node["state"], node["message"]) for node in stage.status["storageNodes"]} == {("stopped", "")}
    assert {status_of(stage, "DBInstance", name)["status"] for name in stage.named("DBInstance")} == {"stopped"}
    live = stage.kube.objects["DBCluster", KEY.namespace, KEY.name]
    assert admit({"apiVersion": "borealis.dev/v1alpha1", **live}) == []
    assert (value("phase", phase="stopped"), value("storage_members_current"), value("readers_wanted")) == (
        1,
        None,
        None,
    )
    writes = len(stage.kube.writes)
    await pass_time(stage, DAY)
    assert stage.kube.writes[writes:] == []

    change(stage, stopped=False)
    await passes(stage, 1)
    assert stage.status["status"] == "starting"
    await stage.settle()
    assert (stage.status["status"], stage.status["readers"], stage.status["storage"]) == ("available", 2, "6/6")
    assert [len(stage.named(kind)) for kind in GOING] == [len(names) for names in going]
    assert [member.id for member in volume_of(stage).members] == members
    news = [event for event in stage.events()[earlier:] if event != "StorageWhole"]
    assert news == ["ClusterStopping", "ClusterStopped", "ClusterStarting", "ClusterStarted"]
    assert (value("failovers_total"), value("failover_seconds")) == (0, None)


async def test_storage_nodes_run_until_the_backup_has_every_commit_and_snapshot(backed_up: Stage) -> None:
    put(backed_up, "Snapshot", "last", spec={"clusterName": KEY.name})
    backup(backed_up, trouble="connection refused")
    await set_stopped(backed_up)
    assert status_of(backed_up, "Snapshot", "last")["status"] == "available"
    assert (pods(backed_up, "instance"), pods(backed_up, "storage"), backup(backed_up).finishing) == ([], ALL, True)
    assert (backed_up.status["status"], "refused" in told(backed_up)["Stopped"]["message"]) == ("stopping", True)
    backup(backed_up, trouble="", final=True)
    await backed_up.settle()
    assert (pods(backed_up, "storage"), "Snapshot last" in told(backed_up)["Stopped"]["message"]) == (ALL, True)
    snapshot = parse_snapshot(backed_up.kube.objects["Snapshot", KEY.namespace, "last"])
    backup(backed_up, snapshots=(backup_pin_name(snapshot),))
    await backed_up.settle()
    assert (backed_up.named("Pod"), backed_up.status["status"]) == ([], "stopped")
    assert backed_up.status["latestRestorableTime"]


async def test_a_spoilt_backup_field_ends_no_storage_node(running: Stage) -> None:
    change(running, backup={"url": "no url"})
    await set_stopped(running)
    assert (pods(running, "storage"), told(running)["Stopped"]["reason"]) == (ALL, "BackingUp")


async def test_a_start_midway_replaces_the_materializer_that_has_ended_the_log(backed_up: Stage) -> None:
    await set_stopped(backed_up)
    assert backup(backed_up).finishing
    await set_stopped(backed_up, False)
    assert (backed_up.status["status"], backup(backed_up).finishing) == ("available", False)


@pytest.mark.parametrize("fatal", range(1, 14, 1 if FULL else 4))
async def test_an_operator_that_dies_at_any_write_skips_no_backup(backed_up: Stage, fatal: int) -> None:
    """It dies in a start, which is taken back: the backup of the last stop says nothing of what the pods did since."""
    await set_stopped(backed_up)
    backup(backed_up, final=True)
    await backed_up.settle()
    before = len(backed_up.kube.writes)

    def die(verb: str, kind: str, name: str) -> None:
        if len(backed_up.kube.writes) - before > fatal:
            raise KubeDown("the operator is killed")

    backed_up.kube.on_write = die
    change(backed_up, stopped=False)
    await passes(backed_up, 1)
    backed_up.kube.on_write = lambda verb, kind, name: None
    backed_up.restart_operator()
    await set_stopped(backed_up)
    assert (told(backed_up)["Stopped"]["reason"], pods(backed_up, "storage")) == ("BackingUp", ALL)


async def test_a_writer_that_is_ending_keeps_its_storage_nodes_for_its_grace_period(running: Stage) -> None:
    writer = running.writer_pod()
    writer["metadata"]["deletionTimestamp"] = rfc3339(running.now + 30)
    running.kube.objects["Node", "", writer["spec"]["nodeName"]]["status"]["conditions"][0]["status"] = "Unknown"
    await set_stopped(running)
    assert pods(running, "storage") == ALL
    await pass_time(running, 30)
    assert (pods(running, "storage"), running.status["status"]) == ([], "stopping")
    assert f"node {writer['spec']['nodeName']} is back" in told(running)["Stopped"]["message"]


async def test_a_new_cluster_is_created_first(stage: Stage) -> None:
    stage.declare({"stopped": True})
    await passes(stage, 2)
    assert told(stage)["Stopped"]["reason"] == "Waiting"
    await stage.settle()
    assert (stage.status["status"], stage.status["epoch"] > 0, stage.named("Pod")) == ("stopped", True, [])


async def test_a_backtrack_that_is_under_way_comes_first(running: Stage) -> None:
    put(running, "Backtrack", "begun", spec={"clusterName": KEY.name, "time": "-5m"}, status={"status": "applying"})
    await set_stopped(running)
    assert (deleted(running), told(running)["Stopped"]["message"]) == (
        [],
        "the stop has not begun: it waits for Backtrack begun",
    )


async def test_meanwhile_a_snapshot_waits_and_a_backtrack_fails(stopped: Stage) -> None:
    put(stopped, "Snapshot", "late", spec={"clusterName": KEY.name})
    put(stopped, "Backtrack", "late", spec={"clusterName": KEY.name, "time": "-5m"})
    await stopped.settle()
    assert status_of(stopped, "Snapshot", "late")["conditions"][0]["reason"] == "ClusterStopped"
    assert (status_of(stopped, "Backtrack", "late")["status"], stopped.named("Pod")) == ("failed", [])
    await set_stopped(stopped, False)
    assert status_of(stopped, "Snapshot", "late")["status"] == "available"


async def test_storage_nodes_run_while_a_clone_reads_them(running: Stage) -> None:
    clone = {"engineVersion": "17", "epoch": 2, "status": "available", "source": {"cluster": KEY.name}}
    put(running, "DBCluster", "copy", spec={"source": {"cluster": KEY.name}}, status=clone)
    await set_stopped(running)
    assert (running.named("Pod"), running.named("PodDisruptionBudget")) == (ALL, ["orders-storage"])
    assert (running.status["status"], value("storage_members_current")) == ("stopped", 6)
    for phase, expected in (("stopped", []), ("starting", ALL)):
        status_of(running, "DBCluster", "copy")["status"] = phase
        await running.settle()
        assert running.named("Pod") == expected


@pytest.mark.parametrize("source", [{"cluster": "main"}, {"snapshot": "before"}], ids=str)
async def test_a_new_clone_waits_for_the_start_of_its_source(stocked: Stage, source: dict[str, str]) -> None:  # noqa: F811
    status_of(stocked, "DBCluster", "main")["status"] = "stopped"
    stocked.declare({"readers": 0, "source": source})
    await stocked.settle()
    assert (stocked.named("Pod"), "`borealis start main`" in told(stocked)["Reconciled"]["message"]) == ([], True)
    status_of(stocked, "DBCluster", "main")["status"] = "available"
    await stocked.settle()
    assert stocked.status["source"]["cluster"] == "main"


async def test_a_stored_snapshot_of_a_stopped_cluster_is_restored_from_the_backup(stocked: Stage) -> None:  # noqa: F811
    place = {"url": "s3://b", "masterUsername": "borealis"}
    status_of(stocked, "Snapshot", "before").update(engineVersion="15", backup=place)
    status_of(stocked, "DBCluster", "main")["status"] = "stopped"
    stocked.declare({"readers": 0, "source": {"snapshot": "before"}})
    await passes(stocked, 2)
    status_of(stocked, "DBCluster", "main")["status"] = "available"
    await stocked.settle()
    assert (stocked.status["source"]["backup"], volume_of(stocked).origins) == ("s3://b", ())
    assert "BOREALIS_SOURCE_BACKUP" in environment(stocked)


async def test_a_deletion_checks_the_backup_again_and_starts_no_instance(backed_up: Stage) -> None:
    await set_stopped(backed_up)
    backup(backed_up, final=True)
    await backed_up.settle()
    metadata(backed_up)["deletionTimestamp"] = rfc3339(backed_up.now)
    assert not await handle(backed_up)
    assert (pods(backed_up, "storage"), pods(backed_up, "instance")) == (ALL, [])
    backup(backed_up, final=True)
    assert await handle(backed_up)


async def test_a_snapshot_keeps_the_disks_of_a_stopped_cluster_that_is_deleted(running: Stage) -> None:
    put(running, "Snapshot", "kept", spec={"clusterName": KEY.name})
    await set_stopped(running)
    metadata(running)["deletionTimestamp"] = rfc3339(running.now)
    assert not await handle(running)
    assert (running.named(CLAIM), running.named("Pod"), running.status["status"]) == (ALL, [], "deleting")
    running.kube.remove("Snapshot", KEY.namespace, "kept")
    assert await handle(running)


async def test_certificates_are_valid_after_a_long_stop(stopped: Stage) -> None:
    for _ in range(4):
        await pass_time(stopped, 50 * DAY)
    change(stopped, stopped=False)
    await passes(stopped, 1)
    assert stopped.world.statuses
    assert all_connect(stopped)


async def test_a_mistake_starts_nothing_and_a_lost_disk_is_named(stopped: Stage) -> None:
    stopped.kube.remove(CLAIM, KEY.namespace, ALL[2])
    await set_stopped(stopped, "true")
    assert (stopped.named("Pod"), told(stopped)["Reconciled"]["reason"]) == ([], "ConfigInvalid")
    assert stopped.status["storageNodes"][2]["message"] == "has lost its claim"


@pytest.mark.parametrize("damaged", [False, True], ids=["deleted", "damaged"])
async def test_it_starts_although_its_configmap_was_lost_meanwhile(stopped: Stage, damaged: bool) -> None:
    members = [member.id for member in volume_of(stopped).members]
    key = ("ConfigMap", KEY.namespace, "orders-volume")
    stopped.kube.objects[key].update(data={}) if damaged else stopped.kube.remove(*key)
    await stopped.settle()
    await set_stopped(stopped, False)
    assert (stopped.status["status"], [member.id for member in volume_of(stopped).members]) == ("available", members)
    for name in stopped.named(CLAIM):
        assert "borealis.dev/volume" not in stopped.kube.objects[CLAIM, KEY.namespace, name]["metadata"]["annotations"]
