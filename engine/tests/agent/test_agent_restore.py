"""A new volume begins with the content of another one: of now, of an LSN, or of a time."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import DatabaseSpec, Role
from borealis_engine.contract.volume import Lsn, format_lsn, parse_lsn
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask, at
from borealis_engine.testing.clones import CloneNodes, cloning, count_bytes, revise

pytestmark = pytest.mark.postgres
SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="app", digest="d")
NEW = replace(SPEC, master_password="another password", digest="e")


@pytest.fixture
async def writer(folder: Path) -> AsyncIterator[Agent]:
    nodes = StorageNodes(folder, cluster="source")
    nodes.config = replace(nodes.config, replay_target=0.2)
    async with nodes:
        agent = Agent(nodes, folder, 0)
        try:
            await agent.start()
            await agent.lead(SPEC)
            yield agent
        finally:
            await agent.kill()


async def restored(writer: Agent, folder: Path, point: str) -> list[int]:
    """Return the rows of a new volume that began at a point, and show that both volumes take more."""
    folder.mkdir()  # noqa: ASYNC240
    async with cloning(CloneNodes(folder, writer.nodes, point)) as (first, second, *_):
        await first.start()
        await first.lead(NEW)
        found = [int(str(row[0])) for row in await ask(first, NEW, "select i from t order by i")]
        await ask(first, NEW, "insert into t values (-1) returning i")
        await second.start()
        await second.ready(Role.READER)
        assert await ask(second, NEW, "select i from t where i = -1") == [(-1,)]
    assert await ask(writer, SPEC, "select i from t where i = -1") == []
    return found


async def test_a_new_volume_begins_with_another_ones_content(writer: Agent, folder: Path) -> None:
    await ask(
        writer, SPEC, "create table t(i int primary key)", "insert into t select generate_series(1, 500) returning 1"
    )
    [(lsn, time)] = await ask(writer, SPEC, "select pg_current_wal_flush_lsn()::text, clock_timestamp()::text")
    await ask(writer, SPEC, "select pg_sleep(0.1)")
    await ask(writer, SPEC, "insert into t values (1000) returning 1")
    before, now = [*range(1, 501)], [*range(1, 501), 1000]
    assert await restored(writer, folder / "1", "latest") == now
    assert await restored(writer, folder / "2", str(lsn)) == before
    assert await restored(writer, folder / "3", at(time)) == before


async def test_a_time_after_which_nothing_was_committed(writer: Agent, folder: Path) -> None:
    await ask(writer, SPEC, "create table t(i int primary key)", "insert into t values (1) returning i")
    [(time,)] = await ask(writer, SPEC, "select clock_timestamp()::text")
    assert await restored(writer, folder / "1", at(time)) == [1]


async def test_a_timeline_has_only_just_begun_at_the_point(writer: Agent, folder: Path) -> None:
    """PostgreSQL learns of a timeline only once that has more than its first record."""
    lines = map(json.loads, writer.log().splitlines())
    (start,) = (parse_lsn(line["lsn"]) for line in lines if line["message"] == "elected")
    async with cloning(CloneNodes(folder / "copy", writer.nodes, format_lsn(Lsn(start + 48)))) as (agent, *_):
        await agent.start()
        await agent.lead(NEW)


async def test_a_transaction_with_many_subtransactions_is_open_at_the_point(writer: Agent, folder: Path) -> None:
    """A standby that begins meanwhile admits nobody until it has ended, and here the log ends before."""
    await ask(writer, SPEC, "create table t(i int primary key)", "insert into t values (1) returning i")
    async with await writer.connect(SPEC) as client:
        await client.execute("create table log(s text)")
        await client.execute("begin")
        for number in range(2, 102):
            await client.execute(f"savepoint s{number}; insert into t values ({number})".encode())
        maker = Agent(writer.nodes, folder, 4, program="materializer")
        await maker.start({names.ENV_HASTY_IMAGES: "true"})
        await maker.ready(Role.MATERIALIZER)
        await ask(writer, SPEC, "insert into log select repeat('x', 900) from generate_series(1, 30000) returning 1")
        await maker.until(lambda status: status.image_lsn > 0)
        await maker.kill()
        [(now,)] = await ask(writer, SPEC, "select clock_timestamp()::text")
        await ask(writer, SPEC, "insert into t values (1000) returning i")
        assert await restored(writer, folder / "1", "latest") == [1, 1000]
        assert await restored(writer, folder / "2", at(now)) == [1]


async def test_a_copy_of_now_has_what_the_storage_nodes_of_its_zone_have_not_heard_of(
    writer: Agent, folder: Path
) -> None:
    """The last commit comes while they are down, and its writer dies with the news. A successor tells them later."""
    await ask(writer, SPEC, "create table t(i int primary key)", "insert into t values (1) returning i")
    nodes, successor = writer.nodes, Agent(writer.nodes, folder, 3)
    await successor.start()
    await successor.ready(Role.READER)
    await nodes.kill(0, 3)
    await ask(writer, SPEC, "insert into t values (2) returning i")
    await writer.kill()
    await nodes.start(0, 3, format_disk=False)
    copying = asyncio.create_task(restored(successor, folder / "1", "latest"))
    log = folder / "1" / "copy-instance-0.log"
    async with asyncio.timeout(DEADLINE_S):
        while not log.exists() or '"attaching"' not in log.read_text():  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    await asyncio.sleep(1)  # an answer without the commit would have come by now
    assert await successor.post(names.PROMOTE) == 202
    await successor.ready(Role.WRITER)
    assert await copying == [1, 2]
    await successor.kill()


@pytest.mark.parametrize(
    ("point", "words"),
    [("FFFFFFF/0", "its log ends at"), ("0/1", "its log begins at"), ("2999-01-01T00:00:00Z", "lies in the future")],
    ids=["late", "early", "time"],
)
async def test_a_point_that_does_not_exist_is_told_and_makes_nothing(
    writer: Agent, folder: Path, point: str, words: str
) -> None:
    async with cloning(CloneNodes(folder / "copy", writer.nodes, point)) as (agent, *_):
        await agent.start()
        await agent.until(lambda status: status.role is Role.STARTING)
        assert await agent.post(names.PROMOTE) == 202
        await agent.until(lambda status: words in status.message)


async def test_another_instance_copies_anew_if_the_first_one_dies_with_its_image(writer: Agent, folder: Path) -> None:
    """The first one's image is on the storage nodes by then. Unless it was elected, the image belongs to no log."""
    await ask(writer, SPEC, "create table t(i int primary key)", "insert into t values (1) returning i")
    async with cloning(CloneNodes(folder / "copy", writer.nodes, "latest")) as (first, second, third):
        await first.start()
        await first.until(lambda status: status.role is Role.STARTING)
        assert await first.post(names.PROMOTE) == 202
        await first.until(lambda status: "restored the source's content" in first.log())
        await first.kill()
        await second.start()
        await second.lead(NEW)
        await ask(second, NEW, "insert into t values (2) returning i")
        await third.start()
        await third.ready(Role.READER)
        assert await ask(third, NEW, "select i from t order by i") == [(1,), (2,)]


