"""Writers are killed one after another, on both engines. No answer is old, and the last reader keeps its sessions."""

import asyncio
import signal
import time
from contextlib import closing, contextmanager, suppress
from math import inf
from pathlib import Path

import pytest
from borealis_engine.contract.names import ENV_RUN_DIR
from borealis_engine.contract.status import Role
from borealis_engine.engines.postgres.testing import place
from borealis_engine.instance.agent.failover.losses import KEPT
from borealis_engine.service.host.signals import signal_all
from borealis_local.ledger.drivers import FAILURES, connect
from borealis_local.ledger.register import Access, find_anomalies
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.mysql.workload import MysqlWorkload
from borealis_local.soak.postgres.workload import PostgresWorkload
from borealis_local.soak.processes import find_processes, read_variable
from borealis_local.state import State
from borealis_local.statuses import StatusReader
from borealis_manage.operations.access import find_login
from borealis_manage.operations.clusters import cluster_path

pytestmark = [pytest.mark.cluster, pytest.mark.long]
ROUNDS = 200  # commits, each followed by a read, in each state of the cluster
PAUSE_S = 0.02
ANSWER_S = 30.0
HUNGRY = {"postgresql": "select pg_sleep(987) as hungry", "mysql": "select sleep(987) as hungry"}


@pytest.fixture
def shop(request, engine):
    request.getfixturevalue("mysql_binaries" if engine == "mysql" else "binaries")
    with place() as scratch:
        running = LocalCluster(state=scratch / "state", scratch=scratch, name="shop")
        try:
            running.borealis("local", "up", "--empty")
            running.borealis("create", "shop", f"--engine={engine}", "--readers=2", "--database=app")
            running.until(running.healthy, "the cluster is not available")
            yield running
        finally:
            running.borealis("local", "down", "--purge")


def list_processes(shop):
    return find_processes(int(State(root=shop.state).lock.read_text()))


def kill_container(shop, pod):
    signal_all(signal.SIGKILL, list_processes(shop)[pod])


@contextmanager
def stopped_operator(shop):
    statuses = StatusReader.of(shop.client(), shop.name)
    shop.until(lambda: [each.turn.places for each in statuses.instances()] == [3] * 3, "the instances get no turns")
    operator = list_processes(shop)[""]  # it has no pod
    signal_all(signal.SIGSTOP, operator)
    try:
        yield
    finally:
        signal_all(signal.SIGKILL, operator)  # local mode starts another one


def find_uri(shop, pod):
    client = shop.client()
    login = find_login(client, client.request("GET", cluster_path("default", shop.name)), reader=False)
    return login.uri_at([client.request("GET", f"/api/v1/namespaces/default/pods/{pod}")["status"]["podIP"]])


async def until(shop, condition, what):
    await asyncio.to_thread(shop.until, condition, what)


async def await_instance(shop, wanted):
    """Return the status of an instance as soon as it is `wanted`. This needs no operator."""
    statuses = StatusReader.of(shop.client(), shop.name)
    found = []

    def has_found():
        found.extend(filter(wanted, statuses.instances()))
        return found

    await until(shop, has_found, "no instance reaches the state")
    return found[0]


async def await_writer(shop, after_epoch=0):
    return await await_instance(shop, lambda it: it.role is Role.WRITER and it.epoch > after_epoch)


class Client:
    """Keeps its session, as a pool does, and connects again after an error."""

    def __init__(self, uri):
        self.uri = uri
        self._connection = None

    async def ask(self, statement, *values):
        try:
            self._connection = self._connection or await connect(self.uri, ANSWER_S)
            return await self._connection.execute(statement, values)
        except FAILURES:
            self.close()
            raise

    def close(self):
        if self._connection:
            self._connection.close()
        self._connection = None


