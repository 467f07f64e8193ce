"""A development volume that is full and cannot grow recovers once a table is dropped, or its claim is enlarged."""

import asyncio
import itertools
import json
from contextlib import asynccontextmanager, nullcontext, suppress
from dataclasses import replace

import psycopg
import pytest
from borealis_engine.contract import names
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import Role
from borealis_engine.engines.postgres.formats.wal_format import SEGMENT_MIB
from borealis_engine.instance.agent.writer.free_space import BACK, HEADROOM
from borealis_engine.storage.disk import journal_file
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.core.space_limit import LEAST_RESERVE
from borealis_engine.volume.transport.tasks import stop_tasks

from .conftest import HURRIED
from .postgres.test_agent_sparse_images import WIDE, small_disk, write
from .sources import SPEC

pytestmark = [pytest.mark.postgres, pytest.mark.long]
MIB = 1 << 20
CONSTANTS = {
    **HURRIED,
    "instance.agent.writer.free_space.MEMORY_S": 3.0,
    "instance.agent.imaging.imaging.FAILED_S": 1.0,
    "instance.agent.imaging.imaging.FULL_S": 2.0,
    "instance.agent.writer.provision.IDLE_S": 1.0,
    "volume.client.publication.PATIENCE_S": 2.0,
    "instance.cache.cache_keeper.REFUSED_S": 1.0,
    "engines.postgres.log.checkpoint_keeper.LOOK_S": 1.0,
}
NOISE = {  # a kilobyte that cannot be compressed
    "postgresql": "(select string_agg(sha512(int4send(16 * i + k)), '') from generate_series(1, 16) k)",
    "mysql": "random_bytes(1024)",
}


@pytest.fixture
async def pods(folder, monkeypatch):
    """Return an instance and a materializer over one storage node. Neither is started."""
    monkeypatch.setenv(ENV_CONSTANTS, json.dumps(CONSTANTS))
    nodes = StorageNodes(folder, count=1, lease_s=10.0, slow=None)
    nodes.config = replace(nodes.config, development=True)
    made = Agent(nodes, folder, 0), Agent(nodes, folder, 1, program="materializer")
    async with nodes:
        try:
            yield made
        finally:
            await asyncio.gather(*(agent.kill() for agent in made))


async def lead(writer):
    await writer.start()
    await writer.lead(SPEC)


async def create_noise(writer, engine, table, megabytes):
    options = "with (autovacuum_enabled = off)" if engine == "postgresql" else ""
    rows = f"select i, {NOISE[engine]} as s from {writer.dialect.series(1, 1024 * megabytes)}"
    await ask(writer, SPEC, f"create table {table} {options} as {rows}")


async def leave_free(nodes, megabytes):
    await nodes.hold(0, (await nodes.status(0)).bytes_used + megabytes * MIB)


@asynccontextmanager
async def refusing_spills(nodes):
    """Leave space for the log but not for spilled pages, also when older log is deleted meanwhile."""

    async def hold():
        while True:
            await leave_free(nodes, 90)
            await asyncio.sleep(0.1)

    holding = asyncio.create_task(hold())
    try:
        yield
    finally:
        await stop_tasks(holding)


