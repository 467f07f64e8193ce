"""Runs the programs of an SQL engine as child processes. They die with the agent, and are never restarted in place.

Invariant: once `ServerProcess.stop` has returned, no process of that server runs, not even an orphan. So no client can
read outdated rows from it, and it cannot write log while the next writer runs.
"""

import asyncio
import ctypes
import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.service.host.account import Account
from borealis_engine.service.host.confinement import open_ruleset
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.host.landlock import restrict_self
from borealis_engine.service.host.libc import LIBC, require_success
from borealis_engine.service.host.path_aliases import alias_descriptors

STOP_GRACE_S: Final = 1.0  # seconds from the signal that halts a server to SIGKILL
# The same grace period as a fraction of the lease. The writer's own lease ends at 0.8 of the storage nodes', so all
# processes have exited by 0.95
KILL_SHARE: Final = 0.1
_PR_SET_PDEATHSIG: Final = 1
_SYS_PIDFD_OPEN: Final = 434  # on amd64 and arm64
_ours: set[int] = set()  # child processes that this module waits for; `reap_orphans` leaves them alone
type Child = subprocess.Popen[bytes]


@dataclass(frozen=True, slots=True, kw_only=True)
class Launcher:
    """Starts an SQL engine's programs as child processes, with the environment and signals that the engine needs."""

    halt: signal.Signals = signal.SIGKILL  # stops a server immediately, without waiting for the volume
    shut_down: signal.Signals = signal.SIGTERM  # stops it cleanly, and notifies its clients
    hidden: tuple[str, ...] = ()  # prefixes of the agent's environment variables that could affect the server

    def environment(self, extra: Mapping[str, str] | None = None) -> dict[str, str]:
        """Return the environment for a child process: the agent's own, in the C.UTF-8 locale and UTC, plus `extra`.

        Variables that begin with BOREALIS_, or with one of the prefixes in `hidden`, are removed.
        """
        kept = {k: v for k, v in os.environ.items() if not k.startswith((*self.hidden, "BOREALIS_", "LC_"))}
        return {**kept, "LC_ALL": "C.UTF-8", "TZ": "UTC", **(extra or {})}

    def run(
        self,
        command: Sequence[str],
        account: Account | None,
        *,
        cwd: Path,
        stdin: bytes = b"",
        timeout: float = 60,
        variables: Mapping[str, str] | None = None,
    ) -> str:
        """Run a program and return its standard output. Raise CommandFailed with its error output if it fails.

        `timeout` is in seconds. `variables` are added to its environment.
        """
        try:
            with self.spawn(command, account, cwd, pipes=subprocess.PIPE, variables=variables) as child:
                try:
                    output, error_output = child.communicate(stdin, timeout=timeout)
                finally:
                    child.kill()  # does nothing if the process has ended
                    reap(child)
        except (OSError, subprocess.TimeoutExpired) as error:
            raise CommandFailed(f"{command[0]}: {error}") from error
        if child.returncode != 0:
            reason = error_output.decode(errors="replace")[-2000:]
            raise CommandFailed(f"{command[0]} ended with {child.returncode}: {reason}")
        return output.decode(errors="replace")

    def spawn(
        self,
        command: Sequence[str],
        account: Account | None,
        cwd: Path,
        *,
        pipes: int = subprocess.DEVNULL,
        variables: Mapping[str, str] | None = None,
    ) -> Child:
        """Start a child process that is terminated when the calling thread exits. The caller has to `reap` it.

        The child's stderr is always a pipe. `pipes` is passed to `subprocess.Popen` as both stdin and stdout.
        """
        with open_ruleset() as ruleset:
            child = subprocess.Popen(
                command,
                stdin=pipes,
                stdout=pipes,
                stderr=subprocess.PIPE,
                cwd=cwd,
                env=self.environment(variables),
                user=account.uid if account else None,
                group=account.gid if account else None,
                extra_groups=[] if account else None,
                umask=0o077,
                pass_fds=alias_descriptors(),
                preexec_fn=partial(_prepare_child, self.halt, ruleset),  # noqa: PLW1509 (its calls take no locks)
            )
        _ours.add(child.pid)
        return child


