"""Logical slots go on at each new writer with exactly the changes that are due, or give an error."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import replace

import psycopg
import pytest
from borealis_engine.contract import names
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import Role
from borealis_engine.contract.volume import Lsn, Pin, parse_lsn
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask, read_clock
from borealis_engine.testing.clones import CloneNodes, cloning, revise
from borealis_engine.testing.waiting import eventually

from ..sources import HASTY, SPEC

pytestmark = [
    pytest.mark.postgres,
    pytest.mark.engine("postgresql"),
    pytest.mark.usefixtures("hurried"),
    pytest.mark.long,
]
LOGICAL = {"wal_level": "logical"}
CREATE = "select from pg_create_logical_replication_slot('{}', 'test_decoding')"
INSERTS = "select data from pg_logical_slot_peek_changes('s', null, null) where data like 'table%'"
CONSUME = "select count(*) from pg_logical_slot_get_changes('s', null, null)"
SLOTS = "select slot_name, wal_status = 'lost' from pg_replication_slots where slot_type = 'logical' order by 1"


async def start(agent, **parameters):
    await agent.kill()
    (agent.directory / f"run-{agent.number}" / "settings.json").unlink(missing_ok=True)
    await agent.start({names.ENV_SETTINGS: Settings(parameters=LOGICAL | parameters).to_json()})


async def lead(agent):
    await agent.until(lambda _: True)
    await agent.take_over()
    await agent.ready(Role.WRITER)
    assert await agent.apply(SPEC) == 200


@pytest.fixture
async def pods(folder):
    """Return the writer, whose slot `s` has nothing to read yet, and a reader and a materializer that do not run."""
    nodes = StorageNodes(folder, lease_s=4.0)
    nodes.config = replace(nodes.config, replay_target=0.2)
    made = writer, *_ = (
        Agent(nodes, folder, 0),
        Agent(nodes, folder, 1),
        Agent(nodes, folder, 2, program="materializer"),
    )
    async with nodes:
        try:
            await start(writer)
            await writer.lead(SPEC)
            await ask(writer, SPEC, "create table t (i int primary key)", f"grant {names.REPLICATION} to app")
            assert await writer.apply(replace(SPEC, digest="again")) == 200
            await ask(writer, SPEC, CREATE.format("s"))
            yield made
        finally:
            await asyncio.gather(*(agent.kill() for agent in made))


def inserted(*numbers):
    return [(f"table public.t: INSERT: i[integer]:{number}",) for number in numbers]


async def find_restart(agent):
    [(lsn,)] = await ask(agent, SPEC, "select restart_lsn::text from pg_replication_slots where slot_name = 's'")
    return parse_lsn(lsn)


async def pass_image(writer, maker):
    """Have an image made that begins two checkpoints and some segments later."""
    for _ in range(2):
        await maker.make_image(writer, SPEC)


async def test_a_slot_survives_a_kill_without_readers_and_a_failover_far_behind_its_consumer(pods):
    writer, reader, maker = pods
    await maker.start(HASTY)
    await ask(writer, SPEC, "insert into t values (1)", CREATE.format("dropped"), CREATE.format("other"))
    await ask(writer, SPEC, "select pg_drop_replication_slot('dropped')")
    await ask(writer, SPEC, "select from pg_create_logical_replication_slot('brief', 'test_decoding', true)")
    restart = await find_restart(writer)
    await start(reader)
    await reader.ready(Role.READER)
    with pytest.raises(psycopg.Error, match="Read-only file system"):
        await ask(reader, SPEC, "select pg_create_physical_replication_slot('mine')")
    await pass_image(writer, maker)
    await ask(writer, SPEC, "insert into t values (2)")
    await writer.until(lambda status: status.retained == "replication slot s")
    await maker.until(lambda status: status.consumers.needed_lsn == restart)

    await start(writer)
    await lead(writer)
    assert (await writer.status()).attached_lsn > restart
    assert await ask(writer, SPEC, SLOTS) == [("other", False), ("s", False)]
    assert await ask(writer, SPEC, INSERTS) == inserted(1, 2)

    await ask(writer, SPEC, "insert into t values (3)")
    await writer.kill()
    await lead(reader)
    assert await ask(reader, SPEC, INSERTS) == inserted(1, 2, 3)
    status = await reader.until(lambda status: len(status.consumers.slots) == 2)
    assert [(s.name, s.database, s.lag > 0, s.invalidated) for s in status.consumers.slots][1] == ("s", "app", True, "")

    await ask(reader, SPEC, "select pg_drop_replication_slot(name) from unnest(array['s', 'other']) name")
    await eventually(lambda: is_trimmed(reader, restart), "the volume still has the WAL", seconds=DEADLINE_S)


async def is_trimmed(agent, lsn):
    return (await agent.nodes.status(0)).log_start > lsn


async def test_a_walsender_reads_segments_that_its_server_has_removed_as_a_reader(pods):
    writer, reader, maker = pods
    await asyncio.gather(start(reader), maker.start(HASTY))
    await reader.ready(Role.READER)
    await ask(writer, SPEC, "insert into t values (1)")
    first = min(path.name for path in reader.directory.glob("data-1/data-*/pg_wal/" + "?" * 24))

    async def is_removed():
        await ask(writer, SPEC, *[writer.dialect.write_filler] * 4)
        return not any(reader.directory.glob(f"data-1/data-*/pg_wal/{first}"))

    await eventually(is_removed, "the reader has made no restartpoint", seconds=DEADLINE_S)
    await writer.kill()
    await lead(reader)
    walsender = await reader.connect(SPEC, replication="database")
    try:
        walsender.pgconn.send_query(b"START_REPLICATION SLOT s LOGICAL 0/0")

        def find_row():
            walsender.pgconn.get_result()
            while (piece := walsender.pgconn.get_copy_data(0))[0] > 0:
                if b"INSERT" in bytes(piece[1]):
                    return bytes(piece[1])
            return walsender.pgconn.get_result().error_message

        assert (await asyncio.to_thread(find_row)).endswith(b"i[integer]:1")
    finally:
        await walsender.close()


async def test_transactions_that_overlap_the_restart_point_are_not_skipped(pods):
    """Without its stored snapshot, a slot would wait for a consistent point, and pass over them."""
    writer, _, _ = pods
    async with AsyncExitStack() as stack:
        sessions = [await stack.enter_async_context(await writer.connect(SPEC)) for _ in range(2)]
        numbers = iter(range(1, 1000))
        first = await find_restart(writer)

        async def begin(session):
            await session.execute("begin")
            await session.execute(f"insert into t values ({(number := next(numbers))})")
            return number

        async def overlap():
            """Keep a transaction open at every moment, until the slot has moved twice."""
            await sessions[0].execute("commit")
            sessions.reverse()
            opened[:] = opened[1], await begin(sessions[1])
            await ask(writer, SPEC, *[writer.dialect.write_filler] * 2, CONSUME)
            seen.add(await find_restart(writer))
            return len(seen - {first}) >= 2

        opened = [await begin(session) for session in sessions]
        seen = set()
        await eventually(overlap, "the slot does not move", seconds=DEADLINE_S)
        for session in sessions:
            await session.execute("commit")
    await start(writer)
    await lead(writer)
    assert (await ask(writer, SPEC, INSERTS))[-2:] == inserted(*opened)


async def test_rows_keep_their_columns_after_the_catalogs_were_rewritten(pods):
    """Decoding needs the mappings of VACUUM FULL, which a replica's restartpoints would delete."""
    writer, _, maker = pods
    await maker.start(HASTY)
    async with await writer.connect(SPEC) as session, session.transaction():
        await session.execute("alter table t add note text")
        await session.execute("insert into t values (1, 'kept')")
        await session.execute("alter table t rename note to remark")
    await ask(writer, SPEC, "vacuum full pg_attribute", "vacuum full pg_class")
    await pass_image(writer, maker)
    await start(writer)
    await lead(writer)
    assert await ask(writer, SPEC, INSERTS) == [("table public.t: INSERT: i[integer]:1 note[text]:'kept'",)]

    mappings = maker.directory / "data-2"
    assert any(mappings.glob("data-*/pg_logical/mappings/map-*"))
    await ask(writer, SPEC, "select pg_drop_replication_slot('s')")

    async def are_deleted():
        await maker.make_image(writer, SPEC)
        return not any(mappings.glob("data-*/pg_logical/mappings/map-*"))

    await eventually(are_deleted, "the mappings stay", seconds=DEADLINE_S)


