"""A writer under load and a materializer beside it, as real processes over six storage nodes."""

import asyncio
import json
import os
import re
import signal
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import DatabaseSpec, Role
from borealis_engine.contract.volume import parse_lsn
from borealis_engine.service.host.signals import freeze_all, signal_all
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.hot_pages import recall_hot_pages
from borealis_engine.volume.client.images import HOLD_S
from borealis_engine.volume.client.members import Members

from tests.suites import FULL

from .tables import require_equal

pytestmark = [pytest.mark.postgres, pytest.mark.long]
SPEC = DatabaseSpec(master_username="master", master_password="s3'cret", database_name="app", digest="d1")
ACCOUNTS = 20_000
PADDING = {"mysql": f", padding char(60) default '{'x' * 60}'"}  # so that a row makes as much log as in PostgreSQL
SEGMENT = 4 << 20  # bytes; the alignment of no engine's log is larger
COMPARE = {names.ENV_COMPARE_IMAGES: "true", names.ENV_HASTY_IMAGES: "true"}  # hasty: due by log, not by the processor


@pytest.fixture
async def nodes(folder: Path) -> AsyncIterator[StorageNodes]:
    nodes = StorageNodes(folder)
    nodes.config = replace(nodes.config, replay_target=0.2)
    async with nodes:
        yield nodes


@pytest.fixture
async def pods(nodes: StorageNodes, folder: Path) -> AsyncIterator[list[Agent]]:
    """Return a writer, a materializer, and two more of them that are not started: a reader and a materializer."""
    programs = ("agent", "materializer", "agent", "materializer")
    made = [Agent(nodes, folder, number, program=program) for number, program in enumerate(programs)]
    try:
        await made[0].start()
        await made[0].lead(SPEC)
        await made[1].start(COMPARE)
        yield made
        await require_equal(made, SPEC)
    finally:
        for agent in made:
            signal_all(signal.SIGCONT, agent.server_pids())
            await agent.kill()


async def make_image(bank: Bank, writer: Agent, maker: Agent) -> int:
    """Write log until there is a new image, and return where its replay begins."""
    before = (await maker.ready(Role.MATERIALIZER)).image_lsn
    await bank.fill(writer, 12)
    return (await maker.until(lambda status: status.image_lsn > before)).image_lsn


async def begins_an_image(maker: Agent) -> None:
    """Wait until replay stands still for the next image."""
    before = maker.log().count(maker.dialect.paused)
    await eventually(lambda: maker.log().count(maker.dialect.paused) != before, seconds=DEADLINE_S, every=0.005)


