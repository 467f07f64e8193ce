"""Declared owners work under their own names, share their objects, and give them up with the access."""

from dataclasses import replace

import psycopg
import pytest
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.settings import Settings
from borealis_engine.engines.postgres.binaries import find_binaries
from borealis_engine.engines.postgres.extensions.creation import ensure_extensions
from borealis_engine.engines.postgres.extensions.descriptions import find_installation
from borealis_engine.engines.postgres.extensions.parameters import add_parameters
from borealis_engine.testing.waiting import eventually

from .declaring import MASTER, PASSWORD, SPEC, database, role, serving

pytestmark = [pytest.mark.postgres, pytest.mark.long]
SHOP = database("shop")
WHO = "select current_user::text"
EVERY_KIND = """
    create schema "Odd % {name}"; create extension citext;
    create table t (i serial primary key, j int generated always as identity, c citext);
    create table "Odd % {name}".parts (i int) partition by range (i);
    create table part partition of "Odd % {name}".parts default;
    create view v as select i from t; create materialized view m as select i from t; create sequence s;
    create type mood as enum ('fine'); create type pair as (a int); create type span as range (subtype = int);
    create domain positive as int check (value > 0); create collation plain from "C";
    create function f(int) returns int language sql return 1; create procedure p() language sql as 'select 1';
    create aggregate total(*) (sfunc = int8inc, stype = int8, initcond = 0);
    create operator !! (function = f, rightarg = int);
    create statistics st on i, j from t; create publication pub for table t; select lo_create(4242);
    create text search configuration words (copy = english); create text search dictionary d (template = simple);
    create conversion latin for 'LATIN1' to 'UTF8' from iso8859_1_to_utf8
"""
OWNED = """
    select pg_describe_object(classid, objid, 0) from pg_shdepend
    where deptype = 'o' and refobjid = '{}'::regrole and classid <> 'pg_default_acl'::regclass
"""


async def test_a_role_finds_the_schema_of_its_name(server):
    await server.ask(
        MASTER,
        "app",
        f"create role ledger login password '{PASSWORD}'",
        "grant ledger to app",
        "create database ledger owner ledger",
    )
    await server.ask(
        "ledger",
        "ledger",
        "create schema ledger",
        "create table entries as select 'ledger' as tenant",
        "alter table entries enable row level security, force row level security",
        "create policy own on entries using (tenant = current_user)",
    )
    assert await server.declare(database("ledger"), role("ledger", ledger="owner")) == {}
    assert await server.ask("ledger", "ledger", "select tenant from entries") == ["ledger"]
    assert await server.ask("ledger", "ledger", "select tableowner from pg_tables where schemaname = user") == [
        "ledger"
    ]


async def test_an_owner_has_the_privileges_of_its_other_memberships(server):
    assert await server.declare(SHOP, role("web", shop="owner", member_of=("pg_monitor",))) == {}
    assert await server.ask("web", "shop", "show data_directory", WHO) == ["web"]


async def test_pg_cron_runs_an_owners_job():
    binaries = find_binaries({})  # the machine's, since the PostgreSQL of the long suites has no pg_cron
    installation = find_installation(binaries)
    if not installation.has_library("pg_cron"):
        pytest.skip("pg_cron is not installed: run tools/prepare postgres")
    extensions = {"app": ("pg_cron",)}
    parameters = add_parameters(installation, {}, Settings(extensions=extensions, runs_jobs=True), lists_plugins=False)
    async with serving(binaries, parameters) as server:
        assert await server.declare(database("app"), role("web", app="owner")) == {}
        await ensure_extensions(server.address, replace(SPEC, extensions=extensions), installation)
        await server.ask(MASTER, "app", "grant usage on schema cron to borealis_owner_app")
        await server.ask("web", "app", "select cron.schedule('* * * * *', 'create table ran as select current_user')")

        async def has_run():
            return await server.ask("web", "app", "select 1 from pg_tables where tablename = 'ran'")

        await eventually(has_run, "pg_cron does not run the job", seconds=90, every=0.5)
        assert await server.ask("web", "app", "table ran") == ["web"]


