"""Some server always replays. While none can, nothing planned ends the writer, and nothing new counts as restorable."""

from dataclasses import replace

import pytest
from borealis_engine.contract.status import BackupStatus, InstanceStatus, ResyncStatus, Role
from borealis_operator.plan.lifecycle.only_copy import PATIENCE_S
from borealis_operator.render.objects import rfc3339

from ..cluster.test_snapshots import commit, declare, ready, said
from ..stage import KEY, Stage, change, told


async def report(stage: Stage, pod: str, **changes: object) -> None:
    uid = stage.pod(pod)["metadata"]["uid"]
    stage.world.statuses[uid] = replace(stage.world.statuses[uid], **changes)
    await stage.settle()


async def run_alone(stage: Stage) -> tuple[str, str]:
    """Run a cluster without readers, and return the names of its writer and its materializer."""
    stage.declare({"readers": 0})
    await stage.settle()
    return stage.status["writer"], stage.status["materializer"]


def state(stage: Stage) -> tuple[str, str]:
    return told(stage)["ReplayRunning"]["status"], told(stage)["ReplayRunning"]["reason"]


async def test_a_quiet_cluster_without_readers_has_a_materializer_whose_standstill_shows(stage: Stage) -> None:
    writer, materializer = await run_alone(stage)
    assert state(stage) == ("True", "Running")
    await report(stage, materializer, replay_stalled="replay makes no progress")
    assert state(stage) == ("False", "ReplayStalled")
    change(stage, stopped=True)
    await stage.settle()
    assert (told(stage)["Stopped"]["reason"], stage.world.writers()) == ("Waiting", [writer])
    await report(stage, materializer, replay_stalled="")
    assert not stage.named("Pod")


async def test_a_stop_does_not_end_a_writer_that_is_silent_for_a_moment(stage: Stage) -> None:
    writer, materializer = await run_alone(stage)
    await report(stage, materializer, replay_error="error 1032")
    change(stage, stopped=True)
    stage.world.unplug(stage.pod(writer)["metadata"]["uid"], silent_for=1.5)
    for _ in range(3):
        await stage.reconciler.once(KEY)
    assert (waits(stage), "deletionTimestamp" in stage.pod(writer)["metadata"]) == ({"stop": "OnlyCopy"}, False)


async def test_a_stop_waits_for_a_materializer_that_has_not_answered_yet(stage: Stage) -> None:
    _, materializer = await run_alone(stage)
    del stage.world.statuses[stage.pod(materializer)["metadata"]["uid"]]
    change(stage, stopped=True)
    for _ in range(3):
        await stage.reconciler.once(KEY)
    assert waits(stage) == {"stop": "OnlyCopy"}


async def test_a_new_materializer_does_not_release_the_writer_before_it_has_caught_up(stage: Stage) -> None:
    writer, materializer = await run_alone(stage)
    await report(stage, materializer, replay_error="error 1032")
    change(stage, instance={"dbInstanceClass": "db.medium"})
    for _ in range(10):
        await stage.reconciler.once(KEY)
        stage.world.run()
        for uid, status in stage.world.statuses.items():
            if getattr(status, "role", None) is Role.MATERIALIZER:
                stage.world.statuses[uid] = replace(status, ready=False)
    assert stage.status["materializer"] != materializer
    assert (state(stage), stage.world.writers()) == (("False", "ReplayStopped"), [writer])
    await report(stage, stage.status["materializer"], ready=True)
    assert (state(stage), writer in stage.named("Pod")) == (("True", "Running"), False)


async def test_the_writer_outlives_its_dbinstance_while_it_has_the_only_copy(running: Stage) -> None:
    writer = running.status["writer"]
    await report(running, running.status["materializer"], replay_error="error 1032")
    running.kube.remove("DBInstance", KEY.namespace, writer.rpartition("-")[0])
    await running.settle()
    assert running.world.writers() == [writer]


async def test_a_snapshot_is_available_once_it_was_replayed(stage: Stage) -> None:
    _, materializer = await run_alone(stage)
    await report(stage, materializer, replay_error="error 1032")
    commit(stage, 0x5000000)
    declare(stage)
    await stage.settle()
    assert (said(stage)["restorable"], ready(stage)["reason"]) == (False, "Replaying")
    await report(stage, materializer, replay_error="")
    await stage.settle()
    assert (said(stage)["restorable"], said(stage)["lsn"]) == (True, "0/5000000")


async def strand(stage: Stage, lsn: int = 0x4000000) -> None:
    """Have every replica stop at one record."""
    for uid, status in stage.world.statuses.items():
        if getattr(status, "role", None) in (Role.READER, Role.MATERIALIZER):
            stopped = {"replay_error": "error 1032", "stranded": True, "replay_lsn": lsn, "ready": False}
            stage.world.statuses[uid] = replace(status, **stopped)
    await stage.settle()


def waits(stage: Stage) -> dict[str, str]:
    return {each["kind"]: each["reason"] for each in stage.status["operation"]["waiting"]}