class Bank:
    """TPC-B-like load: each transaction moves money between accounts, so their sum stays 0."""

    def __init__(self) -> None:
        self.transactions = 0

    async def open(self, writer: Agent) -> None:
        padding = PADDING.get(os.environ[names.ENV_ENGINE], "")
        async with await writer.connect(SPEC) as connection:
            await connection.execute("create table accounts(id int primary key, balance int not null, filler char(84))")
            await connection.execute(f"insert into accounts select i, 0, '' from {writer.dialect.series(1, ACCOUNTS)}")
            await connection.execute(f"create table history(id int, delta int, at timestamp default now(){padding})")

    async def run(self, writer: Agent, seed: int) -> None:
        with suppress(writer.dialect.error):
            async with await writer.connect(SPEC) as connection:
                number = seed
                while True:
                    number = number * 48271 % 2147483647
                    a = number % ACCOUNTS + 1
                    b = (number // 7) % ACCOUNTS + 1
                    await connection.execute("begin")
                    await connection.execute("update accounts set balance = balance + 1 where id = %s", (a,))
                    await connection.execute("update accounts set balance = balance - 1 where id = %s", (b,))
                    await connection.execute("insert into history(id, delta) values (%s, 1)", (a,))
                    await connection.execute("commit")
                    self.transactions += 1

    async def books(self, agent: Agent) -> list[tuple[object, ...]]:
        """Return what must be equal on every instance. The first number is 0."""
        query = """
            select (select sum(balance) from accounts), (select count(*) from history), (select sum(delta) from history)
        """
        async with await agent.connect(SPEC) as connection:
            found = await (await connection.execute(query)).fetchall()
        assert found[0][0] == 0
        return found

    async def fill(self, writer: Agent, mib: int) -> None:
        """Write some log at once."""
        async with await writer.connect(SPEC) as connection:
            for _ in range(mib):
                await connection.execute(
                    f"insert into history(id, delta) select i, 0 from {writer.dialect.series(1, 14000)}"
                )


async def test_images_appear_the_log_ends_and_a_reader_attaches_from_the_newest(pods: list[Agent]) -> None:
    writer, maker, reader, _ = pods
    bank = Bank()
    await bank.open(writer)
    load = [asyncio.create_task(bank.run(writer, seed)) for seed in (11, 22)]
    for _ in range(3 if FULL else 2):
        image = await make_image(bank, writer, maker)
    assert await maker.post(names.PROMOTE) == 409
    assert (await writer.until(lambda status: status.image_lsn >= image)).image_lsn == image
    for number in range(6):
        await writer.nodes.shows(number, lambda status: status.log_start >= image - image % SEGMENT)
    await reader.start()
    assert (
        (await reader.ready(Role.READER)).attached_lsn >= image - image % SEGMENT > (await writer.status()).attached_lsn
    )
    for task in load:
        task.cancel()
    await asyncio.gather(*load, return_exceptions=True)
    assert bank.transactions > 0
    await same_books(bank, writer, reader)
    await compared(maker)


async def same_books(bank: Bank, writer: Agent, reader: Agent) -> None:
    """Wait until the reader has replayed all, and compare what both answer."""
    durable = (await writer.status()).durable_lsn
    await reader.until(lambda status: status.ready and status.replay_lsn >= durable)
    assert await bank.books(reader) == await bank.books(writer)


async def compared(maker: Agent) -> None:
    """Require that images were compared with the directory, and none differed."""
    _, text = await maker.probe("/metrics")
    assert "borealis_instance_image_differences_total 0.0" in text, re.findall("differs from.*", maker.log())
    assert "borealis_instance_images_compared_total 0.0" not in text


async def test_a_failover_while_an_image_is_made_harms_neither(pods: list[Agent]) -> None:
    writer, maker, reader, _ = pods
    bank = Bank()
    await bank.open(writer)
    await make_image(bank, writer, maker)
    await reader.start()
    await reader.ready(Role.READER)
    fill = asyncio.create_task(bank.fill(writer, 30))
    await begins_an_image(maker)
    await writer.kill()
    await asyncio.gather(fill, return_exceptions=True)
    assert await reader.post(names.PROMOTE) == 202
    epoch = (await reader.ready(Role.WRITER)).epoch
    await make_image(bank, reader, maker)
    await reader.until(lambda status: status.image_lsn > 0)
    assert (await maker.status()).epoch == epoch
    await writer.start()
    await same_books(bank, reader, writer)
    await compared(maker)


async def test_an_instance_becomes_the_writer_before_it_has_its_pages(pods: list[Agent]) -> None:
    """It has clients that write from the first moment on, and is killed, too."""
    writer, maker, reader, _ = pods
    bank = Bank()
    await bank.open(writer)
    await bank.fill(writer, 40)
    await make_image(bank, writer, maker)
    for old, new in ((writer, reader), (reader, writer)):
        books = await bank.books(old)
        done = bank.transactions
        await old.kill()
        await new.start()
        await new.until(lambda status: True)
        assert await new.post(names.PROMOTE) == 202
        await new.ready(Role.WRITER)
        load = [asyncio.create_task(bank.run(new, seed)) for seed in (11, 22)]
        await eventually(
            lambda new=new, done=done: "fetched the last of" in new.log() and bank.transactions >= done + 50,
            seconds=DEADLINE_S,
            every=0.01,
        )
        for task in load:
            task.cancel()
        await asyncio.gather(*load, return_exceptions=True)
        [(_, rows, _)] = await bank.books(new)
        [(_, before, _)] = books
        assert int(str(rows)) >= int(str(before)) + 50
        await make_image(bank, new, maker)
    await compared(maker)


@pytest.mark.engine("postgresql")
async def test_after_all_instances_have_died_a_new_one_first_fetches_what_the_last_writer_had_in_its_buffers(
    pods: list[Agent],
) -> None:
    """It answers from these pages while no storage node does."""
    writer, maker, new, _ = pods
    bank = Bank()
    async with await writer.connect(SPEC) as client:
        await client.execute("create table cold as select i, repeat('x', 900) from generate_series(1, 60000) i")
        await bank.open(writer)
        query = "select pg_relation_filepath('accounts'), pg_current_wal_insert_lsn()::text"
        [(file, end)] = await (await client.execute(query)).fetchall()
    while await make_image(bank, writer, maker) < parse_lsn(str(end)):
        pass  # that one has no accounts yet
    nodes = writer.nodes
    volume = Members(tls=nodes.tls(names.ROLE_INSTANCE), identity="test", config=nodes.config)
    async with asyncio.timeout(DEADLINE_S):
        while f"{file} " not in await recall_hot_pages(volume):  # noqa: ASYNC110
            await asyncio.sleep(0.2)
    await writer.kill()
    await maker.kill()
    await new.start()
    await eventually(lambda: "hot pages after" in new.log(), seconds=DEADLINE_S, every=0.005)
    signal_all(signal.SIGSTOP, (node.pid for node in nodes.processes.values()))
    try:
        async with asyncio.timeout(5), await new.connect(SPEC) as client:  # a missing page is an error after ten
            found = await (await client.execute("select count(*), sum(balance) from accounts")).fetchall()
            assert found == [(ACCOUNTS, 0)]
        assert not (await new.status()).warming
    finally:
        signal_all(signal.SIGCONT, (node.pid for node in nodes.processes.values()))


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP], ids=lambda how: how.name)
async def test_a_materializer_that_dies_or_freezes_at_any_step_loses_nothing(
    pods: list[Agent], how: signal.Signals
) -> None:
    writer, maker, reader, other = pods
    bank = Bank()
    await bank.open(writer)
    await make_image(bank, writer, maker)
    for moment in (0.0, 0.1, 0.4, 1.0) if FULL else (0.4 if how is signal.SIGKILL else 0.1,):
        fill = asyncio.create_task(bank.fill(writer, 12))
        await begins_an_image(maker)
        await asyncio.sleep(moment)
        assert maker.process is not None
        if how is signal.SIGKILL:
            await maker.kill()
            await maker.start(COMPARE)
        else:
            pids = freeze_all([maker.process.pid, *maker.server_pids()])
        await fill
        if how is signal.SIGSTOP:
            await other.start(COMPARE)
            await make_image(bank, writer, other)
            await other.kill()
            signal_all(signal.SIGCONT, pids)
        await make_image(bank, writer, maker)
    await reader.start()
    await same_books(bank, writer, reader)
    await compared(maker)


