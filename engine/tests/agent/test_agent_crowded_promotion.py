"""A reader is promoted although clients and prepared transactions have taken what they can."""

import asyncio
from contextlib import AsyncExitStack, suppress

import pytest
from borealis_engine.contract.status import Role
from borealis_engine.engines.postgres.testing.lock_table import CREATE_LOCKABLE, render_filling
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask

from .sources import SPEC

pytestmark = [pytest.mark.postgres, pytest.mark.long]


@pytest.fixture
async def pods(folder):
    async with StorageNodes(folder, lease_s=4.0) as nodes:
        writer = Agent(nodes, folder, 0)
        reader = Agent(nodes, folder, 1)
        try:
            await writer.start()
            await writer.lead(SPEC)
            await ask(writer, SPEC, "create table t (i int primary key)")
            await reader.start()
            await reader.ready(Role.READER)
            yield writer, reader
        finally:
            await asyncio.gather(writer.kill(), reader.kill())


async def fail_over(writer, reader):
    """Kill the writer, and return the failure that the reader reports once it is the writer."""
    await writer.kill()
    await reader.take_over()
    return (await reader.ready(Role.WRITER)).failure


async def test_with_all_connections_taken_and_a_prepared_transaction(pods, dialect):
    writer, reader = pods
    await ask(writer, SPEC, *dialect.prepare("p", "insert into t values (1)"))
    async with AsyncExitStack() as stack:
        with suppress(dialect.error):
            while True:
                session = await stack.enter_async_context(await reader.connect(SPEC))
        assert await fail_over(writer, reader) is None
        assert await reader.apply(SPEC) == 200
        await session.execute(dialect.finish_prepared("p", "commit"))
    assert await ask(reader, SPEC, "select i from t") == [(1,)]


@pytest.mark.engine("postgresql")
async def test_with_a_lock_table_that_a_client_of_the_reader_has_filled(pods):
    writer, reader = pods
    await ask(writer, SPEC, CREATE_LOCKABLE)
    created = (await writer.status()).durable_lsn
    await reader.until(lambda status: status.replay_lsn >= created)
    async with await reader.connect(SPEC) as session:
        await session.execute(f"begin; {render_filling()}")
        await fail_over(writer, reader)
        await session.close()  # without a commit: the reader may have restarted
    await ask(reader, SPEC, "insert into t values (1)")


@pytest.mark.engine("postgresql")
@pytest.mark.parametrize("spare", [30, 300])
async def test_with_a_lock_table_that_a_prepared_transaction_has_filled(pods, spare):
    writer, reader = pods
    [(places,)] = await ask(writer, SPEC, CREATE_LOCKABLE, render_filling(), "show test.locks")
    await ask(writer, SPEC, *writer.dialect.prepare("p", render_filling(int(places) - spare)))
    await fail_over(writer, reader)
    await ask(reader, SPEC, "rollback prepared 'p'", "insert into t values (1)")
