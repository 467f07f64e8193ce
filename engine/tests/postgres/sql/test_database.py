"""Master user and first database on a real PostgreSQL: created once, and the Secret's password always works."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import combinations
from pathlib import Path

import psycopg
import pytest
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.postgres import serverlog
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.extensions.descriptions import Installation
from borealis_engine.engines.postgres.sql import database
from borealis_engine.engines.postgres.sql.database import apply_spec, keep_master
from borealis_engine.engines.postgres.sql.master_role import keep_role
from borealis_engine.engines.postgres.sql.provisioner import PostgresProvisioner
from borealis_engine.engines.postgres.sql.session import SqlAddress, session
from borealis_engine.engines.postgres.testing.primary import connect, primary
from borealis_engine.instance.agent.writer import provision
from borealis_engine.instance.agent.writer.provision import Provision
from borealis_engine.service.host.errors import SpecInvalid
from borealis_engine.volume.proto.image import Image

NO_EXTENSIONS = Installation(scripts=Path("/nonexistent"), libraries=Path("/nonexistent"))
pytestmark = [pytest.mark.postgres, pytest.mark.long]
SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="shop", digest="d")
PLAIN = replace(SPEC, database_name="")
DEADLINE_S = 30.0


@pytest.fixture
async def sql_address(binaries: Binaries, image: Image, folder: Path) -> AsyncIterator[SqlAddress]:
    async with primary(binaries, image, folder) as there:
        yield there


async def run(sql_address: SqlAddress, *statements: str) -> list[tuple[object, ...]]:
    """Run statements as the superuser."""
    async with session(sql_address) as connection:
        for statement in statements:
            cursor = await connection.execute(statement.encode())
        return await cursor.fetchall() if cursor.description else []


async def ask(sql_address: SqlAddress, *statements: str, dbname: str = "shop", user: str = "app") -> object:
    """Run statements as a client with the Secret's password."""
    async with await connect(sql_address, user, SPEC.master_password, dbname) as connection:
        for statement in statements:
            cursor = await connection.execute(statement.encode())
        return await cursor.fetchone() if cursor.description else None


async def databases(sql_address: SqlAddress) -> dict[str, str]:
    rows = await run(sql_address, "select datname, pg_get_userbyid(datdba) from pg_database where not datistemplate")
    return {str(name): str(owner) for name, owner in rows}


# --- once ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("changes", "left"),
    [
        (("create role team", "alter database shop owner to team"), {"shop": "team"}),
        (("alter database shop rename to store",), {"store": "app"}),
        (("drop database shop",), {}),
    ],
    ids=["given-away", "renamed", "dropped"],
)
async def test_what_users_did_to_the_first_database_stays(
    sql_address: SqlAddress, changes: tuple[str, ...], left: dict[str, str]
) -> None:
    await apply_spec(sql_address, SPEC)
    await run(sql_address, *changes)
    for digest in ("d", "e"):  # the next epoch, and another password
        await apply_spec(sql_address, replace(SPEC, digest=digest, master_password=f"password {digest}"))
        assert await databases(sql_address) == {"postgres": SUPERUSER, **left}


