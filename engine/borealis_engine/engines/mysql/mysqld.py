"""Runs mysqld as a child process: starts, freezes and terminates it, and reads its error log."""

import asyncio
import os
import re
import signal
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, Self

from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.series import SERIES
from borealis_engine.engines.mysql.settings import render_options
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.host.log_reader import TextLog
from borealis_engine.service.host.process import Launcher, ServerProcess
from borealis_engine.service.host.signals import is_stopped, read_stat

LAUNCHER: Final = Launcher(hidden=("MYSQL",))  # SIGKILL halts it: on SIGTERM it would wait for the gate
POLL_S: Final = 0.002
IDLE_CPU_S: Final = 0.045  # CPU seconds per second up to which mysqld counts as idle
_ERROR: Final = re.compile(r"\[ERROR\] \[MY-\d+\] \[\w+\] (?!Aborting)(.*)")
_CRASH: Final = re.compile(r"(?:Assertion failure|\[FATAL\]|mysqld got signal).*")
_ADDRESS: Final = re.compile(r" thread \d+|0x[0-9a-f]{8,}")
_PASSWORD: Final = re.compile(r"(?i)(\bIDENTIFIED\b|\bSET PASSWORD\b).*")  # the applier logs a statement that fails


def render_command(
    binaries: MysqlBinaries, data: Path, account: Account | None, options: Mapping[str, str]
) -> list[str]:
    """Return the command that runs mysqld in `data`. `account` is None if it keeps this process's user."""
    as_root = {"user": "root"} if account is None and os.geteuid() == 0 else {}
    own = SERIES[binaries.major].options
    return [binaries.path("mysqld"), *render_options({**options, **own, "datadir": str(data), **as_root})]


def find_errors(text: str) -> str:
    """Return the error messages in an excerpt of mysqld's log."""
    return " ".join(dict.fromkeys(_ERROR.findall(text)))


def find_crash(text: str) -> str:
    """Return the first message about a crash in a part of mysqld's log; empty if there is none."""
    found = _CRASH.search(text)
    return found[0] if found else ""


def describe_replay_crash(report: str) -> str:
    """Return the same text for each repetition of a crash. mysqld's report does not name the transaction."""
    return f"MySQL has crashed during replay: {_ADDRESS.sub('', report)}"


def find_complaint(text: str) -> str:
    """Return the error messages in an excerpt of mysqld's log, or the whole excerpt if it contains none."""
    return find_errors(text) or text


def hide_passwords(text: str) -> str:
    """Return an excerpt of mysqld's log with password hashes masked."""
    return _PASSWORD.sub(r"\1 [hidden]", text)


class Mysqld(ServerProcess):
    """A running mysqld, which is one process."""

    _observed_s = 0.0  # `cpu_seconds` at the last call of `observe_clients`

    @classmethod
    def start(
        cls,
        command: list[str],
        data: Path,
        account: Account | None,
        variables: Mapping[str, str],
        on_text: Callable[[str], object],
    ) -> Self:
        """Start mysqld, or raise ServerDied. `on_text` receives complete lines of its error log, on another thread."""
        child = LAUNCHER.spawn(command, account, data, variables=variables)
        assert child.stderr is not None
        log = TextLog(child.stderr.fileno(), lambda text: on_text(hide_passwords(text)))
        try:
            log.start()
        except RuntimeError as error:  # no thread can be created
            child.kill()
            raise ServerDied(f"MySQL's log cannot be read: {error}") from error
        return cls(child, data, LAUNCHER, log.finish)

    @property
    def cpu_seconds(self) -> float:
        """Return the CPU time of all mysqld threads, or 0 if it has exited (fields 14 and 15 of stat, proc(5))."""
        return sum(map(int, read_stat(Path(f"/proc/{self.pid}"))[11:13])) / os.sysconf("SC_CLK_TCK")

    def observe_clients(self) -> object:
        """Detect client activity from the CPU time that mysqld has used since the last call.

        Return None if clients may have been active. While mysqld is idle, each call returns the same value, its PID.
        """
        before = self._observed_s
        self._observed_s = self.cpu_seconds
        return None if self._observed_s - before > IDLE_CPU_S else self.pid

    async def freeze(self) -> None:
        """Send SIGSTOP, and wait until all threads have stopped. Raise ServerDied if mysqld has exited."""
        self.signal(signal.SIGSTOP)
        while self.alive:
            if is_stopped(self.pid):
                return
            await asyncio.sleep(POLL_S)
        raise ServerDied(f"MySQL ended with {self.died.result()}")
