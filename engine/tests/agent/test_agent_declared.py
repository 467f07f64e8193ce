"""Declared databases and roles on a real writer: what each role can do with its own login, and what it cannot."""

import secrets
import time
from dataclasses import replace

import pytest
import pytest_asyncio
from borealis_engine.contract.declared import DROPPED, RENAMED, REWOUND, Access, DeclaredDatabase, DeclaredRole
from borealis_engine.contract.engines import MYSQL
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import ask, read_clock

from .sources import SPEC, writing

pytestmark = [pytest.mark.postgres, pytest.mark.asyncio(loop_scope="module")]
PASSWORD = "the role's password"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def writer(shared_folder):
    async with writing(StorageNodes(shared_folder, lease_s=6.0)) as agent:
        yield agent
        assert '"trace"' not in agent.log()
        assert PASSWORD not in agent.log()


def role(name, password=PASSWORD, **grants):
    return DeclaredRole(name=name, password=password, grants={at: Access(access) for at, access in grants.items()})


def login(name, database, password=PASSWORD):
    return replace(SPEC, master_username=name, master_password=password, database_name=database)


async def declare(writer, *entries):
    """Have the writer check these once, and return the problems by name."""
    sealed = [replace(each, digest=secrets.token_hex(8)) for each in entries]
    databases = tuple(each for each in sealed if isinstance(each, DeclaredDatabase))
    roles = tuple(each for each in sealed if isinstance(each, DeclaredRole))
    assert await writer.apply(replace(SPEC, digest=secrets.token_hex(8), databases=databases, roles=roles)) == 200
    found = (await writer.until(lambda status: sealed[0].digest in status.declared)).declared
    return {each.name: found[each.digest] for each in sealed if found[each.digest]}


async def is_denied(writer, who, statement):
    try:
        await ask(writer, who, statement)
    except writer.dialect.error as error:
        assert any(word in str(error).lower() for word in ("denied", "must be owner", "authentication failed")), error  # noqa: PT017
        return True
    return False


async def test_grants_cover_later_tables_and_tenants_cannot_read_each_other(writer, engine):
    entries = [DeclaredDatabase(name="orders"), DeclaredDatabase(name="billing"), role("other", billing="owner")]
    entries += [role(name, orders=access) for name, access in dict(a="owner", b="owner", w="write", r="read").items()]
    assert await declare(writer, *entries) == {}
    first, second, changer, reader, master = (
        *(login(name, "orders") for name in "abwr"),
        replace(SPEC, database_name="orders"),
    )
    schema = "orders" if engine == MYSQL.name else "later"
    await ask(
        writer,
        first,
        *([] if engine == MYSQL.name else ["create schema later"]),
        f"create table {schema}.t (i serial primary key, n int)",
    )
    if engine != MYSQL.name:  # the writer's next comparison transfers the table to the owning group
        await ask(writer, second, f"delete from {schema}.t")
        await ask(writer, reader, f"select * from {schema}.t")
        assert await declare(writer, *entries) == {}
    await ask(writer, second, f"alter table {schema}.t add s text")
    await ask(writer, master, "create table of_master (i int primary key)")
    await ask(
        writer,
        changer,
        f"insert into {schema}.t (n) values (1)",
        f"update {schema}.t set n = 2",
        "delete from of_master",
    )
    assert await ask(writer, reader, "select * from of_master", f"select n from {schema}.t") == [(2,)]
    assert await is_denied(writer, reader, f"delete from {schema}.t")
    assert await is_denied(writer, changer, f"drop table {schema}.t")
    assert await is_denied(writer, changer, "create table mine (i int primary key)")
    assert await is_denied(writer, login("other", "orders"), "select 1")
    assert await is_denied(writer, first, "create user another")

    before = (await writer.status()).durable_lsn
    assert await declare(writer, *entries) == {}
    assert (await writer.status()).durable_lsn - before < 2000, "it has written although nothing differs"

    assert await declare(writer, *entries[:3], role("a", orders="read"), role("w")) == {}
    assert await is_denied(writer, first, f"delete from {schema}.t")
    assert await ask(writer, first, f"select n from {schema}.t") == [(2,)]
    assert await is_denied(writer, changer, "select 1")
    assert await ask(writer, reader, f"select n from {schema}.t") == [(2,)], "a role that is no longer declared stays"


async def test_an_open_session_loses_the_access_too(writer):
    entries = [DeclaredDatabase(name="pooled")]
    assert await declare(writer, *entries, role("p", pooled="owner")) == {}
    async with await writer.connect(login("p", "pooled")) as client:
        await client.execute("create table t (i int primary key)")
        assert await declare(writer, *entries, role("p", pooled="read")) == {}
        with pytest.raises(writer.dialect.error):
            await client.execute("drop table t")
    assert await ask(writer, login("p", "pooled"), "select count(*) from t") == [(0,)]


