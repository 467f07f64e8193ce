"""Starts and stops the supervisor: the background process that runs local mode's API server and pods."""

import fcntl
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from borealis_engine.service.paths import exists
from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient

from borealis_local.connection import connect_to
from borealis_local.engines import require_any_engine, require_linux
from borealis_local.state import State, is_same, read_identity, supervisor_pid

START_S = 30.0
STOP_S = 40.0
POLL_S = 0.05
FULL = 1 << 20  # free bytes below which a disk counts as full


_children: dict[int, subprocess.Popen[bytes]] = {}  # supervisors that this process started and must reap


def start(state: State, *, operator: bool) -> ApiClient:
    """Start local mode's background process unless it is running, and return a client once its API server answers.

    `operator` says whether the process also runs the Borealis operator. If the API server does not answer in time,
    raise CommandError with the last lines of the process's log.
    """
    require_linux()
    state.prepare()
    child = None
    if supervisor_pid(state) is None:
        if operator:
            require_any_engine(os.environ)
        _check_objects(state)
        _forget_pid(state)
        child = _spawn(state, operator=operator)
    elif (
        supervisor_pid(state)
        and (identity := read_identity(state))
        and identity.root
        and not is_same(identity.root, state.root)
    ):
        raise CommandError(f"{state.root} was moved while it was up: run `borealis local down` on it first")
    answered = _await(lambda: _answers(state, child), START_S)
    if not answered:
        raise CommandError(f"the supervisor did not start; the end of its log:\n{_tail(state)}")
    return connect_to(state)


def _check_objects(state: State) -> None:
    if exists(state.database):
        from borealis_local.relocation import open_store  # it imports the API server, which slows a start

        open_store(state).close()


def _forget_pid(state: State) -> None:
    """Clear a stale process ID from the lock file, unless a running supervisor process holds the lock.

    If the state directory was copied, the file still has the ID of the original directory's supervisor.
    """
    with suppress(FileNotFoundError, BlockingIOError), state.lock.open("r+b") as file:
        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        file.truncate()


def _spawn(state: State, *, operator: bool) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "borealis_local.supervisor_start", "--state", str(state.root)]
    with (state.logs / "supervisor.log").open("ab") as log:
        child = subprocess.Popen(
            command + ([] if operator else ["--no-operator"]),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            cwd="/",
        )
    _children[child.pid] = child
    return child


def _answers(state: State, child: subprocess.Popen[bytes] | None) -> bool:
    if child is not None and child.poll() is not None:
        raise CommandError(f"the supervisor exited immediately; the end of its log:\n{_tail(state)}")
    return bool(supervisor_pid(state)) and connect_to(state).is_up()


def _await(condition: Callable[[], bool], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if condition():
            return True
        time.sleep(POLL_S)
    return False


def stop(state: State) -> bool:
    """Stop local mode's background process and all of its pods. Return whether it was running."""
    if not state.exists():
        return False
    _await(lambda: supervisor_pid(state) != 0, START_S)
    pid = supervisor_pid(state)
    if not pid:
        return False
    os.kill(pid, signal.SIGTERM)
    if not _await(lambda: not _alive(pid), STOP_S):
        os.kill(pid, signal.SIGKILL)  # each shim then sees its socket close and kills its container
        if not _await(lambda: not _alive(pid), STOP_S):
            raise CommandError(f"the supervisor (process {pid}) does not end")
    if child := _children.pop(pid, None):
        child.wait()
    return True


def _alive(pid: int) -> bool:
    """Return whether a process runs; a zombie does not."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False
    return text.rpartition(")")[2].split()[0] not in ("Z", "X")


def _tail(state: State, lines: int = 12) -> str:
    path = state.logs / "supervisor.log"
    text = path.read_text(errors="replace") if exists(path) else ""
    tail = text.splitlines()[-lines:]
    if shutil.disk_usage(state.root).free < FULL:
        tail.append(f"the disk of {state.root} is full: free some space there")
    return "\n".join(tail)
