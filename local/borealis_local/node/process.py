"""Starts, signals and stops local mode's containers. Each is a process tree below an init process (`shim`)."""

import asyncio
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.engines import DEFAULT_ENGINE, MYSQL, POSTGRESQL
from borealis_engine.contract.proxy import ENV_PGBOUNCER_BIN

from borealis_local.node import fork_server, shim
from borealis_local.node.disks import Disk
from borealis_local.node.environment import Command
from borealis_local.node.logs import LogPosition, open_log

SHIM = Path(shim.__file__)
SCRIPTS: Final = Path(sys.executable).parent
COVERAGE: Final = ("COVERAGE_PROCESS_START", "COVERAGE_FILE")  # the variables of `make coverage`
# The programs that are forked and not executed, each with the modules that the fork server imports for it
FORKED: Final = {
    SCRIPTS / "borealis-storage": "borealis_engine.main.storage",
    SCRIPTS / "borealis-agent": "borealis_engine.main.agent {engine}",
    SCRIPTS / "borealis-gateway": "borealis_engine.main.gateway {engine}",
    SCRIPTS / "borealis-upgrader": "borealis_engine.main.upgrader {engine}",
    SCRIPTS / "borealis-materializer": "borealis_engine.main.materializer {engine}",
}
ENGINE_MODULES: Final = {
    POSTGRESQL.name: "borealis_engine.engines.postgres.engine",
    MYSQL.name: "borealis_engine.engines.mysql.engine",
}
SERVERS: Final = ("postgres", "mysqld")  # names of processes
# Variables that begin like this are read when an interpreter starts or imports, which is before a fork
READ_AT_START: Final = ("PYTHON", "LD_", "MALLOC_", "GLIBC_", "LANG", "LC_", "TZ", "SSL_", "OPENSSL_", "AIOHTTP_")
KILLED: Final = 128 + signal.SIGKILL


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningContainer:
    """A container that was started."""

    pid: int  # of the shim, from which all processes of the container descend
    orders: asyncio.StreamWriter  # to the shim
    exit_code: asyncio.Task[int]
    log_start: LogPosition

    def terminate(self) -> None:
        """Send SIGTERM to the main process."""
        self._send_order(b"T")

    def kill(self) -> None:
        """Kill all processes of the container."""
        self._send_order(b"K")

    def _send_order(self, order: bytes) -> None:
        if not self.orders.is_closing():
            self.orders.write(order)

    async def wait(self) -> int:
        """Wait until no process of the container is left; return the exit code, 128 + n after signal n."""
        return await asyncio.shield(self.exit_code)

    async def stop(self, grace: float) -> int:
        """Send SIGTERM, and SIGKILL after `grace` seconds; return the exit code."""
        self.terminate()
        try:
            async with asyncio.timeout(grace):
                return await self.wait()
        except TimeoutError:
            self.kill()
            return await self.wait()


class ContainerRuntime:
    """Starts containers through a fork server, which is started on demand."""

    def __init__(self, base_env: Mapping[str, str]) -> None:
        self.base_env = base_env  # the variables that every container gets
        self._server: tuple[subprocess.Popen[bytes], socket.socket] | None = None

    async def start(
        self, command: Command, *, directory: Path, log: Path, disks: Sequence[Disk] = ()
    ) -> RunningContainer:
        """Start a container's command, and append its output to `log`.

        Raise OSError if the container's init process cannot be started in `directory`.
        """
        program = find_forked_program(command, self.base_env)
        argv = [str(program), *command.argv[1:]] if program else command.argv
        engine = ENGINE_MODULES.get(command.env.get(names.ENV_ENGINE) or DEFAULT_ENGINE.name, "")
        modules = FORKED[program].format(engine=engine) if program else fork_server.NO_MODULES
        ours, theirs = socket.socketpair()
        answers, orders = await asyncio.open_connection(sock=ours)
        try:
            with theirs:
                position = self._request(modules, log, theirs)
            described = {
                "argv": argv,
                "env": dict(command.env),
                "directory": str(directory),
                "disks": [asdict(disk) for disk in disks],
            }
            orders.write(json.dumps(described).encode() + b"\n")
            if not (pid := await answers.readline()):
                raise OSError(f"the container did not start in {directory}: see {log}")
        except BaseException:
            orders.close()
            raise
        exit_code = asyncio.create_task(_read_exit_code(answers, orders))
        return RunningContainer(pid=int(pid), orders=orders, exit_code=exit_code, log_start=position)

    def import_programs(self) -> None:
        """Ask the fork server to preload the Python modules of the pods' programs, so that containers start faster.

        Modules specific to PostgreSQL or MySQL are not included. This call does not wait, but containers that are
        started later wait for the imports to finish.
        """
        self._reach_server().send(" ".join(FORKED.values()).format(engine="").encode())

    def _reach_server(self) -> socket.socket:
        if self._server is None or self._server[0].poll() is not None:
            self.close()
            self._server = _start_fork_server(self.base_env)
        return self._server[1]

    def _request(self, modules: str, log: Path, stream: socket.socket) -> LogPosition:
        requests = self._reach_server()
        descriptor, position = open_log(log)
        try:
            socket.send_fds(requests, [modules.encode()], [descriptor, stream.fileno()])
        finally:
            os.close(descriptor)
        return position

    def close(self) -> None:
        """Stop the fork server. Running containers do not depend on it."""
        if self._server is not None:
            (server, requests), self._server = self._server, None
            requests.close()
            server.wait()


