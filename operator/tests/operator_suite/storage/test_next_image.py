"""A volume grows for a page image before that is uploaded, however little log it replaces."""

from dataclasses import replace

import pytest

from ..instances.test_old_evidence import report
from ..stage import Stage
from .growing import GIB, allow_growth, fill, page_nodes, sizes
from .lost_member import a_while, config
from .test_page_nodes import THREE, declare, grown, mark

pytestmark = pytest.mark.long
__all__ = ["grown"]


@pytest.mark.parametrize(("image", "size"), [(20, "100Gi"), (110, "200Gi")])
async def test_claims_grow_in_one_step_for_their_half_of_it(stage: Stage, image: int, size: str) -> None:
    allow_growth(stage)
    stage.declare({"storage": {"className": "fast", "size": "100Gi"}})
    await stage.settle()
    fill(stage, 60)
    await report(stage, "materializer", next_image=image * GIB)
    assert set(sizes(stage).values()) == {size}


@pytest.mark.parametrize(("size", "grows"), [("200Mi", True), ("10Gi", False)])
async def test_a_small_claim_grows_for_the_reserves_of_a_read_only_writer(stage: Stage, size: str, grows: bool) -> None:
    allow_growth(stage)
    stage.declare({"storage": {"className": "fast", "size": size}})
    await stage.settle()
    fill(stage, 0.12)
    await stage.settle()
    assert set(sizes(stage).values()) == {size}
    uid = stage.pod(stage.status["writer"])["metadata"]["uid"]
    stage.world.statuses[uid] = replace(stage.world.statuses[uid], full="the storage nodes have no space for more log")
    await stage.settle()
    [grown] = set(sizes(stage).values())
    assert (grown != size) == grows


async def test_page_nodes_are_added_for_it(stage: Stage) -> None:
    await declare(stage)
    fill(stage, 5)
    await report(stage, "materializer", next_image=6 * GIB)
    await a_while(stage, 10)
    assert page_nodes(stage) == THREE


async def test_a_page_node_stays_until_it_is_stored(grown: Stage) -> None:
    fill(grown, 3)
    await report(grown, "materializer", next_image=8 * GIB)
    mark(grown, "orders-storage-6")
    await a_while(grown, 60)
    assert all(node.weight for node in config(grown).page_nodes)
    assert page_nodes(grown) == THREE
    await report(grown, "materializer", next_image=0)
    assert "orders-storage-6" not in [node.name for node in config(grown).page_nodes if node.weight]