@pytest.mark.parametrize("step", ["_make_database", "_mark"])
async def test_a_creation_that_was_cut_short_is_completed_once(
    sql_address: SqlAddress, step: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    whole = getattr(database, step)
    calls = 0

    async def die(*arguments: object) -> None:
        nonlocal calls
        calls += 1
        if step == "_mark" and calls == 1:
            return await whole(*arguments)
        raise ConnectionError

    monkeypatch.setattr(database, step, die)
    with pytest.raises(ConnectionError):
        await apply_spec(sql_address, SPEC)
    monkeypatch.setattr(database, step, whole)
    await apply_spec(sql_address, SPEC)
    await ask(sql_address, "create table t(i int)")
    await run(sql_address, "drop database shop")
    await apply_spec(sql_address, SPEC)
    assert await databases(sql_address) == {"postgres": SUPERUSER}


async def test_a_volume_of_an_older_release_is_taken_as_it_is(sql_address: SqlAddress) -> None:
    await run(sql_address, "create role app login createdb createrole", "create database store owner app")
    await apply_spec(sql_address, SPEC)
    await apply_spec(sql_address, replace(SPEC, digest="e"))
    assert await databases(sql_address) == {"postgres": SUPERUSER, "store": "app"}


async def test_nobody_but_the_superuser_can_take_the_mark_away(sql_address: SqlAddress) -> None:
    await apply_spec(sql_address, SPEC)
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        await ask(sql_address, f"comment on role {SUPERUSER} is null")


# --- the database in the URI -----------------------------------------------------------------------------------------


async def test_without_a_first_database_the_one_in_the_uri_is_usable(sql_address: SqlAddress) -> None:
    await apply_spec(sql_address, PLAIN)
    anew = ("create table t()", "drop schema public cascade", "create schema public", "create table t()")
    granted = ("create schema more", "create role team", "grant create on schema public to team")
    await ask(sql_address, *anew, *granted, dbname="postgres")
    with pytest.raises(psycopg.errors.InsufficientPrivilege):  # an owner could keep the agent out
        await ask(sql_address, "alter database postgres allow_connections false", dbname="postgres")


async def test_a_volume_of_an_older_release_without_a_first_database_becomes_usable(sql_address: SqlAddress) -> None:
    await run(sql_address, "create role app login createdb createrole")
    await apply_spec(sql_address, PLAIN)
    await ask(sql_address, "create table t()", dbname="postgres")


# --- the master user -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "change",
    ["valid until '2020-01-01'", "connection limit 0", "nologin", "password 'of somebody else'", "password null"],
)
async def test_whatever_sql_did_to_the_role_a_changed_secret_lets_in_and_so_does_an_unchanged_one(
    sql_address: SqlAddress, change: str
) -> None:
    await apply_spec(sql_address, SPEC)
    for keep in (apply_spec, keep_master):
        await run(sql_address, f"alter role app {change}")
        with pytest.raises(psycopg.OperationalError):
            await ask(sql_address, "select 1")
        await keep(sql_address, SPEC)
        assert await ask(sql_address, "select 1") == (1,)


async def test_every_combination_of_faults_is_repaired_at_once(sql_address: SqlAddress) -> None:
    faults = (
        "nologin", "password 'x'", "valid until '2020-01-01'", "connection limit 0",
        "in database shop set local_preload_libraries = nothing",
    )  # fmt: skip
    await apply_spec(sql_address, SPEC)
    for count in range(2, len(faults) + 1):
        for number, some in enumerate(combinations(faults, count)):
            await run(sql_address, *(f"alter role app {fault}" for fault in some))
            await (keep_master if number % 2 else apply_spec)(sql_address, SPEC)
            assert await ask(sql_address, "select 1") == (1,), some


async def test_settings_with_which_no_session_begins_are_reset_and_others_stay(sql_address: SqlAddress) -> None:
    await apply_spec(sql_address, SPEC)
    barriers = ("local_preload_libraries = nothing", "client_encoding = mule_internal", "idle_session_timeout = 1")
    others = ("work_mem = '5MB'", "idle_session_timeout = '5min'", "client_encoding = latin1")
    await run(sql_address, "create database western template template0 encoding latin1 locale 'C'")
    async with session(sql_address, "western") as connection:  # only there is that encoding accepted
        for each in barriers:
            await connection.execute(f"alter role app set {each}".encode())
    await run(sql_address, *(f"alter role app in database postgres set {each}" for each in others))
    await keep_master(sql_address, SPEC)
    assert await ask(sql_address, "select 1") == (1,)
    assert await run(sql_address, "select cardinality(setconfig) from pg_db_role_setting") == [(len(others),)]


async def test_a_renamed_role_is_made_again_with_its_rights(sql_address: SqlAddress) -> None:
    await apply_spec(sql_address, SPEC)
    await run(sql_address, "alter role app nologin", "alter role app rename to former")
    await keep_master(sql_address, SPEC)
    rights = "select rolcreaterole, pg_has_role('pg_monitor', 'member') from pg_roles where rolname = current_user"
    assert await ask(sql_address, rights) == (True, True)


async def test_a_membership_that_cannot_be_granted_holds_up_no_repair(sql_address: SqlAddress) -> None:
    await apply_spec(sql_address, SPEC)
    await run(
        sql_address, "revoke pg_monitor from app, borealis_dba", "grant app to pg_monitor", "alter role app nologin"
    )
    await apply_spec(sql_address, SPEC)
    assert await ask(sql_address, "select 1") == (1,)


async def test_a_verifier_with_a_wrong_server_key_is_replaced(sql_address: SqlAddress) -> None:
    await apply_spec(sql_address, SPEC)
    verifier = await keep_master(sql_address, SPEC)
    await run(sql_address, f"alter role app password '{verifier.rpartition(':')[0]}:{'A' * 43}='")
    await keep_master(sql_address, SPEC)
    assert await ask(sql_address, "select 1") == (1,)


