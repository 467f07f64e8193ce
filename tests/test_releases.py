"""Real programs of earlier releases beside those of the working tree, and what they have stored."""

import json
import os
import re
import shlex
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import psycopg
import pytest
from borealis_engine.contract import names
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.status import DatabaseSpec, Role
from borealis_engine.contract.versions import Level
from borealis_engine.engines.postgres.testing import place
from borealis_engine.testing import StorageNodes, WriterDriver
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.testing.clones import RestoredNodes
from borealis_engine.testing.forked import Program
from borealis_engine.testing.programs import find_programs
from borealis_engine.testing.spill import cut_piece, find_private_files
from borealis_engine.volume.client.errors import BlobAbsent, SpillRefused
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.spill import SpillClient
from borealis_local import sessions
from borealis_local.engines import engine_majors
from borealis_local.local_cluster import COMMAND_S, LocalCluster
from borealis_local.supervisor import IMAGE

from tests import releases
from tests.mysql_examples import CASCADE
from tests.releases import FIRST, LAST, ROOT, V0_1, V0_2, V0_3, V0_4, Installation, extract, install_whole
from tools.reference.formats import EARLIER_RELEASES

pytestmark = [pytest.mark.postgres, pytest.mark.long]
SPEC = DatabaseSpec(master_username="app", master_password="a password", database_name="app", digest="d")
EVERY = range(6)
LEVELS = {V0_1: Level.TIME_TRAVEL, V0_2: Level.REGIONS, V0_3: Level.MAJOR_UPGRADE, V0_4: Level.SAFEGUARDS}
ATTACHED_TO_PAGES = r"attached in \S+ s from image [0-9a-f]{12}"  # and not from image 0
HASTY = {names.ENV_HASTY_IMAGES: "true"}
SNAPSHOTS = "/apis/borealis.dev/v1alpha1/namespaces/default/snapshots"


@pytest.fixture
def folder(binaries) -> Iterator[Path]:
    with place() as path:
        yield path


@pytest.fixture(params=[pytest.param(each, marks=[pytest.mark.core] if each == LAST else []) for each in LEVELS])
def release(request) -> str:
    return request.param


@pytest.fixture
def old(release: str, monkeypatch) -> set[str]:
    """Return a set for the names of the pods that start with the programs of the earlier release."""
    pods = set()
    start = Program.start
    tree = extract(release)

    async def start_either(main, *, environment, output):
        if environment[names.ENV_POD_NAME] in pods:
            environment = {**environment, releases.ENV_COMMAND: shlex.join(releases.render_command(tree, main))}
            main = f"{releases.__file__}:execute"
        return await start(main, environment=environment, output=output)

    monkeypatch.setattr(Program, "start", start_either)
    return pods


@asynccontextmanager
async def running(agent: Agent, extra=None) -> AsyncIterator[Agent]:
    try:
        await agent.start(extra)
        yield agent
    finally:
        await agent.kill()


async def insert(writer: Agent, *rows: int) -> None:
    for row in rows:
        await ask(writer, SPEC, f"insert into t values ({row}) returning i")


async def read_rows(agent: Agent) -> list[int]:
    return [row[0] for row in await ask(agent, SPEC, "select i from t order by i")]


async def levels(nodes: StorageNodes) -> list[int]:
    return [(await nodes.status(number)).protocol for number in EVERY]


def maps_native(program: Program, tree: Path) -> bool:
    return str(releases.find_library(tree)) in Path(f"/proc/{program.pid}/maps").read_text()


async def restart(nodes: StorageNodes, writer: Agent, *numbers: int) -> None:
    """Start storage nodes again on their disks, and wait until they have the writer's log."""
    await nodes.stop(*numbers)
    await nodes.start(*numbers, format_disk=False)
    for number in numbers:
        await nodes.reaches(number, flush=(await writer.status()).durable_lsn)


def make_store(folder: Path) -> BackupPlace:
    folder.mkdir()
    return BackupPlace(url=f"file://{folder}", cluster="shop", master_username="app", retention_days=7)


@asynccontextmanager
async def backing_up(maker: Agent, backup: BackupPlace) -> AsyncIterator[None]:
    """Run a materializer for the time of the block, and until the backup has all commits."""
    async with running(maker, {names.ENV_BACKUP: backup.to_json(), **HASTY}):
        yield
        now = time.time()
        await maker.until(lambda status: bool(status.backup and status.backup.latest > now))


