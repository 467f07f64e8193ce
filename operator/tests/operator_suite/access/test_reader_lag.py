"""The reader endpoint leaves out a reader that lags, takes it back without flapping, and says both."""

from dataclasses import replace

import pytest
from borealis_engine.contract.status import Role
from borealis_operator.plan.access.endpoints import Endpoint, decide_reader_endpoint

from ..schemas import admit
from ..stage import KEY, Stage, change, told
from ..values import pod, says
from .certified import step


@pytest.fixture
async def bounded(running: Stage) -> Stage:
    change(running, maxReaderLag="4s", customEndpoints=[{"name": "all"}])
    await running.settle()
    return running


def readers(stage: Stage) -> list[str]:
    return [name for name in stage.named("Pod") if "instance" in name and name != stage.status["writer"]]


def lag(stage: Stage, name: str, seconds: float | None) -> None:
    uid = stage.pod(name)["metadata"]["uid"]
    stage.world.statuses[uid] = replace(stage.world.statuses[uid], lag_seconds=seconds)


async def is_offered_at(stage: Stage, name: str, seconds: float | None, *, then: float = 10.0) -> bool:
    lag(stage, name, seconds)
    await step(stage, then)
    return stage.pod(name)["status"]["podIP"] in stage.addresses("orders-ro")


async def test_a_reader_leaves_above_the_bound_and_returns_after_a_calm(bounded: Stage) -> None:
    slow, _ = readers(bounded)
    assert await is_offered_at(bounded, slow, 4.0)
    assert not await is_offered_at(bounded, slow, 4.1)
    assert (len(bounded.addresses("orders-ro")), len(bounded.addresses("orders-custom-all"))) == (1, 2)
    assert told(bounded)["ReadersCurrent"]["status"] == "False"
    assert f"leaves out {slow} for a lag of more than 4 s;" in told(bounded)["ReadersCurrent"]["message"]
    assert [await is_offered_at(bounded, slow, 2.0) for _ in range(3)] == [False] * 3
    assert admit({"apiVersion": "borealis.dev/v1alpha1", **await bounded.kube.get("DBCluster", "shop", "orders")}) == []
    assert await is_offered_at(bounded, slow, 2.0)
    assert "laggingReaders" not in bounded.status
    assert [event for event in bounded.events() if event.startswith("Readers")] == ["ReadersLagging", "ReadersCurrent"]


async def test_a_lag_that_hovers_keeps_it_out_also_for_a_new_operator(bounded: Stage) -> None:
    slow, _ = readers(bounded)
    for seconds in (5.0, 3.0, 3.0, 3.0, 3.0, 0.0, 0.0, 0.0, 2.1, 0.0, 0.0, 0.0, None, 0.0, 0.0, 0.0):
        bounded.restart_operator()
        assert not await is_offered_at(bounded, slow, seconds)


async def test_a_lag_that_grows_writes_nothing_more(bounded: Stage) -> None:
    slow, _ = readers(bounded)
    await is_offered_at(bounded, slow, 5.0, then=1.0)
    bounded.kube.writes.clear()
    assert not await is_offered_at(bounded, slow, 6.0)
    assert (bounded.kube.writes, await bounded.reconciler.once(KEY)) == ([], 10.0)


async def test_the_writer_stands_in_until_the_bound_is_taken_away(bounded: Stage) -> None:
    for name in readers(bounded):
        lag(bounded, name, 60.0)
    await bounded.settle()
    assert bounded.addresses("orders-ro") == bounded.addresses("orders")
    assert "leads to the writer" in told(bounded)["ReadersCurrent"]["message"]
    change(bounded, maxReaderLag=None)
    await bounded.settle()
    assert len(bounded.addresses("orders-ro")) == 2
    assert "ReadersCurrent" not in told(bounded)


def test_without_a_writer_old_rows_are_better_than_none() -> None:
    slow = pod("i2-a", says(Role.READER, ready=True, epoch=2, lag_seconds=9.0))
    found = decide_reader_endpoint(None, Endpoint(addresses=(), epoch=2), [slow], lagging=[slow.name])
    assert found.addresses == (slow.ip,)
