"""Without an operator, failing promotions spare the other readers, and a writer that has failed does less."""

import asyncio
import json
import os
import signal
from contextlib import aclosing
from dataclasses import replace

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.declared import DeclaredDatabase
from borealis_engine.contract.engines import MYSQL, POSTGRESQL
from borealis_engine.contract.status import BacktrackRequest, BacktrackStage, Role, Turn
from borealis_engine.contract.volume import Lsn, Pin
from borealis_engine.engines.mysql.sql.schema import STATE
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.instance.agent.failover.writer_endpoint import REFUSING
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask, read_lsn
from borealis_engine.testing.dialect import DIALECTS
from borealis_engine.testing.forked import ENV_CONSTANTS
from psycopg import AsyncConnection

from .sources import SPEC

pytestmark = [pytest.mark.postgres, pytest.mark.long]


@pytest.fixture
async def agents(folder):
    """Return three instances that are not started, on a volume that keeps all log."""
    nodes = StorageNodes(folder, lease_s=3.0)
    nodes.config = replace(nodes.config, pins=(Pin(name="window", lsn=Lsn(0)),))
    made = [Agent(nodes, folder, number) for number in range(3)]
    async with nodes:
        yield made
        await asyncio.gather(*(agent.kill() for agent in made))


async def break_promotions(writer):
    """Remove what the first commit of a writer needs, as no user can. Return the error that this causes."""
    run = writer.directory / f"run-{writer.number}"
    if writer.dialect is DIALECTS[MYSQL.name]:
        async with aclosing(Sessions(run / "mysql" / "sql")) as sessions, sessions.open(logged=True) as session:
            await session.rows(f"alter table {STATE} add constraint broken check (name <> 'epoch') not enforced")
            await session.rows(f"delete from {STATE} where name = 'epoch'")
            await session.rows(f"alter table {STATE} alter check broken enforced")
        return "Check constraint 'broken' is violated"
    address = {"host": str(run), "port": POSTGRESQL.port, "user": names.SUPERUSER, "dbname": "postgres"}
    async with await AsyncConnection.connect(**address, autocommit=True) as session:
        await session.execute("update pg_proc set proname = 'gone' where proname = 'pg_logical_emit_message'")
    return "function pg_logical_emit_message(boolean, unknown, unknown) does not exist"


async def test_the_readers_leave_the_attempts_to_instances_that_have_failed_and_one_of_those_backtracks(agents):
    writer, first, spared = agents
    await writer.start()
    await writer.lead(SPEC)
    await ask(writer, SPEC, "create table t (i int primary key)", "insert into t values (1)")
    point = await read_lsn(writer, SPEC)
    error = await break_promotions(writer)
    await asyncio.gather(first.start(), spared.start())
    for place, agent in enumerate((first, spared, writer)):
        await agent.until(lambda status: status.ready)
        assert (
            await agent.put(names.TURN, Turn(allowed=True, place=place, last_of_tier=place, places=3).to_json()) == 200
        )

    async with await spared.connect(SPEC) as session:
        os.kill(writer.server_pid(), signal.SIGKILL)
        status = await writer.until(lambda it: it.role is Role.READER and it.failure and it.failure.count >= 3)
        assert await (await session.execute("select i from t")).fetchall() == [(1,)]
    assert error in status.failure.error
    assert ((await first.status()).failure.count, (await spared.status()).failure) == (1, None)

    for agent in agents:  # as the operator does before a backtrack
        assert await agent.put(names.TURN, Turn().to_json()) == 200
    status = await writer.ready(Role.READER)
    request = BacktrackRequest(uid="b", name="b", point=point, epoch=status.failure.epoch).to_json()
    assert await spared.post(names.BACKTRACK, request) == 409
    assert await writer.post(names.BACKTRACK, request) == 202
    status = await writer.until(lambda it: it.role is Role.WRITER and it.backtrack.stage is BacktrackStage.DONE)
    assert (status.failure, status.suspended) == (None, False)
    await ask(writer, SPEC, "insert into t values (2)")


async def test_a_former_writer_takes_the_turn_of_an_operator_of_the_last_release_as_its_confirmation(agents):
    writer, successor, _ = agents
    writer.moves_endpoint = False
    old_turn = json.dumps({"allowed": False, "tier": 0, "place": 0, "last_of_tier": 0, "places": 0})
    await writer.start()
    await writer.lead(SPEC)
    assert await writer.put(names.TURN, old_turn) == 200
    await successor.start()
    await successor.ready(Role.READER)
    await writer.kill()
    await successor.take_over()
    await writer.start()
    status = await writer.until(lambda it: it.message == REFUSING)
    assert (status.ready, (await writer.probe("/readyz"))[0]) == (False, 503)
    with pytest.raises(Exception, match="no longer the writer"):
        await ask(writer, SPEC, "select 1")
    assert json.loads(status.turn.to_json()) != json.loads(old_turn), "that operator would not send the turn again"
    assert await writer.put(names.TURN, old_turn) == 200
    await writer.ready(Role.READER)
    assert await ask(writer, SPEC, "select 1") == [(1,)]


async def crash(writer):
    """End the server as a fault of its own would."""
    if writer.dialect is DIALECTS[MYSQL.name]:
        os.kill(writer.server_pid(), signal.SIGABRT)
        return
    async with await writer.connect(SPEC) as session:
        os.kill(session.info.backend_pid, signal.SIGABRT)
        await writer.until(lambda status: status.role is not Role.WRITER)


async def test_a_writer_that_has_crashed_twice_postpones_its_optional_tasks(agents):
    writer = agents[0]
    await writer.start(
        {
            ENV_CONSTANTS: json.dumps(
                {
                    "instance.agent.failover.failures.SUSPENSION_S": 8.0,
                    "instance.agent.failover.failures.LASTING_S": 8.0,
                }
            )
        }
    )
    await writer.lead(SPEC)
    for count in (1, 2):
        assert not (await writer.status()).suspended
        await crash(writer)
        status = await writer.until(lambda it, count=count: it.failure and it.failure.count == count)
        assert "signal 6" in status.failure.error
        assert ["signal 6" in loss.error for loss in status.losses] == [True] * count
        await writer.take_over()

    declared = replace(SPEC, digest="more", databases=(DeclaredDatabase(name="later", digest="later"),))
    assert await writer.apply(declared) == 200
    await ask(writer, SPEC, "create table t (i int primary key)")
    status = await writer.until(lambda it: it.declared or not it.suspended)
    assert not status.suspended, "a task has run during its suspension"
    assert "optional tasks are suspended" in writer.log()
    await writer.until(lambda it: it.declared == {"later": ""})
    assert (await writer.until(lambda it: it.failure is None)).role is Role.WRITER
