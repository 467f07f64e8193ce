"""The collection of statistics neither stalls the event loop nor fills the lock table with very many sequences."""

import asyncio

import pytest
from borealis_engine.engines.postgres.sql.session import rows, session
from borealis_engine.engines.postgres.statistics.source import PostgresStatistics
from borealis_engine.engines.postgres.testing.primary import primary
from borealis_engine.instance.agent.monitoring.statistics.sequences import SequenceScan
from borealis_engine.instance.agent.monitoring.statistics.survey import measure_folders
from borealis_engine.testing.stalls import without_stall

from tests.suites import FULL

pytestmark = [pytest.mark.postgres, pytest.mark.long]
TABLES = 100_000 if FULL else 2_500
CREATE = f"""
    do $$ begin for number in 1..{TABLES} loop
        execute format('create table public.t%s (id serial)', number);
        if number % 50 = 0 then commit; end if;
    end loop; end $$
"""


async def test_sizes_are_right_and_the_last_sequence_is_found(binaries, image, folder):
    async with primary(binaries, image, folder) as server, session(server) as connection:
        await connection.execute(CREATE)
        await connection.execute(f"select setval('public.t{TABLES}_id_seq', 9)")
        source = PostgresStatistics(server, folder / "primary", lambda: None)
        await without_stall(source.read_figures())
        await without_stall(source.list_holders())
        folders = await source.list_databases()
        sizes = await without_stall(asyncio.to_thread(measure_folders, folder / "primary", folders.values(), {}))
        [(size,)] = await rows(connection, "select pg_database_size('postgres')")
        assert sizes[folders["postgres"]] == pytest.approx(size, rel=0.05)
        await connection.execute("begin; alter sequence public.t1_id_seq cache 2; prepare transaction 'holds a lock'")
        scan = SequenceScan(source)
        while not (fullest := await without_stall(scan.advance(folders, 1.0))):
            assert not scan.is_complete
        assert [each.name for each in fullest] == [f"public.t{TABLES}_id_seq"]