async def restore(folder: Path, backup: BackupPlace, old: set[str], *, tree: Path) -> list[int]:
    """Return the rows of a new volume whose first instance, of the release in `tree`, reads the backup."""
    folder.mkdir()  # noqa: ASYNC240
    async with RestoredNodes(folder, backup, "latest") as nodes:
        agent = Agent(nodes, folder, 0)
        old.update([agent.name] if tree != ROOT else [])
        async with running(agent):
            await agent.lead(SPEC)
            assert maps_native(agent.process, tree)
            return await read_rows(agent)


async def test_a_volume_goes_from_an_earlier_release_to_this_one_and_back(
    folder: Path, release: str, old: set[str]
) -> None:
    before = LEVELS[release]
    now = names.PROTOCOL
    tree = extract(release)
    old_backup = make_store(folder / "old")
    new_backup = make_store(folder / "new")
    nodes = StorageNodes(folder, cluster="shop")
    nodes.config = replace(nodes.config, replay_target=0.2, level=before)  # as with spec.storage.compatibleWith
    first, second, third = (Agent(nodes, folder, number) for number in range(3))
    makers = [Agent(nodes, folder, number, program="materializer") for number in (3, 4)]
    storage = [member.name for member in nodes.config.members]
    old.update(storage, [first.name, third.name, makers[0].name])
    async with nodes, running(first):
        await first.lead(SPEC)
        await ask(first, SPEC, "create table t(i int)", "select 1")
        await insert(first, 1)
        assert (await first.status()).missing_libraries == ()
        async with running(makers[0], HASTY):
            await makers[0].make_image(first, SPEC)
        async with backing_up(makers[0], old_backup):  # it begins with that image
            await insert(first, 2)
        assert await levels(nodes) == [before] * 6

        # With three of each release, every quorum has both. Series of commits take the native library's path.
        old.difference_update(storage[:3])
        await restart(nodes, first, 0, 1)
        await restart(nodes, first, 2)
        assert await levels(nodes) == [now] * 3 + [before] * 3
        assert maps_native(first.process, tree)
        assert (maps_native(nodes.processes[0], ROOT), maps_native(nodes.processes[5], tree)) == (True, True)
        await insert(first, *range(3, 20))
        async with running(second):
            await second.ready(Role.READER)
            assert re.search(ATTACHED_TO_PAGES, second.log())
            await first.kill()
            await second.take_over()
            await second.ready(Role.WRITER)
            await insert(second, *range(20, 39))

            old.difference_update(storage)
            await restart(nodes, second, 3, 4)
            await restart(nodes, second, 5)
            assert await levels(nodes) == [now] * 6
            assert all(maps_native(each, ROOT) for each in nodes.processes.values())
            async with backing_up(makers[1], old_backup):
                await makers[1].make_image(second, SPEC)
            async with backing_up(makers[1], new_backup):
                await insert(second, 39)

        # The way back: the earlier release reads the disks, the image and the backup that this one has written.
        old.update(storage)
        await nodes.stop(*EVERY)
        await nodes.start(*EVERY, format_disk=False)
        assert await levels(nodes) == [before] * 6
        assert all(maps_native(each, tree) for each in nodes.processes.values())
        async with running(third):
            await third.ready(Role.READER)
            assert re.search(ATTACHED_TO_PAGES, third.log())
            await third.take_over()
            await third.ready(Role.WRITER)
            await insert(third, 40)
            assert await read_rows(third) == [*range(1, 41)]
    assert await restore(folder / "by-this", old_backup, old, tree=ROOT) == [*range(1, 39)]
    assert await restore(folder / "by-the-last", new_backup, old, tree=tree) == [*range(1, 40)]


