"""A serverless cluster pauses when nothing needs it, resumes for whatever does, and follows its load."""

from dataclasses import replace
from typing import Any

import pytest
from borealis_engine.contract.serverless import PauseState
from borealis_engine.contract.status import Turn
from borealis_engine.contract.versions import Level
from borealis_operator.api.errors import NotFound
from borealis_operator.kube.testing import FakeKube

from ..access.certified import DAY
from ..cluster.test_final_backup import backup, pods
from ..reconcile.test_gauges import value
from ..schemas import admit
from ..stage import KEY, Stage, change, start_cluster, told

pytestmark = pytest.mark.slow

SPEC = {"readers": 1, "serverless": {"maxCapacity": 4, "secondsUntilAutoPause": 60, "secondsUntilDeepPause": 600}}


def uid(stage: Stage, pod: str) -> str:
    return stage.pod(pod)["metadata"]["uid"]


def report(stage: Stage, *names: str, **changes: Any) -> None:
    """Change what these instances, or all, say of their sessions and their load."""
    for name in names or pods(stage, "instance"):
        status = stage.world.statuses[uid(stage, name)]
        stage.world.statuses[uid(stage, name)] = replace(status, serverless=replace(status.serverless, **changes))


def states(stage: Stage) -> set[PauseState]:
    return {stage.world.statuses[uid(stage, name)].serverless.state for name in pods(stage, "instance")}


def requests(stage: Stage) -> dict[str, str]:
    return stage.writer_pod()["spec"]["containers"][0]["resources"]["requests"]


def endpoints(stage: Stage) -> list[list[str]]:
    return [stage.addresses(name) for name in (KEY.name, f"{KEY.name}-ro")]


async def wait(stage: Stage, seconds: float) -> None:
    stage.now += seconds
    await stage.settle()


async def pause(stage: Stage) -> None:
    report(stage, idle_since=stage.now)
    await wait(stage, 60)


async def finish_resume(stage: Stage) -> None:
    """Let the paused writer win its election."""
    await stage.world.promote(uid(stage, writer := stage.status["writer"]))
    stage.world.run()
    report(stage, writer, state=PauseState.ACTIVE, writer=None, idle_since=0.0)
    await stage.settle()


@pytest.fixture
async def active(stage: Stage) -> Stage:
    await start_cluster(stage, SPEC)
    return stage


@pytest.fixture(params=["Paused", "DeepPause"])
async def paused(active: Stage, request: pytest.FixtureRequest) -> Stage:
    await pause(active)
    await wait(active, 600 if request.param == "DeepPause" else 0)
    assert (active.status["status"], told(active)["Paused"]["reason"]) == ("paused", request.param)
    return active


async def test_a_pause_keeps_the_endpoints_and_gives_resources_back(active: Stage) -> None:
    before = endpoints(active)
    writer = active.status["writer"]
    assert (requests(active), active.status["capacity"]) == ({"cpu": "125m", "memory": "1Gi"}, 0.5)
    await pause(active)
    assert (states(active), pods(active, "materializer"), len(pods(active, "storage"))) == ({PauseState.PAUSED}, [], 6)
    assert {active.world.statuses[uid(active, name)].turn for name in pods(active, "instance")} == {Turn()}
    await wait(active, 600)
    assert (states(active), active.named("Pod")) == ({PauseState.DEEP}, pods(active, "instance"))
    assert (requests(active), endpoints(active)) == ({"cpu": "20m", "memory": "128Mi"}, before)
    assert (active.status["status"], active.status["writer"], active.status["capacity"]) == ("paused", writer, 0)
    assert {each["status"] for each in told(active).values()} == {"True"}
    assert (value("phase", phase="paused"), value("storage_members_current")) == (1, None)
    live = active.kube.objects["DBCluster", KEY.namespace, KEY.name]
    assert admit({"apiVersion": "borealis.dev/v1alpha1", **live}) == []


