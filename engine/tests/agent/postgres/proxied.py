"""A real `borealis-proxy` in front of two agents, driven as the operator would, and clients that keep it busy."""

import asyncio
import itertools
import json
import shutil
import signal
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import aiohttp
import psycopg
from borealis_engine.contract import names, proxy
from borealis_engine.contract.audit import AuditRules, LogExport
from borealis_engine.contract.proxy import PauseRequest, PauseResult, ProxySettings, ProxyStatus
from borealis_engine.contract.status import DatabaseSpec, PromotionRequest, Role
from borealis_engine.service.host.process import end_all_in
from borealis_engine.service.host.signals import signal_all
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent
from borealis_engine.testing.authority import SERVER
from borealis_engine.testing.forked import Program
from borealis_engine.testing.waiting import eventually
from psycopg.rows import TupleRow

SPEC = DatabaseSpec(
    master_username="Ma ster", master_password="s3'cret", database_name="app", digest="d1", proxy_password="pr0xy"
)
AUDIT = LogExport(audit=AuditRules(classes=("read",), roles=(proxy.PROXY_ROLE,), retention_days=1))
DEADLINE_S = 40.0  # shorter than any timeout of TCP's or PgBouncer's that would free a client too
Connection = psycopg.AsyncConnection[TupleRow]


async def connect(address: str, **options: str) -> Connection:
    """Log in as the master user, unless `options` say otherwise. Each statement is prepared."""
    given = {"user": SPEC.master_username, "password": SPEC.master_password, "dbname": SPEC.database_name, **options}
    conninfo = psycopg.conninfo.make_conninfo(hostaddr=address, port=5432, **given)
    return await psycopg.AsyncConnection.connect(conninfo, autocommit=True, prepare_threshold=0)


async def ask(address: str, *statements: str, **options: str) -> list[TupleRow]:
    """Run statements in one session, and return the rows of the last one."""
    async with asyncio.timeout(DEADLINE_S), await connect(address, **options) as connection:
        for statement in statements:
            cursor = await connection.execute(statement.encode())
        return await cursor.fetchall() if cursor.description else []


class ProxyPod:
    """One process of the proxy, with its files."""

    process: Program

    def __init__(self, nodes: StorageNodes, agents: list[Agent], session: aiohttp.ClientSession, number: int) -> None:
        self.nodes = nodes
        self.session = session
        self.address = nodes.address(201 + number)
        self.folder = nodes.directory / f"proxy-{number}"
        self.shown = self.folder / "shown"  # the mounted Secret with the certificate for clients
        self.settings = ProxySettings(
            password=SPEC.proxy_password,
            instances={agent.address: "" for agent in agents},
            authorities=(nodes.certificates[SERVER] / "ca.crt").read_text(),
            token_roles=("by_token",),
        )

    @asynccontextmanager
    async def running(self) -> AsyncIterator[ProxyPod]:
        shutil.copytree(self.nodes.certificates[SERVER], self.shown, dirs_exist_ok=True)
        (self.folder / proxy.SETTINGS_FILE).write_text(self.settings.to_json())
        name = self.folder.name
        log = self.folder / "log"
        environment = self.nodes.environment(names.ROLE_GUEST, pod=name, ip=self.address, zone="", data=self.folder)
        environment |= {proxy.ENV_PROXY_DIR: str(self.folder), names.ENV_RUN_DIR: str(self.folder)}
        environment[names.ENV_SERVER_TLS_DIR] = str(self.shown)
        self.process = await Program.start("borealis_engine.main.proxy:main", environment=environment, output=log)
        try:
            await self.until(lambda status: status.ready)
            yield self
        finally:
            signal_all(signal.SIGKILL, [self.process.pid] if self.process.returncode is None else [])
            end_all_in(self.folder)
            print(log.read_text())  # noqa: T201 - pytest shows it after a failure

    async def call(self, method: str, path: str, body: str = "") -> tuple[int, bytes]:
        url = f"https://{self.address}:{names.CONTROL_PORT}{path}"
        tls = self.nodes.tls(names.ROLE_OPERATOR).client
        async with self.session.request(method, url, data=body, ssl=tls) as reply:
            return reply.status, await reply.read()

    async def probe(self, path: str) -> tuple[int, str]:
        async with self.session.get(f"http://{self.address}:{names.PROBE_PORT}{path}") as reply:
            return reply.status, await reply.text()

    async def until(self, wanted: Callable[[ProxyStatus], object]) -> ProxyStatus:
        async def reached() -> ProxyStatus | None:
            if self.process.returncode is not None:
                raise RuntimeError(f"the proxy has ended with {self.process.returncode}")
            with suppress(aiohttp.ClientConnectionError):
                if wanted(status := ProxyStatus.from_json((await self.call("GET", names.STATUS))[1])):
                    return status
            return None

        return await eventually(reached, "the proxy's status", seconds=DEADLINE_S, every=0.02)

    async def configure(self, settings: ProxySettings) -> None:
        assert (await self.call("PUT", names.SETTINGS, settings.to_json()))[0] == 202
        await self.until(lambda status: status.settings == settings.digest)

    async def pause(self, patience_s: float) -> PauseResult:
        request = PauseRequest(epoch=(await self.until(lambda status: True)).epoch, patience_s=patience_s)
        return PauseResult.from_json((await self.call("POST", proxy.PAUSE, request.to_json()))[1])