async def test_all_roles_can_use_a_new_owners_tables_at_once(server):
    assert await server.declare(SHOP, role("retained", shop="write")) == {}
    assert await server.declare(SHOP, role("reader", shop="read"), role("web", shop="owner")) == {}
    await server.ask("web", "shop", "create schema later", "create table later.t (i serial)")
    await server.ask("retained", "shop", "insert into later.t default values")
    assert await server.ask("reader", "shop", "table later.t") == [1]
    await server.ask(MASTER, "shop", "alter table later.t add j int")


async def test_several_owners_share_their_objects_and_nothing_in_other_databases(server):
    entries = [SHOP, database("own"), role("first", shop="owner", own="owner")]
    assert await server.declare(*entries) == {}
    await server.ask("first", "shop", EVERY_KIND)
    await server.ask("first", "own", "create table kept ()")
    assert await server.declare(*entries, role("second", shop="owner")) == {}
    await server.ask(
        "second", "shop", "alter table t add k int", "drop function f cascade", "drop schema public cascade"
    )
    assert await server.ask("first", "own", OWNED.format("first")) == ["table kept"]


@pytest.mark.parametrize("grants", [{"shop": "read"}, {}], ids=["read", "none"])
async def test_a_former_owner_can_drop_nothing(server, grants):
    assert await server.declare(SHOP, role("web", shop="owner")) == {}
    await server.ask("web", "shop", EVERY_KIND)
    async with await server.connect("web", "shop") as pooled:
        await pooled.execute("set role borealis_owner_shop")
        assert await server.declare(SHOP, role("web", **grants)) == {}
        with pytest.raises(psycopg.OperationalError):
            await pooled.execute("drop table part")
    assert await server.ask(MASTER, "shop", OWNED.format("web")) == []
    for statement in ("drop table t cascade", "drop extension citext cascade", "delete from t"):
        assert await server.is_denied("web", "shop", statement)
    assert await server.is_denied("web", "shop", "table t") == (not grants)

    assert await server.declare(SHOP, role("web", shop="owner")) == {}
    await server.ask("web", "shop", "alter table t add k int", "drop extension citext cascade")


async def test_a_former_owner_is_not_ready_while_it_owns_a_table(server):
    assert await server.declare(SHOP, role("web", shop="owner")) == {}
    await server.ask("web", "shop", "create table t ()")
    async with await server.connect(MASTER, "shop") as dumping, dumping.transaction():
        await dumping.execute("lock t in access share mode")
        problems = await server.declare(SHOP, role("web", shop="read"))
    assert "end the transaction that holds the lock" in problems["web"]
    assert await server.declare(SHOP, role("web", shop="read")) == {}
    assert await server.is_denied("web", "shop", "drop table t")


async def test_a_former_owner_is_not_ready_while_it_has_a_table_that_the_group_cannot_own(server):
    assert await server.declare(SHOP, role("web", shop="owner")) == {}
    await server.ask(SUPERUSER, "shop", "create schema tools", "grant all on schema tools to web")
    await server.ask("web", "shop", "create table tools.t ()")
    for _ in range(2):
        assert "still owns table tools.t" in (await server.declare(SHOP, role("web", shop="read")))["web"]
    await server.ask(MASTER, "shop", "drop table tools.t")
    assert await server.declare(SHOP, role("web", shop="read")) == {}


async def test_a_membership_that_a_user_has_granted_is_not_revoked_unasked(server):
    assert await server.declare(SHOP, role("web", shop="read")) == {}
    await server.ask(MASTER, "app", "grant borealis_owner_shop to web", "grant web to app")
    await server.ask("web", "shop", "create table t ()")
    problems = await server.declare(SHOP, role("web", shop="read"))
    await server.ask(MASTER, "app", problems["web"].partition(" run ")[2])
    assert await server.declare(SHOP, role("web", shop="read")) == {}
    assert await server.is_denied("web", "shop", "drop table t")