@pytest.mark.parametrize(("level", "phase"), [(Level.MAJOR_UPGRADE, "available"), (Level.SAFEGUARDS, "paused")])
async def test_it_pauses_only_behind_a_proxy_that_can_resume_it(stage: Stage, level: Level, phase: str) -> None:
    await start_cluster(stage, {**SPEC, "proxy": {"enabled": True}})
    proxies = stage.world.proxies.statuses
    proxies.update({key: replace(status, protocol=level) for key, status in proxies.items()})
    await pause(stage)
    assert stage.status["status"] == phase


async def test_a_resume_is_no_failover(paused: Stage) -> None:
    before = endpoints(paused)
    asked = list(paused.world.asked)
    report(paused, paused.status["writer"], state=PauseState.RESUMING, idle_since=0.0)
    await paused.settle()
    assert (paused.status["status"], len(pods(paused, "storage"))) == ("resuming", 6)
    assert (endpoints(paused), paused.world.asked) == (before, asked)
    await finish_resume(paused)
    assert (paused.status["status"], states(paused), endpoints(paused)) == ("available", {PauseState.ACTIVE}, before)
    assert (requests(paused)["memory"], len(pods(paused, "materializer"))) == ("1Gi", 1)
    assert ("lastFailover" in paused.status, [each for each in paused.events() if "Failover" in each]) == (False, [])


def take_snapshot(stage: Stage) -> None:
    metadata = {"name": "s", "namespace": KEY.namespace}
    stage.kube.put({"kind": "Snapshot", "metadata": metadata, "spec": {"clusterName": KEY.name}})


def clone(stage: Stage) -> None:
    metadata = {"name": "copy", "namespace": KEY.namespace}
    stage.kube.put({"kind": "DBCluster", "metadata": metadata, "spec": {"source": {"cluster": KEY.name}}})


def declare_database(stage: Stage) -> None:
    metadata = {"name": "shop", "namespace": KEY.namespace}
    stage.kube.put({"kind": "Database", "metadata": metadata, "spec": {"clusterName": KEY.name}})


def change_spec(stage: Stage) -> None:
    live = stage.kube.objects["DBCluster", KEY.namespace, KEY.name]
    stage.kube.put({**live, "spec": {**live["spec"], "parameters": {"work_mem": "8MB"}}})


def age_certificates(stage: Stage) -> None:
    stage.now += 80 * DAY


def find_reader(stage: Stage) -> str:
    return next(name for name in pods(stage, "instance") if name != stage.status["writer"])


def connect_to_reader(stage: Stage) -> None:
    report(stage, find_reader(stage), state=PauseState.ACTIVE, idle_since=0.0)


def lose_reader(stage: Stage) -> None:
    stage.kube.remove("Pod", KEY.namespace, find_reader(stage))


@pytest.mark.parametrize(
    "need", [take_snapshot, clone, declare_database, change_spec, age_certificates, connect_to_reader, lose_reader]
)
@pytest.mark.sampled
async def test_whatever_needs_the_cluster_resumes_it(paused: Stage, need) -> None:
    need(paused)
    await paused.settle()
    assert (paused.status["status"], len(pods(paused, "storage"))) == ("resuming", 6)
    await finish_resume(paused)
    assert (paused.status["status"], paused.status["readers"]) == ("available", 1)


async def test_another_instance_takes_over_if_the_paused_writer_is_lost(paused: Stage) -> None:
    paused.kube.remove("Pod", KEY.namespace, paused.status["writer"])
    await paused.settle()
    assert (paused.status["status"], states(paused)) == ("available", {PauseState.ACTIVE})
    assert endpoints(paused)[0] == [paused.writer_pod()["status"]["podIP"]]


async def test_a_new_operator_leaves_it_paused_and_a_stop_ends_its_pods(paused: Stage) -> None:
    paused.restart_operator()
    writes = len(paused.kube.writes)
    await wait(paused, 100)
    assert (paused.status["status"], paused.kube.writes[writes:]) == ("paused", [])
    change(paused, stopped=True)
    await paused.settle()
    assert (paused.status["status"], paused.named("Pod")) == ("stopped", [])


