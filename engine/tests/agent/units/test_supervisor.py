"""The life cycle of an instance: what ends its process, what begins the next incarnation, and how a reader leaves."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

import pytest
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import DatabaseSpec, Role
from borealis_engine.contract.volume import Generation, VolumeConfig
from borealis_engine.engines.postgres.server import CLOSED
from borealis_engine.instance.agent import supervisor
from borealis_engine.instance.agent.attachment import InstanceIdentity
from borealis_engine.instance.agent.instance import Instance
from borealis_engine.instance.agent.roles import Reading, Writing
from borealis_engine.instance.agent.supervisor import MAX_FAILED_STARTS
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.instance.sql_engine.values import ReplayLimits
from borealis_engine.service.host import directories
from borealis_engine.service.host.errors import InstanceError, ServerDied
from borealis_engine.volume.client.errors import Cause, LeadershipEnded
from borealis_engine.volume.client.members import Members

DEADLINE_S = 20.0
NOTHING = cast(Any, None)
CONFIG = VolumeConfig(cluster_uid="u", generation=Generation(1), revision=1, sealed=True, members=())
SPEC = DatabaseSpec(master_username="a", master_password="b", database_name="", digest="d")


class ScriptedInstance(Instance):
    """An instance whose incarnations the test scripts. `roles` are the reported ones."""

    def __init__(self, folder: Path, live: Callable[[ScriptedInstance, int], Awaitable[None]]) -> None:
        self.roles: list[Role] = []
        self.count = 0
        self._plan = live
        setup = InstanceSetup(data=folder, run=folder, place=Mock(addresses=("127.0.0.1",), port=0), account=None)
        members = Members(tls=Mock(digest="d"), identity="i", config=CONFIG)
        identity = InstanceIdentity(name="i", zone="a", lease=4.0, tls=NOTHING)
        super().__init__(Mock(), setup, identity, members, self._note)

    def _note(self) -> None:
        self.roles.append(self._state.role)

    def become_writer(self, writer: Mock) -> None:
        leadership = AsyncMock(epoch=2, durable=0, member_health=())
        keepers = Mock(describe=lambda status: status)
        self._role = Writing(leadership=leadership, writer=writer, keepers=keepers, promoted=NOTHING)
        self._state.become(Role.WRITER, "", ready=True)

    async def serve(self) -> None:
        self.count += 1
        await self._plan(self, self.count)

    async def spend(self, stopping: asyncio.Event) -> bool:
        async with asyncio.timeout(DEADLINE_S):
            return await self.run(stopping)


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor, "AGAIN_S", 0.001)


async def test_a_process_that_only_fails_ends(tmp_path: Path) -> None:
    async def fail(instance: ScriptedInstance, number: int) -> None:
        raise ServerDied("no")

    instance = ScriptedInstance(tmp_path, fail)
    assert not await instance.spend(asyncio.Event())
    assert instance.count == MAX_FAILED_STARTS


async def test_incarnations_that_served_do_not_count_and_a_surprise_ends_the_process(tmp_path: Path) -> None:
    async def serve(instance: ScriptedInstance, number: int) -> None:
        instance._state.become(Role.READER, "", ready=True)
        raise RuntimeError("surprise") if number > 2 * MAX_FAILED_STARTS else ServerDied("no")

    instance = ScriptedInstance(tmp_path, serve)
    assert not await instance.spend(asyncio.Event())
    assert instance.count == 2 * MAX_FAILED_STARTS + 1
    assert instance.roles[-1] is Role.STOPPED


async def test_no_pause_comes_before_the_switch_of_a_backtrack(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor, "AGAIN_S", 2 * DEADLINE_S)
    stopping = asyncio.Event()

    async def lead(instance: ScriptedInstance, number: int) -> None:
        if number == 2:
            stopping.set()
        raise LeadershipEnded("backtrack", Cause.BACKTRACK)

    assert await ScriptedInstance(tmp_path, lead).spend(stopping)


@pytest.mark.parametrize("between", [True, False], ids=["between two incarnations", "within one"])
async def test_whoever_is_asked_to_stop_begins_no_other_incarnation(tmp_path: Path, between: bool) -> None:
    stopping = asyncio.Event()

    async def ask(instance: ScriptedInstance, number: int) -> None:
        stopping.set()
        if between:
            raise ServerDied("just then")
        await asyncio.sleep(DEADLINE_S)

    instance = ScriptedInstance(tmp_path, ask)
    assert await instance.spend(stopping)
    assert instance.count == 1


async def test_the_next_incarnation_does_not_wait_for_the_deletion_of_a_directory_but_the_process_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stopping = asyncio.Event()
    begun = threading.Event()
    deleted = list[bool]()
    monkeypatch.setattr(directories, "discard", lambda data: deleted.append(begun.wait(DEADLINE_S)))

    async def live(instance: ScriptedInstance, number: int) -> None:
        if number == 1:
            server = Mock(read_limits=ReplayLimits, stop=AsyncMock(), damage=Mock(take=set))
            instance.attachment.replica = AsyncMock(server=server)
        else:
            stopping.set()
            threading.Timer(0.05, begun.set).start()
        raise ServerDied("killed")

    assert await ScriptedInstance(tmp_path, live).spend(stopping)
    assert deleted == [True]


async def test_an_instance_that_waits_for_a_long_transaction_does_not_hold_the_log(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Any user can leave such a transaction open. The log would fill the volume."""

    async def idle(instance: ScriptedInstance, number: int) -> None:
        """Wait for nothing and end."""

    instance = ScriptedInstance(tmp_path, idle)
    released = list[bool]()
    monkeypatch.setattr(instance.attachment.choice, "release", lambda: released.append(True))
    await instance._while_closed(Mock(), CLOSED)
    assert released
    assert (instance._state.role, "64 subtransactions" in instance._state.message) == (Role.ATTACHING, True)


