"""The proxy is paused while the writer hands over. A long transaction puts that off, but not for ever."""

from unittest.mock import AsyncMock

import pytest
from borealis_engine.contract.versions import Level
from borealis_operator.observe.testing import FakeWorld
from borealis_operator.observe.testing_proxies import FakeProxies
from borealis_operator.plan.instances.switchover import BLOCKED_S, SOONEST_S

from ..cluster.test_releases import report_release
from ..instances.test_switchover import assert_one_writer, readers, request
from ..stage import KEY, Stage, told
from .proxied import enable, proxies, report, uid_of


@pytest.fixture
async def busy(running: Stage) -> Stage:
    """A cluster with a long transaction at its proxy, which has put a switchover off."""
    pod, _ = await enable(running)
    running.world.proxies.open[uid_of(running, pod)] = ("report in app",)
    running.world.asked.clear()
    request(running)
    for _ in range(2):
        await running.reconciler.once(KEY)
    return running


async def test_all_pods_are_paused_when_the_writer_resigns_also_those_that_drain(running: Stage, monkeypatch) -> None:
    async def note(world: FakeWorld, uid: str, successor: str) -> None:
        seen.append(set(world.proxies.paused))
        await resign(world, uid, successor)

    seen = list[set[str]]()
    resign = FakeWorld.resign
    monkeypatch.setattr(FakeWorld, "resign", note)
    report(running, *await enable(running), clients=1)
    pods = await enable(running, resources={"cpu": "1"})
    request(running)
    await running.settle()
    assert (seen, len(proxies(running, "draining"))) == ([{uid_of(running, pod) for pod in pods}], 2)
    assert_one_writer(running)


@pytest.mark.parametrize(
    ("level", "first"), [(max(Level), ["prepare_switchover"]), (Level.SAFEGUARDS, ["pause", "pause"])]
)
async def test_the_pause_of_a_prepared_writer_holds_no_other_step(running: Stage, level, first, monkeypatch) -> None:
    def record(kind: type, name: str) -> None:
        def call(*given, **named):
            calls.append(name)
            writes.append(len(running.kube.writes))
            return method(*given, **named)

        method = getattr(kind, name)
        monkeypatch.setattr(kind, name, call)

    calls = list[str]()
    writes = list[int]()
    await enable(running)
    report_release(running, level, (6, 7, 8))
    await running.settle()
    record(FakeProxies, "pause")
    for name in ("prepare_switchover", "promote", "resign"):
        record(FakeWorld, name)
    request(running)
    await running.reconciler.once(KEY)
    assert calls == [*first, "promote", "pause", "pause", "resign"]
    assert writes[calls.index("promote")] == writes[-1]


async def test_a_long_transaction_that_begins_after_the_preparation_is_not_cut(running: Stage, monkeypatch) -> None:
    pod, _ = await enable(running)
    monkeypatch.setattr(FakeWorld, "prepare_switchover", AsyncMock(return_value=True))
    running.world.proxies.open[uid_of(running, pod)] = ("report in app",)
    old = request(running)
    await running.settle()
    assert (running.world.writers(), running.world.proxies.paused, len(readers(running))) == ([old], set(), 2)
    assert told(running)["SwitchoverReady"]["reason"] == "OpenTransactions"


async def test_a_long_transaction_is_named_and_disturbs_no_reader(busy: Stage) -> None:
    found = told(busy)["SwitchoverReady"]
    old = busy.status["writer"]
    assert (found["reason"], "report in app" in found["message"]) == ("OpenTransactions", True)
    assert (busy.world.proxies.paused, busy.world.asked, busy.status["status"]) == (set(), [], "available")
    busy.world.proxies.open.clear()
    busy.now += SOONEST_S
    await busy.settle()
    assert busy.world.writers() != [old]
    assert_one_writer(busy)


async def test_attempts_grow_rarer_until_the_bound_cuts_the_transaction(busy: Stage) -> None:
    old = busy.status["writer"]
    began = busy.now
    while busy.world.writers() == [old] and busy.now - began < 2 * BLOCKED_S:
        busy.now += 10
        await busy.reconciler.once(KEY)
    assert busy.now - began == BLOCKED_S
    assert busy.world.proxies.pauses <= 2 * 10


async def test_a_much_later_request_waits_anew(busy: Stage) -> None:
    busy.now += 2 * BLOCKED_S
    await busy.reconciler.once(KEY)
    assert busy.world.asked == []


async def test_a_writer_whose_pod_is_deleted_does_not_wait(busy: Stage) -> None:
    old = busy.status["writer"]
    busy.writer_pod()["metadata"]["deletionTimestamp"] = "2027-01-15T08:00:00Z"
    await busy.reconciler.once(KEY)
    assert len(busy.world.writers()) == 1
    assert busy.world.writers() != [old]


async def test_a_silent_proxy_holds_nothing_up(running: Stage) -> None:
    running.world.proxies.deaf.add(uid_of(running, (await enable(running))[0]))
    old = request(running)
    await running.settle()
    assert running.status["writer"] != old


async def test_the_pause_ends_if_no_reader_campaigns(running: Stage, monkeypatch) -> None:
    monkeypatch.setattr(FakeWorld, "prepare_switchover", AsyncMock(return_value=False))
    await enable(running)
    running.world.deaf.update(uid_of(running, pod) for pod in readers(running))
    old = request(running)
    await running.reconciler.once(KEY)
    assert (running.world.writers(), running.world.proxies.pauses, running.world.proxies.paused) == ([old], 2, set())
