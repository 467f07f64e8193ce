"""An upgrade that has left something behind: the CRDs, or a pod on a dead node."""

import pytest
from borealis_engine.contract.versions import Level
from borealis_operator.kube.testing import FakeKube
from borealis_operator.render.objects import rfc3339

from ..pods.placed import start
from ..stage import KEY, Stage, told
from ..storage.lost_member import VICTIM
from .test_releases import report_release


async def test_fields_that_old_crds_drop_are_not_written_in_every_pass(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch = FakeKube.patch
    recent = ("members", "architecture", "instanceEndpoints")

    async def prune(kube, kind, namespace, name, body, *, status=False):
        if kind == "DBCluster" and status:
            body = {"status": {k: v for k, v in body["status"].items() if k not in recent}}
        return await patch(kube, kind, namespace, name, body, status=status)

    for name in ("a0", "a1", "b0", "b1", "c0", "c1"):
        stage.kube.objects["Node", "", f"node-{name}"]["metadata"]["labels"]["kubernetes.io/arch"] = "amd64"
    monkeypatch.setattr(FakeKube, "patch", prune)
    await start(stage)
    monkeypatch.undo()
    stage.now += 60.0
    await stage.settle()
    assert (len(stage.status["members"]), stage.status["architecture"]) == (6, "amd64")


async def test_a_deleted_pod_on_a_dead_node_is_not_incompatible_for_ever(running: Stage) -> None:
    report_release(running, Level.FIRST, only=VICTIM)
    running.world.unplug(running.pod(VICTIM)["metadata"]["uid"], silent_for=30.0)
    await running.reconciler.once(KEY)
    assert told(running)["PodsCompatible"]["status"] == "False"
    running.pod(VICTIM)["metadata"]["deletionTimestamp"] = rfc3339(running.now)
    await running.reconciler.once(KEY)
    assert told(running)["PodsCompatible"]["status"] == "True"
