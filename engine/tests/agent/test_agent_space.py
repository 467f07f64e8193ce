"""A real server on storage nodes that fill up.

Writing stops in time, no commit fails, and more space ends the stop.
"""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import DatabaseSpec, Role, StorageState
from borealis_engine.instance.agent.writer.free_space import BEYOND_S
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.testing.dialect import Dialect
from borealis_engine.testing.pages import fake_image
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.transport.tasks import stop_tasks

pytestmark = [pytest.mark.postgres, pytest.mark.long]
MIB = 1 << 20
DEADLINE_S = 60.0
SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="app", digest="d")
WIDE = "select g, repeat(md5(g::text), 40) as wide from generate_series(1, 700000) g"  # 900 MB
SLOW = f"{WIDE}, lateral (select pg_sleep(0.0001 * sign(g))) s"  # so the room left lasts on a fast machine as well
BEGIN = "start transaction read write"  # explicitly read-write, which default_transaction_read_only does not prevent


class Small:
    """A writer and a reader over six storage nodes with claims of 400 MiB."""

    def __init__(self, nodes: StorageNodes, writer: Agent, reader: Agent) -> None:
        self.nodes = nodes
        self.writer = writer
        self.reader = reader
        self.acked: list[int] = []
        self.reads = 0

    async def claim(self, size: int) -> None:
        for number in range(6):
            await self.nodes.hold(number, size)

    async def insert(self) -> None:
        """Commit numbered rows one by one as long as the server allows it."""
        async with await self.writer.connect(SPEC) as connection:
            while True:
                number = len(self.acked)
                await connection.execute("insert into numbers values (%s)", (number,))
                self.acked.append(number)
                await asyncio.sleep(0.01)

    async def read(self) -> None:
        """Read from the reader all the time. Any refusal fails the test."""
        async with await self.reader.connect(SPEC) as connection:
            while True:
                await connection.execute("select count(*) from numbers")
                self.reads += 1
                await asyncio.sleep(0.05)

    async def on_writer(self, *statements: str) -> None:
        async with await self.writer.connect(SPEC) as connection:
            for statement in statements:
                await connection.execute(statement)

    async def all_serve(self) -> None:
        for number in range(6):
            assert (await self.nodes.status(number)).state in (StorageState.CURRENT, StorageState.CATCHING_UP)
        assert (await self.reader.status()).ready


@pytest.fixture
async def small(folder: Path) -> AsyncIterator[Small]:
    async with StorageNodes(folder) as nodes:
        writer, reader = (Agent(nodes, folder, number) for number in range(2))
        try:
            await writer.start()
            await writer.lead(SPEC)
            await reader.start()
            await reader.ready(Role.READER)
            made = Small(nodes, writer, reader)
            await made.on_writer("create table numbers (number int)")
            there = (await writer.status()).durable_lsn
            await reader.until(lambda status: status.replay_lsn >= there)
            await made.claim(400 * MIB)
            yield made
        finally:
            for agent in (writer, reader):
                await agent.kill()


async def copy(small: Small) -> None:
    """Stream 800 MB into a table in a session that insists on writing.

    After a cancelled COPY, PostgreSQL drops the remaining data, and psycopg reads the result only at the end.
    """
    async with await small.writer.connect(SPEC) as connection:
        await connection.execute(BEGIN)
        await connection.execute("create table copied (t text)")
        async with connection.cursor().copy("copy copied from stdin") as stream:
            for _ in range(100_000):
                await stream.write("x" * 8000 + "\n")


@pytest.mark.engine("postgresql")
async def test_a_statement_that_would_fill_the_disks_is_cancelled_and_writing_goes_on_with_more_room(
    small: Small,
    dialect: Dialect,
) -> None:
    inserting = asyncio.ensure_future(small.insert())
    reading = asyncio.ensure_future(small.read())
    async with asyncio.timeout(DEADLINE_S):
        while not small.reads:  # noqa: ASYNC110 - before any commit of the table has reached it
            await asyncio.sleep(0.05)
    epoch = (await small.writer.status()).epoch
    with pytest.raises(dialect.cancelled_error):
        await small.on_writer(f"create table big as {WIDE}")
    status = await small.writer.until(lambda status: bool(status.full))
    assert "enlarge" in status.full
    with pytest.raises(dialect.read_only_error):
        await inserting
    with pytest.raises(dialect.read_only_error, match="CREATE TABLE"):
        await small.on_writer("create table small (a int)")
    for _ in range(2):
        with pytest.raises(dialect.cancelled_error):
            await small.on_writer(BEGIN, f"create table big as {SLOW}")
    with pytest.raises(dialect.connection_error):  # cancelled, or terminated in the middle of a message
        await copy(small)
    await small.all_serve()
    assert (await small.writer.until(lambda status: status.ready)).epoch == epoch, small.writer.log()
    await small.claim(4096 * MIB)
    status = await small.writer.until(lambda status: not status.full)
    assert (status.role, status.epoch) == (Role.WRITER, epoch), small.writer.log()
    await small.on_writer("insert into numbers values (-1)")
    async with await small.writer.connect(SPEC) as connection:
        found = await (await connection.execute("select number from numbers where number >= 0 order by 1")).fetchall()
    assert small.acked
    assert {number for (number,) in found} >= set(small.acked)
    before = small.reads
    async with asyncio.timeout(DEADLINE_S):
        while small.reads == before:
            assert not reading.done(), await reading
            await asyncio.sleep(0.05)
    reading.cancel()


