"""Which roles may replicate on a real PostgreSQL, and what becomes of slots: limited on a writer, none on a reader."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from pathlib import Path

import psycopg
import pytest
from borealis_engine.contract.names import REPLICATION
from borealis_engine.contract.settings import SLOT_LIMIT
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.extensions.parameters import PLUGINS
from borealis_engine.engines.postgres.formats.wal import find_end
from borealis_engine.engines.postgres.settings import STANDBY_NAME, PostgresConfiguration
from borealis_engine.engines.postgres.slots.watch import Slots
from borealis_engine.engines.postgres.sql.database import apply_spec, keep_master
from borealis_engine.engines.postgres.sql.session import SqlAddress, rows, session
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.engines.postgres.testing.primary import connect, primary
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.sql_engine.setup import LocalSettings
from borealis_engine.volume.proto.image import Image

pytestmark = pytest.mark.postgres
SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="shop", digest="d")
CONFIGURATION = PostgresConfiguration(
    place=LocalSettings(name="i", addresses=(), port=1, sockets="/s"), parameters={SLOT_LIMIT: "1MB"}
)
DEADLINE_S = 30.0
NAMES = "select slot_name from pg_replication_slots order by slot_name"


@pytest.fixture
async def sql_address(binaries: Binaries, image: Image, folder: Path) -> AsyncIterator[SqlAddress]:
    async with primary(binaries, image, folder, {"wal_level": "logical"}) as there:
        await apply_spec(there, SPEC)
        yield there


async def look(sql_address: SqlAddress) -> None:
    async with session(sql_address) as connection:
        await Slots(sql_address, lambda: CONFIGURATION).drop_excess(connection)


async def ended(connection: psycopg.AsyncConnection[tuple[object, ...]]) -> None:
    """Wait until the server has ended the connection. Raise TimeoutError if it does not."""
    try:
        async with asyncio.timeout(DEADLINE_S):
            while not connection.closed:
                with suppress(psycopg.errors.AdminShutdown):
                    await connection.execute("IDENTIFY_SYSTEM", prepare=False)
                await asyncio.sleep(0.01)
    finally:
        await connection.close()


async def test_the_master_user_says_who_may_replicate_and_who_no_more(sql_address: SqlAddress) -> None:
    async with await connect(sql_address, "app", SPEC.master_password, "shop") as master:
        for statement in (
            "create role one login password 'x'",
            "create role team",
            "create role two login password 'x' in role team",
            f"grant {REPLICATION} to one, team, app",
        ):
            await master.execute(statement.encode())
        with pytest.raises(psycopg.OperationalError, match=r"(?i)replication"):
            await connect(sql_address, "one", "x", "shop", replication="database")
        await keep_master(sql_address, SPEC)
        query = "select rolname from pg_roles where rolreplication and not rolsuper order by rolname"
        async with session(sql_address) as agent:
            assert await rows(agent, query) == [("app",), ("one",), ("two",)]
        walsenders = [
            await connect(sql_address, "one", "x", "shop", replication="database"),
            await connect(sql_address, "two", "x", "shop", replication="database"),
        ]
        await master.execute(f"revoke {REPLICATION} from one, app".encode())
        await master.execute(f"drop role {REPLICATION}".encode())
        await keep_master(sql_address, SPEC)
        async with session(sql_address) as agent:
            assert await rows(agent, query) == []
        await look(sql_address)
        for each in walsenders:
            await ended(each)
        await master.execute(f"grant {REPLICATION} to one".encode())  # it has the attribute again


async def test_only_a_slot_that_keeps_too_much_is_dropped(sql_address: SqlAddress) -> None:
    async with session(sql_address) as agent:
        await agent.execute("checkpoint")  # a physical slot keeps log from the last checkpoint on
        await agent.execute("select pg_create_logical_replication_slot('forgotten', 'pgoutput')")
        await agent.execute("select pg_create_physical_replication_slot('idle', true)")
        await agent.execute("select pg_create_physical_replication_slot(%s, true)", (STANDBY_NAME,))
        await look(sql_address)
        assert await rows(agent, NAMES) == [("forgotten",), ("idle",), (STANDBY_NAME,)]
        await agent.execute("select pg_logical_emit_message(false, 'x', repeat('x', 2000000))")
        await agent.execute("select pg_create_logical_replication_slot('fresh', 'pgoutput')")
        await look(sql_address)
        assert await rows(agent, NAMES) == [("fresh",), (STANDBY_NAME,)]


async def test_physical_replication_of_a_member_ends(sql_address: SqlAddress) -> None:
    """A walsender with a database name also accepts physical commands, which pg_hba.conf cannot tell apart."""
    async with await connect(sql_address, "app", SPEC.master_password, "shop") as master:
        await master.execute(f"create role one login password 'x' in role {REPLICATION}".encode())
    await keep_master(sql_address, SPEC)
    walsender = await connect(sql_address, "one", "x", "shop", replication="database")
    try:
        (where,) = await (await walsender.execute("IDENTIFY_SYSTEM")).fetchall()
        walsender.pgconn.send_query(f"START_REPLICATION PHYSICAL {where[2]}".encode())
        async with session(sql_address) as agent, asyncio.timeout(DEADLINE_S):
            while not await rows(agent, "select 1 from pg_stat_replication where state = 'streaming'"):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            await look(sql_address)
            while await rows(agent, "select 1 from pg_stat_replication"):  # noqa: ASYNC110 (there is no event to wait for)
                await asyncio.sleep(0.01)
    finally:
        walsender.pgconn.finish()


async def test_a_reader_keeps_no_slots_and_they_are_in_no_promotions_way(
    attach: Callable[[int], Replica], volume: MemoryVolume
) -> None:
    replica = attach(1)
    await replica.start(lambda text: None)
    found = find_end(volume.start, bytes(volume.log), replica.image.alignment)
    assert found
    volume.append(bytes(found.padding), durable=False)
    async with session(replica.server.sql_address) as agent:

        async def fill() -> None:
            for name in (STANDBY_NAME, *(f"stranger{number}" for number in range(9))):
                await agent.execute("select pg_create_physical_replication_slot(%s, false)", (name,))

        await fill()
        async with asyncio.timeout(DEADLINE_S):
            while await rows(agent, NAMES):  # noqa: ASYNC110 (there is no event to wait for)
                await asyncio.sleep(0.05)
        await fill()
        await replica.server.promotion.replay_to(found.end)
        assert await rows(agent, NAMES) == [(STANDBY_NAME,)]
        assert await rows(agent, "select from pg_replication_slots where restart_lsn is null") == []
        await replica.server.slots.drop_excess(agent)
        assert await rows(agent, NAMES) == [(STANDBY_NAME,)]
        await replica.server.promotion.stay_replica()
        assert await rows(agent, NAMES) == []


async def test_a_slot_is_reported_exactly_if_its_plugin_is_no_longer_allowed(sql_address: SqlAddress) -> None:
    slots = Slots(sql_address, lambda: CONFIGURATION)
    async with session(sql_address) as connection:
        await connection.execute("select pg_create_logical_replication_slot('feed', 'test_decoding')")
        await slots.drop_excess(connection)
        assert [slot.lacks_plugin for slot in slots.consumers.slots] == [False]
        # Only recent minor releases have the parameter
        has_list = await rows(
            connection, "select set_config(name, 'pgoutput', false) from pg_settings where name = %s", (PLUGINS,)
        )
        await slots.drop_excess(connection)
        assert [slot.lacks_plugin for slot in slots.consumers.slots] == [bool(has_list)]
