"""A database, its statements and its logs are larger than the disks of MySQL's instances, on an encrypted volume.

The tests run in order, on one volume.
"""

import asyncio
import json
import subprocess
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, replace

import pytest
import pytest_asyncio
from borealis_engine.contract import names
from borealis_engine.contract.status import Role
from borealis_engine.contract.volume import SPILL_LIMIT, Lsn
from borealis_engine.engines.postgres.testing import place
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask
from borealis_engine.testing.clones import RestoredNodes, revise
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.prepared_image import prepare_image
from borealis_engine.testing.waiting import eventually

from tests.suites import FULL

from ...small_disk import mount_small_disk
from ..conftest import HURRIED
from ..sources import NEW, SPEC, Backup, running

pytestmark = [pytest.mark.engine("mysql"), pytest.mark.asyncio(loop_scope="module")]
MIB = 1 << 20
DISK = (512 if FULL else 192) * MIB
COMMITS = 250 if FULL else 52
ROWS = 2000  # of one commit, which has 4 MB
PATIENCE_S = 5 * DEADLINE_S
CONSTANTS = {ENV_CONSTANTS: json.dumps(HURRIED)}
TEXT = "repeat(random_bytes(500), 4)"
SUM = "select count(*), sum(n), sum(crc32(s)) from large force index (primary)"


@dataclass
class Pods:
    writer: Agent
    reader: Agent
    backup: Backup

    async def follows(self):
        end = (await self.writer.status()).durable_lsn
        await self.reader.until(lambda status: status.ready and status.replay_lsn >= end, PATIENCE_S)

    async def make_image(self):
        end = (await self.writer.status()).durable_lsn
        await self.backup.maker.until(lambda status: status.replay_lsn >= end, PATIENCE_S)
        await self.backup.maker.make_image(self.writer, SPEC)

    async def require_equal(self):
        await self.follows()
        written, read = await asyncio.gather(ask(self.writer, SPEC, SUM), ask(self.reader, SPEC, SUM))
        assert written == read
        return written

    @asynccontextmanager
    async def undisturbed(self):
        """Require that no server restarts during the block, and that a session on each instance sees no error."""
        agents = (self.writer, self.reader, self.backup.maker)
        servers = [agent.server_pid() for agent in agents]
        async with asyncio.TaskGroup() as group:
            bystanders = (
                group.create_task(repeat(self.writer, "insert into small values ()")),
                group.create_task(repeat(self.reader, "select count(*) from small")),
            )
            yield
            await self.follows()
            for task in bystanders:
                task.cancel()
        assert [agent.server_pid() for agent in agents] == servers


async def repeat(agent, statement):
    async with await agent.connect(SPEC) as client:
        while True:
            await client.execute(statement)
            await asyncio.sleep(0.2)


def measure_logs(agent):
    """Return the bytes that the binlog and the relay log take of an instance's disk."""
    total = 0
    for pattern in ("binlog.0*", "relay.0*"):
        for file in agent.directory.glob(f"data-{agent.number}/*/{pattern}"):
            with suppress(FileNotFoundError):
                total += file.stat().st_size
    return total


@pytest.fixture(scope="module")
def shared_folder(engine):
    """At full depth the six storage nodes take more than 20 GB, which is too much for a folder in memory."""
    with place(on_disk=FULL) as path:
        prepare_image(path, engine)
        yield path


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def pods(shared_folder):
    nodes = StorageNodes(shared_folder, lease_s=20.0).encrypt()
    nodes.config = replace(nodes.config, binlog_retention=3600.0, consumed_from=Lsn(1))
    made = Pods(Agent(nodes, shared_folder, 0), Agent(nodes, shared_folder, 1), Backup(nodes, shared_folder, 2))
    agents = (made.writer, made.reader, made.backup.maker)
    with ExitStack() as disks:
        for agent in agents:
            disks.enter_context(mount_small_disk(shared_folder / f"data-{agent.number}", DISK))
        async with nodes:
            try:
                await made.writer.start(CONSTANTS)
                await made.writer.lead(SPEC)
                await ask(made.writer, SPEC, "create table small (i serial primary key)")
                await ask(made.writer, SPEC, "create table large (i serial primary key, n int, s varbinary(2000))")
                await made.reader.start(CONSTANTS)
                await made.backup.maker.start(CONSTANTS | {names.ENV_BACKUP: made.backup.place.to_json()})
                await made.follows()
                await made.backup.maker.ready(Role.MATERIALIZER)
                yield made
            finally:
                await asyncio.gather(*(agent.kill() for agent in agents))


async def test_a_load_of_small_commits_keeps_its_logs_small_also_while_replay_is_blocked(pods):
    insert = f"insert into large (n, s) select 0, {TEXT} from {pods.writer.dialect.series(1, ROWS)}"
    peak = 0
    async with pods.undisturbed(), await pods.reader.connect(SPEC) as blocker:
        await blocker.execute("lock tables large read")  # the reader ends this session after some seconds
        async with await pods.writer.connect(SPEC) as client:
            for _ in range(COMMITS):
                await client.execute(insert)
                peak = max(peak, *map(measure_logs, (pods.writer, pods.reader, pods.backup.maker)))
    assert peak <= DISK // 4
    assert (await pods.require_equal())[0][:2] == (COMMITS * ROWS, 0)
    assert (await pods.writer.status()).cache.permanent > 0


