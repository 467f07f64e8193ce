"""The life cycle of an instance: what ends its process, what begins the next life, and how a reader leaves."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest
from borealis_engine.client.errors import Cause, LeadershipEnded
from borealis_engine.client.members import Members
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import DatabaseSpec, Role
from borealis_engine.contract.volume import Generation, VolumeConfig
from borealis_engine.postgres import directory, provision
from borealis_engine.postgres import lives as module
from borealis_engine.postgres.attached import Site
from borealis_engine.postgres.errors import PostgresError, ServerDied
from borealis_engine.postgres.instance import Instance
from borealis_engine.postgres.lives import VAIN, InstanceIdentity

DEADLINE_S = 20.0
NOTHING = cast(Any, None)
CONFIG = VolumeConfig(cluster_uid="u", generation=Generation(1), revision=1, sealed=True, members=())
SPEC = DatabaseSpec(master_username="a", master_password="b", database_name="", digest="d")


class ScriptedLives(Instance):
    """An instance whose lives the test scripts. `roles` are the reported ones."""

    def __init__(self, folder: Path, live: Callable[["ScriptedLives", int], Awaitable[None]]) -> None:
        self.roles: list[Role] = []
        self.count = 0
        self._plan = live
        site = Site(data=folder, run=folder, place=NOTHING, binaries=NOTHING, account=None)
        members = Members(tls=NOTHING, identity="i", config=CONFIG)
        identity = InstanceIdentity(name="i", zone="a", lease=4.0, tls=NOTHING)
        super().__init__(site, identity, members, self._note)

    def _note(self) -> None:
        self.roles.append(self._role)

    async def _live(self) -> None:
        self.count += 1
        await self._plan(self, self.count)

    async def spend(self, stopping: asyncio.Event) -> bool:
        async with asyncio.timeout(DEADLINE_S):
            return await self.run(stopping)


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "AGAIN_S", 0.001)


async def test_a_process_that_only_fails_ends(tmp_path: Path) -> None:
    async def fail(lives: ScriptedLives, number: int) -> None:
        raise ServerDied("no")

    lives = ScriptedLives(tmp_path, fail)
    assert not await lives.spend(asyncio.Event())
    assert lives.count == VAIN


async def test_lives_that_served_do_not_count_and_a_surprise_ends_the_process(tmp_path: Path) -> None:
    async def serve(lives: ScriptedLives, number: int) -> None:
        lives._become(Role.READER, "", ready=True)
        raise RuntimeError("surprise") if number > 2 * VAIN else ServerDied("no")

    lives = ScriptedLives(tmp_path, serve)
    assert not await lives.spend(asyncio.Event())
    assert lives.count == 2 * VAIN + 1
    assert lives.roles[-1] is Role.STOPPED


@pytest.mark.parametrize("between", [True, False], ids=["between two lives", "within one"])
async def test_whoever_is_asked_to_stop_begins_no_other_life(tmp_path: Path, between: bool) -> None:
    stopping = asyncio.Event()

    async def ask(lives: ScriptedLives, number: int) -> None:
        stopping.set()
        if between:
            raise ServerDied("just then")
        await asyncio.sleep(DEADLINE_S)

    lives = ScriptedLives(tmp_path, ask)
    assert await lives.spend(stopping)
    assert lives.count == 1


async def test_the_next_life_does_not_wait_for_the_deletion_of_a_directory_but_the_process_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stopping, begun, deleted = asyncio.Event(), threading.Event(), list[bool]()
    monkeypatch.setattr(directory, "discard", lambda data: deleted.append(begun.wait(DEADLINE_S)))

    async def live(lives: ScriptedLives, number: int) -> None:
        if number == 1:
            lives._attached = AsyncMock()
        else:
            stopping.set()
            threading.Timer(0.05, begun.set).start()
        raise ServerDied("killed")

    assert await ScriptedLives(tmp_path, live).spend(stopping)
    assert deleted == [True]


async def test_an_instance_that_waits_for_a_long_transaction_does_not_hold_the_log(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Any user can leave such a transaction open. The log would fill the volume."""

    async def idle(lives: ScriptedLives, number: int) -> None:
        """Wait for nothing and end."""

    lives, released = ScriptedLives(tmp_path, idle), list[bool]()
    monkeypatch.setattr(lives._choice, "release", lambda: released.append(True))
    await lives._while_closed(NOTHING)
    assert released
    assert (lives._role, "64 subtransactions" in lives._message) == (Role.ATTACHING, True)


@pytest.mark.slow
async def test_each_life_begins_with_nothing_of_the_last(tmp_path: Path) -> None:
    """No promotion is wanted, no specification or parameter is in force, and leaderships are counted by cause."""
    stopping = asyncio.Event()

    async def leadership(lives: ScriptedLives, number: int) -> None:
        assert (lives._provision.digest, lives._tuning.in_force, lives._wanted.is_set()) == ("", None, False)
        lives._provision.digest, lives._tuning.in_force = "digest", Settings(digest="x")
        lives._become(Role.WRITER, "", ready=True)
        lives._wanted.set()
        if number == 3:
            stopping.set()
            await asyncio.sleep(DEADLINE_S)
        raise LeadershipEnded("fenced: by another", Cause.FENCED)

    lives = ScriptedLives(tmp_path, leadership)
    assert await lives.spend(stopping)
    assert lives.counters.leaderships_ended == {Cause.FENCED: 2, Cause.STOPPED: 1}
    assert not lives.want_promotion()  # it has stopped for good


async def test_a_specification_that_outlasts_its_leadership_is_not_called_true(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun, go = asyncio.Event(), asyncio.Event()

    async def slow(sql_address: object, spec: object) -> None:
        begun.set()
        await go.wait()

    async def live(lives: ScriptedLives, number: int) -> None:
        lives._become(Role.WRITER if number == 1 else Role.READER, "", ready=True)
        lives._leadership = None if number > 1 else lives._new_leadership()
        if number > 1:
            await asyncio.sleep(DEADLINE_S)
        await begun.wait()
        raise LeadershipEnded("fenced: by another", Cause.FENCED)

    monkeypatch.setattr(provision, "apply_spec", slow)
    monkeypatch.setattr(Site, "sql_address", None)
    stopping, lives = asyncio.Event(), ScriptedLives(tmp_path, live)
    spent = asyncio.create_task(lives.spend(stopping))
    async with asyncio.timeout(DEADLINE_S):
        while not lives.ready:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        applying = asyncio.create_task(lives.apply(SPEC))
        while lives.count < 2 or not lives.ready:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        go.set()
        assert not await applying
    assert lives._provision.digest == ""
    stopping.set()
    await spent


async def test_a_spoilt_life_tells_why(tmp_path: Path) -> None:
    async def fail(lives: ScriptedLives, number: int) -> None:
        raise PostgresError(f"reason {number}")

    lives = ScriptedLives(tmp_path, fail)
    await lives.spend(asyncio.Event())
    assert lives._message == f"reason {VAIN}"
