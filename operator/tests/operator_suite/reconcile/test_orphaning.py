"""Disks survive `kubectl delete --cascade=orphan`, and the whole life of another DBCluster with the same name."""

from typing import Any

import pytest
from borealis_operator.handlers.registry import Wiring, remove_once
from borealis_operator.kube.testing import copied
from borealis_operator.reconcile.removal import Remover
from borealis_operator.reconcile.wakeups import Wakeups

from ..stage import KEY, Stage, change, told

CLUSTER = "DBCluster", KEY.namespace, KEY.name


def dependents(stage: Stage) -> dict[tuple[str, str, str], Any]:
    return copied({key: live for key, live in stage.kube.objects.items() if key[0] not in ("DBCluster", "Event")})


def drop_owners(stage: Stage) -> None:
    for live in stage.kube.objects.values():
        live["metadata"].pop("ownerReferences", None)


async def step(stage: Stage) -> float | None:
    remover = Remover(kube=stage.kube, agents=stage.world, wall=lambda: stage.now)
    return await remove_once(Wiring(wakeups=Wakeups(), reconciler=stage.reconciler, remover=remover), KEY)


async def delete(stage: Stage, *finalizers: str) -> None:
    marks = {"deletionTimestamp": "2027-01-01T00:00:00Z", "finalizers": list(finalizers)}
    stage.kube.objects[CLUSTER]["metadata"] |= marks
    assert None in [await step(stage) for _ in range(4)], "the deletion does not end"


@pytest.mark.parametrize("spec", [{}, {"backup": {"url": "s3://bucket/shop"}}], ids=["plain", "backup"])
@pytest.mark.parametrize("finalizers", [["orphan"], []], ids=["before the garbage collector", "after it"])
async def test_an_orphaning_deletion_changes_no_dependent(running: Stage, spec, finalizers) -> None:
    change(running, **spec)
    if not finalizers:
        drop_owners(running)
    before = dependents(running)
    await delete(running, *finalizers)
    assert dependents(running) == before


@pytest.mark.parametrize("left", ["everything", "claims", "old owner references"])
async def test_a_namesake_neither_uses_nor_deletes_the_disks(running: Stage, left: str) -> None:
    if left != "old owner references":
        drop_owners(running)
    for key in list(running.kube.objects):
        if key == CLUSTER or (left == "claims" and key[0] not in ("PersistentVolumeClaim", "Node")):
            del running.kube.objects[key]
    before = dependents(running)
    running.declare({"readers": 0})
    await running.settle()
    assert told(running)["Ready"]["reason"] == "NameTaken"
    await delete(running)
    running.kube.remove(*CLUSTER)
    assert dependents(running) == before


async def test_a_late_removal_leaves_a_cluster_alone_that_is_not_being_deleted(running: Stage) -> None:
    """The handler outlives a DBCluster whose finalizer was removed by hand, and may then find its successor."""
    before = dependents(running)
    assert await step(running) is None
    assert (dependents(running), running.status["status"]) == (before, "available")


async def test_a_claim_without_an_owner_reference_stays(running: Stage) -> None:
    del running.kube.objects["PersistentVolumeClaim", KEY.namespace, "orders-storage-2"]["metadata"]["ownerReferences"]
    await running.settle()
    assert told(running)["Ready"]["status"] == "True"
    await delete(running)
    assert running.named("Pod") + running.named("PersistentVolumeClaim") == ["orders-storage-2"]