SUM = "select count(*), sum(hashtext(s)) from large"


async def test_clones_serve_with_borrowed_pages_until_they_have_copied_them(writer: Agent, folder: Path) -> None:
    maker = Agent(writer.nodes, folder, 4, program="materializer")
    await maker.start({names.ENV_HASTY_IMAGES: "true"})
    large = "create table large as select i, sha512(i::text::bytea)::text as s from generate_series(1, 100000) i"
    await ask(writer, SPEC, large, "select")
    await maker.make_image(writer, SPEC)
    await maker.kill()
    child = CloneNodes(folder / "1", writer.nodes, "latest")
    async with asyncio.timeout(2 * DEADLINE_S), cloning(child, lends=False) as (first, *_):
        await first.start()
        leading = asyncio.create_task(first.lead(NEW))
        await first.until(lambda status: "waiting until the source keeps" in status.message)
        assert not (await child.status(0)).has_image, "no volume begins before the loan"
        await child.lend()
        await leading
        own, borrowed = await count_bytes(child)
        assert own < borrowed / 20
        wanted = await ask(first, NEW, "update large set s = 'changed' where i < 10", SUM)

        grandchild = CloneNodes(folder / "2", child, "latest", cluster="second")
        async with cloning(grandchild) as (second, reader, _):
            await second.start()
            await second.lead(NEW)
            assert await ask(second, NEW, SUM) == wanted
            await revise(grandchild, second, copy_on_write=False)
            while (await count_bytes(grandchild))[1]:  # noqa: ASYNC110
                await asyncio.sleep(0.2)
            await revise(grandchild, second, origins=())
            await reader.start()
            await reader.ready(Role.READER)
            assert await ask(reader, NEW, SUM) == wanted