@pytest.mark.parametrize("release", [V0_3])
async def test_pages_are_spilled_to_upgraded_storage_nodes_only_and_a_rollback_opens_their_disks(folder, old) -> None:
    nodes = StorageNodes(folder)
    blob = os.urandom(1 << 20)
    nodes.config = replace(nodes.config, level=LEVELS[V0_3])
    storage = [member.name for member in nodes.config.members]
    old.update(storage)
    async with nodes, WriterDriver(nodes) as writer:

        async def restart_under_load(*numbers: int) -> None:
            await nodes.stop(*numbers)
            await nodes.start(*numbers, format_disk=False)
            end = await writer.append(b"commit")
            for number in numbers:
                await nodes.reaches(number, flush=end)

        await writer.wait_elected()
        members = Members(tls=nodes.tls(names.ROLE_INSTANCE), identity="instance", config=nodes.config)
        async with aclosing(SpillClient(members, zone="zone-a")) as client:
            with pytest.raises(SpillRefused, match="it runs an earlier release"):
                await client.put(blob)
            old.difference_update(storage[1:3])
            await restart_under_load(1, 2)
            await client.put(blob)
            assert await client.read(cut_piece(blob)) == blob[:8192]
            assert [len(find_private_files(nodes.data(number))) for number in EVERY] == [0, 1, 1, 0, 0, 0]
            old.update(storage)
            await restart_under_load(1, 2)
            assert await levels(nodes) == [Level.MAJOR_UPGRADE] * 6
            with pytest.raises(BlobAbsent):
                await client.read(cut_piece(blob))
        assert [number for number in EVERY if re.search("of the log protocol|unknown message", nodes.log(number))] == []


def run_python(release: str, code: str, *arguments: str) -> subprocess.CompletedProcess:
    python = releases.render_python(extract(release))
    return subprocess.run([*python, "-c", code, *arguments], capture_output=True, text=True, check=False)


@pytest.mark.parametrize(("commit", "name"), [(V0_2, "0.2.0"), (V0_3, "0.3.0"), (V0_4, "0.4.0")])
def test_the_table_of_releases_has_what_their_code_reports(commit: str, name: str) -> None:
    [listed] = [each for each in EARLIER_RELEASES if each.name == name]
    code = "from borealis_engine.contract.versions import *; print(LOG_VERSIONS, int(max(Level)))"
    assert run_python(commit, code).stdout.strip() == f"{listed.log_versions} {listed.level.value}"
    assert commit != LAST or listed == EARLIER_RELEASES[-1]


def test_the_last_release_parses_and_keeps_the_configuration_of_each_kind_of_volume(tmp_path: Path) -> None:
    production = StorageNodes(tmp_path).config
    kinds = [replace(production, members=production.members[:count], development=True) for count in (1, 3, 5)]
    kinds += [production, replace(production, backup_owner="the-adopting-cluster")]
    code = "import sys; from borealis_engine.contract.volume import parse; print(parse(sys.argv[1]).to_json())"
    for config in kinds:
        assert json.loads(run_python(LAST, code, config.to_json()).stdout) == json.loads(config.to_json())
    assert "members has 1 entries" in run_python(V0_2, code, kinds[0].to_json()).stderr, "as the upgrade guide says"


@dataclass(frozen=True, slots=True, kw_only=True)
class InstalledCluster(LocalCluster):
    """Local mode of the working tree, whose operator and pods are of an installation."""

    installation: Installation

    def up(self, *words: str) -> None:
        command = [self.installation.python, "-c", "from borealis_manage.cli.main import main; main()"]
        subprocess.run([*command, "local", "up", "--state", self.state, *words], check=True, timeout=COMMAND_S)

    def condition(self, kind: str) -> dict[str, str]:
        return next((each for each in self.status()["conditions"] if each["type"] == kind), {})

    def ask(self, statement: str, cluster: str = "quickstart") -> list[tuple[object, ...]]:
        with psycopg.connect(self.borealis("local", "uri", "--cluster", cluster), autocommit=True) as connection:
            cursor = connection.execute(statement.encode())
            return cursor.fetchall() if cursor.description else []