async def test_postgresql_gets_no_verifier_that_it_would_log_or_count(
    binaries: Binaries, image: Image, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pieces: list[str] = []
    monkeypatch.setattr(serverlog, "hide_passwords", lambda text: pieces.append(text) or text)
    talkative = {
        "log_statement": "all", "log_transaction_sample_rate": "1", "debug_print_parse": "on",
        "shared_preload_libraries": "pg_stat_statements",
    }  # fmt: skip
    async with primary(binaries, image, folder, talkative) as sql_address:
        await apply_spec(sql_address, SPEC)
        async with session(sql_address) as holder, holder.transaction():
            await holder.execute("alter role app connection limit 5")
            monkeypatch.setattr(database, "LOCK_TIMEOUT", "50ms")
            with pytest.raises(SpecInvalid):
                await apply_spec(sql_address, replace(SPEC, master_password="another password"))
        counted = await run(
            sql_address, "create extension pg_stat_statements schema public", "table public.pg_stat_statements"
        )
    assert "lock timeout" in "".join(pieces)
    assert "SCRAM-SHA-256" not in "".join(pieces) + str(counted)
    assert SPEC.master_password not in repr(SPEC)


async def test_what_locks_nobody_out_is_left_to_its_user(sql_address: SqlAddress) -> None:
    await apply_spec(sql_address, SPEC)
    await run(sql_address, "alter role app valid until '2999-01-01' connection limit 7")
    await keep_master(sql_address, SPEC)
    rows = await run(
        sql_address, "select rolvaliduntil = '2999-01-01', rolconnlimit from pg_roles where rolname = 'app'"
    )
    assert rows == [(True, 7)]


async def test_a_transaction_that_holds_the_role_is_named_instead_of_waited_for(sql_address: SqlAddress) -> None:
    told: list[str] = []
    kept = Provision(lambda: told.append(kept.fault))
    await apply_spec(sql_address, SPEC)
    changed = replace(SPEC, master_password="another password", digest="e")
    async with await connect(sql_address, "app", SPEC.master_password, "shop") as holder:
        await holder.execute("begin")
        await holder.execute("alter role app password 'x'")
        async with asyncio.timeout(DEADLINE_S):
            with pytest.raises(SpecInvalid, match=rf"open transaction holds it \(process {holder.info.backend_pid}\)"):
                await kept.apply(PostgresProvisioner(sql_address, NO_EXTENSIONS), changed, lambda: True)
        assert "the role app cannot be changed" in kept.fault
        await holder.execute("rollback")
    assert await kept.apply(PostgresProvisioner(sql_address, NO_EXTENSIONS), changed, lambda: True)
    assert (kept.fault, kept.digest, len(told)) == ("", "e", 2)
    kept.end()


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ("alter database shop rename to store", "was renamed or dropped"),
        ("revoke connect on database shop from public, app", "does not let app in"),
        ("alter database shop allow_connections false", "does not let app in"),
        ("alter database shop connection limit 0", "CONNECTION LIMIT -1"),
        ("alter database shop set local_preload_libraries = nothing", "RESET local_preload_libraries"),
    ],
    ids=["renamed", "revoked", "closed", "limited", "set"],
)
async def test_a_database_that_the_secret_names_in_vain_is_told_of(
    sql_address: SqlAddress, change: str, words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(provision, "EVERY_S", 0.1)
    news = asyncio.Event()
    kept = Provision(news.set)
    assert await kept.apply(PostgresProvisioner(sql_address, NO_EXTENSIONS), SPEC, lambda: True)
    news.clear()
    await run(sql_address, "create role team", "alter database shop owner to team", change)
    async with asyncio.timeout(DEADLINE_S):
        await news.wait()
    assert words in kept.fault
    kept.end()


async def test_every_name_that_the_schema_admits_can_be_a_master_user_and_owns_what_it_makes(
    sql_address: SqlAddress,
) -> None:
    """All of PostgreSQL's key words are tried. The schema refuses those that PostgreSQL refuses as a role."""
    words = [str(row[0]) for row in await run(sql_address, "select word from pg_get_keywords()")]
    refused = []
    async with session(sql_address) as connection:
        for word in (*words, "all", "replication", "sameuser", "samerole", "feed", "volume"):
            spec = replace(PLAIN, master_username=word)
            try:
                await keep_role(connection, spec)
            except psycopg.errors.ReservedName:
                refused.append(word)
                continue
            assert await ask(sql_address, "select session_user", dbname="postgres", user=word) == (word,)
    assert refused == ["none"]
