"""A replica checks each definition at its place in the log, and one that differs gives way to a sound one."""

import asyncio
import json

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import Role
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.testing.forked import ENV_CONSTANTS

from tests.mysql_examples import HIDE_LOCKS

from ..conftest import HURRIED
from ..sources import SPEC, writing
from ..unreplayable import run_unlogged

pytestmark = [pytest.mark.engine("mysql"), pytest.mark.long]
CONSTANTS = HURRIED | {"engines.mysql.log.comparison.POLL_S": 3600.0}  # only a proof can find a difference
MENU = ("create table menu (s text)", "insert into menu values ('café noir')")


@pytest.fixture
async def pods(folder, monkeypatch):
    """Return a writer, a sound reader, and one on which new tables get another character set."""
    monkeypatch.setenv(ENV_CONSTANTS, json.dumps(CONSTANTS))
    async with writing(StorageNodes(folder, cluster="shop", lease_s=6.0)) as writer:
        sound = Agent(writer.nodes, folder, 1)
        odd = Agent(writer.nodes, folder, 2)
        try:
            await ask(writer, SPEC, "alter database app charset latin1", "create table held (i int key)")
            await asyncio.gather(sound.start(), odd.start())
            await asyncio.gather(sound.ready(Role.READER), odd.ready(Role.READER))
            for statement in ("set global super_read_only = off", "alter database app charset utf8mb4"):
                await run_unlogged(odd, statement)
            yield writer, sound, odd
        finally:
            await asyncio.gather(sound.kill(), odd.kill())


@pytest.mark.core
async def test_a_reader_that_finds_a_difference_during_its_promotion_declines(pods):
    writer, sound, odd = pods
    async with await odd.connect(SPEC) as blocker:
        for statement in ("begin", "table held"):
            await blocker.execute(statement)
        await ask(writer, SPEC, "alter table held add j int", *MENU)
        await writer.kill()
        assert await odd.post(names.PROMOTE) == 202
        status = await odd.until(lambda it: it.role is Role.WRITER or (it.role is Role.READER and it.differing))
    assert (status.role, status.differing) == (Role.READER, ("app.menu",))
    await sound.take_over()
    assert await ask(sound, SPEC, "table menu") == [("café noir",)]


async def test_a_reader_that_differs_is_the_last_resort(pods):
    writer, sound, odd = pods
    await ask(writer, SPEC, MENU[0], "insert into held values (1)")
    end = (await writer.status()).durable_lsn
    assert (await odd.until(lambda it: it.replay_lsn >= end)).differing == ("app.menu",)
    assert (await sound.until(lambda it: it.replay_lsn >= end)).differing == ()
    await asyncio.gather(writer.kill(), sound.kill())
    await odd.take_over()
    assert await ask(odd, SPEC, "table held") == [(1,)]


async def test_ddl_without_a_proof_blocks_neither_replay_nor_a_promotion(pods):
    writer, _, odd = pods
    await ask(writer, SPEC, HIDE_LOCKS, MENU[0], "insert into held values (1)", "alter table held add j int")
    end = (await writer.status()).durable_lsn
    assert (await odd.until(lambda it: it.replay_lsn >= end)).differing == ()
    await writer.kill()
    await odd.take_over()
    assert await ask(odd, SPEC, "table held") == [(1, None)]
