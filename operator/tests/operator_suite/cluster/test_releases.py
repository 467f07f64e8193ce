"""Pods, Snapshots and a configuration of other releases under this operator."""

import json
from dataclasses import replace

import pytest
from borealis_engine.contract.versions import Level
from borealis_operator.reconcile.orphans import report_orphaned_snapshot

from ..schemas import admit, manifest
from ..stage import KEY, Stage, change, told, volume_of
from ..storage.lost_member import VICTIM, a_while, entry
from ..storage.test_slow_members import hears_late
from .test_snapshots import commit, declare, said

pytestmark = pytest.mark.long

NOT_RESTORABLE = {"type": "Restorable", "status": "False", "reason": "NotAvailable", "message": "this release cannot"}


def report_release(stage: Stage, level: int, versions=(), *, only=None) -> None:
    for uid, status in stage.world.statuses.items():
        if only in (None, status.name):
            stage.world.statuses[uid] = replace(status, protocol=level, log_versions=versions)


def compatible(stage: Stage) -> tuple[str, str]:
    return told(stage)["PodsCompatible"]["status"], told(stage)["PodsCompatible"]["reason"]


async def test_pods_of_the_last_and_of_the_next_release_are_compatible(running: Stage) -> None:
    assert compatible(running) == ("True", "Compatible")
    pods = running.named("Pod")
    report_release(running, Level.TIME_TRAVEL)
    report_release(running, max(Level) + 1, (6, 7, 8), only=VICTIM)
    await running.settle()
    assert compatible(running) == ("True", "EarlierRelease")
    assert [pod for pod in pods if pod not in told(running)["PodsCompatible"]["message"]] == [VICTIM]
    assert running.named("Pod") == pods


async def test_the_volume_has_the_level_of_its_oldest_pod(running: Stage) -> None:
    assert volume_of(running).level == max(Level)
    report_release(running, Level.MAJOR_UPGRADE, (6, 7), only=VICTIM)
    await running.settle()
    assert volume_of(running).level == Level.MAJOR_UPGRADE
    report_release(running, max(Level) + 1, (6, 7, 8))
    await running.settle()
    assert volume_of(running).level == max(Level)


async def test_pods_that_cannot_talk_are_named_and_nothing_is_replaced_until_they_are_gone(running: Stage) -> None:
    pods = running.named("Pod")
    report_release(running, Level.FIRST)
    report_release(running, max(Level), (6,), only=VICTIM)
    hears_late(running, VICTIM)
    change(running, instance={"dbInstanceClass": "db.large"})
    await a_while(running, 320)
    message = told(running)["PodsCompatible"]["message"]
    assert compatible(running) == ("False", "RestartNeeded")
    assert [pod for pod in pods if pod not in message] == [VICTIM]
    assert message.endswith("kubectl delete pods --namespace shop --selector borealis.dev/cluster=orders")
    assert running.events().count("RestartNeeded") == 1
    assert (running.named("Pod"), volume_of(running).joining) == (pods, None)
    assert "PodsCompatible" in entry(running, VICTIM)["message"]
    assert "PodsCompatible" in told(running)["InstancesUpToDate"]["message"]

    members = volume_of(running).members
    for pod in pods:
        running.kube.remove("Pod", KEY.namespace, pod)
    await running.settle()
    assert compatible(running) == ("True", "Compatible")
    assert (running.status["status"], running.status["storage"]) == ("available", "6/6")
    assert [each.id for each in volume_of(running).members] == [each.id for each in members]


async def test_a_pod_that_is_too_new_asks_for_a_later_operator(running: Stage) -> None:
    report_release(running, max(Level) + 2, (10, 11), only=VICTIM)
    await running.settle()
    assert compatible(running) == ("False", "OperatorOutdated")
    assert (
        f"10 and 11 of the log protocol, and this release 6 and 7 and 8 and 9: {VICTIM};"
        in told(running)["PodsCompatible"]["message"]
    )


async def test_the_deprecated_members_repeat_the_storage_nodes(running: Stage) -> None:
    fields = ("name", "id", "zone", "state")
    assert running.status["members"] == [{key: node[key] for key in fields} for node in running.status["storageNodes"]]
    assert admit({**manifest({}), "status": running.status}) == []


def extend_volume(stage: Stage, **fields) -> dict[str, str]:
    data = stage.kube.objects["ConfigMap", KEY.namespace, "orders-volume"]["data"]
    data["volume"] = json.dumps(json.loads(data["volume"]) | fields)
    return dict(data)


async def test_a_later_releases_field_of_the_configuration_outlives_a_change(running: Stage) -> None:
    extend_volume(running, later=1)
    change(running, storage={"replayTarget": "9s"})
    await running.settle()
    written = json.loads(volume_of(running).to_json())
    assert (written["later"], written["replayTarget"]) == (1, 9.0)


async def test_a_configuration_that_requires_a_later_release_is_not_made_again(running: Stage) -> None:
    data = extend_volume(running, later=1, required=["later"])
    await running.settle()
    assert running.kube.objects["ConfigMap", KEY.namespace, "orders-volume"]["data"] == data
    assert "requires later" in told(running)["Reconciled"]["message"]


async def take_as_first_release(stage: Stage, **more) -> dict:
    commit(stage, 0x5000000)
    declare(stage)
    await stage.settle()
    live = stage.kube.objects["Snapshot", KEY.namespace, "before"]
    del live["status"]["clusterUid"]
    live["status"] |= {"restorable": False, "conditions": [live["status"]["conditions"][0], NOT_RESTORABLE], **more}
    return live


def restorable(stage: Stage) -> tuple[bool, dict[str, str]]:
    return said(stage)["restorable"], {each["type"]: each["status"] for each in said(stage)["conditions"]}


async def test_a_snapshot_of_the_first_release_says_that_it_restores(running: Stage) -> None:
    await take_as_first_release(running)
    await running.settle()
    assert restorable(running) == (True, {"Ready": "True", "Restorable": "True"})


async def test_so_does_one_that_a_backup_keeps_after_its_cluster(running: Stage) -> None:
    live = await take_as_first_release(running, backup={"url": "s3://bucket"})
    running.kube.remove("DBCluster", KEY.namespace, KEY.name)
    await report_orphaned_snapshot(running.reconciler.executor, live, now=running.now)
    assert restorable(running) == (True, {"Ready": "True", "Restorable": "True"})
