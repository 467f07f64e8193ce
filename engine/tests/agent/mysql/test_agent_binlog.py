"""Each instance offers the binlog of the retention, also what was written before its start or has left its disk."""

import asyncio
import json
import re
import subprocess
from contextlib import suppress
from dataclasses import replace

import pytest
from borealis_engine.contract.status import Role
from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.formats.binlog_format import BinlogFormat
from borealis_engine.engines.mysql.formats.gtid_set import GtidSet
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.ageing import SERVERLESS, add_uuids, make_nodes, pause, read_history, started
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask
from borealis_engine.testing.clones import revise
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually

from ..conftest import HURRIED
from ..sources import HASTY, SPEC

pytestmark = pytest.mark.engine("mysql")
SMALL = {
    "engines.mysql.history.cuts.FILE_BYTES": 1 << 20,
    "engines.mysql.settings.KEPT_BINLOG": 1 << 20,
    "engines.mysql.log.purge.EVERY_S": 0.2,
}
CONSTANTS = {ENV_CONSTANTS: json.dumps(HURRIED | SMALL)}
EXECUTED = "select @@global.gtid_executed"


@pytest.fixture
async def pods(folder):
    nodes = StorageNodes(folder, lease_s=6.0)
    nodes.config = replace(nodes.config, replay_target=0.2, binlog_retention=3600.0, consumed_from=Lsn(1))
    made = writer, _, maker = [
        Agent(nodes, folder, 0),
        Agent(nodes, folder, 1),
        Agent(nodes, folder, 2, program="materializer"),
    ]
    async with nodes:
        try:
            await writer.start(CONSTANTS)
            await writer.lead(SPEC)
            await maker.start(CONSTANTS | HASTY)
            await ask(writer, SPEC, "create table t (i int primary key)")
            yield made
        finally:
            await asyncio.gather(*(agent.kill() for agent in made))


async def read_binlog(binaries, agent, known):
    """Return the rows that a consumer gets after the GTIDs that it knows, or its error. mysqlbinlog checks each CRC."""
    login = [
        f"--host={agent.address}",
        f"--user={SPEC.master_username}",
        f"--password={SPEC.master_password}",
        "--get-server-public-key",
    ]
    source = ["--read-from-remote-source=BINLOG-DUMP-GTIDS", f"--exclude-gtids={known}", "--to-last-log", ""]
    command = [binaries.path("mysqlbinlog"), "--no-defaults", *login, "--verify-binlog-checksum", "--verbose", *source]
    done = await asyncio.to_thread(subprocess.run, command, capture_output=True, timeout=DEADLINE_S)
    rows = [int(number) for number in re.findall(rb"INSERT INTO `app`.`t`\n### SET\n###   @1=(\d+)", done.stdout)]
    return done.stderr.decode() if done.returncode else rows


def list_stubs(agent):
    stubs = []
    for file in agent.directory.glob(f"data-{agent.number}/*/binlog.0*"):
        with suppress(FileNotFoundError):  # it was purged meanwhile
            stubs += [file] if file.stat().st_mode & 0o1000 else []
    return stubs


async def test_a_new_reader_and_the_next_writer_offer_what_earlier_writers_logged(pods, mysql_binaries):
    writer, reader, maker = pods
    [(known,)] = await ask(writer, SPEC, EXECUTED)
    for number in range(1, 4):
        await ask(writer, SPEC, f"insert into t values ({number})")
        await maker.make_image(writer, SPEC)
    [(later,)] = await ask(writer, SPEC, EXECUTED)
    await ask(writer, SPEC, "insert into t values (4)")
    await reader.start(CONSTANTS)
    await reader.ready(Role.READER)
    assert len(list_stubs(reader)) > 2
    assert await ask(reader, SPEC, "select @@binlog_expire_logs_seconds") == [(3600,)]
    assert await read_binlog(mysql_binaries, reader, known) == [1, 2, 3, 4]

    await writer.kill()
    await reader.take_over()
    own = max(int(file.suffix[1:]) for file in reader.directory.glob("data-1/*/binlog.0*")) - 1
    await ask(reader, SPEC, "insert into t values (5)", *[reader.dialect.write_filler] * 18, "insert into t values (6)")
    await eventually(
        lambda: int(max(list_stubs(reader)).suffix[1:]) > own, "its own files stay on the disk", seconds=DEADLINE_S
    )
    assert await read_binlog(mysql_binaries, reader, later) == [4, 5, 6]
    assert await read_binlog(mysql_binaries, reader, known) == [1, 2, 3, 4, 5, 6]