@pytest.mark.slow
async def test_each_incarnation_begins_with_nothing_of_the_last(tmp_path: Path) -> None:
    """No promotion is wanted, no specification or parameter is in force, and leaderships are counted by cause."""
    stopping = asyncio.Event()

    async def leadership(instance: ScriptedInstance, number: int) -> None:
        assert (instance._provision.digest, instance.attachment.tuning.in_force, instance._wanted.is_set()) == (
            "",
            None,
            False,
        )
        assert instance._role == Reading()
        instance._provision.digest, instance.attachment.tuning.in_force = "digest", Settings(digest="x")
        instance.become_writer(AsyncMock())
        instance._wanted.set()
        if number == 3:
            stopping.set()
            await asyncio.sleep(DEADLINE_S)
        raise LeadershipEnded("fenced: by another", Cause.FENCED)

    instance = ScriptedInstance(tmp_path, leadership)
    assert await instance.spend(stopping)
    assert instance.attachment.counters.leaderships_ended == {Cause.FENCED: 2, Cause.STOPPED: 1}
    assert not instance.want_promotion()  # it has stopped for good


async def test_after_sigterm_a_writer_serves_until_it_is_asked_to_resign(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("borealis_engine.instance.agent.instance.SWITCHOVER_S", DEADLINE_S)
    monkeypatch.setattr("borealis_engine.instance.agent.instance.UNANNOUNCED_S", 0)
    monkeypatch.setattr("borealis_engine.instance.agent.instance.LINGER_S", 0)
    stopping = asyncio.Event()

    async def lead(instance: ScriptedInstance, number: int) -> None:
        instance.become_writer(AsyncMock())
        stopping.set()
        await asyncio.sleep(0.05)  # the operator's time
        assert instance._state.ready
        assert instance.status.departing
        assert instance.preparation.is_fresh
        raise LeadershipEnded("asked to resign", Cause.RESIGNED)

    instance = ScriptedInstance(tmp_path, lead)
    assert await instance.spend(stopping)
    assert instance.attachment.counters.leaderships_ended == {Cause.RESIGNED: 1}


async def test_a_specification_that_outlasts_its_leadership_is_not_called_true(tmp_path: Path) -> None:
    begun = asyncio.Event()
    go = asyncio.Event()

    async def slow(spec: object) -> None:
        begun.set()
        await go.wait()

    async def live(instance: ScriptedInstance, number: int) -> None:
        if number > 1:
            instance._state.become(Role.READER, "", ready=True)
            await asyncio.sleep(DEADLINE_S)
        instance.become_writer(Mock(provisioner=Mock(apply_spec=slow)))
        await begun.wait()
        raise LeadershipEnded("fenced: by another", Cause.FENCED)

    stopping = asyncio.Event()
    instance = ScriptedInstance(tmp_path, live)
    spent = asyncio.create_task(instance.spend(stopping))
    async with asyncio.timeout(DEADLINE_S):
        while not instance._state.ready:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        applying = asyncio.create_task(instance.apply(SPEC))
        while instance.count < 2 or not instance._state.ready:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        go.set()
        assert not await applying
    assert instance._provision.digest == ""
    stopping.set()
    await spent


async def test_a_spoilt_incarnation_tells_why(tmp_path: Path) -> None:
    async def fail(instance: ScriptedInstance, number: int) -> None:
        raise InstanceError(f"reason {number}")

    instance = ScriptedInstance(tmp_path, fail)
    await instance.spend(asyncio.Event())
    assert instance._state.message == f"reason {MAX_FAILED_STARTS}"
