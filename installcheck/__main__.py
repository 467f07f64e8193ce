"""`python -m installcheck`: run PostgreSQL's suites through the writer endpoints of local clusters.

Both suites run at once, each on a clone of its own, whose first writer was killed right after a segment switch.

The suites need a superuser, a role that Borealis gives to no user. The cluster therefore runs this machine's PostgreSQL
with an `initdb` that creates one more role; everything else is as users have it. The last line is `N passed, N failed,
N skipped`. The exit status is 1 if a test failed, or if the writer changed or got all pages during the run.

`--engine mysql` runs the package `installcheck.mysql` instead.
"""

import argparse
import os
import re
import secrets
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any, Final

from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES, MYSQL
from borealis_engine.host.account import Account, choose_account, own
from borealis_engine.postgres.binaries import Binaries, find_binaries
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.postgres.segment_switch import kill_after_switch

from installcheck.image_start import clone_lazily, count_missing, start_source
from installcheck.mysql.verdicts import PARTS, run_parts
from installcheck.report import explain, free, has_same_writer, progress, say
from installcheck.source import Suites, Unavailable, fetch, unpack

PLACES: Final = ("/var/tmp", tempfile.gettempdir())  # the one with more free space is used
ROOM: Final = 8 << 30  # bytes: the suites took 4 GB at most, and storage nodes keep a reserve
NAMES: Final = ("regress", "isolation")  # of the suites, and of their clusters
SUITE_S: Final = 900.0  # both suites share the machine
ROLE: Final = "installcheck"  # a name that starts with `regress` would be the suite's own
READERS: Final = 1  # the reader replays everything that the suites write
INITDB: Final = """\
#!/bin/sh
set -e
for word do
  shift
  case "$before" in
    --username) admin=$word word={role} before= ;;
    --pgdata) data=$word before= ;;
    *) before=$word ;;
  esac
  set -- "$@" "$word"
done
{initdb} "$@"
{postgres} --single -D "$data" postgres <<END
alter role {role} password '{password}'
create role $admin superuser createdb createrole replication bypassrls login
END
"""
_PASSED: Final = re.compile(r"^(?:test .*\.\.\. ok|ok \d+|     \S+ +\.\.\. ok)\b", re.MULTILINE)
_FAILED: Final = re.compile(r"^(?:test .*\.\.\. FAILED|not ok \d+|     \S+ +\.\.\. FAILED)", re.MULTILINE)


def main() -> None:
    """Run the suites in a new directory, which is deleted afterwards."""
    parser = argparse.ArgumentParser(prog="python -m installcheck", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--plain", action="store_true", help="without encryption")
    parser.add_argument("--engine", choices=ENGINES, default=DEFAULT_ENGINE.name)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS), help="of MySQL's run")
    options = parser.parse_args()
    encrypted, skipped = not options.plain, 0
    place = Path(tempfile.mkdtemp(prefix="borealis-installcheck-", dir=max(PLACES, key=free)))
    place.chmod(0o755)
    try:
        check_room(free(place))
        if ENGINES[options.engine] is MYSQL:
            passed, failed, skipped = run_parts(place, options.parts, encrypted=encrypted)
        else:
            passed, failed = _run(place, find_binaries(os.environ), encrypted=encrypted)
    except Unavailable as reason:
        say(f"left out: the suites cannot be had here: {reason}")
        say("0 passed, 0 failed, 2 skipped")
        sys.exit(os.environ.get("CI") == "true")
    finally:
        shutil.rmtree(place, ignore_errors=True)
    say(f"{passed} passed, {failed} failed" + (f", {skipped} skipped" if skipped else ""))
    sys.exit(1 if failed else 0)


def check_room(available: int) -> None:
    """Raise Unavailable if the volume would run full half-way and refuse to write, as it must."""
    if available < ROOM:
        what = f"the disk has {available >> 20} MiB available, they need {ROOM >> 20} (TMPDIR names another place)"
        raise Unavailable(what)


def count(output: str) -> tuple[int, int]:
    """Return how many tests passed and failed; the output is TAP from PostgreSQL 16 on, plain text before."""
    return len(_PASSED.findall(output)), len(_FAILED.findall(output))


