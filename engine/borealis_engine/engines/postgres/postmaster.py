"""Starts and signals the postmaster, and inspects its state without a database session."""

import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Final, Self

from borealis_engine.engines.postgres.backend_watch import BackendWatch
from borealis_engine.engines.postgres.serverlog import ServerLog
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.host.libc import LIBC
from borealis_engine.service.host.process import STOP_GRACE_S, Launcher, ServerProcess, end_all_in, reap

# SIGQUIT is the immediate shutdown, and SIGINT the fast one, which hangs without a quorum
LAUNCHER: Final = Launcher(halt=signal.SIGQUIT, shut_down=signal.SIGINT, hidden=("PG",))
START_S: Final = 60.0  # seconds without progress after which a PostgreSQL that accepts no session counts as dead
LOOK_S: Final = 0.02  # polling interval in seconds during a trial start
_IPC_RMID: Final = 0


class Postmaster(ServerProcess):
    """A running postmaster."""

    @classmethod
    def start(
        cls,
        program: str,
        data: Path,
        account: Account | None,
        on_text: Callable[[str], object],
        on_given_up: Callable[[], object] = lambda: None,
        *,
        arguments: Sequence[str] = (),
        variables: Mapping[str, str] | None = None,
        on_end: Callable[[], object] = lambda: None,
    ) -> Self:
        """Start `postgres -D data`. `on_text` gets its log, in pieces of whole lines.

        `on_given_up` is called when a backend has stopped waiting for the synchronous standby. It and `on_text` are
        called on the thread that reads the log. `variables` are added to the environment. `on_end` is called after the
        process exits and before `died` completes, so that the caller can drain other log pipes. Raise ServerDied if the
        thread cannot be started.
        """
        child = LAUNCHER.spawn([program, "-D", str(data), *arguments], account, data, variables=variables)
        assert child.stderr is not None
        log = ServerLog(child.stderr.fileno(), on_text, on_given_up)
        try:
            log.start()
        except RuntimeError as error:  # no thread can be created
            child.kill()
            raise ServerDied(f"PostgreSQL's log cannot be read: {error}") from error

        def finish_log() -> None:
            on_end()
            log.finish()

        return cls(child, data, LAUNCHER, finish_log)

    @property
    def replayed_segment(self) -> str:
        """Return the name of the WAL segment that recovery reads, or an empty string while there is none.

        The startup process shows it in its title (update_process_title).
        """
        for child in _children(self.pid):
            with suppress(OSError):
                title = Path(f"/proc/{child}/cmdline").read_bytes().rstrip(b"\0 ").decode(errors="replace")
                if " startup recovering " in title:
                    return title.rpartition(" ")[2]
        return ""

    def observe_clients(self) -> object:
        """Return a value that changes with client activity, or None if unknown. See `BackendWatch.observe`."""
        return self._backends.observe()

    @cached_property
    def _backends(self) -> BackendWatch:
        return BackendWatch(self.pid)

    async def stop(self, grace: float = STOP_GRACE_S) -> None:
        """Stop all processes, and remove the shared memory that they have left."""
        await super().stop(grace)
        release_memory(self._data)


def is_ready(data: Path) -> bool:
    """Return whether the postmaster reports that it is ready, in line 8 of postmaster.pid (utils/pidfile.h)."""
    with suppress(OSError, IndexError):
        return (data / "postmaster.pid").read_bytes().splitlines()[7].strip() == b"ready"
    return False


def release_memory(data: Path) -> None:
    """Remove the System V shared memory segment of a killed postmaster. Line 7 of postmaster.pid names it."""
    with suppress(OSError, IndexError, ValueError):
        segment = int((data / "postmaster.pid").read_bytes().splitlines()[6].split()[1])
        LIBC.shmctl(segment, _IPC_RMID, None)


def clear_sockets(run: Path) -> None:
    """Remove the sockets and lock files of a killed server. Their process ids may belong to other processes by now."""
    for socket in run.glob(".s.PGSQL.*"):
        socket.unlink(missing_ok=True)


def try_start(command: Sequence[str], account: Account | None, *, data: Path, timeout: float) -> str | None:
    """Start a postmaster in `data` and stop it once it is ready. Return None if it was ready, else its error output.

    This blocks for at most `timeout` seconds.
    """
    try:
        child = LAUNCHER.spawn(command, account, data)
    except OSError as error:
        return f"{command[0]}: {error}"
    deadline = time.monotonic() + timeout
    try:
        while time.monotonic() < deadline:
            with suppress(subprocess.TimeoutExpired):
                _, output = child.communicate(timeout=LOOK_S)
                return output.decode(errors="replace")[-2000:]
            if is_ready(data):
                return None
        return f"PostgreSQL was not ready after {timeout:g} s"
    finally:
        child.send_signal(LAUNCHER.halt)
        with suppress(subprocess.TimeoutExpired):
            child.communicate(timeout=STOP_GRACE_S)
        end_all_in(data)
        child.communicate()
        reap(child)
        release_memory(data)


def _children(pid: int) -> list[str]:
    """Return the process ids of the children of a process; none if the kernel does not list them."""
    with suppress(OSError):
        return Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return []
