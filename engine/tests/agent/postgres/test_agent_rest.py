"""Idle agents leave their servers alone, and still notice clients, log and failures.

No timer ends a rest here, so each step passes only by its event.
"""

import asyncio
import json
import signal
from contextlib import asynccontextmanager, nullcontext

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.status import Role, Turn
from borealis_engine.engines.postgres.sql.session import AGENT
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually
from psycopg import AsyncConnection

from ..sources import SPEC

pytestmark = [pytest.mark.postgres, pytest.mark.long, pytest.mark.engine(POSTGRESQL.name)]
NEVER_S = 1e6
ENDLESS = {
    "service.rest.REST_S": NEVER_S,
    "instance.agent.attachment.REPLAY_REST_S": NEVER_S,
    "instance.cache.fetching.hot_pages.FIRST_S": NEVER_S,
    "storage.server.shell.LONG_HOLD_S": NEVER_S,
    "volume.client.log.committed_end.LONG_HOLD_S": NEVER_S,
    "instance.agent.attachment.STILL_S": NEVER_S,
}
IS_LEFT_ALONE = "select max(query_start) < now() - interval '3 s' from pg_stat_activity where application_name = %s"


@pytest.fixture
async def pair(folder, monkeypatch):
    """Return a writer, and a reader that may take over by itself."""
    monkeypatch.setenv(ENV_CONSTANTS, json.dumps(ENDLESS))
    async with StorageNodes(folder, lease_s=4.0) as nodes:
        writer, reader = (Agent(nodes, folder, number) for number in range(2))
        try:
            await writer.start()
            await writer.lead(SPEC)
            await reader.start()
            await reader.ready(Role.READER)
            assert await reader.put(names.TURN, Turn(allowed=True, places=1).to_json()) == 200
            yield writer, reader
        finally:
            await asyncio.gather(writer.kill(), reader.kill())


@asynccontextmanager
async def resting(agent):
    """Begin the block once the agent sends no queries."""
    run = str(agent.directory / f"run-{agent.number}")
    address = {"host": run, "port": POSTGRESQL.port, "user": names.SUPERUSER, "dbname": "postgres"}
    async with await AsyncConnection.connect(**address, autocommit=True) as session:

        async def is_left_alone():
            return await (await session.execute(IS_LEFT_ALONE, (AGENT,))).fetchall() == [(True,)]

        await eventually(is_left_alone, f"{agent.name} does not rest", seconds=120, every=0.5)
        yield


async def test_a_statement_of_an_idle_session_is_sampled_and_new_log_is_reported(pair):
    writer, reader = pair

    async def is_sampled():
        return "PgSleep" in (await reader.probe(names.LOAD))[1]

    async with await reader.connect(SPEC) as client, resting(writer), resting(reader):
        await client.execute("select pg_sleep(4)")
        await eventually(is_sampled, "the statement was not sampled", every=0.5)
    async with resting(reader):
        await ask(writer, SPEC, "create table t (i int)")
        end = (await writer.status()).durable_lsn
        await reader.until(lambda status: status.replay_lsn >= end)


@pytest.mark.parametrize("with_zone", [False, True], ids=["alone", "with the reader's storage nodes"])
async def test_a_resting_reader_takes_over_from_a_frozen_writer(pair, with_zone):
    writer, reader = pair
    async with resting(reader), reader.nodes.frozen(1, 4) if with_zone else nullcontext():
        writer.process.send_signal(signal.SIGSTOP)
        await reader.ready(Role.WRITER)