async def serve_in_turn(address: str, pods: list[ProxyPod]) -> asyncio.Server:
    """Listen as a Service that leads each connection to the next pod, from its own address."""
    turns = itertools.cycle(pods)

    async def carry(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with closing(sink), suppress(ConnectionError):
            while data := await source.read(1 << 16):
                sink.write(data)

    async def join(asked: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        answered, server = await asyncio.open_connection(next(turns).address, 5432, local_addr=(address, 0))
        await asyncio.gather(carry(asked, server), carry(answered, client))

    return await asyncio.start_server(join, address, 5432)


@dataclass
class ProxiedCluster:
    """Two agents and a proxy. Whoever changes the writer calls `note_succession`."""

    writer: Agent
    reader: Agent
    pod: ProxyPod

    def make_pod(self, number: int) -> ProxyPod:
        return ProxyPod(self.pod.nodes, [self.writer, self.reader], self.pod.session, number)

    async def start_agent(self, agent: Agent) -> None:
        """Only the first agent has an audit log, so each change of the writer turns the proxy's part on or off."""
        audit = {} if agent.number else {names.ENV_LOG_EXPORT: AUDIT.to_json()}
        await agent.start({names.ENV_SERVER_TLS_DIR: str(agent.nodes.certificates[SERVER]), **audit})

    async def choose_writer(self, *, audited: bool) -> None:
        if (self.writer.number == 0) != audited:
            await self.prepare_successor()
            await self.hand_over()

    def read_audit_log(self, **wanted: str) -> list[dict[str, Any]]:
        records = [json.loads(line) for line in self.writer.log().split("\n")[:-1] if '"log":"audit"' in line]
        return [record for record in records if record.items() >= wanted.items()]

    async def prepare_successor(self) -> None:
        """Start the reader if it has ended, and wait until it serves."""
        if self.reader.process is not None and self.reader.process.returncode is not None:
            await self.start_agent(self.reader)
        await self.reader.ready(Role.READER)

    async def hand_over(self) -> None:
        """Do what the operator does in a switchover."""
        request = PromotionRequest(succeeds=(await self.writer.status()).epoch)
        assert await self.reader.post(names.PROMOTE, request.to_json()) == 202
        assert not (await self.pod.pause(proxy.HOLD_S)).open
        assert await self.writer.post(names.RESIGN) == 202
        await self.note_succession()

    async def note_succession(self) -> None:
        """Have the reader take over, and wait until the proxy leads to it. Nobody tells the proxy."""
        await self.reader.take_over()
        self.writer, self.reader = self.reader, self.writer
        await self.pod.until(lambda status: status.writer == self.writer.name and not status.held)


@asynccontextmanager
async def run_proxied(folder: Path) -> AsyncIterator[ProxiedCluster]:
    async with StorageNodes(folder, lease_s=4.0) as nodes, aiohttp.ClientSession() as session:
        agents = [Agent(nodes, folder, number) for number in range(2)]
        cluster = ProxiedCluster(agents[0], agents[1], ProxyPod(nodes, agents, session, 0))
        try:
            await asyncio.gather(*map(cluster.start_agent, agents))
            await cluster.writer.lead(SPEC)
            await ask(cluster.writer.address, "create table t(i int primary key)")
            async with cluster.pod.running():
                yield cluster
        finally:
            for agent in agents:
                signal_all(signal.SIGCONT, agent.server_pids())
                await agent.kill()


@dataclass
class Writes:
    """Clients that commit numbered rows. Any error ends `running` with that error."""

    address: str
    acked: list[int] = field(default_factory=list)
    _grown: asyncio.Event = field(default_factory=asyncio.Event)  # set for each acknowledged row
    NUMBERS = itertools.count()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Write before, during and after the block. Then check that no row is lost."""
        stop = asyncio.Event()
        async with asyncio.timeout(DEADLINE_S), asyncio.TaskGroup() as group:
            for rows in (1, 10**9, 10**9, 10**9):  # the first client logs in anew for each row
                group.create_task(self._write(rows, stop))
            await self._await_rows()
            yield
            await self._await_rows()
            stop.set()
        assert {row for (row,) in await ask(self.address, "select i from t")} >= set(self.acked)

    async def _await_rows(self) -> None:
        wanted = len(self.acked) + 40
        async with asyncio.timeout(DEADLINE_S):
            while len(self.acked) < wanted:
                self._grown.clear()
                await self._grown.wait()

    async def _write(self, rows: int, stop: asyncio.Event) -> None:
        while not stop.is_set():
            async with await connect(self.address) as connection:
                for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.islice(self.NUMBERS, rows)):
                    async with connection.transaction():
                        await connection.execute("insert into t values (%s)", (number,))
                        await connection.execute("select pg_sleep(0.02)")  # so that some transaction is always open
                    self.acked.append(number)
                    self._grown.set()