def status_of(stage: Stage, pod: str):
    return stage.world.statuses[stage.pod(pod)["metadata"]["uid"]]


async def test_the_writer_is_asked_to_resynchronize_only_if_no_replica_gets_further(running: Stage) -> None:
    writer = running.status["writer"]
    await report(running, running.status["materializer"], replay_error="error 1032", stranded=True, replay_lsn=1)
    assert status_of(running, writer).resync is None
    assert "delete them" in told(running)["ReplayRunning"]["message"]
    await strand(running)
    assert (status_of(running, writer).resync.running, status_of(running, writer).turn.allowed) == (False, False)
    assert "ResyncRequested" in running.events()


@pytest.mark.parametrize("request_", ["stop", "delete"])
@pytest.mark.sampled
async def test_nothing_ends_or_replaces_the_pod_that_resynchronizes(stage: Stage, request_: str) -> None:
    stage.declare({"readers": 1, "backup": {"url": "s3://bucket/shop"}})
    await stage.settle()
    writer = stage.status["writer"]
    epoch = stage.status["epoch"]
    await strand(stage)
    if request_ == "stop":
        change(stage, stopped=True)
    else:
        stage.kube.objects["DBCluster", KEY.namespace, KEY.name]["metadata"]["deletionTimestamp"] = rfc3339(stage.now)
    await stage.settle()
    assert waits(stage) == {request_: "OnlyCopy"}
    uid = stage.pod(writer)["metadata"]["uid"]
    busy = ResyncStatus(running=True, message="copying")
    for _ in range(10):
        stage.world.statuses[uid] = replace(stage.world.statuses[uid], role=Role.PROMOTING, ready=False, resync=busy)
        stage.now += 10
        await stage.reconciler.once(KEY)
    assert "deletionTimestamp" not in stage.pod(writer)["metadata"]
    assert [it.role for it in stage.world.statuses.values() if isinstance(it, InstanceStatus)].count(
        Role.PROMOTING
    ) == 1
    assert (stage.status["epoch"], waits(stage)) == (epoch, {request_: "OnlyCopy"})


async def test_a_stranded_instance_recovers_a_cluster_without_writer_after_a_snapshot(stage: Stage) -> None:
    stage.declare({"readers": 1, "engine": "mysql"})
    await stage.settle()
    writer = stage.pod(stage.status["writer"])["metadata"]["uid"]
    await strand(stage)
    lost = {"role": Role.ATTACHING, "ready": False, "resync": None}
    for uid, status in stage.world.statuses.items():
        if uid == writer or getattr(status, "role", None) is Role.READER:
            stage.world.statuses[uid] = replace(status, **lost, replay_error="e", stranded=True, replay_lsn=0x4000000)
    metadata = {"namespace": KEY.namespace, "name": "it"}
    spec = {"clusterName": KEY.name}
    stage.kube.put({"kind": "Snapshot", "metadata": metadata, "spec": {**spec, "lastReplayed": True}})
    stage.kube.put({"kind": "Backtrack", "metadata": dict(metadata), "spec": {**spec, "recover": "skip"}})
    for _ in range(6):
        await stage.reconciler.once(KEY)
    assert "borealis recover" in told(stage)["ReplayRunning"]["message"]
    assert stage.kube.objects["Snapshot", KEY.namespace, "it"]["status"]["lsn"] == "0/4000000"
    assert [(each.point, each.leniency) for each in stage.world.backtracks] == [("latest", "skip")]


async def test_a_deletion_with_a_backup_waits_for_the_recovery_of_a_cluster_without_writer(stage: Stage) -> None:
    stage.declare({"readers": 0, "engine": "mysql", "backup": {"url": "s3://bucket/shop"}})
    await stage.settle()
    writer = stage.pod(stage.status["writer"])["metadata"]["uid"]
    await strand(stage)
    lost = {"role": Role.ATTACHING, "ready": False, "resync": None, "replay_error": "e", "stranded": True}
    stage.world.statuses[writer] = replace(stage.world.statuses[writer], **lost, replay_lsn=0x4000000)
    stage.kube.objects["DBCluster", KEY.namespace, KEY.name]["metadata"]["deletionTimestamp"] = rfc3339(stage.now)
    for _ in range(6):
        await stage.reconciler.once(KEY)
    assert waits(stage) == {"delete": "OnlyCopy"}
    assert "skip-final-backup" in told(stage)["OnlyCopy"]["message"]
    spec = {"clusterName": KEY.name, "recover": "apply"}
    stage.kube.put({"kind": "Backtrack", "metadata": {"namespace": KEY.namespace, "name": "it"}, "spec": spec})
    for _ in range(6):
        await stage.reconciler.once(KEY)
    assert [each.leniency for each in stage.world.backtracks] == ["apply"]