@pytest.mark.parametrize(
    ("said", "reason", "words"),
    [
        ({"idle_since": 0.0, "clients": ("10.1.2.3",)}, "Sessions", "10.1.2.3"),
        ({"blocker": "unlogged table t has rows"}, "Blocked", "unlogged table t"),
    ],
)
async def test_the_status_says_what_keeps_it_active(active: Stage, said, reason: str, words: str) -> None:
    report(active, idle_since=active.now)
    report(active, find_reader(active), **said)
    await wait(active, 1000)
    assert (active.status["status"], told(active)["Paused"]["reason"]) == ("available", reason)
    assert words in told(active)["Paused"]["message"]


async def test_a_refused_parameter_is_still_reported_during_a_pause(active: Stage) -> None:
    active.world.unknown = {"work_mem": "invalid value"}
    change_spec(active)
    await active.settle()
    await pause(active)
    assert (active.status["status"], told(active)["ParametersApplied"]["reason"]) == ("paused", "ParameterRefused")


async def test_it_never_pauses_with_a_minimum_above_zero(active: Stage) -> None:
    before = active.named("Pod")
    change(active, serverless={**SPEC["serverless"], "minCapacity": 0.5})
    await pause(active)
    assert (told(active)["Paused"]["reason"], active.named("Pod")) == ("Disabled", before)


async def test_the_materializer_stays_until_the_backup_has_the_last_commit(stage: Stage) -> None:
    stage.declare({**SPEC, "backup": {"url": "s3://bucket/folder"}})
    await stage.settle()
    backup(stage, end_lsn=stage.world.lsn - 1)
    await pause(stage)
    await wait(stage, 1000)
    assert (stage.status["status"], len(pods(stage, "materializer"))) == ("pausing", 1)
    backup(stage, end_lsn=stage.world.lsn)
    await stage.settle()
    assert (stage.status["status"], pods(stage, "materializer")) == ("paused", [])


async def test_requests_follow_the_load_and_a_refusal_is_a_condition(active: Stage, monkeypatch) -> None:
    async def refuse(*_: object) -> None:
        raise NotFound("the server could not find the requested resource")

    before = active.named("Pod")
    with monkeypatch.context() as patched:
        patched.setattr(FakeKube, "resize", refuse)
        report(active, capacity=3.0)
        await active.settle()
    assert (told(active)["CapacityFollowsLoad"]["reason"], active.status["capacity"]) == ("ResizeRefused", 0.5)
    await active.settle()
    assert (requests(active), active.status["capacity"]) == ({"cpu": "750m", "memory": "6Gi"}, 3)
    assert (told(active)["CapacityFollowsLoad"]["status"], active.named("Pod")) == ("True", before)
    assert active.writer_pod()["spec"]["containers"][0]["resources"]["limits"] == {"memory": "8Gi"}


async def test_a_paused_writer_may_be_silent_for_a_while(paused: Stage) -> None:
    paused.world.unplug(uid(paused, paused.status["writer"]), silent_for=5)
    await paused.settle()
    assert (paused.status["status"], paused.status["readers"]) == ("paused", 1)
    paused.world.unplug(uid(paused, paused.status["writer"]), silent_for=20)
    await paused.settle()
    assert paused.status["status"] == "available"


async def test_it_is_not_ready_once_its_only_disk_is_lost(stage: Stage) -> None:
    stage.declare({**SPEC, "storage": {"profile": "development"}})
    await stage.settle()
    await pause(stage)
    for kind in ("PersistentVolumeClaim", "Pod"):
        stage.kube.remove(kind, KEY.namespace, f"{KEY.name}-storage-0")
    await stage.settle()
    assert (told(stage)["Ready"]["status"], told(stage)["StorageHealthy"]["status"]) == ("False", "False")
    assert "a storage node is lost" in told(stage)["Paused"]["message"]