def write_programs(place: Path, binaries: Binaries, password: str) -> Path:
    """Return a directory with PostgreSQL's programs, whose initdb also creates the suites' superuser.

    That superuser owns the catalogs, because some tests check their owner. Borealis's own superuser is created beside
    it.
    """
    programs = place / "bin"
    programs.mkdir()
    for program in binaries.directory.iterdir():
        if program.name != "initdb":
            (programs / program.name).symlink_to(program)
    (programs / "initdb").write_text(
        INITDB.format(
            initdb=shlex.quote(binaries.path("initdb")),
            postgres=shlex.quote(binaries.path("postgres")),
            role=ROLE,
            password=password,
        )
    )
    (programs / "initdb").chmod(0o755)
    return programs


def _run(place: Path, binaries: Binaries, *, encrypted: bool) -> tuple[int, int]:
    """Run both suites, which are fetched while the clusters start. Return how many tests passed and failed."""
    password, tarball = secrets.token_hex(16), os.environ.get("PG_SOURCE")
    env = {"PG_BIN": str(write_programs(place, binaries, password))}
    source = LocalCluster(state=place / "state", scratch=place, env=env, name="source")
    with ThreadPoolExecutor(1 + len(NAMES)) as pool:
        suites = pool.submit(unpack, Path(tarball), place, binaries) if tarball else pool.submit(fetch, place, binaries)
        try:
            start_source(source, encrypted=encrypted)
            progress(f"PostgreSQL {binaries.version}, {'encrypted' if encrypted else 'not encrypted'}")
            runs = [pool.submit(_check, name, source, binaries, suites.result(), password) for name in NAMES]
            wait(runs)
            found = [each for run in runs for each in run.result()]
        finally:
            source.borealis("local", "down", "--purge")
    return sum(passed for passed, _ in found), sum(failed for _, failed in found)


def _check(name: str, source: LocalCluster, binaries: Binaries, suites: Suites, password: str) -> list[tuple[int, int]]:
    """Run one suite on a new clone. Return how many passed and failed, of its tests and of the checks afterwards."""
    local, place = clone_lazily(source, name, READERS), source.scratch
    progress(f"{name}: {kill_after_switch(local)}")
    local.until(lambda: local.healthy(READERS), "the cluster is not whole after the writer's death")
    epoch = local.status()["epoch"]
    progress(f"{name}: begins")
    found = [_suite(name, local, binaries, suites, place, password)]
    local.until(lambda: local.healthy(READERS), "the cluster is not whole after the suite")
    progress(f"{name}: the writer still lacks {(missing := count_missing(local))} pages")
    if not missing:
        found.append((0, 1))
    if not has_same_writer(local, epoch):
        found.append((0, 1))
    if any(failed for _, failed in found):
        explain(local, place)
    return found


def _suite(
    name: str, local: LocalCluster, binaries: Binaries, suites: Suites, place: Path, password: str
) -> tuple[int, int]:
    """Run one suite as pg_regress does against a running server; return how many tests passed and failed."""
    account = choose_account()
    output = place / f"{name}.out"
    output.mkdir()
    source: Path = getattr(suites, name)
    own(source, account)
    own(output, account)
    command = _command(name, source, output, suites, binaries, local)
    done = subprocess.run(
        command,
        cwd=output,
        env=_environment(output, password),
        timeout=SUITE_S,
        check=False,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        **_as(account),
    )
    passed, failed = count(done.stdout)
    say(done.stdout if failed or done.returncode else f"{name}: {passed} passed")
    for differences in output.glob("*.diffs"):
        say(differences.read_text(errors="replace"))
    return passed, failed or (1 if done.returncode or not passed else 0)


def _command(
    name: str, source: Path, output: Path, suites: Suites, binaries: Binaries, local: LocalCluster
) -> Sequence[str]:
    """Return the command line that PostgreSQL's `make installcheck-parallel` uses."""
    address = local.borealis("local", "uri", "--cluster", local.name).rpartition("@")[2].partition("/")[0]
    host, _, port = address.partition(":")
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
        f"--host={host}",
        f"--port={port}",
        f"--user={ROLE}",
    ]


def _environment(output: Path, password: str) -> dict[str, str]:
    """Return this process's environment without TLS, because the suites expect libpq's messages without it."""
    kept = {key: value for key, value in os.environ.items() if not key.startswith(("PG", "LC_", "LANG"))}
    return {**kept, "HOME": str(output), "PGPASSWORD": password, "PGSSLMODE": "disable"}


def _as(account: Account | None) -> dict[str, Any]:
    return {"user": account.uid, "group": account.gid, "extra_groups": []} if account else {}


if __name__ == "__main__":
    main()