async def test_a_deletion_without_a_writer_gives_replay_the_time_to_fail(stage: Stage) -> None:
    stage.declare({"readers": 0, "backup": {"url": "s3://bucket/shop"}})
    await stage.settle()
    stage.kube.objects["DBCluster", KEY.namespace, KEY.name]["metadata"]["deletionTimestamp"] = rfc3339(stage.now)

    async def replay_for(seconds: float) -> None:
        stage.now += seconds
        for _ in range(3):
            for uid, status in stage.world.statuses.items():
                if isinstance(status, InstanceStatus):
                    role = Role.MATERIALIZER if status.role is Role.MATERIALIZER else Role.ATTACHING
                    stage.world.statuses[uid] = replace(status, role=role, replay_lsn=1, durable_lsn=2)
            await stage.reconciler.once(KEY)

    await replay_for(PATIENCE_S - 10)
    assert waits(stage) == {"delete": "OnlyCopy"}
    await replay_for(20)
    assert stage.status["operation"]["step"] == "backing-up"


async def test_a_stop_does_not_make_a_deletion_forget_that_replay_has_stopped(stage: Stage) -> None:
    stage.declare({"readers": 0, "engine": "mysql", "backup": {"url": "s3://bucket/shop"}})
    await stage.settle()
    writer = stage.pod(stage.status["writer"])["metadata"]["uid"]
    await strand(stage)
    lost = {"role": Role.ATTACHING, "ready": False, "resync": None, "replay_error": "e", "stranded": True}
    stage.world.statuses[writer] = replace(stage.world.statuses[writer], **lost, replay_lsn=0x4000000)
    change(stage, stopped=True)
    await stage.settle()
    await report(stage, stage.status["materializer"], backup=BackupStatus(finishing=True, final=True))
    assert (stage.named("Pod"), state(stage)) == ([], ("False", "ReplayStopped"))
    claims = stage.named("PersistentVolumeClaim")
    live = stage.kube.objects["DBCluster", KEY.namespace, KEY.name]
    live["metadata"]["deletionTimestamp"] = rfc3339(stage.now)
    await stage.settle()
    assert (waits(stage), stage.named("PersistentVolumeClaim")) == ({"delete": "OnlyCopy"}, claims)
    assert "spec.stopped" in told(stage)["OnlyCopy"]["message"]
    change(stage, stopped=False)
    await stage.settle()  # this time, the faked pods replay everything
    assert stage.status["operation"]["step"] == "backing-up"


@pytest.mark.parametrize("request_", ["stop", "delete", "instance-rollout"])
@pytest.mark.sampled
async def test_a_lone_writer_serves_until_the_commits_from_before_the_request_are_replayed(
    stage: Stage, request_: str
) -> None:
    stage.declare({"readers": 0, "backup": {"url": "s3://bucket/shop"}})
    await stage.settle()
    writer = stage.status["writer"]
    if request_ == "delete":
        stage.kube.objects["DBCluster", KEY.namespace, KEY.name]["metadata"]["deletionTimestamp"] = rfc3339(stage.now)
    elif request_ == "stop":
        change(stage, stopped=True)
    else:
        change(stage, instance={"dbInstanceClass": "db.medium"})

    [first] = (it.durable_lsn for it in stage.world.statuses.values() if getattr(it, "role", None) is Role.WRITER)

    async def write_and_replay_to(lsn: int) -> None:
        for _ in range(12):
            for uid, status in stage.world.statuses.items():
                if getattr(status, "role", None) is Role.MATERIALIZER:  # it has not even heard of the commits
                    stage.world.statuses[uid] = replace(status, replay_lsn=lsn, lag_seconds=0.0)
            await stage.reconciler.once(KEY)
            commit(stage, first + len(stage.kube.writes) + int(stage.now))
            stage.world.run()
            stage.now += 20

    await write_and_replay_to(first - 1)
    assert (waits(stage), stage.world.writers()) == ({request_: "OnlyCopy"}, [writer])
    await write_and_replay_to(stage.reconciler._memories.recall(KEY, {}, now=0).requested[request_].lsn)
    assert writer not in stage.world.writers()


async def test_a_silent_replica_asks_for_no_resynchronization(running: Stage) -> None:
    writer = running.status["writer"]
    reader = next(it for it in running.named("Pod") if "instance-2" in it)
    uid = running.pod(reader)["metadata"]["uid"]
    running.world.statuses[uid] = replace(running.world.statuses[uid], differing=("app.t",))
    running.world.unplug(uid, silent_for=2.0)
    await running.reconciler.once(KEY)
    assert (status_of(running, writer).resync, status_of(running, writer).turn.allowed) == (None, True)


async def test_a_backtrack_that_has_not_begun_does_not_hold_up_the_resynchronization(stage: Stage) -> None:
    stage.declare({"readers": 1, "backtrackWindow": 1})
    await stage.settle()
    writer = stage.status["writer"]
    metadata = {"namespace": KEY.namespace, "name": "it"}
    stage.kube.put({"kind": "Backtrack", "metadata": metadata, "spec": {"clusterName": KEY.name, "lsn": "0/3000000"}})
    for uid, status in stage.world.statuses.items():
        if getattr(status, "role", None) is Role.READER:
            stage.world.statuses[uid] = replace(status, differing=("app.t",))
    await stage.reconciler.once(KEY)
    assert status_of(stage, writer).resync is not None
