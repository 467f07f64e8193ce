"""A cluster that is deleted: its materializer ends the log, and copies every acknowledged commit into the backup."""

import asyncio
import json
import os
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import Role
from borealis_engine.contract.volume import Lsn, Pin
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask, read_clock
from borealis_engine.testing.clones import revise
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually

from .sources import SPEC, Backup, lose_all, restore_rows

pytestmark = [pytest.mark.postgres, pytest.mark.long]


class Cluster(Backup):
    """A writer, and a materializer that makes a backup in a folder."""

    def __init__(self, nodes: StorageNodes, folder: Path) -> None:
        super().__init__(nodes, folder)
        self.nodes = nodes
        self.folder = folder
        self.writer = Agent(nodes, folder, 0)

    async def start_maker(self) -> None:
        await self.start(namespace="production")
        await self.shows(lambda backup: not backup.finishing and not backup.final)

    async def finish(self) -> None:
        assert await self.maker.post(names.FINISH) == 202

    async def restore(self) -> list[int]:
        """Return the rows of a new volume that begins with the store alone."""
        await lose_all(self.writer, self)
        return await restore_rows(self.place, self.folder / "new", key_of=self.nodes)


@pytest.fixture
def encrypted() -> bool:
    return False


@pytest.fixture
async def cluster(
    folder: Path, hurried: None, encrypted: bool, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Cluster]:
    # Two candidates wait until their campaigns end
    shorter = {"instance.agent.failover.takeover.CAMPAIGN_S": 2.0}
    monkeypatch.setenv(ENV_CONSTANTS, json.dumps(json.loads(os.environ[ENV_CONSTANTS]) | shorter))
    nodes = StorageNodes(folder, cluster="shop")
    async with nodes.encrypt() if encrypted else nodes:
        made = Cluster(nodes, folder)
        try:
            yield made
        finally:
            await asyncio.gather(made.writer.kill(), made.maker.kill())


async def test_every_commit_arrives_whatever_dies_on_the_way(cluster: Cluster) -> None:
    writer = cluster.writer
    nodes = cluster.nodes
    await writer.start()
    await writer.lead(SPEC)
    await cluster.start_maker()
    await ask(writer, SPEC, "create table t(i int)")
    await cluster.shows(lambda backup: backup.latest and backup.end_lsn)

    await cluster.finish()  # too early: a writer that lives is not disturbed
    assert not (await cluster.shows(lambda backup: "another owner lives" in backup.trouble)).final
    await cluster.maker.kill()
    away = cluster.store.rename(cluster.folder / "away")
    async with await writer.connect(SPEC) as client:
        for number in range(100):
            await client.execute("insert into t values (%s)", (number,))
        await writer.kill()
    await nodes.kill(*range(6))  # they forget the last D, if they have ever heard it
    await nodes.start(*range(4))

    await cluster.start_maker()
    await cluster.finish()
    assert not (await cluster.shows(lambda backup: "cannot be used" in backup.trouble)).final
    await nodes.shows(0, lambda status: status.epoch > 2)
    await cluster.start_maker()  # killed as the leader
    away.rename(cluster.store)
    shutil.rmtree(next(cluster.store.glob("shop/*/blobs")))  # as by a rule of the bucket
    await cluster.finish()
    final = await cluster.shows(lambda backup: backup.final)
    assert {(await nodes.status(number)).flush_lsn for number in range(4)} == {final.end_lsn}
    assert next(cluster.store.glob("shop/*/namespace")).read_text() == "production"

    await writer.start()  # an instance that has outlived its deletion
    await writer.ready(Role.READER)
    assert await writer.post(names.PROMOTE) == 202
    await writer.until(lambda status: "another owner lives" in status.message)
    await writer.kill()
    await nodes.kill(0)
    await cluster.shows(lambda backup: not backup.final)
    assert await cluster.restore() == [*range(100)]


@pytest.mark.parametrize("encrypted", [True])
async def test_backtracks_that_the_store_has_not_seen_arrive_with_the_branch_between_them(cluster: Cluster) -> None:
    writer = cluster.writer
    await writer.start()
    await writer.lead(SPEC)
    await cluster.start_maker()
    await ask(writer, SPEC, "create table t(i int)", "insert into t values (1)")
    one = await read_clock(writer, SPEC)
    await ask(writer, SPEC, "insert into t values (2)")
    await cluster.shows(lambda backup: backup.latest)
    await cluster.maker.kill()
    await revise(cluster.nodes, writer, pins=(Pin(name="window", lsn=Lsn(0)),))
    await writer.backtrack("first", one)
    await ask(writer, SPEC, "insert into t values (4)")
    between = await read_clock(writer, SPEC)
    await writer.backtrack("second", one)
    await ask(writer, SPEC, "insert into t values (3)")
    await writer.kill()
    await cluster.start_maker()
    await cluster.finish()
    await cluster.shows(lambda backup: backup.final)
    await eventually(
        lambda: len(list(cluster.store.glob("shop/*/images/*"))) >= 3, cluster.maker.log, seconds=DEADLINE_S
    )
    assert await cluster.restore() == [1, 3]
    assert await restore_rows(cluster.place, cluster.folder / "between", between, key_of=cluster.nodes) == [1, 4]


async def test_a_volume_that_was_never_created_has_nothing_to_wait_for(cluster: Cluster) -> None:
    await cluster.maker.start()
    await cluster.maker.until(lambda status: status.backup is None)
    assert await cluster.maker.post(names.FINISH) == 409
    await cluster.start_maker()
    await cluster.finish()
    assert (await cluster.shows(lambda backup: backup.final)).end_lsn == 0