class Register:
    """Writes at the writer's own address, as a client with a list of hosts does, and reads at the writer endpoint."""

    def __init__(self, shop):
        shop.ask("create table register (id int primary key, value int)")
        shop.ask("insert into register values (1, 0)")
        self.writes = []
        self.reads = []
        self.commits = 0
        self._shop = shop
        self._writer = Client(shop.uri())

    async def run(self):
        with closing(self._writer), closing(Client(self._shop.uri())) as endpoint:
            while True:
                await self._write(len(self.writes) + 1)
                await self._read(endpoint)
                await asyncio.sleep(PAUSE_S)

    async def check_rounds(self, writer):
        """Check the history after ROUNDS more commits on `writer`. Return how many reads were answered meanwhile."""
        self._writer.uri = find_uri(self._shop, writer.name)
        wanted = self.commits + ROUNDS
        answered = len(self.reads)
        await until(self._shop, lambda: self.commits > wanted, "commits do not go on")
        assert list(find_anomalies(self.writes, self.reads)) == []
        return len(self.reads) - answered

    async def _write(self, value):
        began = time.monotonic()
        ended = inf
        with suppress(*FAILURES):
            await self._writer.ask("update register set value = greatest(value, %s)", value)
            ended = time.monotonic()
            self.commits += 1
        self.writes.append(Access(value=value, began=began, ended=ended))

    async def _read(self, endpoint):
        began = time.monotonic()
        with suppress(*FAILURES):
            [(value,)] = await endpoint.ask("select value from register")
            self.reads.append(Access(value=value, began=began, ended=time.monotonic()))


async def replace_writer(shop, writer, kill):
    """Kill the writer. Return its successor once the killed instance has caught up as a reader, or leads again."""
    kill(shop, writer.name)
    successor = await await_writer(shop, writer.epoch)
    await await_instance(shop, lambda it: it.name == writer.name and it.role in (Role.READER, Role.WRITER))
    return successor


@pytest.mark.parametrize(
    "engine", [pytest.param("postgresql", marks=pytest.mark.core), pytest.param("mysql", marks=pytest.mark.mysql)]
)
async def test_the_writer_endpoint_is_linearizable_while_writers_are_killed_without_an_operator(shop):
    register = Register(shop)
    first = await await_writer(shop)
    async with asyncio.TaskGroup() as group:
        load = group.create_task(register.run())
        with stopped_operator(shop):
            second = await replace_writer(shop, first, LocalCluster.kill_server)
            assert await register.check_rounds(second) == 0
            with pytest.raises(FAILURES, match="no longer the writer"):
                shop.ask("select 1")
            assert "the status is out of date" in shop.borealis("status", shop.name)

            third = await replace_writer(shop, second, LocalCluster.kill_server)
            assert third.name == first.name, "the last reader was not spared"
            assert await register.check_rounds(third) >= ROUNDS

            fourth = await replace_writer(shop, third, kill_container)
            assert fourth.name == second.name, "the last reader was not spared"
            assert await register.check_rounds(fourth) == 0
            assert shop.status()["epoch"] == first.epoch, "an operator was at work"
        await until(shop, lambda: shop.status()["epoch"] == fourth.epoch and shop.healthy(), "a reader stays away")
        assert await register.check_rounds(fourth) >= ROUNDS
        load.cancel()
    with closing(Client(find_uri(shop, first.name))) as client:
        assert await client.ask("select id from register") == [(1,)]


async def kill_during(shop, writer, statement, kill):
    """Kill the writer as soon as it has sampled the statement, as the OOM killer would."""
    record = Path(read_variable(list_processes(shop)[writer.name][0], ENV_RUN_DIR), KEPT)
    running = asyncio.create_task(Client(find_uri(shop, writer.name)).ask(statement))
    await until(shop, lambda: statement in record.read_text(), "the statement is not sampled")
    kill(shop, writer.name)
    with pytest.raises(FAILURES):
        await running


