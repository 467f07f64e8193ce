"""Runs a real `borealis-agent` process against test storage nodes, and drives it as the operator would.

The test acts as the kubelet: it notices when the process exits, and restarts it. Processes die with their parent. The
log is written to `<directory>/<name>.log`.
"""

import asyncio
import os
import signal
import ssl
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

import aiohttp

from borealis_engine.contract import names
from borealis_engine.contract.engines import DEFAULT_ENGINE
from borealis_engine.contract.status import (
    BacktrackRequest,
    BacktrackStage,
    BacktrackStatus,
    DatabaseSpec,
    InstanceStatus,
    Role,
)
from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.dialect import DIALECTS, Client, Row
from borealis_engine.testing.forked import Program
from borealis_engine.testing.prepared_image import PREPARED
from borealis_engine.testing.waiting import eventually

DEADLINE_S: Final = 120.0
POLL_S: Final = 0.05
ZONES: Final = "abc"


class Agent:
    """The agent process of one test instance. `start` may be called again after the process has exited."""

    def __init__(self, nodes: StorageNodes, directory: Path, number: int, *, program: str = "agent") -> None:
        """Prepare a test process for the volume of `nodes`, without starting it.

        `program` is `agent` or `materializer`. The test process's BOREALIS_ENGINE variable selects the SQL engine.
        """
        self.nodes = nodes
        self.directory = directory
        self.number = number
        self.program = program
        self.dialect = DIALECTS[os.environ.get(names.ENV_ENGINE, DEFAULT_ENGINE.name)]
        self.name = f"{nodes.cluster}-{'instance' if program == 'agent' else program}-{number}"
        self.address = nodes.address(101 + number)
        self.log_path = directory / f"{self.name}.log"
        self.process: Program | None = None
        self.moves_endpoint = True  # a former writer gets the confirmation whenever its status is read

    async def start(self, extra: Mapping[str, str] | None = None) -> None:
        """Start the process with the `extra` environment variables, without waiting for it to become ready."""
        environment = self.nodes.environment(
            names.ROLE_INSTANCE,
            pod=self.name,
            ip=self.address,
            zone=f"zone-{ZONES[self.number % 3]}",
            data=self.directory / f"data-{self.number}",
        )
        environment[names.ENV_RUN_DIR] = str(self.directory / f"run-{self.number}")
        environment.update(extra or {})
        main = f"borealis_engine.main.{self.program}:main"
        if self.program == "agent" and (self.directory / PREPARED).exists():
            main = "borealis_engine.testing.prepared_image:main"
        self.process = await Program.start(main, environment=environment, output=self.log_path)

    async def lead(self, spec: DatabaseSpec, deadline_s: float = DEADLINE_S) -> None:
        """Make the started agent the writer of a new volume, and apply the database specification."""
        await self.until(lambda status: status.role is Role.STARTING)
        promoted = await self.post(names.PROMOTE)
        await self.ready(Role.WRITER, deadline_s)
        if (answers := (promoted, await self.apply(spec))) != (202, 200):
            raise RuntimeError(f"{self.name} answered {answers}:\n{self.log()}")

    async def take_over(self) -> None:
        """Request a promotion repeatedly, until this instance is the writer."""
        async with asyncio.timeout(DEADLINE_S), self._session() as session:
            while (await self._read_status(session)).role is not Role.WRITER:
                async with session.post(self._url(names.PROMOTE), ssl=self._tls()) as reply:
                    await reply.read()
                await asyncio.sleep(POLL_S)

    async def backtrack(self, name: str, point: str) -> BacktrackStatus:
        """Ask the writer for a backtrack until it is done or has failed, and return the answer."""
        request = BacktrackRequest(uid=name, name=name, point=point, epoch=(await self.status()).epoch)
        ended = (BacktrackStage.DONE, BacktrackStage.FAILED)
        while True:
            await self.post(names.BACKTRACK, request.to_json())
            status = await self.until(
                lambda s: s.role is Role.WRITER and (not s.backtrack or s.backtrack.stage in ended)
            )
            if status.backtrack is not None and status.backtrack.uid == name:
                return status.backtrack

    async def make_image(self, writer: Agent, spec: DatabaseSpec) -> None:
        """Write filler log until this materializer has a page image that includes all earlier commits."""
        end = (await writer.status()).durable_lsn
        await self.ready(Role.MATERIALIZER)
        async with asyncio.timeout(DEADLINE_S):
            while (await self.status()).image_lsn < end:
                await ask(writer, spec, self.dialect.write_filler)
                await asyncio.sleep(10 * POLL_S)

    async def status(self) -> InstanceStatus:
        """Fetch the agent's status from its control port. Raise aiohttp.ClientError if it does not answer."""
        async with self._session() as session:
            return await self._read_status(session)

    async def post(self, path: str, body: str = "") -> int:
        """Send a command and return the HTTP status."""
        async with self._session() as session, session.post(self._url(path), data=body, ssl=self._tls()) as reply:
            return reply.status

    async def apply(self, spec: DatabaseSpec) -> int:
        """Send the agent the master user, databases and extensions to set up. Return the HTTP status."""
        return await self.put(names.DATABASE, spec.to_json())

    async def put(self, path: str, body: str) -> int:
        """Send a PUT to the agent's control port, and return the HTTP status.

        The timeout is long, because the agent tests new database parameters with a trial start before it answers.
        """
        url = self._url(path)
        async with self._session(DEADLINE_S) as session, session.put(url, data=body, ssl=self._tls()) as reply:
            return reply.status

    async def probe(self, path: str) -> tuple[int, str]:
        """Send a GET to the probe port, and return the HTTP status and the body."""
        url = f"http://{self.address}:{names.PROBE_PORT}{path}"
        async with self._session() as session, session.get(url) as reply:
            return reply.status, await reply.text()

    async def until(self, wanted: Callable[[InstanceStatus], bool], deadline_s: float = DEADLINE_S) -> InstanceStatus:
        """Wait for a status that satisfies `wanted`, and return it. Otherwise raise TimeoutError with the log."""
        last: object = "no status"

        async def reached() -> InstanceStatus | None:
            nonlocal last
            try:
                last = status = await self._read_status(session)
                if wanted(status):
                    return status
            except aiohttp.ClientError as error:
                last = error
            if self.process is not None and self.process.returncode is not None:
                raise RuntimeError(f"{self.name} ended with {self.process.returncode}:\n{self.log()}")
            return None

        # One connection for all polls: a TLS handshake costs fifteen times as much as a request.
        async with self._session() as session:
            return await eventually(
                reached, lambda: f"{self.name} is at {last}:\n{self.log()}", seconds=deadline_s, every=POLL_S
            )

    async def ready(self, role: Role, deadline_s: float = DEADLINE_S) -> InstanceStatus:
        """Wait until the instance is ready in the given role."""
        return await self.until(lambda status: status.role is role and status.ready, deadline_s)

    async def ended(self, deadline_s: float = DEADLINE_S) -> int:
        """Wait until the process exits, and return its exit status."""
        assert self.process is not None
        async with asyncio.timeout(deadline_s):
            return await self.process.wait()

    async def kill(self) -> None:
        """SIGKILL the agent; its server dies with it."""
        if self.process is not None and self.process.returncode is None:
            self.process.send_signal(signal.SIGCONT)
            self.process.kill()
            await self.process.wait()

    def server_pids(self) -> set[int]:
        """Return the process ids of all processes of this instance's server."""
        inside = str((self.directory / f"data-{self.number}").resolve())
        found = set()
        for entry in Path("/proc").iterdir():
            try:
                if entry.name.isdigit() and _works_in(int(entry.name), inside):
                    found.add(int(entry.name))
            except OSError:
                continue
        return found

    def server_pid(self) -> int:
        """Return the ID of the database server's main process (postmaster or mysqld), a child of the agent."""
        (found,) = self.first_pids()
        return found

    def first_pids(self) -> set[int]:
        """Return the main process ID of each database server of this agent. A backtrack runs a second server."""
        assert self.process is not None
        return {pid for pid in self.server_pids() if _parent(pid) == self.process.pid}

    async def connect(self, spec: DatabaseSpec, **options: str) -> Client:
        """Connect over TCP as the master user; `options` are the driver's own."""
        return await self.dialect.connect(self.address, spec, **options)

    def log(self) -> str:
        """Return what the agent has logged so far."""
        return self.log_path.read_text() if self.log_path.exists() else ""

    async def _read_status(self, session: aiohttp.ClientSession) -> InstanceStatus:
        async with session.get(self._url(names.STATUS), ssl=self._tls()) as reply:
            status = InstanceStatus.from_json(await reply.read())
        if self.moves_endpoint and status.turn and status.former_epoch not in (0, status.turn.endpoint_moved):
            await self.put(names.TURN, replace(status.turn, endpoint_moved=status.former_epoch).to_json())
        return status

    def _session(self, seconds: float = 10.0) -> aiohttp.ClientSession:
        return aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=seconds))

    def _tls(self) -> ssl.SSLContext:
        return self.nodes.tls(names.ROLE_OPERATOR).client

    def _url(self, path: str) -> str:
        return f"https://{self.address}:{names.CONTROL_PORT}{path}"