@pytest.fixture
def local(request, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[InstalledCluster]:
    """Yield the quickstart as the release in the parameter has made it. The first would refuse an image of MySQL."""
    monkeypatch.setenv("BOREALIS_ENGINE_IMAGES", json.dumps(dict.fromkeys(engine_majors(os.environ), IMAGE)))
    made = InstalledCluster(state=folder / "state", scratch=folder, installation=Installation(folder / "python"))
    made.installation.install(extract(request.param))
    try:
        made.up()
        yield made
    finally:
        made.borealis("local", "down", "--purge")


def list_database_pods(local: LocalCluster) -> dict[str, str]:
    """Return the uids of the instances and the storage nodes, by name."""
    pods = (each["metadata"] for each in local.client().items("/api/v1/namespaces/default/pods"))
    return {each["name"]: each["uid"] for each in pods if "materializer" not in each["name"]}


@pytest.mark.cluster
@pytest.mark.parametrize("local", [LAST], indirect=True)
def test_this_operator_serves_the_pods_of_the_last_release(local: InstalledCluster) -> None:
    def declare(role: str, *grant: str) -> str:
        local.borealis("role", "create", "quickstart", role, *grant)
        return local.borealis("role", "uri", "quickstart", role)

    def replace_pod(name: str) -> str:
        """Return the name of the pod's successor."""

        def find_new() -> list[str]:
            return [each for each, uid in list_database_pods(local).items() if uid not in before]

        before = list_database_pods(local).values()
        local.client().request("DELETE", f"/api/v1/namespaces/default/pods/{name}")
        local.until(find_new, f"{name} is not replaced")
        local.until(lambda: local.settled() and local.healthy(), f"the successor of {name} does not serve")
        return find_new()[0]

    local.until(local.healthy, "the cluster did not become whole")
    local.borealis("database", "create", "quickstart", "orders")
    owner = declare("web", "--owner", "orders")
    sessions.ask(owner, "create table sales as select 1 id")
    local.patch({"storage": {"compatibleWith": EARLIER_RELEASES[-1].name}})
    status = local.status()
    local.kill_server(status["writer"])  # as the upgrade guide says, the field does not prevent a failover
    local.until(lambda: local.status()["epoch"] > status["epoch"] and local.healthy(), "there was no failover")
    assert "chosenBy" not in local.status()["lastFailover"]
    pods = list_database_pods(local)
    first = local.status()["writer"]

    with local.ledger() as ledger:
        local.installation.install(ROOT)
        local.until(lambda: local.condition("PodsCompatible")["reason"] == "EarlierRelease", "no new operator")
        analyst = declare("analyst", "--read", "orders")
        local.until(lambda: local.settled() and local.healthy(), "the cluster has not settled")
        assert [local.condition(each)["status"] for each in ("InstancesUpToDate", "StorageUpToDate")] == ["True"] * 2
        assert list_database_pods(local) == pods, "the new operator has restarted a pod"

        # The writer goes to an instance of this release, and back to one of the last release
        replaced, old = sorted(each for each in pods if "storage" not in each and each != first)
        replace_pod("quickstart-storage-0")
        new = replace_pod(replaced)
        for writer in (new, old):
            local.borealis("failover", "quickstart", "--to", writer)
            local.until(lambda: local.settled() and local.healthy(), "the cluster has not settled")
            assert (writer in local.condition("PodsCompatible")["message"]) == (writer == old)
            declare(f"on-{writer}", "--write", "orders")
            sessions.ask(owner, "alter table sales alter id set not null; insert into sales values (2)")
            ledger.await_commit(since=time.time())
        result = ledger.audit()
    assert (result["lost"], result["doubled"]) == (0, 0)
    assert sessions.ask(analyst, "select id from sales order by id") == [(1,), (2,), (2,)]

    # After a rollback, a former writer of this release still learns that the writer endpoint has moved
    local.borealis("failover", "quickstart", "--to", new)
    local.installation.install(extract(LAST))
    local.until(lambda: local.condition("PodsCompatible")["reason"] == "Compatible" and local.healthy(), "no rollback")
    local.kill_server(new)
    local.until(lambda: local.status()["writer"] not in ("", new) and local.healthy(), f"{new} does not serve again")


@pytest.mark.cluster
def test_a_major_upgrade_begins_on_the_pods_of_the_last_release(folder: Path, monkeypatch) -> None:
    monkeypatch.setenv(names.ENV_PG_BIN, os.pathsep.join(str(find_programs(f"postgresql-{each}")) for each in (15, 18)))
    local = InstalledCluster(
        state=folder / "state", scratch=folder, name="shop", installation=Installation(folder / "python")
    )
    content = "select left(current_setting('server_version_num'), 2), note from notes"
    local.installation.install(extract(LAST))
    try:
        local.up("--empty")
        local.borealis("create", "shop", "--engine-version=15", "--readers=1", "--database=app")
        local.ask("create table notes as select 'kept' note", "shop")
        local.installation.install(ROOT)
        local.until(lambda: local.condition("PodsCompatible")["reason"] == "EarlierRelease", "no new operator")
        local.borealis("upgrade", "shop", "--to", "18")
        assert local.ask(content, "shop") == [("18", "kept")]
        local.borealis("upgrade", "shop", "--undo")
        assert local.ask(content, "shop") == [("15", "kept")]
    finally:
        local.borealis("local", "down", "--purge")


@pytest.mark.cluster
@pytest.mark.parametrize("local", [FIRST], indirect=True)
def test_one_restart_of_all_pods_upgrades_the_first_release(local: InstalledCluster) -> None:
    local.until(local.healthy, "the cluster did not become whole")
    local.ask("create table t as select 1 as i")
    snapshot = {"apiVersion": "borealis.dev/v1alpha1", "kind": "Snapshot", "metadata": {"name": "old"}}
    local.client().request("POST", SNAPSHOTS, snapshot | {"spec": {"clusterName": "quickstart"}})

    def of_snapshot() -> dict[str, object]:
        return local.client().request("GET", f"{SNAPSHOTS}/old").get("status", {})

    local.until(lambda: of_snapshot().get("status") == "available", "the Snapshot was not taken")
    assert of_snapshot()["restorable"] is False
    pods = local.names("pods")
    members = [member["id"] for member in local.status()["members"]]

    local.installation.install(ROOT)
    local.until(lambda: len(pods) == local.condition("PodsCompatible").get("message", "").count("quickstart-"), "named")
    told = local.condition("PodsCompatible")
    assert (told["status"], told["reason"]) == ("False", "RestartNeeded")
    assert "kubectl delete pods --namespace default --selector borealis.dev/cluster=quickstart" in told["message"]
    assert local.names("pods") == pods

    # As a user would who goes pod by pod: the new storage node cannot catch up, and the others go on.
    local.borealis("local", "delete", "pod", "quickstart-storage-0")
    local.until(lambda: local.status()["storageNodes"][0]["state"] == "catching-up", "no new storage node")
    local.until(lambda: "version 3 of the log" in local.borealis("local", "logs", "quickstart-storage-0"), "not logged")
    assert "quickstart-storage-0" not in local.condition("PodsCompatible")["message"]
    local.ask("insert into t values (2)")

    for pod in local.names("pods"):
        local.client().request("DELETE", f"/api/v1/namespaces/default/pods/{pod}")
    local.until(lambda: local.condition("PodsCompatible")["status"] == "True" and local.healthy(), "not whole again")
    local.ask("insert into t values (3)")
    assert local.ask("select i from t order by i") == [(1,), (2,), (3,)]
    assert [member["id"] for member in local.status()["members"]] == members

    assert of_snapshot()["restorable"] is True
    local.borealis("clone", "quickstart", "copy", "--snapshot", "old")
    assert local.ask("select i from t", "copy") == [(1,)]


@pytest.mark.cluster
@pytest.mark.mysql
def test_a_cluster_that_0_2_0_has_left_without_a_writer_comes_back_whole(folder, mysql_binaries, monkeypatch) -> None:
    monkeypatch.setenv("MYSQL_BIN", str(Path(mysql_binaries.path("mysqld")).parent))
    shop = LocalCluster(state=folder / "state", scratch=folder, name="shop")
    today = sys.executable
    # `LocalCluster` runs the command that lies beside this Python
    monkeypatch.setattr(sys, "executable", str(install_whole(extract(V0_2), folder / "python")))

    def is_stranded() -> bool:
        status = shop.status()
        return not status.get("writer") and "1032" in json.dumps(status["conditions"])

    try:
        shop.borealis("local", "up", "--empty")
        shop.borealis("create", "shop", "--engine=mysql", "--readers=1", "--database=app")
        for statement in (*CASCADE.statements, "insert into items values (4, 2)"):
            shop.ask(statement)
        shop.kill_server(shop.status()["writer"])
        shop.until(is_stranded, "the earlier release has got past the statement")
        shop.borealis("local", "down")
        monkeypatch.setattr(sys, "executable", today)
        shop.borealis("local", "up", "--empty")
        shop.until(lambda: shop.settled() and shop.healthy(1), "no writer comes back")
        assert shop.ask(CASCADE.query) == [3, 4]
    finally:
        shop.borealis("local", "down", "--purge")