@pytest.mark.engine("postgresql")  # no session of MySQL can insist on writing
async def test_log_that_does_not_fit_ends_the_leadership_and_its_successor_serves_in_the_reserve(
    small: Small, dialect: Dialect
) -> None:
    """The space ends suddenly, as if something else had filled the disks.

    Log without a quorum is void, and a reader takes over.
    """
    inserting = asyncio.ensure_future(small.insert())
    reading = asyncio.ensure_future(small.read())
    async with asyncio.timeout(DEADLINE_S):
        while len(small.acked) < 20:
            assert not inserting.done(), await inserting
            await asyncio.sleep(0.05)
    await small.on_writer(f"create table several as select i, repeat('x', 1000) as s from {dialect.series(1, 20000)}")
    for number in range(6):
        await small.nodes.hold(number, (await small.nodes.status(number)).bytes_used + 24 * MIB)
    insisting = [asyncio.ensure_future(small.on_writer(*[BEGIN, "insert into numbers values (-1)", "commit"] * 99999))
                 for _ in range(4)]  # fmt: skip
    await small.writer.until(lambda status: status.role is not Role.WRITER)
    assert "the log exceeds the available space" in small.writer.log()
    with pytest.raises(dialect.error):
        await inserting
    for each in insisting:
        with pytest.raises(dialect.error):
            await each
    assert await small.reader.post(names.PROMOTE) == 202
    reading.cancel()
    await small.reader.until(lambda status: status.role is Role.WRITER and status.ready and bool(status.full))
    async with await small.reader.connect(SPEC) as connection:
        found = await (await connection.execute("select number from numbers where number >= 0 order by 1")).fetchall()
        assert {number for (number,) in found} >= set(small.acked)
        with pytest.raises(dialect.read_only_error):
            await connection.execute("insert into numbers values (-1)")
        await small.claim(4096 * MIB)
        await small.reader.until(lambda status: not status.full)
        await connection.execute("insert into numbers values (-1)")


@pytest.mark.engine("postgresql")
async def test_a_page_image_that_fills_small_claims_causes_no_failover(small: Small, tmp_path: Path) -> None:
    """Pages may fill a disk further than WAL may, since WAL is only removed once a page image is complete."""
    nodes = small.nodes
    writer = small.writer
    await small.claim(4096 * MIB)
    await small.on_writer(f"create table big as {WIDE} limit 60000")  # more WAL than one journal file holds
    for number in range(6):
        await nodes.hold(number, (await nodes.status(number)).bytes_used + 72 * MIB)
    image = fake_image(tmp_path, *[2 * MIB] * 60)
    members = Members(tls=nodes.tls(names.ROLE_INSTANCE), identity="materializer", config=nodes.config)

    async def are_filled() -> bool:
        return all([(await nodes.status(number)).bytes_free < 36 * MIB for number in range(6)])

    uploading = asyncio.create_task(ImageClient(members, zone="zone-a").publish(image.manifest, image.fresh))
    try:
        await eventually(are_filled, every=0.2)
    finally:
        await stop_tasks(uploading)
    epoch = (await writer.until(lambda status: bool(status.full))).epoch
    async with asyncio.timeout(DEADLINE_S):
        await small.on_writer(f"select pg_sleep({BEYOND_S + 2})", BEGIN, "insert into numbers values (1)", "commit")
    status = await writer.status()
    assert (status.role, status.epoch, bool(status.full)) == (Role.WRITER, epoch, True)


@pytest.mark.engine("mysql")
@pytest.mark.parametrize("holding", ["lock tables other write", "update other set i = 2 where sleep(600)"])
async def test_a_session_that_has_changed_no_row_cannot_keep_a_full_volume_writable(
    small: Small, dialect: Dialect, holding: str
) -> None:
    await small.on_writer("create table other (i int primary key)", "insert into other values (1)")
    held = "select 1 from performance_schema.metadata_locks where object_name = 'other'"

    async def is_read_only() -> bool:
        return await ask(small.writer, SPEC, "select @@read_only") == [(1,)]

    async with await small.writer.connect(SPEC) as holder:
        running = asyncio.gather(holder.execute(holding), return_exceptions=True)
        await eventually(lambda: ask(small.writer, SPEC, held))
        await small.claim(64 * MIB)
        await small.writer.until(lambda status: bool(status.full))
        await eventually(is_read_only, every=0.3)
        await running
    with pytest.raises(dialect.read_only_error):
        await small.on_writer("insert into numbers values (1)")
