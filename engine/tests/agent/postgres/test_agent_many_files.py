"""An instance of a database with many files creates only those that it uses, and PostgreSQL misses none."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from borealis_engine.contract.statistics import STATISTICS, StatisticsReport
from borealis_engine.contract.status import BacktrackStage, Role
from borealis_engine.contract.volume import Pin
from borealis_engine.instance.directory.file_listing import MANY_FILES
from borealis_engine.instance.sql_engine.setup import MIB
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask, read_lsn
from borealis_engine.testing.clones import revise
from borealis_engine.testing.waiting import eventually

from tests.terabytes import SPARE_NUMBER, name_spare_copies, publish_copies, stop_after_image

from ...small_disk import mount_small_disk
from ..sources import SPEC
from .test_agent_wal_cache import shows

pytestmark = [pytest.mark.postgres, pytest.mark.engine("postgresql"), pytest.mark.long]
TABLES = [f"create table {name} as select generate_series(1, 10000) id" for name in ("kept", "dropped", "emptied")]
COUNTS = "select (select count(*) from kept), (select count(*) from emptied), to_regclass('dropped')::text"
COPY = replace(SPEC, database_name="copy")


def count_files(folder, pattern):
    return len(list(folder.glob(f"data-*/*/base/{pattern}")))


async def read_size(writer):
    report = StatisticsReport.from_json((await writer.probe(STATISTICS))[1])
    return next((each.size for each in report.databases if each.name == SPEC.database_name), None)


@pytest.mark.usefixtures("hurried")
async def test_starts_a_promotion_and_a_backtrack_create_no_unused_file_and_no_statement_misses_one(folder):
    nodes = StorageNodes(folder, lease_s=20.0)
    nodes.config = replace(nodes.config, replay_target=1.0)
    writer, reader = (Agent(nodes, folder, number) for number in range(2))
    maker = Agent(nodes, folder, 2, program="materializer")
    async with nodes, AsyncExitStack() as stack:
        for agent in (writer, reader, maker):
            stack.enter_context(mount_small_disk(folder / f"data-{agent.number}", 512 * MIB))
            stack.push_async_callback(agent.kill)
        await asyncio.gather(writer.start(), maker.start())
        await writer.lead(SPEC)
        await ask(writer, SPEC, *TABLES, "create unlogged table volatile (id int primary key)", "create database old")
        await ask(writer, replace(SPEC, database_name="old"), *TABLES)
        [(old,)] = await ask(writer, SPEC, "select oid from pg_database where datname = 'old'")
        [(model,)] = await ask(writer, SPEC, "select pg_relation_filepath('kept')")
        await stop_after_image(writer, maker, SPEC)
        await publish_copies(nodes, name_spare_copies(model, MANY_FILES))

        await asyncio.gather(writer.start(), reader.start(), maker.start())
        await asyncio.gather(writer.ready(Role.READER), reader.ready(Role.READER))
        await writer.take_over()
        window = Pin(name="window", lsn=(await writer.ready(Role.WRITER)).durable_lsn)
        await revise(nodes, writer, reader, maker, pins=(window,))
        await ask(writer, SPEC, "insert into volatile values (1)", "drop table dropped", "truncate emptied")
        await ask(writer, SPEC, "create database copy template old strategy file_copy", "drop database old")
        await ask(writer, SPEC, "insert into kept values (0)")
        await shows(reader, COUNTS, [(10001, 0, None)])
        assert await ask(reader, COPY, COUNTS) == [(10000, 10000, "dropped")]

        await maker.make_image(writer, SPEC)
        point = await read_lsn(writer, SPEC)
        await ask(writer, SPEC, "delete from kept")
        await reader.kill()
        assert (await writer.backtrack("back", point)).stage is BacktrackStage.DONE
        await shows(writer, COUNTS, [(10001, 0, None)])
        assert await ask(writer, COPY, COUNTS) == [(10000, 10000, "dropped")]
        measured = await eventually(lambda: read_size(writer), "the database is not measured", every=0.5)
        assert count_files(folder, str(old)) == 0
        assert count_files(folder, f"*/{SPARE_NUMBER}") == 0
        [(total, size)] = await ask(
            writer, SPEC, "select pg_database_size(current_database()), pg_relation_size('kept')"
        )
        assert total > MANY_FILES * size
        assert measured == pytest.approx(total, rel=0.001)
        assert count_files(folder, f"*/{SPARE_NUMBER}") == 1