@pytest.mark.parametrize("engine", ["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)])
async def test_a_statement_that_kills_each_writer_spares_the_last_reader_and_is_named(shop, engine):
    def read_message():
        return "".join(each["message"] for each in shop.status()["conditions"] if each["type"] == "WriterStable")

    sessions = {pod: await connect(find_uri(shop, pod)) for pod in shop.names("pods") if "-instance-" in pod}
    writer = await await_writer(shop)
    for kill in (LocalCluster.kill_server, kill_container, LocalCluster.kill_server, kill_container):
        await kill_during(shop, writer, HUNGRY[engine], kill)
        writer = await await_writer(shop, writer.epoch)
    answers = await asyncio.gather(
        *(each.execute("select 1", ()) for each in sessions.values()), return_exceptions=True
    )
    for session in sessions.values():
        session.close()
    assert answers.count([(1,)]) == 1

    await until(shop, lambda: shop.healthy() and "spec.publicStatements" in read_message(), "no statement is mentioned")
    assert [loss["reason"] for loss in shop.status()["writerLosses"]] == ["server-died", "agent-lost"] * 2
    assert "exited with code 137" in read_message()
    assert "hungry" not in str(shop.status())
    assert "as hungry" in shop.borealis("local", "logs", shop.status()["writerLosses"][-1]["pod"])
    shop.patch({"publicStatements": True})
    await until(shop, lambda: "sleep(...) as hungry" in read_message(), "the statement is not named")
    assert "hungry" in shop.borealis("status", shop.name)


@pytest.mark.parametrize("engine", ["postgresql"])
async def test_a_restarted_container_finds_moved_storage_nodes_without_an_operator(shop):
    shop.borealis("stop", "shop", "--yes")
    shop.borealis("start", "shop")
    shop.until(shop.healthy, "the cluster has not started")
    writer = await await_writer(shop)
    with stopped_operator(shop):
        kill_container(shop, writer.name)
        await await_writer(shop, writer.epoch)
        await await_instance(shop, lambda it: it.name == writer.name and it.role in (Role.READER, Role.WRITER))


@pytest.mark.parametrize("engine", ["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)])
def test_the_only_copy_outlasts_the_deletion_of_its_pod(shop, engine):
    """The pod ends after it has written the new branch, so another instance must hold the election that confirms it."""
    before = shop.status()
    writer = before["writer"]
    workload = MysqlWorkload() if engine == "mysql" else PostgresWorkload()
    with stopped_operator(shop):
        workload.break_replay(shop)
        shop.ask("create table later (i int primary key)")
        shop.ask("insert into later values (1)")
        shop.until(lambda: "keeps its files" in shop.borealis("local", "logs", writer), "replay has not stopped")
        shop.client().request("DELETE", f"/api/v1/namespaces/default/pods/{writer}")
        shop.until(lambda: writer not in shop.names("pods"), "the pod stays")
    shop.until(lambda: shop.status()["epoch"] > before["epoch"] and shop.healthy(), "the cluster does not return")
    assert shop.ask("select i from later") == shop.ask("select i from later", reader=True) == [1]


@pytest.mark.parametrize("engine", ["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)])
def test_the_only_copy_outlasts_a_freeze_before_it_has_heard_of_the_failure(shop, engine):
    before = shop.status()
    [materializer] = [pids for pod, pids in list_processes(shop).items() if "-materializer-" in pod]
    workload = MysqlWorkload() if engine == "mysql" else PostgresWorkload()
    with stopped_operator(shop):
        signal_all(signal.SIGSTOP, materializer)
        workload.break_replay(shop)
        shop.ask("create table later (i int primary key)")
        shop.ask("insert into later values (1)")
        writer = list_processes(shop)[before["writer"]]
        signal_all(signal.SIGSTOP, writer)
        signal_all(signal.SIGCONT, materializer)
    try:
        shop.until(lambda: "is unreachable, and may have the only" in str(shop.status()), "the writer is not missed")
    finally:
        signal_all(signal.SIGCONT, writer)
    shop.until(lambda: shop.status()["epoch"] > before["epoch"] and shop.healthy(), "the cluster does not return")
    assert shop.ask("select i from later") == shop.ask("select i from later", reader=True) == [1]
