"""Upgrades the database that the regression suite leaves behind, by Borealis and by pg_upgrade, and compares the dumps.

pg_upgrade gets a copy of the writer's files. The suite's results do not count here.
"""

import difflib
import os
import secrets
import shutil
import signal
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Final

import psycopg
from borealis_engine.contract.names import ENV_PG_BIN, ENV_RUN_DIR, SUPERUSER
from borealis_engine.engines.postgres.binaries import Binaries, find_binaries
from borealis_engine.engines.postgres.directory import NO_BASE_BACKUP_LINK
from borealis_engine.engines.postgres.initdb import run_initdb
from borealis_engine.service.host.account import choose_account, make_private, own
from borealis_engine.service.host.signals import freeze_all, signal_all
from borealis_engine.testing.programs import PROGRAMS
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.faults import Target
from borealis_local.soak.injection import Injector
from borealis_local.soak.postgres.checks import connect
from borealis_local.soak.processes import read_variable
from borealis_local.soak.startup import start_cluster

from installcheck.image_start import SPEC
from installcheck.report import progress, say
from installcheck.source import Unavailable, find_suites
from installcheck.stock import run_as_server, stock_server
from installcheck.suite import ROLE, count, create_scratch, run_suite

TARGET: Final = PROGRAMS / "postgresql-18" / "bin"
DATABASE: Final = "regression"
LEAST_TESTS: Final = 180  # that have to pass; a few depend on the owner of the catalogs
# What no pg_upgrade carries over: functions in the old version's test libraries, generated columns that only a
# child table has, and columns of a changed format
OBSTACLES: Final = """
    select format('drop routine if exists %s cascade', oid::regprocedure) from pg_proc
    where oid >= 16384 and probin like '/%'
    union all
    select format('drop table %s', oid::regclass) from pg_class where relname ~ '^gtest_normal_child2?$'
    union all
    select format('alter table if exists %s drop column if exists %I cascade', attrelid::regclass, attname)
    from pg_attribute join pg_class c on c.oid = attrelid
    where c.oid >= 16384 and relkind = 'r' and atttypid in ('aclitem'::regtype, 'aclitem[]'::regtype)
"""
# The WAL has each sequence up to 32 values ahead of its page, and Borealis upgrades what the WAL has
LOG_SEQUENCES: Final = """
    select setval(format('%I.%I', schemaname, sequencename), last_value) from pg_sequences where last_value is not null
"""


def compare_upgrades(place: Path, old: Binaries) -> tuple[int, int]:
    """Return how many comparisons passed and failed."""
    new = find_binaries({ENV_PG_BIN: str(TARGET)})
    password = secrets.token_hex(16)
    if old.major >= new.major:
        raise Unavailable(f"PostgreSQL {old.major} has no later version: name an earlier one in {ENV_PG_BIN}")
    suites = find_suites(place, old)
    env = {ENV_PG_BIN: f"{old.directory}{os.pathsep}{TARGET}"}
    local = LocalCluster(state=place / "state", scratch=create_scratch(place), env=env, name="source")
    stock = place / "stock"
    try:
        start_cluster(local, {**SPEC, "engineVersion": str(old.major)}, encrypted=True)
        with connect(_find_sockets(local), "postgres") as connection:
            connection.execute(f"create role {ROLE} superuser login password '{password}'".encode())
        passed, failed = count(run_suite("regress", local, old, suites, password).stdout)
        progress(f"PostgreSQL {old.version}: {passed} of {passed + failed} tests have filled the database")
        assert passed >= LEAST_TESTS
        _copy_upgradable(local, stock / "old")
        progress(local.borealis("upgrade", local.name, "--to", str(new.major)))
        ours = _dump(_find_sockets(local))
    finally:
        local.borealis("local", "down", "--purge")
    theirs = _upgrade_stock(stock, old, new)
    differences = list(difflib.unified_diff(theirs, ours, "pg_upgrade", "borealis", lineterm=""))
    say("\n".join(differences[:200]) or f"both dumps have the same {len(ours)} lines")
    return (0, 1) if differences else (1, 0)


def _list_processes(local: LocalCluster) -> list[int]:
    injector = Injector(local)
    return injector.processes(injector.find_pods(Target.WRITER)[0])


def _find_sockets(local: LocalCluster) -> str:
    return read_variable(_list_processes(local)[0], ENV_RUN_DIR)


def _copy_upgradable(local: LocalCluster, copy: Path) -> None:
    """Drop the obstacles, and copy the writer's files as a crash would leave them."""
    with connect(_find_sockets(local), DATABASE) as connection:
        for (statement,) in connection.execute(OBSTACLES).fetchall():
            with suppress(psycopg.errors.UndefinedObject):  # the type of an argument has gone with another routine
                connection.execute(str(statement).encode())
        connection.execute(LOG_SEQUENCES)
        connection.execute("checkpoint")
        [(data,)] = connection.execute("show data_directory").fetchall()
    make_private(copy.parent, choose_account())
    frozen = freeze_all(_list_processes(local)[1:])
    try:
        shutil.copytree(str(data), copy, ignore=shutil.ignore_patterns("postmaster.pid", "refused"))
    finally:
        signal_all(signal.SIGCONT, frozen)
    shutil.rmtree(copy / NO_BASE_BACKUP_LINK, ignore_errors=True)
    (copy / "postgresql.conf").write_text("fsync = off\nlisten_addresses = ''\n")
    (copy / "pg_hba.conf").write_text("local all all trust\n")
    own(copy, choose_account())


def _upgrade_stock(folder: Path, old: Binaries, new: Binaries) -> list[str]:
    with stock_server(old, folder / "old"):
        progress("the copy is recovered")
    run_initdb(new, folder / "new", choose_account())
    (folder / "new" / "pg_hba.conf").write_text("local all all trust\n")
    run_as_server(
        folder,
        *(new.path("pg_upgrade"), "--no-sync", "--username", SUPERUSER),
        *("-b", str(old.directory), "-B", str(new.directory), "-d", "old", "-D", "new"),
    )
    with stock_server(new, folder / "new"):
        return _dump(str(folder))


def _dump(sockets: str) -> list[str]:
    command = [str(TARGET / "pg_dump"), "--host", sockets, "--username", SUPERUSER, "--restrict-key=same", DATABASE]
    return subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout.decode(errors="replace").splitlines()
