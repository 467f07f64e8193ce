"""A byte changes on an instance's disk: the instance reports that, and repairs it without a person."""

import asyncio
import os
from pathlib import Path

import psycopg
import pytest
from borealis_engine.contract import names
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import Role, Turn
from borealis_engine.instance.agent.disk.damage import OF_VOLUME, REPAIR, UNLOGGED
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.volume.proto.pages import PAGE

from ..sources import SPEC
from .test_agent_wal_cache import administer, shows

pytestmark = [pytest.mark.postgres, pytest.mark.engine("postgresql"), pytest.mark.long]
FEW_BUFFERS = {names.ENV_SETTINGS: Settings(parameters={"shared_buffers": "32MB"}).to_json()}
ROWS = 70_000  # twice the buffers
FILL = f"table {{}} as select i, repeat('x', 850) s from generate_series(1, {ROWS}) i"
COUNT = "select count(*) from t"
BLOCK = 100


def change_byte(path: Path, offset: int) -> None:
    with path.open("r+b", buffering=0) as file:
        os.pwrite(file.fileno(), b"?", offset)


async def damage(agent: Agent, table: str) -> None:
    """Change a byte of a page that the server's buffers do not have, and see a query fail."""
    [(path,)] = await ask(agent, SPEC, f"select pg_relation_filepath('{table}')")
    change_byte(Path(f"/proc/{agent.server_pid()}/cwd", path), BLOCK * PAGE + PAGE - 20)
    with pytest.raises(psycopg.errors.DataCorrupted):
        await ask(agent, SPEC, f"select count(*) from {table}")


async def count_damaged(agent: Agent) -> float:
    _, text = await agent.probe("/metrics")
    (line,) = (line for line in text.splitlines() if line.startswith("borealis_instance_damaged_pages_total"))
    return float(line.split()[-1])


@pytest.fixture
async def pods(folder):
    async with StorageNodes(folder, lease_s=8.0) as nodes:
        writer, reader = agents = [Agent(nodes, folder, number) for number in range(2)]
        try:
            await asyncio.gather(*(agent.start(FEW_BUFFERS) for agent in agents))
            await writer.lead(SPEC)
            await ask(writer, SPEC, f"create unlogged {FILL.format('u')}", f"create {FILL.format('t')}", "vacuum t, u")
            await reader.ready(Role.READER)
            await ask(writer, SPEC, "create table done ()")
            await shows(reader, "select count(*) from pg_class where relname = 'done'", [(1,)])
            yield agents
        finally:
            await asyncio.gather(*(agent.kill() for agent in agents))


async def test_a_reader_restarts_once_and_then_reports_damage_that_comes_back(pods) -> None:
    _, reader = pods
    first = reader.server_pid()
    await damage(reader, "t")
    await reader.until(lambda status: status.ready and reader.first_pids() - {first})
    assert await ask(reader, SPEC, COUNT) == [(ROWS,)]
    assert await count_damaged(reader) == 1
    assert f"page {BLOCK} of file base/" in reader.log()

    second = reader.server_pid()
    await damage(reader, "t")
    status = await reader.until(lambda status: REPAIR in status.faults)
    assert OF_VOLUME in status.faults[REPAIR]
    assert status.ready
    assert reader.server_pid() == second


async def test_a_writer_hands_over_but_not_for_a_forged_message_or_an_unlogged_table(pods) -> None:
    writer, reader = pods
    assert await reader.put(names.TURN, Turn(allowed=True, places=1).to_json()) == 200
    first = writer.server_pid()
    [(path,)] = await ask(writer, SPEC, "select pg_relation_filepath('t')")
    forged = f"raise 'invalid page in block {BLOCK} of relation {path}' using errcode = 'XX001'"
    with pytest.raises(psycopg.errors.DataCorrupted):
        await ask(writer, SPEC, f"do $$ begin {forged}; end $$")
    await administer(writer, "checkpoint")
    await damage(writer, "u")
    assert UNLOGGED in (await writer.until(lambda status: REPAIR in status.faults)).faults[REPAIR]
    await ask(writer, SPEC, "truncate u")
    await writer.until(lambda status: not status.faults)
    assert writer.server_pid() == first
    assert await count_damaged(writer) == 1

    await damage(writer, "t")
    await reader.ready(Role.WRITER)
    await writer.ready(Role.READER)
    for agent in pods:
        assert await ask(agent, SPEC, COUNT) == [(ROWS,)]
