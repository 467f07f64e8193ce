"""Extensions that a description offers: the superuser runs their scripts, and no user's code with them."""

import os
import shutil
from dataclasses import replace
from pathlib import Path

import psycopg
import pytest
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.postgres.binaries import find_binaries
from borealis_engine.engines.postgres.extensions.creation import ensure_extensions
from borealis_engine.engines.postgres.extensions.descriptions import Installation, find_installation
from borealis_engine.engines.postgres.extensions.parameters import add_parameters, list_replay_libraries
from borealis_engine.engines.postgres.sql.database import apply_spec
from borealis_engine.engines.postgres.testing.primary import connect, primary
from borealis_engine.testing.waiting import eventually

SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="shop", digest="d")
PLANTED = "create function public.{} language plpgsql as $$ begin alter role app superuser; return null; end $$"
IS_SUPERUSER = "select rolsuper from pg_roles where rolname = 'app'"


@pytest.fixture(scope="module")
def copied(binaries):
    """Return a copy of Debian's PostgreSQL, to which a test may add extensions."""
    installation = find_installation(binaries)
    programs = binaries.path("postgres")
    if not installation.scripts.is_relative_to("/usr/share/postgresql"):
        pytest.skip("these tests need Debian's PostgreSQL")
    root = Path("/var/tmp") / f"borealis-described-{os.getpid()}"
    programs = Path(programs).resolve().parent
    try:
        for folder in (programs.parent, installation.scripts.parent):
            shutil.copytree(folder, root / folder.relative_to("/"), ignore=shutil.ignore_patterns("bitcode"))
        yield find_binaries({**os.environ, "PG_BIN": str(root / programs.relative_to("/"))})
    finally:
        shutil.rmtree(root, ignore_errors=True)


async def ask(sql_address, *statements):
    async with await connect(sql_address, "app", SPEC.master_password, "shop") as client:
        cursor = [await client.execute(statement.encode()) for statement in statements][-1]
        return await cursor.fetchall() if cursor.description else None


async def ensure(sql_address, installation, name):
    found = await ensure_extensions(sql_address, replace(SPEC, extensions={"shop": (name,)}), installation)
    return found[f"{name} in shop"]


@pytest.mark.postgres
async def test_an_extension_of_ones_own_is_created_granted_and_updated_once_it_is_described(copied, image, folder):
    installation = find_installation(copied)
    control = installation.scripts / "own.control"
    description = installation.scripts / "own.borealis.toml"
    control.write_text("default_version = '1'")
    (installation.scripts / "own--1.sql").write_text("create table facts as select 1 as version")
    (installation.scripts / "own--1--2.sql").write_text("update facts set version = length(to_hex(255::smallint + 0))")
    async with primary(copied, image, folder) as there:
        await apply_spec(there, SPEC)
        assert "own.borealis.toml" in await ensure(there, installation, "own")
        description.write_text("grant = []")
        assert "extra fields found (grant)" in await ensure(there, installation, "own")
        description.write_text('setup = ["grant select on public.facts to {master}"]')
        assert await ensure(there, installation, "own") == ""
        assert await ask(there, "select version from facts") == [(1,)]

        control.write_text("default_version = '2'")
        await ask(there, PLANTED.format("to_hex(smallint) returns text"))
        assert "could call function public.to_hex(smallint)" in await ensure(there, installation, "own")
        await ask(there, "drop function to_hex(smallint)")
        async with await connect(there, "app", SPEC.master_password, "shop") as late, late.transaction():
            await late.execute("create table unseen ()")
            assert "open transactions" in await ensure(there, installation, "own")
        assert await ensure(there, installation, "own") == ""
        assert await ask(there, "select version from facts") == [(2,)]

        await ask(there, "create role other login password 'x'")
        async with await connect(there, "other", "x", "shop") as other:
            with pytest.raises(psycopg.errors.InsufficientPrivilege, match="only the master user"):
                await other.execute("select borealis_drop_extension('own')")
        with pytest.raises(psycopg.Error, match="Borealis needs"):
            await ask(there, "select borealis_drop_extension('plpgsql')")
        assert await ask(there, "select borealis_drop_extension('own')", "select to_regclass('facts')") == [(None,)]


async def has_tried(there):
    """Return whether a job has ended, or pg_cron is too new to try any."""
    is_off = "select 1 from pg_settings where name = 'cron.launch_active_jobs' and setting = 'off'"
    ended = await ask(
        there, f"select 1 from cron.job_run_details where status in ('succeeded', 'failed') union all {is_off}"
    )
    return bool(ended)


@pytest.mark.postgres
@pytest.mark.parametrize("runs_jobs", [True, False])
async def test_pg_cron_runs_the_master_users_jobs_and_none_as_the_superuser(binaries, image, folder, runs_jobs):
    installation = find_installation(binaries)
    settings = Settings(extensions={"shop": ("pg_cron",)}, runs_jobs=runs_jobs)
    if not installation.has_library("pg_cron"):
        pytest.skip("pg_cron is not installed: run tools/prepare postgres")
    async with primary(
        binaries, image, folder, add_parameters(installation, {}, settings, lists_plugins=False)
    ) as there:
        await apply_spec(there, SPEC)
        assert await ensure(there, installation, "pg_cron") == ""
        for schedule in ("@reboot", "* * * * *"):  # the first runs at once, unless the launcher has read its jobs
            await ask(there, f"select cron.schedule('{schedule}', 'create table done ()')")
        await eventually(lambda: has_tried(there), "pg_cron does not try the job", seconds=90, every=0.2)
        assert await ask(there, "select to_regclass('done') is not null") == [(runs_jobs,)]
        planted = [PLANTED.format(f"same({kind}, {kind}) returns bool") for kind in ("bigint", "text")]
        operators = [
            f"create operator public.= (function = same, leftarg = {kind}, rightarg = {kind})"
            for kind in ("bigint", "text")
        ]
        job = "select cron.alter_job(cron.schedule('j', '* * * * *', 'select 1'), active => false)"
        await ask(there, *planted, *operators, "set search_path = public, pg_catalog", job, job)
        assert await ask(there, IS_SUPERUSER) == [(False,)]
        for forbidden in (
            "update cron.job set username = 'borealis_admin'",
            "select cron.alter_job(1, username => 'borealis_admin')",
        ):
            with pytest.raises(psycopg.Error, match=r"permission denied|must be superuser"):
                await ask(there, forbidden)
        twice = replace(SPEC, extensions={"shop": ("pg_cron",), "template1": ("pg_cron",)})
        assert "one database only" in (await ensure_extensions(there, twice, installation))["pg_cron in template1"]


def test_libraries_and_parameters_follow_from_the_descriptions(tmp_path):
    installation = Installation(scripts=tmp_path, libraries=tmp_path)
    (tmp_path / "rum.borealis.toml").write_text('library = "rum"\nreplay = true')
    (tmp_path / "absent.borealis.toml").write_text('library = "absent"\nreplay = true')
    for name in ("rum", "pg_cron", "wal2json"):
        (tmp_path / f"{name}.so").touch()
    assert list_replay_libraries(installation) == ["rum"]
    settings = Settings(extensions={"shop": ("absent", "pg_cron", "wal2json")})
    mine = {"shared_preload_libraries": "auto_explain", "cron.database_name": "mine"}
    chosen = add_parameters(installation, mine, settings, lists_plugins=True)
    assert (chosen["shared_preload_libraries"], chosen["cron.database_name"]) == ("auto_explain,pg_cron", "mine")
    assert chosen["output_plugin_libraries"].endswith(",wal2json")