class ServerProcess:
    """The main process of a running database server, all of whose processes have `data` as working directory.

    Only the agent's main thread may spawn it. The server is set to exit with its parent, and Linux sends that signal as
    soon as the spawning thread exits.
    """

    def __init__(self, child: Child, data: Path, launcher: Launcher, finish_log: Callable[[], None]) -> None:
        """Start watching the database server process `child` for its exit.

        `finish_log` drains the server's stderr after the process has exited, and before the future `died` receives the
        exit status.
        """
        loop = asyncio.get_running_loop()
        self.pid = child.pid
        self.died: asyncio.Future[int] = loop.create_future()  # completes with the exit status
        self._child = child
        self._data = data
        self._launcher = launcher
        self._finish_log = finish_log
        self._kill_timer: asyncio.TimerHandle | None = None  # sends SIGKILL; set by the first `halt`
        self._pidfd = open_pidfd(child.pid)
        loop.add_reader(self._pidfd, self._reap)

    @property
    def alive(self) -> bool:
        """Return whether the main process runs."""
        return not self.died.done()

    def signal(self, number: signal.Signals) -> None:
        """Send a signal to the main process if it runs."""
        if self.alive:
            with suppress(ProcessLookupError):
                self._child.send_signal(number)

    async def shut_down(self, patience: float | None) -> None:
        """Begin a clean shutdown, which notifies clients, and wait at most `patience` seconds for the exit."""
        self.signal(self._launcher.shut_down)
        await asyncio.wait({self.died}, timeout=patience)

    def observe_clients(self) -> object:
        """Return a fingerprint of client activity, which changes when the server works for clients; None if unknown."""
        return None

    def halt(self, grace: float = STOP_GRACE_S) -> None:
        """Begin an immediate shutdown.

        Processes that remain after `grace` seconds get SIGKILL. Later calls do not extend that.
        """
        self.signal(self._launcher.halt)
        self.signal(signal.SIGCONT)
        if self._kill_timer is None:
            self._kill_timer = asyncio.get_running_loop().call_later(grace, self._kill)

    async def stop(self, grace: float = STOP_GRACE_S) -> None:
        """Halt the server and wait until none of its processes runs. A second call does nothing."""
        self.halt(grace)
        await asyncio.shield(self.died)  # cancelling the stop must not mark a running server as dead
        self._kill()

    def _kill(self) -> None:
        if self._kill_timer is not None:
            self._kill_timer.cancel()
        self.signal(signal.SIGKILL)
        end_all_in(self._data)

    def _reap(self) -> None:
        code = reap(self._child)
        asyncio.get_running_loop().remove_reader(self._pidfd)
        os.close(self._pidfd)
        self._finish_log()
        assert self._child.stderr is not None
        self._child.stderr.close()
        if not self.died.done():
            self.died.set_result(code)


def open_pidfd(pid: int) -> int:
    """Return a descriptor that becomes readable when the process ends. conda's Python lacks `os.pidfd_open`."""
    return require_success(LIBC.syscall(ctypes.c_long(_SYS_PIDFD_OPEN), ctypes.c_long(pid), ctypes.c_long(0)))


def choose_grace(lease: float) -> float:
    """Return the seconds that a deposed writer's server gets to shut down before it is killed.

    `lease` is the duration of the writer's leader lease. The server must have exited within that time.
    """
    return min(STOP_GRACE_S, KILL_SHARE * lease)


def read_schedule(pid: int) -> tuple[float, float]:
    """Return for how many seconds a process has run on a CPU, and has waited for one (schedstat of proc(5)).

    Both are 0 if the kernel does not say.
    """
    with suppress(OSError, ValueError):
        running, queued, _ = Path(f"/proc/{pid}/schedstat").read_text().split()
        return int(running) / 1e9, int(queued) / 1e9
    return 0.0, 0.0


def end_all_in(directory: Path) -> None:
    """Send SIGKILL to every process whose working directory is in `directory`."""
    place = os.fspath(directory.resolve())
    for entry in Path("/proc").iterdir():
        with suppress(OSError, ValueError):
            cwd = os.readlink(entry / "cwd")
            if cwd == place or cwd.startswith(place + os.sep):
                os.kill(int(entry.name), signal.SIGKILL)


def reap(child: Child) -> int:
    """Wait for the end of a process that a `Launcher` has spawned, and return its exit status."""
    code = child.wait()
    _ours.discard(child.pid)
    return code


def reap_orphans() -> None:
    """Reap dead child processes that this module has not started. PID 1 inherits the orphans of the container."""
    with suppress(ChildProcessError):
        while (dead := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and dead.si_pid not in _ours:
            os.waitpid(dead.si_pid, os.WNOHANG)


def _prepare_child(at_parents_death: signal.Signals, ruleset: int | None) -> None:
    LIBC.prctl(_PR_SET_PDEATHSIG, at_parents_death)
    if ruleset is not None:
        restrict_self(ruleset)