def _works_in(pid: int, directory: str) -> bool:
    """Return whether a process belongs to a server whose data is in `directory`."""
    try:
        return os.readlink(f"/proc/{pid}/cwd").startswith(directory)
    except PermissionError:  # root in a container lacks CAP_SYS_PTRACE, and the server has another account
        commands = (Path(f"/proc/{each}/cmdline").read_bytes() for each in (pid, _parent(pid)))
        return any(os.fsencode(directory) in command for command in commands)


def _parent(pid: int) -> int:
    """Return the parent's process ID from /proc/PID/stat, or 0 if the process has exited.

    It is field 4 (proc(5)). The command name before it may contain any character, including spaces.
    """
    try:
        return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
    except OSError:
        return 0


async def ask(agent: Agent, spec: DatabaseSpec, *statements: str) -> list[Row]:
    """Run statements in one session, and return the rows of the last one."""
    async with await agent.connect(spec) as client:
        for statement in statements:
            result = await client.execute(statement)
        return await result.fetchall() if result.description else []


async def read_clock(agent: Agent, spec: DatabaseSpec) -> str:
    """Return the server's current time, formatted as a restore point."""
    [(time,)] = await ask(agent, spec, agent.dialect.clock)
    return str(time)


async def read_lsn(agent: Agent, spec: DatabaseSpec) -> str:
    """Return the writer's flushed LSN, formatted as a restore point."""
    if not agent.dialect.flushed_lsn:
        return format_lsn(Lsn((await agent.status()).durable_lsn))
    [(lsn,)] = await ask(agent, spec, agent.dialect.flushed_lsn)
    return str(lsn)
