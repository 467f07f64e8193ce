"""A writer that hands over: its sessions, the connections that still come to it, and its tables' counters."""

import asyncio
import itertools
import json

import pytest
import pytest_asyncio
from borealis_engine.contract import names
from borealis_engine.contract.engines import ENGINES
from borealis_engine.contract.serverless import ENV_SERVERLESS, PAUSE, CapacityRange, PauseOrder, PauseState
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import DatabaseSpec, PromotionRequest, Role
from borealis_engine.contract.switchover import PREPARE, ResignationRequest
from borealis_engine.service.host.connections import read_port
from borealis_engine.service.host.shared_closing import YOUNG_S
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]
SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="shop", digest="d")
CHANGED = "select n_dead_tup, n_mod_since_analyze, n_ins_since_vacuum from pg_stat_user_tables where relname = '{}'"
ANALYZED = {  # selects a row if the statistics of a table know that column `v` has more than one value
    "postgresql": "select 1 from pg_stats where tablename = '{}' and attname = 'v' and n_distinct <> 1",
    "mysql": """select 1 from mysql.innodb_index_stats
        where table_name = '{}' and index_name <> 'PRIMARY' and stat_name = 'n_diff_pfx01' and stat_value > 100""",
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def agents(shared_folder, engine):
    """Run two instances. The second one is serverless, and so takes its connections in another way."""
    async with StorageNodes(shared_folder) as nodes:
        both = [Agent(nodes, shared_folder, number) for number in range(2)]
        try:
            await both[0].start(choose_environment(engine))
            await both[1].start({**choose_environment(engine), ENV_SERVERLESS: CapacityRange().to_json()})
            await both[0].lead(SPEC)
            yield both
            assert not [line for agent in both for line in agent.log().splitlines() if "Traceback" in line]
        finally:
            for agent in both:
                await agent.kill()


def choose_environment(engine):
    parameters = {"autovacuum_naptime": "1"} if engine == "postgresql" else {}
    return {names.ENV_SETTINGS: Settings(digest="s", parameters=parameters).to_json()}


async def find_roles(agents):
    """Return the writer and the reader, once both serve."""
    first, _ = [await agent.until(lambda status: status.ready) for agent in agents]
    return agents if first.role is Role.WRITER else agents[::-1]


async def begin_campaign(old, new):
    request = PromotionRequest(succeeds=(await old.status()).epoch, predecessor=old.address)
    assert await new.post(names.PROMOTE, request.to_json()) == 202
    await new.until(lambda status: status.role is Role.PROMOTING)


async def resign(old, new):
    assert await old.post(names.RESIGN, ResignationRequest(successor=new.address).to_json()) == 202


async def begin_switchover(old, new):
    await begin_campaign(old, new)
    await resign(old, new)


async def switch_over(agents):
    old, new = await find_roles(agents)
    await begin_switchover(old, new)
    await new.ready(Role.WRITER)
    return new


async def make_writer(agents, number):
    writer, _ = await find_roles(agents)
    return writer if writer is agents[number] else await switch_over(agents)


async def await_closed(client, dialect):
    async def is_closed():
        try:
            await client.execute("select 1")
        except dialect.connection_error:
            return True
        return False

    await eventually(is_closed, "the session stays open")


async def create_analyzed(writer, engine, table):
    """Create a table of 1000 rows without counted changes, which no automatic analysis still waits for."""
    create = f"create table {table} (i int primary key, v int)"
    fill = (
        f"create index {table}_v on {table} (v)",
        f"insert into {table} select i, 0 from {writer.dialect.series(1, 1000)}",
    )
    if engine == "mysql":
        analyze = (f"alter table {table} stats_auto_recalc = default", f"analyze table {table}")
        await ask(writer, SPEC, f"{create} stats_auto_recalc = 0", *fill, *analyze)
    else:
        await ask(writer, SPEC, create, *fill, "select pg_stat_force_next_flush()", f"vacuum analyze {table}")


async def await_counters(writer, table, wanted):
    async def has_them():
        return await ask(writer, SPEC, CHANGED.format(table)) == [wanted]

    await eventually(has_them, writer.log, seconds=20, every=0.2)


@pytest.mark.parametrize("number", [0, 1], ids=["provisioned", "serverless"])
async def test_sessions_close_between_transactions_and_new_ones_reach_the_next_writer(agents, dialect, engine, number):
    await make_writer(agents, number)
    old, new = await find_roles(agents)
    await ask(old, SPEC, "drop table if exists steps", "create table steps (i int primary key)")
    async with await old.connect(SPEC) as idle, await old.connect(SPEC) as busy, await old.connect(SPEC) as silent:
        await busy.execute("begin")
        await asyncio.sleep(YOUNG_S)
        await begin_campaign(old, new)
        async with await old.connect(SPEC) as young:
            await resign(old, new)
            waiting = asyncio.create_task(old.connect(SPEC))
            await await_closed(idle, dialect)
            await young.execute("insert into steps values (1)")
        await busy.execute("insert into steps values (2)")
        assert not waiting.done()
        if engine == "postgresql":
            async with busy.pipeline():  # its Sync follows the end of the transaction
                await busy.execute("commit")
                busy.pgconn.flush()
                await eventually(lambda: ask(new, SPEC, "select 1 from steps where i = 2"))
        else:
            await busy.execute("commit")
            await busy.execute("SET autocommit=1")  # as HikariCP does after each transaction
        with pytest.raises(dialect.connection_error):
            await busy.execute("insert into steps values (-1)")
        async with await waiting as relayed, await old.connect(SPEC) as late, await new.connect(SPEC) as direct:
            await await_closed(silent, dialect)
            assert "closing the sessions took" in old.log(), "the writer has waited for a session that is idle"
            await relayed.execute("begin")
            await relayed.execute("insert into steps values (3)")
            await await_closed(late, dialect)
            await relayed.execute("commit")
            await await_closed(relayed, dialect)
            assert await (await direct.execute("select i from steps order by i")).fetchall() == [(1,), (2,), (3,)]


async def test_a_long_transaction_is_cut_and_no_commit_of_a_busy_session_is_in_doubt(agents, dialect):
    async def insert_until_closed():
        async with await old.connect(SPEC) as client:
            for number in numbers:
                try:
                    await client.execute("insert into busy values (%s)", (number,))
                except dialect.connection_error:
                    return
                acked.add((number,))

    old, new = await find_roles(agents)
    numbers = itertools.count()
    acked = set()
    await ask(old, SPEC, "create table busy (i int primary key)")
    async with await old.connect(SPEC) as forgotten, asyncio.TaskGroup() as group:
        await forgotten.execute("begin")
        await forgotten.execute("insert into busy values (-1)")
        for _ in range(4):
            group.create_task(insert_until_closed())
        await eventually(lambda: len(acked) > 50)
        await begin_switchover(old, new)
        await new.ready(Role.WRITER)
        await await_closed(forgotten, dialect)
    assert set(await ask(old, SPEC, "select i from busy")) == acked


async def test_a_prepared_writer_has_saved_its_counters_and_spares_no_session(agents, dialect, engine):
    async def prepare():
        assert await old.post(PREPARE) == 200
        return "the preparation took" in old.log()[logged:]

    old, new = await find_roles(agents)
    logged = len(old.log())
    await create_analyzed(old, engine, "prepared")
    await ask(old, SPEC, "insert into prepared values (0, 0)")
    async with await old.connect(SPEC) as client:
        await client.execute("begin")
        await client.execute("select * from prepared")
        assert not await prepare()
        await client.execute("commit")
    async with await old.connect(SPEC) as client:
        await begin_campaign(old, new)
        await eventually(prepare, old.log)
        assert not (await old.status()).departing
        await client.execute("select 1")
        await resign(old, new)
        await old.until(lambda status: status.departing or status.role is not Role.WRITER)
        with pytest.raises(dialect.connection_error):
            await client.execute("select 1")
    await new.ready(Role.WRITER)
    assert "saving the tables' counters" not in old.log()[logged:]
    if engine == "postgresql":
        await await_counters(new, "prepared", (0, 1, 1))


async def test_a_transaction_that_has_outlasted_the_preparation_delays_no_other_client(agents, dialect, engine):
    old, new = await find_roles(agents)
    logged = len(old.log())
    await ask(old, SPEC, "create table outlasted (i int primary key)")
    async with await old.connect(SPEC) as forgotten, await old.connect(SPEC) as later, await old.connect(SPEC) as odd:
        if engine == "mysql":
            has_no_transaction = asyncio.create_task(odd.execute("select sleep(60)"))
        else:
            has_no_transaction = asyncio.create_task(odd.execute("begin; select 1 / 0"))
        await forgotten.execute("begin")
        await forgotten.execute("insert into outlasted values (1)")
        assert await old.post(PREPARE) == 200
        await eventually(lambda: "has met a long transaction" in old.log()[logged:], old.log)
        await later.execute("begin")
        await later.execute("insert into outlasted values (2)")
        await begin_switchover(old, new)
        await old.until(lambda status: status.departing)
        await later.execute("commit")
        await new.ready(Role.WRITER)
        await await_closed(forgotten, dialect)
        with pytest.raises(dialect.error):
            await has_no_transaction
        await await_closed(odd, dialect)
    assert "closing the sessions took" in old.log()[logged:]
    assert await ask(new, SPEC, "select i from outlasted") == [(2,)]


async def test_no_client_is_relayed_to_an_instance_that_has_not_become_the_writer(agents, dialect, engine):
    old, new = await find_roles(agents)
    assert await old.post(names.RESIGN, json.dumps({"successor": "no address"})) == 400
    async with await old.connect(SPEC) as client:
        await client.execute("begin")
        await begin_switchover(old, new)
        waiting = asyncio.create_task(old.connect(SPEC))
        await eventually(lambda: read_port([old.address], ENGINES[engine].port).backlogged)
        assert await new.post(names.RESIGN) == 202
        with pytest.raises(dialect.connection_error):
            await waiting
    await old.until(lambda status: status.role is not Role.WRITER and not status.holds_clients)
    await new.take_over()


async def test_the_relay_ends_with_the_next_writer(agents):
    old, new = await find_roles(agents)
    completed = old.log().count("the last after")
    await begin_switchover(old, new)
    await ask(old, SPEC, "select 1")
    assert await new.post(names.RESIGN) == 202
    await old.until(lambda status: status.role is Role.READER)
    await old.take_over()
    assert old.log().count("the last after") == completed


async def test_three_small_updates_with_switchovers_between_them_lead_to_an_analyze(agents, engine):
    writer, _ = await find_roles(agents)
    await create_analyzed(writer, engine, "thrice")
    for step in range(3):
        async with await writer.connect(SPEC) as client:  # an open session has not reported its changes yet
            await client.execute(f"update thrice set v = i where i > {90 * step} and i <= {90 * step + 90}")
            if step < 2:
                writer = await switch_over(agents)
        if step == 0:
            assert not await ask(writer, SPEC, ANALYZED[engine].format("thrice"))
    await eventually(lambda: ask(writer, SPEC, ANALYZED[engine].format("thrice")), writer.log, seconds=40, every=0.5)


async def test_a_pause_forgets_no_change(agents, engine):
    writer = await make_writer(agents, 1)
    await create_analyzed(writer, engine, "paused")
    for step in range(2):
        await ask(writer, SPEC, f"update paused set v = i where i > {90 * step} and i <= {90 * step + 90}")
        idle = await writer.until(lambda status: status.serverless.idle_since and not status.analyzing)
        order = PauseOrder(state=PauseState.PAUSED, idle_since=idle.serverless.idle_since)
        assert await writer.put(PAUSE, order.to_json()) == 202
        await writer.until(lambda status: status.serverless.state is PauseState.PAUSED and status.role is Role.READER)
        if (engine, step) == ("postgresql", 0):
            await await_counters(writer, "paused", (0, 90, 0))
    assert await ask(writer, SPEC, ANALYZED[engine].format("paused"))
    assert "before pausing the cluster" not in writer.log()


@pytest.mark.engine("postgresql")
async def test_counters_outlast_a_crash_and_a_restart(folder):
    stored = "select 1 from pg_shseclabel where label like '%' || 'crashed'::regclass::oid || ' 30 70 40%'"
    async with StorageNodes(folder) as nodes:
        writer = Agent(nodes, folder, 0)
        try:
            await writer.start({ENV_CONSTANTS: json.dumps({"engines.postgres.sql.vacuum_counters.RAREST_S": 0.5})})
            await writer.lead(SPEC)
            await create_analyzed(writer, "postgresql", "crashed")
            await ask(writer, SPEC, "insert into crashed select generate_series(1001, 1040)")
            await ask(writer, SPEC, "delete from crashed where i <= 30")
            await eventually(lambda: ask(writer, SPEC, stored), writer.log, every=0.2)
            await writer.kill()
            for inserted in (40, 41):
                await writer.start()
                await writer.until(lambda status: status.role is Role.READER)
                await writer.take_over()
                await await_counters(writer, "crashed", (30, 30 + inserted, inserted))
                await ask(writer, SPEC, f"insert into crashed values (-{inserted})")
                writer.process.terminate()
                assert await writer.ended() == 0
        finally:
            await writer.kill()