async def test_changes_by_sql_are_repaired_and_own_grants_stay(writer, engine):
    entries = DeclaredDatabase(name="drift"), replace(role("d", drift="write"), connection_limit=7)
    assert await declare(writer, *entries) == {}
    master = replace(SPEC, database_name="drift")
    await ask(writer, master, "create table t (i int primary key)", "create role extra", "grant extra to d")
    if engine == MYSQL.name:
        await ask(writer, master, "alter user d identified by 'other' account lock", "revoke insert on drift.* from d")
    else:
        await ask(writer, master, "comment on role d is 'the shop'", "alter role d nologin password 'other'")
        await ask(writer, master, "revoke insert on t from borealis_write_drift")
    assert await declare(writer, *entries) == {}
    await ask(writer, login("d", "drift"), "insert into t values (1)", "set role extra")
    assert await declare(writer, role("d", "a rotated password", drift="write")) == {}
    assert await is_denied(writer, login("d", "drift"), "select 1")
    assert await ask(writer, login("d", "drift", "a rotated password"), "select i from t") == [(1,)]


@pytest.mark.engine("postgresql")
async def test_a_role_may_monitor_and_keeps_its_comment(writer):
    marked = replace(role("marked"), member_of=("pg_monitor",))
    assert await declare(writer, marked) == {}
    groups = "select roleid::regrole::text from pg_auth_members where member = 'marked'::regrole"
    assert await ask(writer, SPEC, "comment on role marked is 'mine'", groups) == [("pg_monitor",)]
    assert await declare(writer, replace(marked, member_of=())) == {}
    assert await ask(writer, SPEC, groups) == []
    assert await ask(writer, SPEC, "select shobj_description('marked'::regrole, 'pg_authid')") == [("mine",)]


async def test_nothing_that_exists_is_taken_or_dropped_without_a_request(writer):
    await ask(writer, SPEC, "create database legacy", "create database beside", "create user old")
    master = replace(SPEC, database_name="legacy")
    await ask(writer, master, "create table t (i int primary key)", "insert into t values (1)")
    database = DeclaredDatabase(name="legacy")
    old = role("old", legacy="owner")
    problems = await declare(writer, database, old, role("fine", legacy="read"))
    assert {name: why.partition(":")[0] for name, why in problems.items()} == {
        "legacy": "spec.adopt",
        "old": "spec.adopt",
    }
    assert await declare(writer, replace(database, drop=True), replace(old, drop=True)) == {}
    assert await ask(writer, login("fine", "legacy"), "select i from t") == [(1,)]

    assert await declare(writer, replace(database, adopt=True), replace(old, adopt=True)) == {}
    await ask(writer, login("old", "legacy"), "alter table t add n int")
    assert await is_denied(writer, login("old", "legacy"), "drop database beside")
    assert await declare(writer, replace(database, drop=True), replace(old, drop=True)) == {}
    await ask(writer, SPEC, "create database legacy", "create user old", "drop database beside")


async def test_a_refused_declaration_has_no_claim_to_a_database_that_is_created_by_hand(writer, engine):
    wrong = DeclaredDatabase(name="by_hand", **{"collation" if engine == MYSQL.name else "locale": "no such"})
    assert await declare(writer, wrong)
    await ask(writer, SPEC, "create database by_hand")
    assert (await declare(writer, wrong))["by_hand"].startswith("spec.adopt:")
    assert await declare(writer, replace(wrong, drop=True)) == {}
    await ask(writer, replace(SPEC, database_name="by_hand"), "select 1")


async def test_a_wrong_one_names_its_field_and_holds_up_no_other(writer, engine):
    odd = 'o"d`d; drop table t --%s'
    beyond = "nobody" if engine == MYSQL.name else "pg_execute_server_program"
    problems = await declare(
        writer,
        DeclaredDatabase(name="sorted", **{"collation" if engine == MYSQL.name else "locale": "no such"}),
        DeclaredDatabase(name=odd),
        replace(role("member"), member_of=("later",)),
        replace(role("greedy"), member_of=(beyond,)),
        role("half", nowhere="read", **{odd: "owner"}),
        role("later", **{odd: "read"}),
    )
    field = "spec.collation" if engine == MYSQL.name else "spec.locale"
    assert {name: why.partition(":")[0] for name, why in problems.items()} == {
        "sorted": field,
        "greedy": "spec.memberOf",
        "half": "spec.grants",
    }
    await ask(writer, login("half", odd), "create table t (i int primary key)", "create view v as select 1 as i")
    assert await ask(writer, login("member", odd), "select count(*) from t") == [(0,)]


