"""An instance refuses clients until it has caught up, since an endpoint may still have its address."""

import json

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import Role
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, ask
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually

from .sources import SPEC, writing
from .tables import create_large

pytestmark = [pytest.mark.postgres, pytest.mark.long]
LATE = {
    ENV_CONSTANTS: json.dumps({"instance.agent.replay.reading.CATCH_UP_S": 3.0})
}  # so that a fast machine refuses a client too


async def test_after_a_restart_of_all_pods_the_first_session_sees_every_commit(folder, dialect):
    refusals = set()

    async def read_last():
        if (await writer.until(lambda _: True)).role is Role.READER:  # as the operator would
            await writer.post(names.PROMOTE)
        try:
            return [await ask(writer, SPEC, "select i from newest")]
        except dialect.connection_error as error:
            refusals.add(str(error))

    async with writing(StorageNodes(folder, lease_s=10.0)) as writer:
        await create_large(writer, SPEC, 100_000)
        await ask(writer, SPEC, "create table newest(i int primary key)", "insert into newest values (1)")
        await writer.kill()
        await writer.nodes.kill(*range(6))
        await writer.nodes.start(*range(6))
        await writer.start(LATE)
        assert await eventually(read_last, writer.log, seconds=DEADLINE_S, every=0.05) == [[(1,)]]
        assert any("has not caught up" in refusal for refusal in refusals), refusals


@pytest.mark.engine("postgresql")
async def test_a_volume_that_can_elect_no_writer_is_still_readable(folder):
    async with writing(StorageNodes(folder, lease_s=10.0)) as writer:
        await ask(writer, SPEC, "create table t as select 1")
        end = (await writer.status()).durable_lsn
        for number in range(3):
            await writer.nodes.shows(number, lambda status: status.durable_lsn >= end)
        await writer.nodes.kill(3, 4, 5)
        await ask(writer, SPEC, "set synchronous_commit = off", "insert into t values (2)")
        await writer.nodes.shows(0, lambda status: status.flush_lsn > status.durable_lsn)
        await writer.kill()
        await writer.start({ENV_CONSTANTS: json.dumps({"instance.agent.replay.following.ELECTION_S": 3.0})})
        assert not (await writer.until(lambda status: status.role is Role.READER)).ready
        await writer.ready(Role.READER)
        assert await ask(writer, SPEC, "table t") == [(1,)]
