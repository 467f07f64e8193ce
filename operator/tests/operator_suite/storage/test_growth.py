"""Claims grow before they are full: when, by how much, all alike, and what is said where they cannot."""

from contextlib import suppress
from typing import Any

import pytest
from borealis_engine.contract.quantities import format_bytes, parse_bytes
from borealis_operator.api.errors import KubeError
from borealis_operator.api.fields import Object
from borealis_operator.kube.testing import Crash, FakeKube
from borealis_operator.plan.storage.growth import GROW_AT, choose_size
from hypothesis import given
from hypothesis import strategies as st

from ..stage import KEY, Stage, change, told
from .growing import GIB, allow_growth, fill, hold, sizes
from .lost_member import PVC, a_while, config, lose_claim

pytestmark = pytest.mark.long

SIX = [f"orders-storage-{number}" for number in range(6)]


@pytest.fixture
async def growing(stage: Stage) -> Stage:
    """A cluster at rest, whose StorageClass lets claims grow."""
    allow_growth(stage)
    stage.declare({"readers": 1, "storage": {"className": "fast"}})
    await stage.settle()
    return stage


SIZES = {
    "the usual first step": (10.0, 7.5, None, "20Gi"),
    "as many steps as it takes": (100.0, 95.0, None, "160Gi"),
    "a quarter of a large one": (1000.0, 750.0, None, "1250Gi"),
    "a small one by fifths": (2.0, 1.5, None, "2867Mi"),
    "a tiny one": (0.5, 0.4, None, "716Mi"),
    "up to the limit": (10.0, 7.5, 15.0, "15Gi"),
}


@pytest.mark.parametrize(("size", "used", "limit", "wanted"), SIZES.values(), ids=SIZES)
def test_how_much_claims_grow(size: float, used: float, limit: float | None, wanted: str) -> None:
    found = choose_size(int(size * GIB), int(used * GIB), limit=None if limit is None else int(limit * GIB))
    assert format_bytes(found) == wanted


@given(st.integers(256 << 20, 64 << 40), st.floats(GROW_AT, 1.0))
def test_a_claim_that_has_grown_need_not_grow_again_at_once(size: int, share: float) -> None:
    size = size >> 20 << 20
    grown = choose_size(size, int(size * share), limit=None)
    assert size < grown < 2 * size + (11 << 30)
    assert size * share < 0.61 * grown
    assert parse_bytes(format_bytes(grown)) == grown


async def test_claims_grow_before_they_are_80_percent_full_and_all_alike(growing: Stage) -> None:
    fill(growing, 7.4)
    await growing.settle()
    assert set(sizes(growing).values()) == {"10Gi"}
    hold(growing, SIX[4], 7.6)
    await growing.settle()
    assert sizes(growing) == dict.fromkeys(SIX, "20Gi")
    assert growing.events().count("ClaimsEnlarged") == 1
    assert told(growing)["StorageSpace"]["reason"] == "Enough"
    assert {entry["size"] for entry in growing.status["storageNodes"]} == {"20Gi"}
    assert growing.status["volume"]["claimSize"] == "20Gi"
    claims = {status.claim for status in growing.world.statuses.values() if hasattr(status, "claim")}
    assert claims == {20 * GIB}  # what storage nodes hold themselves to
    assert {member.weight for member in config(growing).members} == {20}


async def test_a_grown_volume_leaves_a_second_pass_nothing_to_do(growing: Stage) -> None:
    fill(growing, 7.6)
    await growing.settle()
    before = list(growing.kube.writes)
    growing.now += 5
    await growing.reconciler.once(KEY)
    assert growing.kube.writes == before


@pytest.mark.parametrize("writes", range(12))
async def test_an_operator_that_dies_between_any_two_steps_leaves_no_claim_behind(growing: Stage, writes: int) -> None:
    fill(growing, 7.6)
    growing.kube.crash_after = writes
    with suppress(Crash):
        await a_while(growing, 20)
    growing.kube.crash_after = None
    growing.restart_operator()
    await growing.settle()
    assert sizes(growing) == dict.fromkeys(SIX, "20Gi")
    assert {member.weight for member in config(growing).members} == {20}


async def test_a_claim_that_a_user_enlarges_has_the_others_follow_it(growing: Stage) -> None:
    live = growing.kube.objects[PVC, KEY.namespace, SIX[0]]
    live["spec"]["resources"]["requests"]["storage"] = "50Gi"
    await growing.settle()
    assert set(sizes(growing).values()) == {"50Gi"}


async def test_a_successor_has_a_claim_of_the_present_size_and_the_weight_of_the_others(growing: Stage) -> None:
    fill(growing, 7.6)
    await growing.settle()
    lose_claim(growing)
    await growing.settle()
    assert sizes(growing)["orders-storage-6"] == "20Gi"
    assert {member.weight for member in config(growing).members} == {20}


