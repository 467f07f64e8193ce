"""The pod that resynchronizes the replicas has the only copy, also while it is unreachable or has failed."""

from dataclasses import replace

import pytest
from borealis_engine.contract.status import ResyncStatus, Role

from ..stage import KEY, Stage, told
from .test_stopped_replay import status_of, strand

NODE = "orders-storage-0"
COPYING = ResyncStatus(running=True, message="copying")


def report(stage: Stage, pod: str, **changes) -> None:
    stage.world.statuses[stage.pod(pod)["metadata"]["uid"]] = replace(status_of(stage, pod), **changes)


async def reconcile(stage: Stage) -> None:
    for _ in range(4):
        stage.now += 10
        await stage.reconciler.once(KEY)


@pytest.fixture
async def holder(stage: Stage, request) -> str:
    stage.declare({"readers": 1, "engine": "mysql"})
    await stage.settle()
    writer = stage.status["writer"]
    if getattr(request, "param", "stopped") == "stopped":
        await strand(stage)
    else:
        report(stage, stage.status["materializer"], differing=("app.t",))
    report(stage, writer, role=Role.PROMOTING, ready=False, resync=COPYING)
    report(stage, NODE, orphaned_bytes=1000)
    await reconcile(stage)
    return writer


@pytest.mark.parametrize("holder", ["stopped", "diverged"], indirect=True)
@pytest.mark.parametrize("is_remembered", [True, False], ids=["same operator", "new operator"])
async def test_it_is_neither_replaced_nor_overtaken_while_it_is_unreachable(stage, holder, is_remembered) -> None:
    uid = stage.pod(holder)["metadata"]["uid"]
    stage.world.unplug(uid, silent_for=200)
    if not is_remembered:
        del stage.world.statuses[uid]
    await reconcile(stage)
    assert "deletionTimestamp" not in stage.pod(holder)["metadata"]
    others = [getattr(status, "role", None) for id, status in stage.world.statuses.items() if id != uid]
    assert not {Role.PROMOTING, Role.WRITER}.intersection(others)
    assert "delete it only if it cannot return" in told(stage)["Ready"]["message"]
    assert status_of(stage, NODE).orphaned_bytes


@pytest.mark.parametrize("diverged", [(Role.MATERIALIZER,), (Role.MATERIALIZER, Role.READER)])
async def test_an_unreachable_writer_is_kept_while_no_reader_is_sound(stage: Stage, diverged) -> None:
    stage.declare({"readers": 1, "engine": "mysql"})
    await stage.settle()
    writer = stage.status["writer"]
    stage.world.unplug(stage.pod(writer)["metadata"]["uid"], silent_for=200)
    for uid, status in stage.world.statuses.items():
        if getattr(status, "role", None) in diverged:
            stage.world.statuses[uid] = replace(status, differing=("app.t",))
    await reconcile(stage)
    if Role.READER in diverged:
        assert "deletionTimestamp" not in stage.pod(writer)["metadata"]
        for kind in ("Ready", "CopiesEqual"):
            assert "delete it only if it cannot return" in told(stage)[kind]["message"]
    else:
        assert Role.PROMOTING in [getattr(status, "role", None) for status in stage.world.statuses.values()]


async def test_no_instance_is_promoted_that_cannot_replay_the_log(stage, holder) -> None:
    stopped = {"replay_error": "error 1032", "stranded": True}
    report(stage, holder, role=Role.READER, resync=None, **stopped)
    await reconcile(stage)
    assert Role.PROMOTING not in [getattr(status, "role", None) for status in stage.world.statuses.values()]
    assert "see condition ReplayRunning" in told(stage)["Ready"]["message"]


async def test_its_spilled_pages_are_freed_once_the_user_has_deleted_it(stage, holder) -> None:
    assert status_of(stage, NODE).orphaned_bytes
    stage.kube.remove("Pod", KEY.namespace, holder)
    await reconcile(stage)
    assert not status_of(stage, NODE).orphaned_bytes


async def test_a_recovery_waits_for_it_until_it_has_failed(stage, holder) -> None:
    spec = {"clusterName": KEY.name, "recover": "skip"}
    stage.kube.put({"kind": "Backtrack", "metadata": {"namespace": KEY.namespace, "name": "it"}, "spec": spec})
    await reconcile(stage)
    assert holder in str(stage.kube.objects["Backtrack", KEY.namespace, "it"]["status"])
    assert not stage.world.backtracks
    report(stage, holder, resync=ResyncStatus(running=True, failed=True, message="blob ff is lost"))
    await stage.reconciler.once(KEY)
    message = told(stage)["ReplayRunning"]["message"]
    assert all(part in message for part in ("has stopped trying: blob ff is lost", "borealis recover"))
    await reconcile(stage)
    assert stage.world.backtracks
