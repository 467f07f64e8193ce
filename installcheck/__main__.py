"""`python -m installcheck`: run PostgreSQL's suites through the writer endpoints of local clusters.

Both suites run at once, each on a clone of its own, whose first writer was killed right after a segment switch.

The suites need a superuser, a role that Borealis gives to no user. The cluster therefore runs this machine's PostgreSQL
with an `initdb` that creates one more role; everything else is as users have it. The last line is `N passed, N failed,
N skipped`. The exit status is 1 if a test failed, or if the writer changed or got all pages during the run.

With `--small-cache`, the writer has to spill and re-base, and afterwards writer, reader and a restore are checked.
`--engine mysql` runs the package `installcheck.mysql` instead, and `--upgrade` the module `installcheck.upgrade`.
"""

import argparse
import os
import secrets
import shlex
import shutil
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES, MYSQL
from borealis_engine.contract.names import ENV_HASTY_IMAGES
from borealis_engine.engines.postgres.binaries import Binaries, find_binaries
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.postgres.segment_switch import kill_after_switch

from installcheck.copies import Copies
from installcheck.image_start import FILLED, clone_lazily, count_missing, start_source
from installcheck.mysql.verdicts import PARTS, run_parts
from installcheck.report import explain, free, has_same_writer, progress, say
from installcheck.small_cache import has_cycled_pages, scanning, shrink_caches
from installcheck.source import Suites, Unavailable, find_suites
from installcheck.stock import accept_stock_output
from installcheck.suite import ROLE, create_scratch, judge, run_suite
from installcheck.upgrade import compare_upgrades

PLACES: Final = ("/var/tmp", tempfile.gettempdir())  # the one with more free space is used
ROOM: Final = 8 << 30  # bytes: the suites took 4 GB at most, and storage nodes keep a reserve
NAMES: Final = ("regress", "isolation")  # of the suites, and of their clusters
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
BUFFERS: Final = "2MB"  # far less than users may choose, so that the server reads back what it has written
POSTGRES: Final = """\
#!/bin/sh
[ "$1" != -D ] || set -- "$@" -c shared_buffers={buffers}
exec {postgres} "$@"
"""


def main() -> None:
    """Run the suites in a new directory, which is deleted afterwards."""
    parser = argparse.ArgumentParser(prog="python -m installcheck", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--plain", action="store_true", help="without encryption")
    parser.add_argument("--engine", choices=ENGINES, default=DEFAULT_ENGINE.name)
    parser.add_argument("--parts", nargs="+", default=[], help=f"{', '.join(NAMES)}; of MySQL: {', '.join(PARTS)}")
    parser.add_argument("--upgrade", action="store_true", help="compare a major upgrade with pg_upgrade's instead")
    parser.add_argument("--small-cache", action="store_true", help="leave the instances about 30 MiB for pages")
    options = parser.parse_args()
    encrypted = not options.plain
    skipped = 0
    place = Path(tempfile.mkdtemp(prefix="borealis-installcheck-", dir=max(PLACES, key=free)))
    place.chmod(0o755)
    try:
        check_room(free(place))
        if ENGINES[options.engine] is MYSQL:
            parts = choose_parts(options.parts, PARTS)
            passed, failed, skipped = run_parts(place, parts, encrypted=encrypted, small_cache=options.small_cache)
        elif options.upgrade:
            passed, failed = compare_upgrades(place, find_binaries(os.environ))
        else:
            names = choose_parts(options.parts, NAMES)
            passed, failed = _run(
                place, find_binaries(os.environ), names, encrypted=encrypted, small_cache=options.small_cache
            )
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


def choose_parts(given: Sequence[str], known: Sequence[str]) -> list[str]:
    """Return the named parts, or else all. Commas separate names too. Exit if a name is unknown."""
    parts = [part for word in given for part in word.split(",")]
    for part in parts:
        if part not in known:
            sys.exit(f"--parts: {part!r} is none of {', '.join(known)}")
    return parts or list(known)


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


def _limit_buffers(programs: Path, binaries: Binaries) -> None:
    """Replace the link to `postgres` with a script that starts it with BUFFERS."""
    script = programs / "postgres"
    script.unlink()
    script.write_text(POSTGRES.format(buffers=BUFFERS, postgres=shlex.quote(binaries.path("postgres"))))
    script.chmod(0o755)


def _prepare_suites(place: Path, binaries: Binaries, names: Sequence[str]) -> Suites:
    suites = find_suites(place, binaries)
    if suites.major != binaries.major:
        for name in names:
            accept_stock_output(name, place, binaries, suites)
    return suites


def _run(
    place: Path, binaries: Binaries, names: Sequence[str], *, encrypted: bool, small_cache: bool
) -> tuple[int, int]:
    """Run these suites, which are fetched while the clusters start. Return how many tests passed and failed."""
    password = secrets.token_hex(16)
    programs = write_programs(place, binaries, password)
    env = {"PG_BIN": str(programs)}
    if small_cache:
        _limit_buffers(programs, binaries)
        env[ENV_HASTY_IMAGES] = "true"
    source = LocalCluster(state=place / "state", scratch=create_scratch(place), env=env, name="source")
    with ThreadPoolExecutor(1 + len(names)) as pool:
        suites = pool.submit(_prepare_suites, place, binaries, names)
        try:
            start_source(source, encrypted=encrypted, small_cache=small_cache)
            progress(f"PostgreSQL {binaries.version}, {'encrypted' if encrypted else 'not encrypted'}")
            check = partial(_check, source, binaries, suites.result(), password, small_cache=small_cache)
            runs = [pool.submit(check, name) for name in names]
            wait(runs)
            found = [each for run in runs for each in run.result()]
        finally:
            source.borealis("local", "down", "--purge")
    return sum(passed for passed, _ in found), sum(failed for _, failed in found)


def _check(
    source: LocalCluster, binaries: Binaries, suites: Suites, password: str, name: str, *, small_cache: bool
) -> list[tuple[int, int]]:
    """Run one suite on a new clone. Return how many passed and failed, of its tests and of the checks afterwards."""
    local = clone_lazily(source, name, READERS)
    place = source.scratch
    progress(f"{name}: {kill_after_switch(local)}")
    local.until(lambda: local.healthy(READERS), "the cluster is not whole after the writer's death")
    epoch = local.status()["epoch"]
    assert not small_cache or local.ask("show shared_buffers") == [BUFFERS]
    is_small = small_cache and shrink_caches(local)
    progress(f"{name}: begins")
    with scanning(local, FILLED) if is_small else nullcontext():
        found = [judge(name, run_suite(name, local, binaries, suites, password), place)]
    local.until(lambda: local.healthy(READERS), "the cluster is not whole after the suite")
    progress(f"{name}: the writer still lacks {(missing := count_missing(local))} pages")
    if not missing:
        found.append((0, 1))
    if is_small and not has_cycled_pages(local, rebases=True):
        found.append((0, 1))
    if small_cache:
        found.append(Copies(local=local, binaries=binaries, password=password).check())
    if not has_same_writer(local, epoch):
        found.append((0, 1))
    if any(failed for _, failed in found):
        explain(local, place)
    return found


if __name__ == "__main__":
    main()