async def test_a_role_that_owns_something_is_not_dropped(writer, engine):
    access = "owner" if engine == MYSQL.name else "read"  # on PostgreSQL, an owner's objects would go to the group
    assert await declare(writer, DeclaredDatabase(name="kept"), role("maker", kept=access)) == {}
    if engine != MYSQL.name:
        await ask(writer, replace(SPEC, database_name="kept"), "grant create on schema public to maker")
    await ask(writer, login("maker", "kept"), "create view v as select 1 as i")
    assert "spec.deletionPolicy" in (await declare(writer, replace(role("maker"), drop=True)))["maker"]
    await ask(writer, login("maker", "kept"), "drop view v")
    if engine != MYSQL.name:
        await ask(writer, replace(SPEC, database_name="kept"), "revoke create on schema public from maker")
    assert await declare(writer, replace(role("maker"), drop=True)) == {}
    assert await is_denied(writer, login("maker", "kept"), "select 1")


async def test_a_dropped_database_is_created_again_only_by_hand_or_for_a_new_object(writer):
    database = DeclaredDatabase(name="gone", uid="first")
    inside = replace(SPEC, database_name="gone")
    assert await declare(writer, database) == {}
    await ask(writer, SPEC, "drop database gone")
    problems = await declare(writer, database, role("orphan", gone="read"))
    assert problems["gone"].startswith(DROPPED)
    assert problems["orphan"].endswith("see the status of its Database")
    await ask(writer, SPEC, "create database gone")
    assert await declare(writer, database) == {}
    await ask(writer, SPEC, "drop database gone")
    assert (await declare(writer, database))["gone"].startswith(DROPPED)
    assert await declare(writer, replace(database, uid="second")) == {}
    assert await ask(writer, inside, "select 1") == [(1,)]


@pytest.mark.engine("postgresql")
async def test_a_renamed_database_gets_no_twin(writer):
    entries = DeclaredDatabase(name="shop-eu"), role("seller", **{"shop-eu": "owner"})
    assert await declare(writer, *entries) == {}
    await ask(writer, login("seller", "shop-eu"), "create table t as select 1")
    await ask(writer, SPEC, 'alter database "shop-eu" rename to "Old shop"', 'alter database "Old shop" owner to app')
    problem = (await declare(writer, *entries))["shop-eu"]
    assert problem.startswith(RENAMED)
    await ask(writer, SPEC, problem.split("`")[1])
    assert await declare(writer, *entries) == {}
    assert await ask(writer, login("seller", "shop-eu"), "table t") == [(1,)]


async def test_a_renamed_role_gets_no_twin_and_a_dropped_one_is_recreated(writer, engine):
    clerk = role("clerk", app="read")
    assert await declare(writer, clerk) == {}
    await ask(
        writer, SPEC, "rename user clerk to chief" if engine == MYSQL.name else "alter role clerk rename to chief"
    )
    await ask(writer, SPEC, f"alter user chief {'identified by' if engine == MYSQL.name else 'password'} 'another'")
    problem = (await declare(writer, clerk))["clerk"]
    assert problem.startswith(RENAMED)
    await ask(writer, SPEC, problem.split("`")[1])
    assert await declare(writer, clerk) == {}
    await ask(writer, SPEC, "drop user clerk")
    assert await declare(writer, clerk) == {}
    assert await ask(writer, login("clerk", "app"), "select 1") == [(1,)]


@pytest.mark.long
async def test_a_backtrack_past_an_adoption_creates_no_twin(writer):
    assert await declare(writer, replace(role("namesake"), uid="an earlier object")) == {}
    await ask(writer, SPEC, "create database first_name", "drop user namesake")
    before = await read_clock(writer, SPEC)
    await ask(writer, SPEC, "drop database first_name", "create database second_name")
    adopted = DeclaredDatabase(name="second_name", uid="adopted", adopt=True, declared_at=time.time())
    created = DeclaredDatabase(name="created", uid="created", declared_at=time.time())
    roles = [replace(role(name), uid=name, adopt=True, declared_at=time.time()) for name in ("newcomer", "namesake")]
    assert await declare(writer, adopted, created, *roles) == {}
    await writer.backtrack("back", before)
    problems = await declare(writer, adopted, created, *roles)
    assert {name: problem.startswith(REWOUND) for name, problem in problems.items()} == {
        "second_name": True,
        "newcomer": True,
        "namesake": True,
    }
    assert await declare(writer, replace(adopted, uid="again", declared_at=time.time())) == {}