async def test_a_promotion_without_a_session_keeps_the_old_rows_of_the_catalogs(pods):
    """A server that lowers a limit is promoted before the agent can load the slots."""
    writer, _, _ = pods
    changes = ("alter table t add note text", "insert into t values (1, 'kept')", "alter table t drop note")
    await ask(writer, SPEC, *changes)
    await start(writer, max_connections="100")
    await lead(writer)
    assert await ask(writer, SPEC, "show hot_standby") == [("off",)]
    await ask(writer, SPEC, "vacuum pg_attribute")
    assert await ask(writer, SPEC, INSERTS) == [("table public.t: INSERT: i[integer]:1 note[text]:'kept'",)]


async def test_no_change_is_decoded_before_it_is_durable(pods):
    writer, _, _ = pods
    async with await writer.connect(SPEC) as inserting, await writer.connect(SPEC) as consuming:
        waits = writer.dialect.waits_for_volume
        # The first read may save the slot, which waits for the volume and cannot be cancelled.
        assert await ask(writer, SPEC, INSERTS) == []
        async with writer.nodes.frozen(0, 1, 2):
            commit = asyncio.create_task(inserting.execute("insert into t values (1)"))

            async def is_waiting():
                return await (await consuming.execute(waits, (inserting.info.backend_pid,))).fetchall()

            await eventually(is_waiting, "the commit does not wait", seconds=DEADLINE_S)
            await consuming.execute("set statement_timeout = '300ms'")
            with pytest.raises(psycopg.Error, match=r"(?i)cancel"):
                await consuming.execute(INSERTS)
        await commit
    assert await ask(writer, SPEC, INSERTS) == inserted(1)


