"""Page images get format 2 only when everything that may read them can."""

from dataclasses import replace

import pytest
from borealis_engine.contract.versions import Level
from borealis_operator.plan.facts import Agent

from ..cluster.test_releases import report_release
from ..stage import KEY, Stage, change, told, volume_of

pytestmark = pytest.mark.long


async def test_a_volume_stays_compatible_until_the_field_is_removed_also_over_a_mistake(stage: Stage) -> None:
    stage.declare({"storage": {"compatibleWith": "0.3.0"}})
    await stage.settle()
    pods = stage.named("Pod")
    assert (volume_of(stage).level, volume_of(stage).image_format) == (Level.MAJOR_UPGRADE, 1)
    change(stage, storage={"compatibleWith": "0.3"})
    await stage.settle()
    assert volume_of(stage).image_format == 1
    assert "spec.storage.compatibleWith" in told(stage)["Reconciled"]["message"]
    change(stage, storage={"compatibleWith": None})
    await stage.settle()
    assert (volume_of(stage).image_format, stage.named("Pod")) == (2, pods)


async def test_any_pod_of_the_last_release_keeps_format_1(running: Stage) -> None:
    for pod in running.named("Pod"):
        report_release(running, max(Level), (6, 7, 8))
        report_release(running, Level.MAJOR_UPGRADE, (6, 7), only=pod)
        await running.settle()
        assert volume_of(running).image_format == 1, pod


async def test_so_does_a_pod_of_a_clone(running: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    assert volume_of(running).image_format == 2
    writer = running.writer_pod()
    old = Agent(status=replace(running.world.statuses[writer["metadata"]["uid"]], protocol=Level.MAJOR_UPGRADE))
    labels = {
        "borealis.dev/cluster": "copy",
        "borealis.dev/component": "materializer",
        "origin.borealis.dev/orders": "true",
    }
    metadata = {"name": "copy", "namespace": KEY.namespace}
    guest = running.kube.put({**writer, "metadata": {**metadata, "labels": labels}, "status": {}})["metadata"]["uid"]
    running.kube.put({"kind": "DBCluster", "metadata": metadata, "spec": {"source": {"cluster": "orders"}}})
    latest = type(running.world).latest
    monkeypatch.setattr(type(running.world), "latest", lambda world, uid: old if uid == guest else latest(world, uid))
    await running.settle()
    assert volume_of(running).image_format == 1