@pytest.mark.parametrize(
    "runaway",
    [
        f"insert into runaway select {TEXT} from large",
        "update large set n = 2, s = reverse(s)",
        "create index reversed on large (s, n)",
        "select s from large order by reverse(s)",
        f"select count(*) from (select distinct {TEXT} from large) texts",
        "create temporary table copy select * from large",
    ],
    ids=["table", "undo log", "index", "sort", "internal temporary table", "temporary table"],
)
async def test_at_the_spill_limit_only_the_statement_fails(pods, dialect, runaway):
    writer = pods.writer
    agents = (pods.writer, pods.reader, pods.backup.maker)
    await ask(writer, SPEC, "create table if not exists runaway (s varbinary(2000))")
    await revise(writer.nodes, *agents, spill_limit=MIB)
    try:
        await writer.until(lambda status: status.cache.refusal)
        async with pods.undisturbed(), await writer.connect(SPEC) as client:
            await client.execute("begin")
            await client.execute("insert into runaway values ('kept')")
            with pytest.raises(dialect.error, match=r"is full|No space left|[Tt]emporary file write failure"):
                await client.execute(runaway)
            await client.execute("insert into runaway values ('kept')")
            await client.execute("commit")
    finally:
        await revise(writer.nodes, *agents, spill_limit=SPILL_LIMIT)
    contents = "select s, count(*) from runaway group by s"
    [(text, _)] = kept = await ask(writer, SPEC, contents)
    assert (text, await ask(pods.reader, SPEC, contents)) == (b"kept", kept)


async def test_a_transaction_that_is_larger_than_the_disk_reaches_readers_and_consumers(pods, mysql_binaries):
    [(known,)] = await ask(pods.writer, SPEC, "select @@global.gtid_executed")
    async with pods.undisturbed():  # a prepared transaction keeps its undo log, so that the next image has it
        await ask(pods.writer, SPEC, *pods.writer.dialect.prepare("x", "update large set n = 1, s = reverse(s)"))
        await pods.make_image()
    await pods.reader.kill()
    await pods.reader.start(CONSTANTS)
    await pods.follows()
    undo_log = max(file.stat().st_size for file in pods.reader.directory.glob("data-1/*/undo_*"))
    await ask(pods.writer, SPEC, "xa commit 'x'")  # before any assertion, or the next test would wait for its locks
    assert undo_log > DISK
    assert (await pods.require_equal())[0][:2] == (COMMITS * ROWS, COMMITS * ROWS)
    await eventually(lambda: measure_logs(pods.writer) < DISK // 4, "the large file stays", seconds=DEADLINE_S)
    login = [f"--host={pods.writer.address}", f"--user={SPEC.master_username}", f"--password={SPEC.master_password}"]
    source = ["--read-from-remote-source=BINLOG-DUMP-GTIDS", f"--exclude-gtids={known}", "--to-last-log", ""]
    checks = ["--get-server-public-key", "--verify-binlog-checksum", "--base64-output=decode-rows"]
    command = [mysql_binaries.path("mysqlbinlog"), "--no-defaults", *login, *checks, *source]
    events = await asyncio.to_thread(subprocess.check_output, command, timeout=PATIENCE_S)
    [(least,)] = await ask(pods.writer, SPEC, "select 2 * sum(length(s)) div @@binlog_row_event_max_size from large")
    assert events.count(b"Update_rows: table id") >= least > 100
    assert b"XA COMMIT" in events


async def test_an_index_and_a_sort_are_larger_than_the_disk(pods):
    is_sorted = """
        select count(*), sum(s < earlier) from
        (select s, lag(s) over (order by s) earlier from large ignore index (by_text)) pairs
    """
    async with pods.undisturbed():
        await ask(pods.writer, SPEC, "create index by_text on large (s)")
        assert await ask(pods.writer, SPEC, is_sorted) == [(COMMITS * ROWS, 0)]
    by_index = "select count(*), sum(crc32(s)) from large force index (by_text)"
    [(count, _, checksum)] = await ask(pods.writer, SPEC, SUM)
    assert await ask(pods.reader, SPEC, by_index) == [(count, checksum)]


async def test_a_failover_a_new_reader_and_a_restore_have_the_rows(pods, shared_folder):
    rows = await pods.require_equal()
    await pods.make_image()
    await pods.writer.kill()
    await pods.reader.take_over()
    pods.writer, pods.reader = pods.reader, pods.writer
    await pods.reader.start(CONSTANTS)
    await ask(pods.writer, SPEC, "insert into small values ()")
    assert await pods.require_equal() == rows
    assert (await pods.reader.status()).cache.permanent < 4 * MIB  # so a renewal frees what was spilled
    await pods.backup.reaches_now()
    (folder := shared_folder / "restored").mkdir()
    nodes = RestoredNodes(folder, pods.backup.place, "latest").encrypt(source=pods.writer.nodes)
    with mount_small_disk(folder / "data-0", DISK):
        async with running(nodes) as restored:
            await restored.lead(NEW, PATIENCE_S)  # it repeats the load, the large transaction and the index
            assert await ask(restored, NEW, SUM) == rows