async def test_a_subscription_confirms_only_what_is_durable(pods, folder):
    writer, _, _ = pods
    if await ask(writer, SPEC, "select current_setting('server_version_num')::int < 160000") == [(True,)]:
        pytest.skip("only a superuser can subscribe before PostgreSQL 16")
    async with StorageNodes(folder / "other", cluster="other", lease_s=30.0) as nodes:
        subscriber = Agent(nodes, folder, 3)
        try:
            await start(subscriber, wal_writer_delay="10ms")
            await subscriber.lead(SPEC)
            await ask(writer, SPEC, "create publication p for table t", "insert into t values (1)")
            source = f"host={writer.address} user=app dbname=app password=''{SPEC.master_password}''"
            subscribe = f"create subscription u connection '{source}' publication p"
            await ask(subscriber, SPEC, "create table t (i int primary key)", subscribe)
            ready = "select 1 from pg_subscription_rel where srsubstate = 'r'"
            await eventually(lambda: ask(subscriber, SPEC, ready), "it does not copy", seconds=DEADLINE_S)
            async with nodes.frozen(0, 1, 2):
                [(end,)] = await ask(writer, SPEC, "insert into t values (2) returning pg_current_wal_insert_lsn()")
                confirmed = (
                    f"select 1 from pg_replication_slots where slot_name = 'u' and confirmed_flush_lsn > '{end}'"
                )
                with pytest.raises(TimeoutError):
                    await eventually(lambda: ask(writer, SPEC, confirmed), "nothing is confirmed", seconds=3)
            await eventually(lambda: ask(writer, SPEC, confirmed), "nothing is confirmed", seconds=DEADLINE_S)
        finally:
            await subscriber.kill()


async def test_a_backtrack_invalidates_a_slot_and_a_clone_has_none(pods, folder):
    writer, _, _ = pods
    await revise(writer.nodes, writer, pins=(Pin(name="window", lsn=Lsn(0)),))
    await ask(writer, SPEC, "insert into t values (1)")
    point = await read_clock(writer, SPEC)
    await ask(writer, SPEC, "insert into t values (2)")
    async with cloning(CloneNodes(folder / "clone", writer.nodes, point)) as (clone, *_):
        await start(clone)
        await clone.lead(SPEC)
        assert await ask(clone, SPEC, SLOTS) == []
    await writer.backtrack("b", point)
    for _ in range(2):
        status = await writer.until(lambda status: bool(status.consumers and status.consumers.slots))
        assert ("backtrack" in status.consumers.slots[0].invalidated, status.consumers.needed_lsn) == (True, 0)
        with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState):
            await ask(writer, SPEC, INSERTS)
        await start(writer)
        await lead(writer)
    await ask(writer, SPEC, "select pg_drop_replication_slot('s')", CREATE.format("s"), "insert into t values (3)")
    assert await ask(writer, SPEC, INSERTS) == inserted(3)


