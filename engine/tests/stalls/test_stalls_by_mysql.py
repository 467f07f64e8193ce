"""No background task stalls the event loop on a MySQL server with very many tables and events."""

import asyncio
import subprocess
from unittest.mock import AsyncMock

import pytest
import pytest_asyncio
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.engines.mysql.settings import HOT_PAGES
from borealis_engine.engines.mysql.sql import events
from borealis_engine.engines.mysql.sql.checksums import DEFINITIONS, checksum_tables, list_tables
from borealis_engine.engines.mysql.sql.hot_pages import list_hot_pages
from borealis_engine.engines.mysql.sql.keyless import NAMED, find_keyless
from borealis_engine.engines.mysql.sql.schema import EVENTS
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.engines.mysql.statistics.schemas import read_auto_increments
from borealis_engine.engines.postgres.testing import place
from borealis_engine.instance.agent.monitoring.statistics.sequences import BATCH
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.testing.stalls import without_stall
from borealis_engine.testing.waiting import eventually

from tests.suites import FULL

pytestmark = [pytest.mark.mysql, pytest.mark.long, pytest.mark.asyncio(loop_scope="module")]
MANY = 100_000
TABLES = 20_000 if FULL else 500  # each takes milliseconds to create
OPTIONS = (
    "--no-defaults", "--user=root", "--innodb-flush-method=nosync", "--innodb-flush-log-at-trx-commit=0",
    "--secure-file-priv=NULL",
    "--innodb-doublewrite=OFF", "--innodb-use-native-aio=OFF", "--innodb-file-per-table=OFF", "--skip-log-bin",
    "--innodb-stats-persistent=OFF", "--skip-networking", "--mysqlx=OFF", "--event-scheduler=OFF",
    f"--innodb-buffer-pool-filename={HOT_PAGES}",
)  # fmt: skip
FIRST = f"""
create user {SUPERUSER}@localhost;
grant all on *.* to {SUPERUSER}@localhost;
create table {EVENTS} (db varchar(64), name varchar(64), primary key (db, name)) collate utf8mb4_bin;
create database app;
"""


@pytest.fixture(scope="module")
def data(mysql_binaries):
    with place() as folder:
        script = folder / "first.sql"
        script.write_text(FIRST)
        first = ["--initialize-insecure", f"--datadir={folder}/data", f"--init-file={script}"]
        subprocess.run([mysql_binaries.path("mysqld"), *OPTIONS, *first], check=True, capture_output=True, timeout=300)
        yield folder / "data"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def sessions(mysql_binaries, data):
    sessions = Sessions(data / "socket")
    places = f"--datadir={data}", f"--socket={sessions.socket}", f"--log-error={data}/errors.err"
    process = await asyncio.create_subprocess_exec(mysql_binaries.path("mysqld"), *OPTIONS, *places)

    async def answers():
        try:
            return await sessions.rows("select 1")
        except ServerDied:
            return False

    try:
        await eventually(answers, seconds=120, every=0.1)
        for number in range(TABLES):
            await sessions.rows(f"create table app.t{number} (a int auto_increment, key (a)) auto_increment = 9")
        for number in range(MANY if FULL else TABLES):
            await sessions.rows(f"create event app.e{number} on schedule at '2037-01-01' do select 1")
        yield sessions
    finally:
        await sessions.aclose()
        process.kill()
        await process.wait()


async def test_the_search_for_tables_without_a_key(sessions):
    found = await without_stall(find_keyless(sessions))
    assert (found[0], found[NAMED:]) == ("app.t0", (f"{TABLES - NAMED} more",))


async def test_the_comparison_with_replicas(sessions):
    assert len(await without_stall(list_tables(sessions))) == TABLES
    async with sessions.open() as session:
        await session.rows("begin")
        found = await without_stall(checksum_tables(sessions, session, DEFINITIONS, AsyncMock(return_value=True)))
    assert found.keys() == set(DEFINITIONS)


async def test_the_state_of_events(sessions):
    await without_stall(events._Keeper(sessions).reconcile())
    assert await sessions.rows(f"select count(*) from {EVENTS}") == [(MANY if FULL else TABLES,)]


async def test_a_batch_of_auto_increment_columns(sessions):
    batch = await without_stall(read_auto_increments(sessions, "app", "", BATCH))
    assert (len(batch.found), bool(batch.following)) == (BATCH, TABLES > BATCH)


async def test_the_hot_pages(sessions, data):
    assert await without_stall(list_hot_pages(sessions, data)) is not None


async def test_a_large_result(sessions):
    digits = f"(select n from json_table('{list(range(10))}', '$[*]' columns (n int path '$')) digits)"
    query = f"select a.n, b.n, c.n from {digits} a, {digits} b, {digits} c, {digits} d, {digits} e"
    assert len(await without_stall(sessions.rows(query))) == MANY
