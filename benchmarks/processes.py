"""Child processes of a run.

Invariant: however the run ends, the processes that it started here end with it (PR_SET_PDEATHSIG), and every command
has a deadline. The exception is local mode's supervisor, which `borealis local down` ends.
"""

import ctypes
import os
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Final

from borealis_engine.service.host.account import Account

COMMAND_S: Final = 1800.0  # enough to load or copy 16 GB at 10 MB/s
STOP_S: Final = 60.0
ENDLESS_S: Final = 86400  # of a load that is ended by a signal
_LOADS: Final = count()  # several may run at once
WARM_S: Final = 1.0
_LIBC: Final = ctypes.CDLL(None, use_errno=True)
_PR_SET_PDEATHSIG: Final = 1


class BenchmarkFailed(Exception):
    """A run cannot continue; the message says why, and what to do."""


def run(
    command: Sequence[str],
    *,
    cwd: Path,
    account: Account | None = None,
    env: Mapping[str, str] | None = None,
    timeout: float = COMMAND_S,
) -> str:
    """Run a command and return its stdout; BenchmarkFailed with the end of its complaint if it fails."""
    process = _spawn(command, cwd=cwd, account=account, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    with process:
        try:
            output, complaint = process.communicate(timeout=timeout)
        except subprocess.TimeoutExpired as error:
            raise BenchmarkFailed(f"{command[0]} did not end within {timeout:.0f} s") from error
        finally:
            process.kill()
    if process.returncode != 0:
        said = (complaint or output).decode(errors="replace")[-1500:]
        raise BenchmarkFailed(f"{command[0]} ended with {process.returncode}: {said}")
    return output.decode(errors="replace")


def start(
    command: Sequence[str],
    *,
    cwd: Path,
    log: Path,
    account: Account | None = None,
    env: Mapping[str, str] | None = None,
) -> subprocess.Popen[bytes]:
    """Start a server whose output is appended to `log`."""
    with log.open("ab") as file:
        return _spawn(command, cwd=cwd, account=account, env=env, stdout=file.fileno(), stderr=file.fileno())


def end(process: subprocess.Popen[bytes], signum: signal.Signals = signal.SIGINT) -> None:
    """Send `signum` to a process, and SIGKILL if it has not ended after STOP_S."""
    if process.poll() is None:
        process.send_signal(signum)
    try:
        process.wait(timeout=STOP_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


@contextmanager
def loading(command: Sequence[str], *, cwd: Path, env: Mapping[str, str] | None = None) -> Iterator[None]:
    """Run a load from WARM_S before the block until its end; BenchmarkFailed if it ends earlier."""
    log = cwd / f"load-{next(_LOADS)}.log"
    load = start(command, cwd=cwd, log=log, env=env)
    try:
        time.sleep(WARM_S)
        yield
        if load.poll() is not None:
            raise BenchmarkFailed(f"{command[0]} has ended: {log.read_text(errors='replace')[-1500:]}")
    finally:
        end(load, signal.SIGTERM)  # a job in the background of a script ignores SIGINT


def _spawn(
    command: Sequence[str],
    *,
    cwd: Path,
    account: Account | None,
    env: Mapping[str, str] | None,
    stdout: int,
    stderr: int,
) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        command,
        cwd=cwd,
        env=_environment(env),
        stdin=subprocess.DEVNULL,
        stdout=stdout,
        stderr=stderr,
        user=account.uid if account else None,
        group=account.gid if account else None,
        extra_groups=[] if account else None,
        # Ctrl-C then reaches the run only, and the scheduler treats these servers like those of local mode.
        start_new_session=True,
        preexec_fn=_die_with_parent,  # noqa: PLW1509 (one call of prctl, which takes no locks)
    )


def _environment(extra: Mapping[str, str] | None) -> dict[str, str]:
    """Return this process's environment without settings of PostgreSQL's programs and with a fixed locale."""
    kept = {k: v for k, v in os.environ.items() if not k.startswith(("PG", "LC_"))}
    return {**kept, "LC_ALL": "C.UTF-8", "TZ": "UTC", **(extra or {})}


def _die_with_parent() -> None:
    _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
