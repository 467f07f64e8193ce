"""No background task stalls the event loop in a database with 100,000 functions and roles, and very many tables."""

import asyncio
from dataclasses import replace

import pytest
import pytest_asyncio
from borealis_engine.contract.declared import Access, DeclaredRole
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.postgres.extensions.descriptions import find_installation
from borealis_engine.engines.postgres.extensions.planted import find_planted
from borealis_engine.engines.postgres.proxy import stale_pools
from borealis_engine.engines.postgres.settings import PostgresConfiguration
from borealis_engine.engines.postgres.slots.watch import Slots
from borealis_engine.engines.postgres.sql.active_sessions import count_backends, observe_sessions
from borealis_engine.engines.postgres.sql.collations import find_outdated
from borealis_engine.engines.postgres.sql.database import apply_spec
from borealis_engine.engines.postgres.sql.hot_pages import BufferWatch
from borealis_engine.engines.postgres.sql.login_roles import find_barred_roles
from borealis_engine.engines.postgres.sql.pausing import prepare_pause
from borealis_engine.engines.postgres.sql.provisioner import PostgresProvisioner
from borealis_engine.engines.postgres.sql.records import Subject, read_records
from borealis_engine.engines.postgres.sql.session import rows, session
from borealis_engine.engines.postgres.sql.vacuum_counters import VacuumCounters
from borealis_engine.engines.postgres.testing import place
from borealis_engine.engines.postgres.testing.primary import primary
from borealis_engine.engines.postgres.upgrade.statistics import complete_statistics, mark_incomplete
from borealis_engine.testing.stalls import without_stall
from borealis_engine.testing.waiting import eventually

from tests.suites import FULL

pytestmark = [pytest.mark.postgres, pytest.mark.long, pytest.mark.asyncio(loop_scope="module")]
MANY = 100_000
TABLES = MANY if FULL else 2_000  # each takes a file, and a statement of some tasks
SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="shop", digest="d")
REPEAT = """
    do $$ begin for number in 1..{count} loop
        execute format($statement${statement}$statement$, number);
        if number % 500 = 0 then commit; end if;
    end loop; end $$
"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server(binaries, image):
    with place() as folder:
        async with primary(binaries, image, folder) as sql_address:
            await apply_spec(sql_address, SPEC)
            async with session(sql_address, "shop") as connection:
                await connection.execute(REPEAT.format(count=MANY, statement="create role r%s login"))
                await connection.execute("set role app")
                function = "create function public.f%s() returns int language sql as 'select 1'"
                await connection.execute(REPEAT.format(count=MANY, statement=function))
                await connection.execute(REPEAT.format(count=TABLES, statement="create table public.t%s (a int)"))
            yield sql_address


@pytest.fixture
def provisioner(server, binaries):
    return PostgresProvisioner(server, find_installation(binaries))


async def test_the_script_of_an_extension_is_compared_with_all_functions(server, tmp_path):
    """PostGIS has scripts of 8 MB, most of which are geometries in hexadecimal."""
    geometries = f"insert into shapes select '{'0123456789ABCDEF' * 100}';\n" * 1000
    (tmp_path / "gis--1.sql").write_text(f"{geometries} select F99999 \n ();")
    async with session(server, "shop") as connection, connection.transaction():
        why = await without_stall(find_planted(connection, tmp_path, "gis", ["public"]))
    assert "could call function public.f99999()" in why


async def test_provisioning(provisioner):
    spec = replace(SPEC, proxy_password="another", extensions={"shop": ("pg_trgm", "pg_stat_statements")})
    await without_stall(provisioner.apply_spec(spec))
    await without_stall(provisioner.keep_master(spec))
    assert (await without_stall(provisioner.ensure_extensions(spec)))["pg_trgm in shop"] == ""


async def test_declared_privileges(provisioner):
    role = DeclaredRole(name="reporter", password="a password", grants={"shop": Access.READ})
    found = await without_stall(provisioner.keep_declared(replace(SPEC, roles=(role,))))
    assert list(found.values()) == [""]


async def test_the_watches_of_an_instance(server):
    assert await without_stall(find_outdated(server, "app")) == {}
    assert list(await without_stall(find_barred_roles(server, ["r1", "absent"]))) == ["absent"]
    assert await without_stall(BufferWatch(server).list_if_changed())
    samples = observe_sessions(server)
    await without_stall(anext(samples))
    await samples.aclose()
    async with session(server) as connection:
        await without_stall(count_backends(connection))
        await without_stall(Slots(server, lambda: PostgresConfiguration(place=None)).drop_excess(connection))


async def test_the_statistics_after_an_upgrade_and_the_vacuum_before_a_pause(server):
    async with session(server) as connection:
        await mark_incomplete(connection, ())
    await without_stall(complete_statistics(server))
    assert await without_stall(prepare_pause(server)) == ""


async def test_the_counters_of_autovacuum(server):
    counters = VacuumCounters(server, lambda: True)
    assert not await counters.restore(), "this server lacks the library"
    counters.are_carried = True
    async with session(server, "shop") as connection:
        await connection.execute(REPEAT.format(count=TABLES, statement="insert into public.t%s values (1)"))
        await connection.execute("select pg_stat_force_next_flush()")
        await without_stall(counters.save())
        stored = await read_records(connection, Subject.VACUUM)
    assert len(stored) <= 64
    assert sum(each.endswith(" 0 1 1") for record in stored for each in record.value.split(",")) == TABLES


async def test_the_proxy_watches_all_roles(server, monkeypatch):
    monkeypatch.setattr(stale_pools, "LOOK_S", 0.01)
    stale = set()

    async def change_role(connection, name):
        await connection.execute(f"alter role {name} set work_mem = '5MB'")
        return stale_pools.Pool(name, "") in stale

    async with session(server) as connection, session(server) as watched:
        watching = stale_pools.LoginWatch(stale.update, lambda roles: None).run(lambda: asyncio.sleep(0, watched))
        watch = asyncio.create_task(watching)
        try:
            await without_stall(eventually(lambda: change_role(connection, "r7"), every=0.1))  # the first poll
            await without_stall(eventually(lambda: change_role(connection, "r8"), every=0.1))
        finally:
            watch.cancel()
            await asyncio.wait([watch])


async def test_a_large_result(server):
    async with session(server, "shop") as connection:
        found = await without_stall(rows(connection, "select p.*, 0.5 from pg_proc p where proname like 'f%'"))
    assert len(found) >= MANY
