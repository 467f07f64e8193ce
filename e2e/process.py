"""Runs other programs (docker, kind, kubectl, helm), each with a deadline and with its output in the error."""

import re
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from borealis_engine.testing.waiting import DeadlinePassed, eventually_sync

ROOT = Path(__file__).resolve().parent.parent
OUT = ROOT / "e2e" / "out"
TIMED_OUT = 124  # the exit status of timeout(1), and of the scripts that wait in a pod
GAVE_UP = re.compile("timed out waiting|context deadline exceeded")  # kubectl and helm have no such status


class CommandFailed(AssertionError):
    """A program exited with a status other than 0."""


class CommandLate(CommandFailed, DeadlinePassed):
    """A program did not end in time, or gave up its own wait."""


def run(
    *command: str,
    timeout: float = 60,
    stdin: str | None = None,
    check: bool = True,
    env: Mapping[str, str] | None = None,
) -> str:
    """Run a program in the project's root and return its stdout; CommandFailed has both outputs."""
    try:
        done = subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=timeout, check=False, cwd=ROOT, env=env
        )
    except subprocess.TimeoutExpired as late:
        raise CommandLate(f"{_words(command)}: no end within {timeout:.0f} s") from late
    if check and done.returncode != 0:
        error = CommandLate if done.returncode == TIMED_OUT or GAVE_UP.search(done.stderr) else CommandFailed
        raise error(f"{_words(command)}: exit {done.returncode}\n{done.stdout[-4000:]}\n{done.stderr[-4000:]}")
    return done.stdout


def wait_until[T](what: str, look: Callable[[], T | None], *, timeout: float, every: float = 0.25) -> T:
    """Return the first result of `look` that is neither None nor False. A command that fails is tried again."""
    last = ""

    def check() -> tuple[T] | None:
        nonlocal last
        try:
            found = look()
        except CommandFailed as failed:
            found = None
            last = f": {failed}"
        return None if found is None or found is False else (found,)

    return eventually_sync(check, lambda: what + last, seconds=timeout, every=every)[0]


def _words(command: Sequence[str]) -> str:
    return " ".join(word if len(word) < 80 else word[:77] + "..." for word in command)
