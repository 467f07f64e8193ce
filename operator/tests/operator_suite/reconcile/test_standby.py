"""What a standby operator does while the leader's Lease is overdue, and what it leaves to the leader."""

from unittest.mock import AsyncMock

import pytest
from borealis_engine.testing.waiting import eventually
from borealis_operator.api.live import read_slice
from borealis_operator.observe.testing import FakeWorld
from borealis_operator.reconcile.standby import Standby
from borealis_operator.reconcile.wakeups import Wakeups

from ..instances.test_switchover import readers
from ..proxy.proxied import enable, proxies, uid_of
from ..stage import KEY, Stage


def read_endpoint(stage: Stage) -> list[str]:
    addresses, _ = read_slice(stage.kube.objects["EndpointSlice", KEY.namespace, KEY.name])
    return list(addresses)


def unplug(stage: Stage, *pods: str) -> None:
    for pod in pods:
        stage.world.unplug(uid_of(stage, pod), silent_for=5)


async def elect_reader(stage: Stage) -> str:
    """Have a reader take over by itself. Return its address."""
    reader = readers(stage)[0]
    await stage.world.promote(uid_of(stage, reader))
    stage.world.run()
    return str(stage.pod(reader)["status"]["podIP"])


async def test_it_reroutes_the_clients_of_a_lost_zone_and_changes_nothing_else(running: Stage) -> None:
    lost, left = await enable(running)
    before = {key: each["metadata"]["resourceVersion"] for key, each in running.kube.objects.items()}
    standby = Standby(reconciler=running.reconciler, wakeups=Wakeups(), namespaces=())
    running.world.asked.clear()
    unplug(running, lost, running.status["writer"])

    await standby.follow_lease(is_overdue=True)
    await eventually(lambda: proxies(running, "serving") == [left])
    assert running.world.asked == []
    address = await elect_reader(running)
    standby.wakeups.wake(KEY)
    await eventually(lambda: read_endpoint(running) == [address])
    await standby.stop()

    after = {key: each["metadata"]["resourceVersion"] for key, each in running.kube.objects.items()}
    changed = {key for key, _ in before.items() ^ after.items()}
    assert [name for kind, _, name in changed if kind != "EndpointSlice"] == [lost]


async def test_it_leaves_the_endpoints_of_the_same_writer_to_the_leader(running: Stage) -> None:
    unplug(running, *readers(running))
    running.kube.writes.clear()
    await running.reconciler.reroute(KEY)
    assert running.kube.writes == []


async def test_it_writes_nothing_while_it_may_be_cut_off(running: Stage) -> None:
    unplug(running, running.status["writer"], *(f"{KEY.name}-storage-{number}" for number in range(3)))
    await elect_reader(running)
    running.kube.writes.clear()
    await running.reconciler.reroute(KEY)
    assert running.kube.writes == []


async def test_it_disconnects_when_the_leader_renews_again(running: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FakeWorld, "forget", forget := AsyncMock())
    standby = Standby(reconciler=running.reconciler, wakeups=Wakeups(), namespaces=(KEY.namespace,))
    await standby.follow_lease(is_overdue=True)
    await eventually(lambda: standby.wakeups.expects(KEY))
    await standby.follow_lease(is_overdue=False)
    forget.assert_awaited_once_with(KEY)