async def test_a_materializer_that_is_far_behind_makes_images_on_its_way(pods: list[Agent]) -> None:
    writer, maker, _, behind = pods
    await maker.kill()
    constants = {
        "instance.agent.replay.following.Following.caught_up": False,
        "instance.agent.imaging.materializer.BEHIND_S": 0,
    }
    await behind.start({**COMPARE, ENV_CONSTANTS: json.dumps(constants)})
    bank = Bank()
    before = (await writer.status()).durable_lsn
    await bank.open(writer)
    await bank.fill(writer, 12)
    assert not (await behind.until(lambda status: status.image_lsn > before)).ready


async def test_two_materializers_at_once_and_a_reader_that_slept_while_the_log_ended(pods: list[Agent]) -> None:
    writer, maker, reader, other = pods
    bank = Bank()
    await bank.open(writer)
    await reader.start()
    await reader.ready(Role.READER)
    await other.start(COMPARE)
    await other.ready(Role.MATERIALIZER)
    assert reader.process is not None
    asleep = [reader.process.pid, *reader.server_pids()]
    signal_all(signal.SIGSTOP, asleep)
    durable = (await writer.status()).durable_lsn
    for _ in range(3):
        await make_image(bank, writer, maker)
    for number in range(6):
        await writer.nodes.shows(number, lambda status: status.log_start > durable)
    signal_all(signal.SIGCONT, asleep)
    await reader.until(lambda status: status.replay_lsn > durable)
    await same_books(bank, writer, reader)
    assert "removed transaction log that this instance needs" in reader.log()
    await compared(maker)
    await other.until(lambda status: status.role is Role.MATERIALIZER and status.image_lsn > 0)