LIMITS: dict[str, tuple[dict[str, Any], list[str]]] = {
    "the size is limited": ({"maxSize": "10Gi"}, ["spec.storage.maxSize (10Gi)", "spec.storage.maxNodesPerZone (2)"]),
    "the class does not grow": ({"className": "stiff"}, ["StorageClass stiff", "spec.storage.maxNodesPerZone (2)"]),
    "no class": ({"className": ""}, ["the claims have no StorageClass", "spec.storage.maxNodesPerZone (2)"]),
}


@pytest.mark.parametrize(("storage", "words"), LIMITS.values(), ids=LIMITS)
async def test_where_nothing_can_grow_the_condition_names_the_fields_long_before_read_only(
    stage: Stage, storage: dict[str, Any], words: list[str]
) -> None:
    allow_growth(stage)
    allow_growth(stage, allowed=False, name="stiff")
    stage.declare({"storage": {"className": "fast"} | storage})
    await stage.settle()
    for used, reason in ((7.9, "Enough"), (8.1, "CannotGrow"), (8.6, "NearlyFull"), (8.1, "CannotGrow"), (7, "Enough")):
        fill(stage, used)
        await stage.settle()
        found = told(stage)["StorageSpace"]
        assert found["reason"] == reason
        assert reason == "Enough" or all(word in found["message"] for word in words)
    assert set(sizes(stage).values()) == {"10Gi"}
    assert "StorageCannotGrow" in stage.events()


async def test_an_expansion_that_fails_is_reported_and_pages_go_elsewhere(growing: Stage) -> None:
    growing.world.rigid[SIX[2]] = "the quota of disks is used up"
    fill(growing, 7.6)
    await growing.settle()
    found = told(growing)["StorageSpace"]
    assert found["reason"] == "ExpansionFails"
    assert "claim orders-storage-2 is still 10Gi and not 20Gi: the quota of disks is used up" in found["message"]
    assert weights(growing) == dict.fromkeys(SIX, 20) | {SIX[2]: 10}
    for name in set(SIX) - {SIX[2]}:
        hold(growing, name, 16)
    await growing.settle()
    assert sizes(growing) == dict.fromkeys(SIX, "30Gi") | {SIX[2]: "20Gi"}  # the others go on
    growing.world.rigid.clear()
    await a_while(growing, 20)
    assert sizes(growing) == dict.fromkeys(SIX, "30Gi")
    assert told(growing)["StorageSpace"]["reason"] == "Enough"
    assert weights(growing) == dict.fromkeys(SIX, 30)


async def test_where_most_expansions_fail_no_more_is_asked_for(growing: Stage) -> None:
    growing.world.rigid |= dict.fromkeys(SIX, "16Ti is the largest disk")
    fill(growing, 8.2)
    await growing.settle()
    found = told(growing)["StorageSpace"]
    assert found["reason"] == "CannotGrow"
    assert "16Ti is the largest disk" in found["message"]
    assert "(and 5 more), and spec.storage.maxNodesPerZone (2) is reached" in found["message"]
    assert set(sizes(growing).values()) == {"20Gi"}
    change(growing, storage={"className": "fast", "maxNodesPerZone": 3})
    await growing.settle()
    assert len(config(growing).page_nodes) == 3


async def test_an_expansion_that_hangs_is_reported_after_ten_minutes(growing: Stage) -> None:
    growing.world.rigid[SIX[2]] = ""
    fill(growing, 8.2)
    await a_while(growing, 500)
    assert told(growing)["StorageSpace"]["reason"] == "Enough"
    await a_while(growing, 150)
    found = told(growing)["StorageSpace"]
    assert found["reason"] == "ExpansionFails"
    assert "delete pod orders-storage-2" in found["message"]


def weights(stage: Stage) -> dict[str, int]:
    return {member.name: member.weight for member in config(stage).members}


class OlderRights(FakeKube):
    """An API server whose operator has the rights of an older chart."""

    async def list(self, kind: str, namespace: str, *, selector: str = "") -> list[Object]:
        if kind == "StorageClass":
            raise KubeError("storageclasses.storage.k8s.io is forbidden")
        return await super().list(kind, namespace, selector=selector)


async def test_an_operator_that_may_not_read_classes_says_so_and_goes_on(growing: Stage) -> None:
    growing.reconciler.kube = OlderRights(objects=growing.kube.objects, writes=growing.kube.writes)
    fill(growing, 8.2)
    await growing.settle()
    assert "may not read StorageClasses" in told(growing)["StorageSpace"]["message"]
    assert growing.status["status"] == "available"