def find_forked_program(command: Command, base_env: Mapping[str, str]) -> Path | None:
    """Return the command's Python script if the fork server can run it directly; None if it needs an exec.

    Only Borealis's own programs qualify, and only if the command changes no variable that is read at process startup.
    """
    changed = {name for name, _ in command.env.items() ^ base_env.items()}
    if any(name.startswith(READ_AT_START) for name in changed):
        return None
    program = Path(shutil.which(command.argv[0], path=command.env.get("PATH")) or "")
    if program not in FORKED:
        return None
    with program.open("rb") as script:  # an installer may have put a shell script there
        return program if b"python" in script.readline() else None


def _start_fork_server(env: Mapping[str, str]) -> tuple[subprocess.Popen[bytes], socket.socket]:
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    argv = [sys.executable, "-P", "-m", fork_server.__name__, fork_server.ARGUMENT_PADDING]
    padded = {**env, "PADDING": fork_server.ENVIRONMENT_PADDING}
    with theirs:
        return subprocess.Popen(argv, stdin=theirs.fileno(), cwd="/", env=padded, start_new_session=True), ours


async def _read_exit_code(answers: asyncio.StreamReader, orders: asyncio.StreamWriter) -> int:
    """Wait for a container's init process to exit, and return the exit code that it reports for the container.

    If the init process exits without reporting a code, the container counts as killed.
    """
    answer = b""
    try:
        with suppress(ConnectionError):  # the shim ended before it had read the last order
            answer = await answers.readline()
            await answers.read()
    finally:
        orders.close()
    return int(answer or KILLED)


def base_environment(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that every container gets; the folder of this Python's scripts comes first in PATH."""
    kept = ("PATH", "HOME", "LANG", "LC_ALL", "TZ", "TMPDIR", "USER", "LOGNAME", "PG_BIN", "MYSQL_BIN", "SSL_CERT_FILE")
    env = {k: environ[k] for k in (*kept, ENV_PGBOUNCER_BIN, *COVERAGE) if k in environ}
    return {**env, "PATH": os.pathsep.join([str(SCRIPTS), env.get("PATH", os.defpath)]), "PYTHONUNBUFFERED": "1"}


def find_servers(shim_pid: int) -> list[int]:
    """Return the process IDs of the database servers in a container, excluding their child processes."""
    found = shim.descendants(shim_pid)
    called = {pid: _name(pid) for pid in found}
    parents = {pid: shim.parent_of(pid) for pid in found if called[pid] in SERVERS}  # None for one that has exited
    return [pid for pid, parent in parents.items() if parent and called.get(parent) != called[pid]]


def _name(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/comm").read_text().strip()
    except OSError:
        return ""


def kill_servers(shim_pid: int) -> list[int]:
    """Send SIGKILL to the database servers in a container, and return their process IDs."""
    killed = find_servers(shim_pid)
    for pid in killed:
        with suppress(ProcessLookupError):  # it has just exited
            os.kill(pid, signal.SIGKILL)
    return killed
