"""A database of terabytes on small disks. TERABYTES=16 in the environment makes a larger one, on disks of 2 GiB."""

import asyncio
import os
import random
import signal
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import BacktrackStage, Role
from borealis_engine.contract.upgrade import CutoverRequest, UpgraderStage, UpgraderTask
from borealis_engine.contract.volume import Pin
from borealis_engine.instance.cache.fetching.missing_pages import FOLDER
from borealis_engine.instance.sql_engine.setup import MIB
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask, read_lsn
from borealis_engine.testing.clones import CloneNodes, cloning, revise
from borealis_engine.testing.programs import find_programs

from tests.terabytes import ROWS, create_twins

from ...small_disk import mount_small_disk
from ..sources import SPEC
from .test_agent_wal_cache import shows

pytestmark = [pytest.mark.postgres, pytest.mark.engine("postgresql"), pytest.mark.long]
TERABYTES = int(os.environ.get("TERABYTES", "1"))
TWINS = 1024 * TERABYTES
DISK = max(512, 128 * TERABYTES) * MIB
SCANNED = 1 + DISK // (1024 * MIB)  # tables that together exceed the disk
LATEST = 18
UPGRADE_S = 300 + 60 * TERABYTES  # pg_upgrade recreates each table
CHANCE = random.Random(0)
CHANGED = {twin: CHANCE.sample(range(1, ROWS), 10) for twin in CHANCE.sample(range(TWINS), 50)}
UPDATES = [f"update twin_{twin} set counter = counter + 1 where id = any(array{ids})" for twin, ids in CHANGED.items()]
SELECTS = [f"select * from twin_{twin} where id = any(array{ids})" for twin, ids in CHANGED.items()]
RIGHT_ROWS = "select count(*), sum(counter) from ({}) rows where filler = md5(id::text)::bpchar"
BY_KEY = RIGHT_ROWS.format(" union all ".join(SELECTS))
SCAN = RIGHT_ROWS.format(" union all ".join(f"select * from twin_{twin}" for twin in list(CHANGED)[:SCANNED]))


@pytest.mark.usefixtures("hurried")
async def test_updates_a_scan_a_failover_a_clone_a_backtrack_and_an_upgrade_have_the_right_rows(folder, binaries):
    nodes = StorageNodes(folder, lease_s=20.0)
    nodes.config = replace(nodes.config, replay_target=1.0)
    writer, reader = (Agent(nodes, folder, number) for number in range(2))
    maker = Agent(nodes, folder, 2, program="materializer")
    upgrader = Agent(nodes, folder, 3, program="upgrader")
    later = {names.ENV_PG_BIN: str(find_programs(f"postgresql-{LATEST}"))}
    async with nodes, AsyncExitStack() as stack:
        for agent in (writer, reader, maker, upgrader):
            stack.enter_context(mount_small_disk(folder / f"data-{agent.number}", DISK))
            stack.push_async_callback(agent.kill)
        await asyncio.gather(writer.start(), maker.start())
        await writer.lead(SPEC)
        await create_twins(writer, maker, SPEC, TWINS)

        await asyncio.gather(writer.start(), reader.start(), maker.start())
        await asyncio.gather(writer.ready(Role.READER, 300), reader.ready(Role.READER, 300))
        await writer.take_over()
        window = Pin(name="window", lsn=(await writer.ready(Role.WRITER)).durable_lsn)
        await revise(nodes, writer, reader, maker, pins=(window,))
        [(size,)] = await ask(writer, SPEC, "select pg_database_size(current_database())")
        assert size >= TERABYTES << 40

        await ask(writer, SPEC, *UPDATES)
        assert await ask(writer, SPEC, SCAN) == [(SCANNED * ROWS, SCANNED * 10)]
        await shows(reader, BY_KEY, [(500, 500)])
        (page_map,) = (folder / "data-0").rglob(f"{FOLDER}/map")
        assert page_map.stat().st_size < DISK / 32
        await maker.make_image(writer, SPEC)
        point = await read_lsn(writer, SPEC)

        await writer.kill()
        await reader.take_over()
        await reader.ready(Role.WRITER)
        assert await ask(reader, SPEC, *UPDATES, BY_KEY) == [(500, 1000)]

        clone_nodes = CloneNodes(folder / "clone", nodes, "latest")
        stack.enter_context(mount_small_disk(folder / "clone/data-0", DISK))
        async with cloning(clone_nodes) as (clone, *_):
            await clone.start()
            await clone.lead(SPEC, 600)
            assert await ask(clone, SPEC, *UPDATES, BY_KEY) == [(500, 1500)]

        assert (await reader.backtrack("back", point)).stage is BacktrackStage.DONE
        await shows(reader, BY_KEY, [(500, 500)])

        if binaries.major < LATEST:
            await maker.kill()
            await upgrade(upgrader, reader, binaries, later)
            await writer.start(later)
            await writer.until(lambda status: status.data_version is not None)
            await writer.take_over()
            await writer.ready(Role.WRITER)
            assert await ask(writer, SPEC, "select current_setting('server_version_num')::int / 10000") == [(LATEST,)]
            assert await ask(writer, SPEC, *UPDATES, BY_KEY) == [(500, 1000)]


async def upgrade(upgrader, writer, binaries, later):
    async def reach(stage):
        ends = (stage, UpgraderStage.FAILED)
        status = await upgrader.until(lambda status: status.upgrader and status.upgrader.stage in ends, UPGRADE_S)
        assert status.upgrader.stage is stage, status.upgrader.obstacles
        assert not status.faults
        return status.upgrader

    task = UpgraderTask(name="upgrade", source=str(binaries.major), master_username=SPEC.master_username)
    await upgrader.start(
        {**later, names.ENV_OLD_PG_BIN: str(binaries.directory), names.ENV_UPGRADER_TASK: task.to_json()}
    )
    rehearsed = await reach(UpgraderStage.READY)
    request = CutoverRequest(attempt=rehearsed.attempt, epoch=(await writer.status()).epoch)
    writer.process.send_signal(signal.SIGTERM)
    await writer.ended()
    assert await upgrader.post(names.CUTOVER, request.to_json()) == 202
    await reach(UpgraderStage.DONE)