@pytest.mark.parametrize("was_declared", [True, False])
async def test_the_owner_from_before_the_adoption_can_lose_the_access(server, was_declared):
    """After a backtrack to before the adoption, the database has never seen the role's former declaration."""
    await server.ask(
        MASTER, "app", f"create role web login password '{PASSWORD}' role app", "create database shop owner web"
    )
    await server.ask("web", "shop", "create table t ()")
    if was_declared:
        assert await server.declare(SHOP, role("web", shop="owner")) == {}
    assert await server.declare(SHOP, role("web", shop="read")) == {}
    assert await server.is_denied("web", "shop", "drop table t")


async def test_a_dropped_owner_leaves_its_tables(server):
    assert await server.declare(SHOP, role("web", shop="owner"), role("reader", shop="read")) == {}
    await server.ask("web", "shop", "create table t as select 1")
    assert await server.declare(SHOP, role("web", drop=True)) == {}
    assert await server.ask("reader", "shop", "table t") == [1]
    assert await server.ask(MASTER, "shop", "select to_regrole('web')") == [None]


async def test_a_role_that_does_not_inherit_is_ready_only_with_the_privileges(server):
    await server.ask(MASTER, "app", "create role web noinherit")
    problems = await server.declare(SHOP, role("web", shop="owner"))
    if server.address.major == 15:
        await server.ask(MASTER, "app", problems["web"].partition(" run ")[2])
        problems = await server.declare(SHOP, role("web", shop="owner"))
    assert problems == {}
    assert await server.ask("web", "shop", "create table t ()", WHO) == ["web"]


async def test_roles_of_0_3_keep_working_while_old_and_new_writers_alternate(server):
    entries = [SHOP, role("old", shop="owner"), role("older", shop="owner"), role("reader", shop="read")]
    await server.declare_as_0_3(*entries)
    await server.ask("old", "shop", "set role none", "create table private ()")
    await server.ask(MASTER, "shop", "grant old to app")
    await server.declare_as_0_3(*entries)
    before = await server.dump()
    assert await server.declare(*entries) == {}
    await server.declare_as_0_3(*entries)
    assert await server.declare(*entries) == {}
    assert await server.ask("old", "shop", WHO) == ["borealis_owner_shop"]
    assert [line for line in await server.dump() if line not in before and "DEFAULT PRIVILEGES" not in line] == []

    entries.append(role("new", shop="owner"))
    assert await server.declare(*entries) == {}
    await server.declare_as_0_3(*entries)
    assert await server.declare(*entries) == {}
    assert [await server.ask(name, "shop", WHO) for name in ("old", "new")] == [["borealis_owner_shop"], ["new"]]
    assert await server.ask("old", "shop", OWNED.format("old")) == ["table private"]

    await server.ask(MASTER, "app", "alter role older in database shop reset role")
    assert await server.declare(*entries) == {}
    assert await server.ask("older", "shop", WHO) == ["older"]
    assert await server.declare(SHOP, role("old", shop="read")) == {}
    assert await server.is_denied("old", "shop", "drop table private")


async def test_an_owner_that_a_writer_of_0_3_has_demoted_gives_up_its_tables(server):
    assert await server.declare(SHOP, role("web", shop="owner")) == {}
    await server.ask("web", "shop", "create table t ()")
    await server.declare_as_0_3(SHOP, role("web", shop="read"))
    assert await server.declare(SHOP, role("web", shop="read")) == {}
    assert await server.is_denied("web", "shop", "drop table t")


async def test_a_demotion_that_0_3_has_skipped_is_completed(server):
    await server.ask(
        MASTER, "app", f"create role web login password '{PASSWORD}' role app", "create database shop owner web"
    )
    await server.ask("web", "shop", "create table t ()")
    await server.declare_as_0_3(SHOP, role("web", shop="owner"))
    await server.declare_as_0_3(SHOP, role("web", shop="read"))
    assert not await server.is_denied("web", "shop", "alter table t add i int")
    assert await server.declare(SHOP, role("web", shop="read")) == {}
    assert await server.is_denied("web", "shop", "drop table t")
