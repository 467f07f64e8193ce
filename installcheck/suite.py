"""Runs one of PostgreSQL's suites through the writer endpoint of a local cluster."""

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.service.host.account import Account, choose_account, own
from borealis_local.local_cluster import LocalCluster

from installcheck.report import say
from installcheck.source import Suites

SUITE_S: Final = 900.0  # both suites share the machine
ROLE: Final = "installcheck"  # a name that starts with `regress` would be the suite's own
_PASSED: Final = re.compile(r"^(?:test .*\.\.\. ok|ok \d+|     \S+ +\.\.\. ok)\b", re.MULTILINE)
_FAILED: Final = re.compile(r"^(?:test .*\.\.\. FAILED|not ok \d+|     \S+ +\.\.\. FAILED)", re.MULTILINE)


def count(output: str) -> tuple[int, int]:
    """Return how many tests passed and failed; the output is TAP from PostgreSQL 16 on, plain text before."""
    return len(_PASSED.findall(output)), len(_FAILED.findall(output))


def create_scratch(place: Path) -> Path:
    """Return a new directory for the files that the suites make the server write. Call this before a server starts.

    `place` contains the agent's credentials, so a confined server can use only the entries that exist at its start.
    """
    scratch = place / "scratch"
    scratch.mkdir()
    return scratch


def run_suite(
    name: str, local: LocalCluster, binaries: Binaries, suites: Suites, password: str
) -> subprocess.CompletedProcess[str]:
    """Run one suite as pg_regress does against a running server. ROLE has to be a superuser with this password."""
    address = local.borealis("local", "uri", "--cluster", local.name).rpartition("@")[2].partition("/")[0]
    host, _, port = address.partition(":")
    login = {"PGHOST": host, "PGPORT": port, "PGPASSWORD": password}
    return run_pg_regress(name, local.scratch, binaries, suites, login)


def run_pg_regress(
    name: str, place: Path, binaries: Binaries, suites: Suites, login: Mapping[str, str]
) -> subprocess.CompletedProcess[str]:
    """Run one suite on the server that libpq's variables in `login` name. The results go to NAME.out in `place`."""
    account = choose_account()
    output = place / f"{name}.out"
    output.mkdir()
    source: Path = getattr(suites, name)
    own(source, account)
    own(output, account)
    command = _command(name, source, output, suites, binaries)
    return subprocess.run(
        command,
        cwd=output,
        env=_environment(output, login),
        timeout=SUITE_S,
        check=False,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        **as_account(account),
    )


def judge(name: str, done: subprocess.CompletedProcess[str], place: Path) -> tuple[int, int]:
    """Print the differences of a run, and return how many tests passed and failed."""
    passed, failed = count(done.stdout)
    say(done.stdout if failed or done.returncode else f"{name}: {passed} passed")
    for differences in place.glob(f"{name}.out/*.diffs"):
        say(differences.read_text(errors="replace"))
    return passed, failed or (1 if done.returncode or not passed else 0)


def _command(name: str, source: Path, output: Path, suites: Suites, binaries: Binaries) -> Sequence[str]:
    """Return the command line that PostgreSQL's `make installcheck-parallel` uses."""
    program = "pg_regress" if name == "regress" else "pg_isolation_regress"
    schedule = "parallel_schedule" if name == "regress" else "isolation_schedule"
    return [
        str(suites.programs / "src/test" / name / program),
        f"--inputdir={source}",
        f"--outputdir={output}",
        f"--bindir={binaries.directory}",
        f"--dlpath={suites.libraries}",
        "--max-concurrent-tests=20",
        f"--schedule={source / schedule}",
        f"--user={ROLE}",
    ]


def _environment(output: Path, login: Mapping[str, str]) -> dict[str, str]:
    """Return this process's environment without TLS, because the suites expect libpq's messages without it."""
    kept = {key: value for key, value in os.environ.items() if not key.startswith(("PG", "LC_", "LANG"))}
    return {**kept, **login, "HOME": str(output), "PGSSLMODE": "disable"}


def as_account(account: Account | None) -> dict[str, Any]:
    """Return the arguments with which `subprocess` runs a program as PostgreSQL's user."""
    return {"user": account.uid, "group": account.gid, "extra_groups": []} if account else {}
