"""`python -m benchmarks`: everything that `make bench` measures, and the page that shows it.

The figures go to benchmarks/results/latest.json, or to the file that --output names, after each part. `--render` writes
the performance page and the README's tables from latest.json. A run of some --parts replaces only their figures.
"""

import argparse
import os
import shlex
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Final

from borealis_engine.engines.postgres.binaries import find_binaries
from borealis_engine.service.host.account import choose_account, require_reachable
from borealis_engine.service.host.errors import InstanceError
from borealis_manage.errors import CommandError

from benchmarks import machine, results
from benchmarks.course import Course
from benchmarks.parts import NAMES, PARTS, plan_groups
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Results
from benchmarks.run import SIZES, Run, Size

PLACE: Final = Path("/var/tmp")  # on a disk; /tmp is in memory on many machines


class Progress:
    """Writes lines to stderr with the seconds since the start."""

    def __init__(self) -> None:
        self.began = time.monotonic()

    def __call__(self, text: str) -> None:
        sys.stderr.write(f"[{time.monotonic() - self.began:6.1f}s] {text}\n")
        sys.stderr.flush()


def main() -> None:
    """Run what the command line asks for; exit status 1 if a part fails, 130 after Ctrl-C."""
    given = _arguments()
    if given.render:
        results.render()
        return
    signal.signal(signal.SIGTERM, _interrupted)
    say = Progress()
    around = dict[str, str | float]()
    course = Course(given.parts, say, partial(_save, given, results.read(), around))
    try:
        _measure(given, course, around, say)
    except (BenchmarkFailed, CommandError, InstanceError) as failure:
        sys.exit(f"benchmarks: {failure}")
    except KeyboardInterrupt:
        _report(given, course, say)
        sys.stderr.write("benchmarks: interrupted; everything that was started has ended\n")
        sys.exit(130)
    _report(given, course, say)
    sys.exit(1 if course.incomplete else 0)


def _measure(given: argparse.Namespace, course: Course, around: dict[str, str | float], say: Progress) -> None:
    """Describe the machine in `around`, and measure the parts."""
    machine.require_disk(given.directory)
    binaries = find_binaries(os.environ)
    account = choose_account()
    with _scratch(given.directory) as scratch:
        require_reachable(scratch / "any", account, "--directory")
        around |= machine.describe(scratch, binaries)
        machine.warn_if_busy(float(around["machine.busy_before"]), say)
        run = Run(size=given.size, scratch=scratch, binaries=binaries, account=account, say=say)
        course.follow(plan_groups(run, course), seconds=given.minutes and 60 * given.minutes)


def _save(given: argparse.Namespace, earlier: Results, around: Results, course: Course) -> None:
    """Write what is measured so far. `earlier` is what latest.json had before the run."""
    found = dict(earlier) if given.output.resolve() == results.LATEST else {}
    for part, figures in course.figures.items():
        found |= {**figures, **results.describe_part(part, given.size, around, f"{datetime.now(UTC):%Y-%m-%d}")}
    if course.figures:
        results.write(found | dict(around), given.output)


def _report(given: argparse.Namespace, course: Course, say: Progress) -> None:
    """Write the pages, and say what each part took, and how to repeat what failed."""
    say(f"seconds: {', '.join(f'{part} {seconds:.0f}' for part, seconds in course.seconds.items())}")
    if course.figures:
        say(f"written to {given.output}")
    for part, reason in course.failures.items():
        say(f"FAILED: {part}: {reason.strip().splitlines()[-1][:200] if reason.strip() else ''}")
    if course.incomplete:
        words = [os.path.relpath(sys.executable), "-m", "benchmarks", "--parts", *course.incomplete]
        words += [] if given.mode == "full" else [f"--{given.mode}"]
        words += [f"--{name}={getattr(given, name)}" for name in ("seconds", "rounds") if getattr(given, name)]
        words += [] if given.directory == PLACE else ["--directory", str(given.directory)]
        words += [] if given.output == results.LATEST else ["--output", str(given.output)]
        say(f"to repeat what is not complete: {shlex.join(words)}")
    if given.output.resolve() == results.LATEST:
        results.render()


@contextmanager
def _scratch(directory: Path) -> Iterator[Path]:
    """Create a directory for this run that the servers' account may enter, and delete it afterwards."""
    scratch = Path(tempfile.mkdtemp(prefix="borealis-bench-", dir=directory))
    scratch.chmod(0o755)
    try:
        yield scratch
    finally:
        shutil.rmtree(scratch, ignore_errors=True)


def _interrupted(signum: int, frame: FrameType | None) -> None:
    signal.signal(signal.SIGTERM, lambda *_: None)  # make passes on a second one, which would interrupt the clean-up
    raise KeyboardInterrupt


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=(__doc__ or "").partition("\n")[0])
    modes = parser.add_mutually_exclusive_group()
    for mode, text in (("quick", "small and short, for a first impression"), ("long", "more and longer rounds")):
        modes.add_argument(f"--{mode}", dest="mode", action="store_const", const=mode, default="full", help=text)
    parser.add_argument("--seconds", type=_parse_positive, help=f"of a turn (default {Size().seconds})")
    parser.add_argument("--rounds", type=_parse_positive, help=f"of a comparison (default {Size().rounds})")
    parser.add_argument("--minutes", type=float, help="give up a part that hangs, and all that is left after so long")
    parser.add_argument(
        "--parts",
        nargs="+",
        choices=NAMES,
        metavar="PART",
        default=PARTS,
        help=f"{', '.join(PARTS)}; or an engine for all of its parts; default: all",
    )
    parser.add_argument("--directory", type=Path, default=PLACE, help=f"on the disk to measure (default {PLACE})")
    parser.add_argument("--output", type=Path, default=results.LATEST, help="default: benchmarks/results/latest.json")
    parser.add_argument("--render", action="store_true", help="only render the tables of the manual from the results")
    given = parser.parse_args()
    named = {part for name in given.parts for part in NAMES[name]}
    given.parts = [part for part in PARTS if part in named]
    size = SIZES[given.mode]
    rounds = given.rounds or size.rounds
    given.size = replace(size, seconds=given.seconds or size.seconds, rounds=rounds, repeats=min(size.repeats, rounds))
    return given


def _parse_positive(text: str) -> int:
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive whole number")
    return int(text)


if __name__ == "__main__":
    main()
