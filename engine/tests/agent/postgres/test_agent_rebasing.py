"""Whole instances on disks that are smaller than the database free their spilled pages while they run."""

import asyncio
import json
import os
import subprocess
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import Role
from borealis_engine.engines.postgres.binaries import find_binaries
from borealis_engine.instance.sql_engine.setup import MIB
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.volume.core.retention import ATTACH_S

from ...small_disk import mount_small_disk
from ..conftest import HURRIED
from ..sources import HASTY, SPEC
from .test_agent_wal_cache import shows

pytestmark = [pytest.mark.postgres, pytest.mark.engine("postgresql"), pytest.mark.long]
DISK = 192 * MIB
ROWS = 16_000  # one in each page, so that little WAL changes all of them
ROUNDS = 20
SETTINGS = {names.ENV_SETTINGS: Settings(parameters={"shared_buffers": "32MB"}).to_json()}
REQUESTS_S = (2.0, 6.0, 14.0, 30.0, 60.0)
SETTLED_S = REQUESTS_S[-1] + 2 * ATTACH_S  # each request makes an image, and the one before stays for ATTACH_S
CONSTANTS = HURRIED | {
    "instance.agent.disk.rebasing.LOOK_S": 0.5,
    "instance.agent.disk.rebasing.REQUESTS_S": REQUESTS_S,
}
LOAD = f"""
    insert into t select i, 0, (select string_agg(md5(i || ' ' || k), '') from generate_series(1, 16) k)
    from generate_series(1, {ROWS}) i
"""
SUMS = "select count(*), sum(j) from t"
NOT_VISIBLE = "select count(*) from pg_check_visible('t')"


def run_as_agent(agent: Agent, program: str, *arguments: str) -> str:
    place = ["-h", str(agent.directory / f"run-{agent.number}"), "-p", str(POSTGRESQL.port), "-U", names.SUPERUSER]
    command = [find_binaries(os.environ).path(program), *place, "-d", SPEC.database_name, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert not done.returncode, done.stdout + done.stderr
    return done.stdout.strip()


async def test_updates_of_twenty_times_the_database_leave_the_usage_level(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(ENV_CONSTANTS, json.dumps(CONSTANTS))
    for name, value in HASTY.items():
        monkeypatch.setenv(name, value)
    nodes = StorageNodes(folder, lease_s=20.0).encrypt()
    nodes.config = replace(nodes.config, replay_target=1.0)
    writer, reader = instances = [Agent(nodes, folder, number) for number in range(2)]
    maker = Agent(nodes, folder, 2, program="materializer")
    async with nodes, AsyncExitStack() as stack:
        for agent in instances:
            stack.enter_context(mount_small_disk(folder / f"data-{agent.number}", DISK))
        for agent in (*instances, maker):
            stack.push_async_callback(agent.kill)
            await agent.start(SETTINGS)
        await writer.lead(SPEC)
        await asyncio.gather(reader.ready(Role.READER), maker.ready(Role.MATERIALIZER))
        servers = [agent.server_pid() for agent in instances]
        await ask(writer, SPEC, "create table t (i int primary key, j int, s text) with (fillfactor = 10)", LOAD)

        spilled = list[int]()
        stored = list[int]()
        for _ in range(ROUNDS):
            await ask(writer, SPEC, "update t set j = j + 1")
            spilled.append(max([(await agent.status()).cache.spilled for agent in instances]))
            stored.append((await nodes.status(0)).page_bytes)
        peak = max(spilled)
        assert 0 < peak < 2 * max(spilled[:4]), spilled
        one_image = next(filter(lambda size: size > peak / 2, stored))
        assert max(stored) < 6 * one_image, stored

        for agent in instances:  # the volume is idle now
            await agent.until(lambda status: status.cache.spilled < peak / 10)
            assert "switched the disk cache to page image" in agent.log()
            await shows(agent, SUMS, [(ROWS, ROWS * ROUNDS)])
        await nodes.shows(0, lambda status: len(status.images) <= 2 and status.spilled_bytes < peak / 5, SETTLED_S)

        await ask(writer, SPEC, "vacuum t")
        extensions = "create extension amcheck; create extension pg_visibility"
        await asyncio.to_thread(run_as_agent, writer, "psql", "-c", extensions)
        assert await asyncio.to_thread(run_as_agent, writer, "psql", "-Atc", NOT_VISIBLE) == "0"
        await shows(reader, "select count(*) from pg_extension where extname = 'amcheck'", [(1,)])
        for agent in instances:
            assert await asyncio.to_thread(run_as_agent, agent, "pg_amcheck", "--heapallindexed") == ""
        assert [agent.server_pid() for agent in instances] == servers
