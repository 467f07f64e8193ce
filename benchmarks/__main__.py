"""`python -m benchmarks`: everything that `make bench` measures, and the page that shows it.

The figures go to benchmarks/results/latest.json, or to the file that --output names. `--render` writes the page again
from latest.json. A run of some --parts replaces only their figures there.
"""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from types import FrameType
from typing import Final

from borealis_engine.host.account import choose_account, require_reachable
from borealis_engine.host.errors import InstanceError
from borealis_engine.postgres.binaries import find_binaries
from borealis_manage.errors import CommandError

from benchmarks import machine, picture, results
from benchmarks.mysql import plan as mysql
from benchmarks.plan import parts as postgresql
from benchmarks.plan.run import Run
from benchmarks.plan.sizes import FULL, QUICK
from benchmarks.processes import BenchmarkFailed
from benchmarks.tables import Results

PLACE: Final = Path("/var/tmp")  # on a disk; /tmp is in memory on many machines
ENGINES: Final = {"postgresql": postgresql.PARTS, "mysql": mysql.PARTS}
PARTS: Final = (*postgresql.PARTS, *mysql.PARTS)


class Progress:
    """Writes lines to stderr with the seconds since the start."""

    def __init__(self) -> None:
        self.began = time.monotonic()

    def __call__(self, text: str) -> None:
        sys.stderr.write(f"[{time.monotonic() - self.began:6.1f}s] {text}\n")
        sys.stderr.flush()


def main() -> None:
    """Run what the command line asks for; exit status 1 if the measurement fails, 130 after Ctrl-C."""
    given = _arguments()
    if given.render:
        _render()
        return
    signal.signal(signal.SIGTERM, _interrupted)
    say = Progress()
    try:
        found = _measure(given, say)
    except (BenchmarkFailed, CommandError, InstanceError) as failure:
        sys.exit(f"benchmarks: {failure}")
    except KeyboardInterrupt:
        sys.stderr.write("benchmarks: interrupted; everything that was started has ended\n")
        sys.exit(130)
    is_latest = given.output.resolve() == results.LATEST
    if is_latest and set(given.parts) != set(PARTS):
        found = results.merge(results.read(), found, given.parts)
    results.write(found, given.output)
    if is_latest:
        _render()
    say(f"written to {given.output}")


def _measure(given: argparse.Namespace, say: Progress) -> Results:
    machine.require_disk(given.directory)
    binaries, account = find_binaries(os.environ), choose_account()
    with _scratch(given.directory) as scratch:
        require_reachable(scratch / "any", account, "--directory")
        around = machine.describe(scratch, binaries)
        machine.warn_if_busy(float(around["machine.busy_before"]), say)
        size = QUICK if given.quick else FULL
        plan = Run(size=size, scratch=scratch, binaries=binaries, account=account, say=say)
        # Before the first part, so that a missing program does not end a run after hours
        wanted = set(mysql.PARTS) & set(given.parts)
        mysql_run = mysql.MysqlRun.prepare(scratch, quick=given.quick, say=say) if wanted else None
        found = postgresql.measure(plan, given.parts)
        if mysql_run is not None:
            found |= mysql_run.measure(given.parts)
    run = {
        "run.mode": "quick" if given.quick else "full",
        "run.date": f"{datetime.now(UTC):%Y-%m-%d}",
        "run.scale": size.scale,
        "run.rounds": size.rounds,
        "run.seconds_each": size.seconds,
        "run.took_s": round(time.monotonic() - say.began),
        "run.load_after": round(os.getloadavg()[0], 2),
    }
    return {**found, **around, **run}


@contextmanager
def _scratch(directory: Path) -> Iterator[Path]:
    """Create a directory for this run that the servers' account may enter, and delete it afterwards."""
    scratch = Path(tempfile.mkdtemp(prefix="borealis-bench-", dir=directory))
    scratch.chmod(0o755)
    try:
        yield scratch
    finally:
        shutil.rmtree(scratch, ignore_errors=True)


def _render() -> None:
    page = results.PAGE.read_text()
    results.PAGE.write_text(results.render_page(page, results.read()))
    results.PICTURE.write_text(picture.render_filling(results.read()))


def _interrupted(signum: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--quick", action="store_true", help="small and short, for a first impression")
    parser.add_argument(
        "--parts",
        nargs="+",
        choices=(*ENGINES, *PARTS),
        default=PARTS,
        help="parts, or engines for all of theirs; default: all",
    )
    parser.add_argument("--directory", type=Path, default=PLACE, help=f"on the disk to measure (default {PLACE})")
    parser.add_argument("--output", type=Path, default=results.LATEST, help="default: benchmarks/results/latest.json")
    parser.add_argument("--render", action="store_true", help="only make docs/reference/performance.md anew")
    given = parser.parse_args()
    given.parts = [part for name in given.parts for part in ENGINES.get(name, (name,))]
    return given


if __name__ == "__main__":
    main()