async def test_a_consumer_gets_an_error_if_the_volume_lacks_the_log_or_the_retention_has_passed(pods, mysql_binaries):
    writer, reader, maker = pods
    [(known,)] = await ask(writer, SPEC, EXECUTED)
    for number in range(1, 4):
        await ask(writer, SPEC, f"insert into t values ({number})")
        await maker.make_image(writer, SPEC)
    await reader.start(CONSTANTS)
    needed = (await reader.ready(Role.READER)).consumers.needed_lsn
    await revise(writer.nodes, *pods, consumed_from=Lsn(0))
    for number in range(6):
        await writer.nodes.shows(number, lambda status: status.log_start > needed + (4 << 20))
    assert "Could not open log file" in await read_binlog(mysql_binaries, reader, known)

    await revise(writer.nodes, *pods, binlog_retention=0.0)
    await eventually(lambda: not list_stubs(reader), "the stubs stay", seconds=DEADLINE_S)
    assert "purged required binary logs" in await read_binlog(mysql_binaries, reader, known)
    assert await ask(reader, SPEC, "select @@binlog_expire_logs_seconds") == [(1,)]
    assert (await reader.status()).consumers.needed_lsn == 0


async def test_further_writers_add_no_uuid_and_a_consumer_follows_them(folder, mysql_binaries):
    nodes = make_nodes(folder, count=1)
    nodes.config = replace(nodes.config, binlog_retention=3600.0, consumed_from=Lsn(1))
    crowded = SERVERLESS | {ENV_CONSTANTS: json.dumps(HURRIED | {"instance.images.pace.CROWDED": 4})}
    async with nodes, started(Agent(nodes, folder, 0), crowded) as first, started(Agent(nodes, folder, 1)) as second:
        await first.lead(SPEC)
        await ask(first, SPEC, "create table t (i int primary key)")
        [(known,)] = await ask(first, SPEC, EXECUTED)
        await second.ready(Role.READER)
        await first.kill()
        await second.take_over()
        await second.ready(Role.WRITER)
        await ask(second, SPEC, "insert into t values (0)")
        await first.start(crowded)
        await first.ready(Role.READER)
        await second.kill()
        await first.take_over()
        await first.ready(Role.WRITER)
        for number in (1, 2):
            await pause(first)
            await ask(first, SPEC, f"insert into t values ({number})")
        segments = {entry.start // BinlogFormat().alignment for entry in await read_history(nodes)}
        assert len(segments) == 2, "the first pause has padded the segment"
        await second.start()
        await second.ready(Role.READER)
        for agent in (first, second):
            [(executed,)] = await ask(agent, SPEC, EXECUTED)
            assert [len(spans) for spans in GtidSet.parse(executed).spans.values()] == [1, 1]
            assert await read_binlog(mysql_binaries, agent, known) == [0, 1, 2]


async def test_a_cluster_with_the_uuids_of_many_earlier_writers_fails_over(pods):
    writer, reader, _ = pods
    await reader.start(CONSTANTS)
    await reader.ready(Role.READER)
    for agent in (writer, reader):
        await add_uuids(agent, 20_000)
    await ask(writer, SPEC, "insert into t values (1)")
    await writer.kill()
    await reader.take_over()
    await reader.ready(Role.WRITER)
    assert await ask(reader, SPEC, "insert into t values (2)", "select i from t order by i") == [(1,), (2,)]
    [(executed,)] = await ask(reader, SPEC, EXECUTED)
    assert len(GtidSet.parse(executed).spans) == 20_002


async def test_a_reader_logs_no_transaction_of_its_own(pods, dialect):
    writer, reader, _ = pods
    await ask(writer, SPEC, "create procedure p() flush tables")
    await reader.start(CONSTANTS)
    await reader.ready(Role.READER)
    await ask(
        reader, SPEC, "flush tables", "flush /*!40101 local */ tables", "/* x */ FLUSH status", "flush privileges"
    )
    await ask(
        reader, SPEC, "flush tables with read lock", "unlock tables", "prepare f from 'flush tables'", "execute f"
    )
    with pytest.raises(dialect.error, match="as in FLUSH LOCAL"):
        await ask(reader, SPEC, "call p()")
    for statement in ("analyze table t", "optimize table t", "repair table t", "analyze table t update histogram on i"):
        with suppress(dialect.read_only_error):
            await ask(reader, SPEC, statement)
    [(server, executed)] = await ask(reader, SPEC, "select @@server_uuid, @@global.gtid_executed")
    assert server not in executed