async def test_a_slot_that_keeps_too_much_is_dropped_for_good_and_reported(pods):
    writer, _, _ = pods

    async def find_loss():
        status = await writer.until(lambda s: bool(s.consumers) and any(slot.dropped for slot in s.consumers.slots))
        return [slot.dropped for slot in status.consumers.slots]

    await start(writer, max_slot_wal_keep_size="1MB")
    await lead(writer)
    await ask(writer, SPEC, writer.dialect.write_filler)
    assert await find_loss() == ["it kept more than 1 MB of WAL"]
    await start(writer)
    await lead(writer)
    assert await ask(writer, SPEC, SLOTS) == []


@pytest.mark.parametrize(
    "edit", [{"wal_level": "logicl"}, {"wal_level": "replica"}, {"max_replication_slots": "1"}], ids=str
)
async def test_a_successor_whose_parameters_would_drop_a_slot_restarts_with_others(pods, edit):
    writer, reader, _ = pods
    await ask(writer, SPEC, "insert into t values (1)")
    await start(reader, **edit)
    await reader.until(lambda status: status.consumers and status.consumers.stored == ("s",))
    await writer.kill()
    await lead(reader)
    await ask(reader, SPEC, "insert into t values (2)")
    assert await ask(reader, SPEC, INSERTS) == inserted(1, 2)

    await reader.kill()
    await start(writer, **edit)  # it is elected before it has seen the slot, as on an adopted volume
    await lead(writer)
    assert await ask(writer, SPEC, INSERTS) == inserted(1, 2)


async def test_the_master_user_publishes_all_tables_and_no_other_role_does(pods):
    writer, _, _ = pods
    known = "select 1 from pg_proc where proname = 'borealis_publish_all_tables'"
    await eventually(lambda: ask(writer, SPEC, known), "there is no such function", seconds=DEADLINE_S)
    await ask(writer, SPEC, "select borealis_publish_all_tables('all; \"tables')", "create table later (i int)")
    assert await ask(writer, SPEC, "select tablename from pg_publication_tables order by 1") == [("later",), ("t",)]
    await ask(writer, SPEC, 'drop publication "all; ""tables"', "create role other login password 'x'")
    with pytest.raises(psycopg.errors.InsufficientPrivilege, match="only the master user"):
        await ask(
            writer,
            replace(SPEC, master_username="other", master_password="x"),
            "select borealis_publish_all_tables('p')",
        )


async def test_a_lasting_slot_needs_the_logical_level_on_every_major(pods, binaries):
    first, writer, _ = pods
    await ask(first, SPEC, "insert into t values (1)", "select pg_drop_replication_slot('s')")
    await start(writer, wal_level="replica")
    # A successor that still knew the slot would raise wal_level to protect it
    await writer.until(lambda status: status.ready and status.consumers and not status.consumers.stored)
    await first.kill()
    await lead(writer)
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="wal_level"):
        await ask(writer, SPEC, CREATE.format("s"))
    assert not any(writer.directory.glob("data-1/data-*/pg_replslot/s*"))
    if binaries.major < 19:
        return
    await ask(writer, SPEC, "repack (concurrently) t")
    async with await writer.connect(SPEC) as session:
        await session.execute("select from pg_create_logical_replication_slot('brief', 'test_decoding', true)")
        await session.execute("select pg_create_physical_replication_slot('later')")
        status = await writer.until(lambda status: status.consumers.slots)
        assert [slot.name for slot in status.consumers.slots] == ["later"], "the operator would raise wal_level"
        await start(first, wal_level="replica")
        await first.ready(Role.READER)
        await writer.kill()
    await lead(first)
    assert await ask(first, SPEC, "select i, current_setting('effective_wal_level') from t") == [(1, "replica")]