async def begin_subtransactions(client, bank: Bank, writer: Agent, maker: Agent) -> None:
    """Begin a transaction with 70 savepoints, and wait for an image of it."""
    await client.execute("begin")
    for number in range(70):
        await client.execute(f"savepoint s{number}")
        await client.execute("insert into history values (1, 1000000)")
    cursor = await client.execute("select pg_current_wal_insert_lsn()::text")
    [(end,)] = await cursor.fetchall()
    while await make_image(bank, writer, maker) < parse_lsn(str(end)):
        pass  # that one began before the last savepoint


async def count_abandoned(nodes: StorageNodes) -> int:
    """Return how many handshakes the storage nodes have seen abandoned."""
    total = 0
    async with aiohttp.ClientSession() as session:
        for number in range(6):
            async with session.get(f"http://{nodes.address(number + 1)}:{names.PROBE_PORT}/metrics") as reply:
                found = re.search(r'connections_dropped_total\{reason="rejected"\} (\d+)', await reply.text())
            total += int(found[1])
    return total


@pytest.mark.engine("postgresql")
async def test_the_only_instance_comes_back_from_an_image_of_a_transaction_with_many_subtransactions(
    pods: list[Agent],
) -> None:
    """A standby that begins there admits no session while the transaction runs. Its writer is dead."""
    writer, maker, *_ = pods
    bank = Bank()
    await bank.open(writer)
    async with await writer.connect(SPEC) as client:
        await begin_subtransactions(client, bank, writer, maker)
        books = await bank.books(writer)
        await writer.kill()
        await maker.kill()
        await client.close()  # or the block's end would commit, on a server that is gone
    await writer.start()
    await writer.until(lambda status: status.role is Role.ATTACHING and "64 subtransactions" in status.message)
    assert await writer.post(names.PROMOTE) == 202
    await writer.ready(Role.WRITER)
    assert await bank.books(writer) == books


@pytest.mark.engine("postgresql")
async def test_a_reader_that_waits_for_a_transaction_with_many_subtransactions_opens_few_connections(
    pods: list[Agent],
) -> None:
    writer, maker, reader, _ = pods
    bank = Bank()
    await bank.open(writer)
    async with await writer.connect(SPEC) as client:
        await client.execute("create table large as select generate_series(1, 100000)")  # its pages come on demand
        await begin_subtransactions(client, bank, writer, maker)
        await reader.start()
        await reader.until(lambda status: "64 subtransactions" in status.message)
        before = await count_abandoned(writer.nodes)
        await asyncio.sleep(2 * HOLD_S)  # the period that is measured
        assert await count_abandoned(writer.nodes) - before <= 6
        await client.execute("rollback")
    await reader.ready(Role.READER)
