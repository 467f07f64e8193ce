"""A source and its replica with a cluster's accounts, and with the options CREATED of the test's module.

After each test, the replica must have the source's definitions, rows and privileges.
"""

import asyncio
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest_asyncio
from borealis_engine.engines.mysql.settings import REPLICATION
from borealis_engine.engines.mysql.sql.schema import FIRST_STATEMENTS, MASTER_RIGHTS, TEMPLATE

from .test_plugin_in_mysqld import PATIENCE_S, PLAIN, serving

OPTIONS = {
    "partial_revokes": "ON", "log_bin_trust_function_creators": "ON",
    "disabled_storage_engines": REPLICATION["disabled_storage_engines"],
}  # fmt: skip
MASTER = f"create user app identified by 'pw';\ngrant {MASTER_RIGHTS} on *.* to app with grant option as {TEMPLATE};\n"
STATE = (
    """select table_name, column_name, ordinal_position, column_type, column_default, collation_name, column_key, extra
    from information_schema.columns where table_schema = 'd' order by 1, 3""",
    "select * from mysql.user order by 1, 2",
    "select * from mysql.db order by 1, 2, 3",
    "select * from mysql.global_grants order by 1, 2, 3",
)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def servers(mysql_binaries, request):
    with tempfile.TemporaryDirectory() as name:
        first, second, script = (Path(name, each) for each in ("source", "replica", "first.sql"))
        script.write_text(FIRST_STATEMENTS + MASTER)
        command = [mysql_binaries.path("mysqld"), *PLAIN, "--initialize-insecure", "--partial-revokes=ON"]
        command += [f"--datadir={first}", f"--init-file={script}"]
        await asyncio.to_thread(subprocess.run, command, check=True, capture_output=True, timeout=300)
        (first / "auto.cnf").unlink()
        shutil.copytree(first, second)
        async with (
            serving(mysql_binaries, first, 1, **OPTIONS, **request.module.CREATED) as source,
            serving(mysql_binaries, second, 2, **OPTIONS, **request.module.CREATED) as replica,
        ):
            await replica.sessions.rows(
                "change replication source to source_host = '127.0.0.1', source_port = %s, source_user = 'app', "
                "source_password = 'pw', source_ssl = 1, source_auto_position = 1, require_row_format = 1",
                (source.port,),
            )
            await replica.sessions.rows("start replica")
            yield source, replica


@pytest_asyncio.fixture(loop_scope="module")
async def source(servers):
    source, replica = servers
    await source.run("drop database if exists d", "create database d", "drop user if exists u, v, r")
    yield source
    [(done,)] = await source.sessions.rows("select @@gtid_executed")
    assert await replica.sessions.rows("select wait_for_executed_gtid_set(%s, %s)", (done, PATIENCE_S / 3)) == [(0,)]
    tables = await source.sessions.rows("show tables in d")
    for query in (*STATE, *(f"checksum table d.`{name}`" for (name,) in tables)):
        assert await replica.sessions.rows(query) == await source.sessions.rows(query)
