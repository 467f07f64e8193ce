"""The init process of one container: when it exits, every process of the container has exited.

It stands in for a PID namespace. As a subreaper it inherits all orphans, including those that called setsid, as
PostgreSQL's processes do. The processes of a container are therefore exactly its descendants. Orders arrive on standard
input, one byte each: `T` sends SIGTERM to the main process, `K` kills everything. The end of the input means that the
kubelet has died, and counts as `K`.
"""

import ctypes
import os
import select
import signal
import time
from typing import NoReturn

PR_SET_CHILD_SUBREAPER = 36
MAX_KILL_ROUNDS = 2000
ENDING_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


def become_subreaper() -> None:
    """Make this process the parent of orphaned descendants; OSError if the kernel refuses."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "prctl(PR_SET_CHILD_SUBREAPER)")


def descendants(root: int) -> list[int]:
    """Return the ids of all processes below `root`, parents first."""
    children: dict[int, list[int]] = {}
    for entry in os.listdir("/proc"):
        if entry.isdigit():
            parent = parent_of(int(entry))
            if parent is not None:
                children.setdefault(parent, []).append(int(entry))
    found = list(children.get(root, ()))
    for pid in found:
        found.extend(children.get(pid, ()))
    return found


def parent_of(pid: int) -> int | None:
    """Return the parent's process id, or None if the process is gone."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            return int(file.read().rpartition(b")")[2].split()[1])
    except OSError, IndexError:
        return None


def execute(argv: list[str]) -> NoReturn:
    """Replace this process with a command. If that fails, exit with the code that a shell would use."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    try:
        os.execvp(argv[0], argv)
    except OSError as error:
        os.write(2, f"cannot run {argv[0]}: {error.strerror}\n".encode())
        os._exit(127 if isinstance(error, FileNotFoundError) else 126)


def reap(main: int) -> int | None:
    """Collect dead children; return the main process's exit code if it is among them, else None."""
    code = None
    while True:
        try:
            pid, status = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return code
        if pid == 0:
            return code
        if pid == main:
            exit_code = os.waitstatus_to_exitcode(status)
            code = exit_code if exit_code >= 0 else 128 - exit_code


def kill_all() -> None:
    """Kill descendants until none is left."""
    for _ in range(MAX_KILL_ROUNDS):
        found = descendants(os.getpid())
        for pid in found:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError, PermissionError:
                continue
        try:
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
        except ChildProcessError:
            return
        time.sleep(0.003)


def supervise(main: int, wakeup: int) -> int:
    """Wait until the main process exits or the kubelet requests a kill. Return the container's exit code.

    `main` is the ID of the container's main process. The file descriptor `wakeup` becomes readable on a signal.
    """
    waiting = [0, wakeup]
    while True:
        ready, _, _ = select.select(waiting, [], [])
        if wakeup in ready:
            os.read(wakeup, 4096)
            code = reap(main)
            if code is not None:
                return code
        if 0 in ready:
            try:
                orders = os.read(0, 64)
            except ConnectionResetError:  # the kubelet died before it had read all answers
                orders = b""
            if not orders or b"K" in orders:
                return 128 + signal.SIGKILL
            if b"T" in orders:
                os.kill(main, signal.SIGTERM)


def fork_and_supervise() -> int | None:
    """Fork the container's main process.

    In the child, return None. In the parent, wait for the container to terminate, and return its exit code.
    """
    become_subreaper()
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    # The shim blocks these permanently. In the child, an early signal stays pending until they are unblocked
    signal.pthread_sigmask(signal.SIG_BLOCK, ENDING_SIGNALS)
    if main := os.fork():
        code = supervise(main, reader)
        kill_all()
        return code
    os.setsid()
    signal.set_wakeup_fd(-1)
    for number in (*ENDING_SIGNALS, signal.SIGCHLD):
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, ENDING_SIGNALS)
    null = os.open(os.devnull, os.O_RDONLY)
    os.dup2(null, 0)
    for descriptor in (null, reader, writer):
        os.close(descriptor)
    return None