async def make_full(writer):
    """Stop writes however slowly the log has grown, and then leave a little less space than they need to resume."""
    await leave_free(writer.nodes, (LEAST_RESERVE + HEADROOM) // MIB - 2)
    await writer.until(lambda status: status.full)
    await leave_free(writer.nodes, int(LEAST_RESERVE + BACK * HEADROOM) // MIB - 2)


async def await_image(writer, maker):
    """Wait until an image has all commits, and the log before it is gone. A full volume gets one at once."""
    end = (await writer.status()).durable_lsn
    assert await writer.put(names.SETTINGS, Settings(read_only=True, digest="full").to_json()) == 200
    await maker.until(lambda status: status.image_lsn >= end - 1)
    assert await writer.put(names.SETTINGS, Settings(digest="free").to_json()) == 200

    async def is_trimmed():
        status = await writer.nodes.status(0)
        files = list(writer.nodes.data(0).glob(f"{journal_file.FOLDER}/*{journal_file.SUFFIX}"))
        return len(files) == len(status.images) == 1 and status.log_start >= end - SEGMENT_MIB * MIB

    await eventually(is_trimmed, maker.log, seconds=DEADLINE_S, every=0.5)


async def drop(writer, engine, table):
    if engine == "postgresql":
        await ask(writer, SPEC, "begin read write", f"drop table {table}", "commit")
        return
    there = "show procedure status like 'borealis_drop_table'"
    await eventually(lambda: ask(writer, SPEC, there), writer.log, seconds=DEADLINE_S, every=0.5)
    with pytest.raises(writer.dialect.error, match="system schemas"):
        await ask(writer, SPEC, "call mysql.borealis_drop_table('mysql', 'borealis_events')")
    call = f"call mysql.borealis_drop_table('{SPEC.database_name}', '{table}')"
    with pytest.raises(writer.dialect.error, match="only the master user"):
        await ask(writer, replace(SPEC, master_username="other", master_password="p", database_name=""), call)
    await ask(writer, SPEC, call)


async def await_pages_below(maker, size):
    async def is_below():
        return (await maker.nodes.status(0)).page_bytes < size

    await eventually(is_below, maker.log, seconds=DEADLINE_S, every=0.5)


async def test_a_volume_that_one_table_has_filled_recovers_when_another_is_dropped(pods, engine):
    writer, maker = pods
    await lead(writer)
    await maker.start()
    if engine == "mysql":
        await ask(writer, SPEC, "create user other identified by 'p'", "grant execute on *.* to other")
    await create_noise(writer, engine, "earlier", 65)
    await await_image(writer, maker)
    epoch = (await writer.status()).epoch
    await leave_free(writer.nodes, 130)
    with suppress(writer.dialect.read_only_error, writer.dialect.cancelled_error):
        for number in itertools.count():
            await create_noise(writer, engine, f"later{number}", 1)
            await asyncio.sleep(0.2)  # a faster load is stopped earlier
    await writer.until(lambda status: status.full)
    assert 0 < number < 40  # the rest is for the reserve and for their image
    await await_image(writer, maker)
    await make_full(writer)
    pages = (await writer.nodes.status(0)).page_bytes
    await drop(writer, engine, "earlier")
    await await_pages_below(maker, pages - 40 * MIB)
    assert (await writer.until(lambda status: not status.full)).epoch == epoch
    await create_noise(writer, engine, "again", 1)


@pytest.mark.engine("postgresql")
@pytest.mark.parametrize(("remedy", "disk"), [("drop", 0), ("drop", 256), ("grow", 0)])
async def test_the_image_of_a_vacuum_does_not_fit(pods, engine, remedy, disk):
    """On a small disk the materializer streams the image, with replay paused."""
    writer, maker = pods
    await lead(writer)
    await create_noise(writer, engine, "kept", 1)
    await create_noise(writer, engine, "large", 80)
    with small_disk(maker, disk) if disk else nullcontext():
        await maker.start()
        await await_image(writer, maker)
        await maker.kill()
        await ask(writer, SPEC, "vacuum freeze large")
        end = (await writer.status()).durable_lsn
        await make_full(writer)
        await maker.start()
        await maker.until(lambda status: "no space" in status.message)
        if not disk:  # the first refused image may have been captured in the middle of the vacuum
            await maker.until(lambda status: "no space" in status.message and status.next_image > 40 * MIB)
        if remedy == "drop":
            await drop(writer, engine, "large")
            await await_pages_below(maker, 25 * MIB)
        else:
            await leave_free(writer.nodes, 500)
        await maker.until(lambda status: status.image_lsn >= end and not status.faults)
        await writer.until(lambda status: not status.full)
        await maker.kill()
    await writer.kill()
    await writer.start()
    await writer.ready(Role.READER)
    assert await ask(writer, SPEC, "select count(*) from kept") == [(1024,)]


@pytest.mark.engine("postgresql")
async def test_a_drop_frees_a_full_volume_soon_after_the_materializer_has_rebased(pods, engine, monkeypatch):
    """In a large database, a re-base is slow, and the materializer skips the following ones for a long time."""
    monkeypatch.setenv(ENV_CONSTANTS, json.dumps({**CONSTANTS, "instance.agent.imaging.own_rebase.TIME_SHARE": 1e-6}))
    writer, maker = pods
    await lead(writer)
    await create_noise(writer, engine, "large", 80)
    with small_disk(maker, 256):
        await maker.start()
        await await_image(writer, maker)
        assert "pages will be evicted" in maker.log()
        await make_full(writer)
        await drop(writer, engine, "large")
        await await_pages_below(maker, 25 * MIB)
        await writer.until(lambda status: not status.full)
        await maker.kill()


@pytest.mark.engine("postgresql")
async def test_small_disks_on_a_full_volume(pods):
    """An instance says why it cannot replay, and starts once there is space. A scan there needs none."""
    writer, maker = pods
    rows = 50_000  # 400 MB
    await lead(writer)
    await write(writer, WIDE.format("wide", rows), spec=SPEC)
    await writer.kill()
    await leave_free(writer.nodes, 40)
    with small_disk(writer, 192):
        await writer.start()
        await writer.until(lambda status: status.role is Role.STOPPED)
        status = await writer.until(lambda status: status.role is Role.ATTACHING)
        assert "cannot be spilled" in status.cache.refusal
        assert not status.stranded
        await leave_free(writer.nodes, 500)
        await writer.ready(Role.READER)
        await writer.take_over()
        await maker.start()
        await maker.make_image(writer, SPEC)
        await maker.kill()
        await writer.kill()
        await leave_free(writer.nodes, 110)
        await writer.start()
        await writer.until(lambda status: status.role is Role.READER)
        await writer.take_over()
        await ask(writer, SPEC, "update wide set i = 0 where ctid = '(4,1)'")
        total = [(rows * (rows + 1) // 2 - 5,)]
        assert await ask(writer, SPEC, "select sum(i) from wide") == total
        async with refusing_spills(writer.nodes):
            with pytest.raises(psycopg.errors.DiskFull):  # it fills the disk with changed pages, as autovacuum may
                await ask(writer, SPEC, "vacuum freeze wide")
            for _ in range(2):
                assert await ask(writer, SPEC, "select sum(i) from wide") == total
        await writer.kill()


@pytest.mark.engine("mysql")
async def test_the_master_user_gets_its_password_on_a_full_volume_and_its_privileges_afterwards(pods):
    writer, _ = pods
    await lead(writer)
    assert await writer.put(names.SETTINGS, Settings(read_only=True, digest="full").to_json()) == 200
    await eventually(lambda: ask(writer, SPEC, "select 1 from dual where @@read_only"), writer.log)
    changed = replace(SPEC, master_username="successor", master_password="another", database_name="", digest="changed")
    assert await writer.apply(changed) == 200
    assert await ask(writer, changed, "select @@read_only") == [(1,)]
    assert await writer.put(names.SETTINGS, Settings(digest="free").to_json()) == 200
    granted = "select 1 from information_schema.user_privileges where privilege_type = 'CREATE USER'"
    await eventually(lambda: ask(writer, changed, granted), writer.log, seconds=DEADLINE_S, every=0.5)
