"""Spilled pages make claims grow, and have a limit that needs no restart. Only the writer's can fill a volume."""

import pytest
from borealis_engine.contract.status import InstanceStatus, StorageState
from borealis_engine.volume.core.spill import choose_refusal_mark

from ..stage import Stage, change, told
from .growing import GIB, allow_growth, fill, hold, page_nodes, sizes
from .lost_member import a_while, config
from .test_page_nodes import THREE, declare, grown, mark

pytestmark = pytest.mark.long
__all__ = ["grown"]

NEAR = "orders-storage-0"


def spill(stage: Stage, name: str, used: float, spilled: float, *, headroom: int = 0) -> None:
    """Have a storage node say that it holds `used` GiB, of which `spilled` GiB are spilled and the rest are images."""
    hold(stage, name, used, pages=1 - spilled / used, spilled_bytes=int(spilled * GIB), spill_headroom=headroom)


def list_limits(stage: Stage) -> set[int]:
    world = stage.world
    return {world.configs[uid].spill_limit for uid, said in world.statuses.items() if isinstance(said, InstanceStatus)}


async def test_the_limit_reaches_running_pods_and_outlasts_a_mistake(running: Stage) -> None:
    pods = running.named("Pod")
    assert list_limits(running) == {100 * GIB}
    for limit in ("2Gi", "plenty"):
        change(running, storage={"spillLimit": limit})
        await running.settle()
        assert (list_limits(running), running.named("Pod")) == ({2 * GIB}, pods)
    assert "spec.storage.spillLimit" in told(running)["Reconciled"]["message"]


async def test_the_default_limit_follows_a_large_disk(stage: Stage) -> None:
    stage.declare({"instance": {"scratch": {"size": "200Gi"}}})
    await stage.settle()
    assert config(stage).spill_limit == 800 * GIB


@pytest.mark.parametrize(("size", "log_rate"), [(0.5, 0), (1, 100e6), (10, 0), (10, 400e6), (1024, 400e6)])
async def test_claims_grow_once_and_before_a_node_refuses_spilled_pages(stage: Stage, size, log_rate) -> None:
    allow_growth(stage)
    stage.declare({"storage": {"className": "fast", "size": f"{int(size * 1024)}Mi"}})
    await stage.settle()
    headroom = choose_refusal_mark(int(size * GIB), log_rate)
    used = 0.92 * size - headroom / GIB
    spill(stage, NEAR, used, 0.9 * used, headroom=headroom)
    await a_while(stage, 120)
    assert stage.events().count("ClaimsEnlarged") == 1
    assert len(set(sizes(stage).values())) == 1


async def test_spilled_pages_are_shown_and_make_no_volume_read_only(stage: Stage) -> None:
    await declare(stage, maxNodesPerZone=2)
    fill(stage, 9.6, pages=0.2, spilled_bytes=7 * GIB)
    await a_while(stage, 70)
    assert told(stage)["StorageSpace"]["reason"] == "CannotGrow"
    assert stage.status["volume"]["spilled"] == "42 GiB"
    fill(stage, 2.6, spilled_bytes=0)
    await a_while(stage, 70)
    assert told(stage)["StorageSpace"]["reason"] == "Enough"
    assert "spilled" not in stage.status["volume"]


async def test_spilled_pages_are_not_taken_for_log_that_page_nodes_cannot_hold(stage: Stage) -> None:
    await declare(stage)
    fill(stage, 7.6, pages=0.1, spilled_bytes=6 * GIB)
    await a_while(stage, 10)
    assert page_nodes(stage) == THREE


async def test_a_page_node_stays_until_the_instances_have_moved_their_blobs(grown: Stage) -> None:
    name = "orders-storage-6"
    fill(grown, 1)
    spill(grown, name, 2, 1)
    mark(grown, name)
    await a_while(grown, 60)
    assert [node.weight for node in config(grown).page_nodes if node.name == name] == [0]
    hold(grown, name, 0.1, pages=0, spilled_bytes=0)
    await grown.settle()
    assert name not in page_nodes(grown)


async def test_the_writers_pages_count_towards_a_full_volume(stage: Stage) -> None:
    await declare(stage, maxNodesPerZone=2)
    fill(stage, 9.6, pages=0.2, spilled_bytes=7 * GIB, protected_bytes=7 * GIB)
    await a_while(stage, 10)
    assert told(stage)["StorageSpace"]["reason"] == "Full"
    assert "the writer's spilled pages stay" in told(stage)["StorageSpace"]["message"]


async def test_a_replaced_member_that_has_returned_stays_until_the_writer_has_moved_its_pages(running: Stage) -> None:
    uid = running.pod(NEAR)["metadata"]["uid"]
    hold(running, NEAR, 2, spilled_bytes=GIB, protected_bytes=GIB)
    running.world.unplug(uid, silent_for=1.0)
    while config(running).joining is None:
        running.now += 20
        await a_while(running, 2)
    joiner = config(running).joining.member.name
    while not any(it.name == joiner and it.state is StorageState.CURRENT for it in running.world.statuses.values()):
        await a_while(running, 2)
    del running.world.unplugged[uid]
    await a_while(running, 20)
    assert "moves its spilled pages" in told(running)["StorageReplacement"]["message"]
    hold(running, NEAR, 1, spilled_bytes=0, protected_bytes=0)
    await running.settle()
    assert NEAR not in [member.name for member in config(running).members]
