"""Each kind of volume opens whole after an upgrade from an earlier release, and after a rollback to the last one.

One release's own programs write the data, and the other's open it: a development volume, one that a major upgrade has
converted, and one that was adopted from restored disks. They hold logical slots, and declared databases and roles.
A fourth has the formats that 0.4.0 has introduced.
"""

import json
import os
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import pytest
from borealis_engine.contract.names import ENV_HASTY_IMAGES, ENV_PG_BIN
from borealis_engine.engines.postgres.testing import place
from borealis_engine.testing.dialect import DIALECTS
from borealis_engine.testing.programs import find_programs
from borealis_engine.volume.proto.manifest import Manifest, parse_manifest
from borealis_local.local_cluster import LocalCluster
from borealis_local.sessions import DRIVER_ERRORS, ask
from borealis_local.soak.startup import read_volume, start_cluster
from borealis_local.state import State
from borealis_local.statuses import StatusReader
from borealis_manage.operations.clusters import cluster_path, object_path

from tests.releases import LAST, ROOT, V0_3, V0_4, extract, install_whole, runs_release
from tests.restored_disks import KINDS, collection, copy_disk, restore
from tools.reference.formats import EARLIER_RELEASES

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.long, pytest.mark.postgres]
NAME = "shop"
ROLLBACK = "rollback"
SMALL = {"readers": 0, "databaseName": "app", "backtrackWindow": 1, "storage": {"size": "2Gi"}}
LOGICAL = {"parameters": {"wal_level": "logical"}}
NOTES = "select note from notes order by 1"
CHANGES = """select split_part(data, '''', 2) from pg_logical_slot_peek_changes('feed', null, null)
    where data like 'table public.notes:%'"""
GRANTS = {"web": "--owner", "jobs": "--owner", "clerk": "--write", "analyst": "--read"}
ACTIONS = (
    "select * from sales",
    "insert into sales values (2)",
    "create table created (id int)",
    "drop table created",
    "alter table sales rename to renamed",
    "alter table renamed rename to sales",
)


@dataclass(frozen=True)
class Handover:
    """A local mode that runs one release, and later the other."""

    local: LocalCluster
    first: Path
    second: Path
    monkeypatch: pytest.MonkeyPatch
    pythons: dict[Path, str]

    @property
    def is_upgrade(self) -> bool:
        return self.second == ROOT

    def start(self, spec: dict[str, object], *, encrypted: bool = True) -> None:
        (store := self.local.scratch / "store").mkdir()
        self._choose(self.first)
        spec = {**SMALL, "backup": {"url": store.as_uri()}, **spec}
        if not self.is_upgrade:
            spec["storage"] = {**spec["storage"], "compatibleWith": EARLIER_RELEASES[-1].name}
        start_cluster(self.local, spec, encrypted=encrypted)

    def change_release(self) -> None:
        local = self.local
        assert self._runs(self.first)
        epoch = local.status()["epoch"]
        local.borealis("local", "down")
        self._choose(self.second)
        local.borealis("local", "up", "--empty", "--no-wait")
        if not self.is_upgrade:
            local.patch({"storage": {"compatibleWith": None}})  # as the upgrade guide says
        await_writer(local, after=epoch)
        assert self._runs(self.second)

    def _choose(self, tree: Path) -> None:
        self.monkeypatch.setattr(sys, "executable", self.pythons[tree])  # `LocalCluster` runs the command beside it

    def _runs(self, tree: Path) -> bool:
        return runs_release(int(State(root=self.local.state).lock.read_text()), tree)


@pytest.fixture(params=[V0_3, V0_4, ROLLBACK])
def handover(request, binaries, monkeypatch) -> Iterator[Handover]:
    """Yield an upgrade from the release in the parameter, or a rollback to the last one."""
    is_rollback = request.param == ROLLBACK
    earlier = extract(LAST if is_rollback else request.param)
    first, second = (ROOT, earlier) if is_rollback else (earlier, ROOT)
    with place() as scratch:
        pythons = {ROOT: sys.executable, earlier: str(install_whole(earlier, scratch / "python"))}
        local = LocalCluster(state=scratch / "state", scratch=scratch, name=NAME)
        try:
            yield Handover(local, first, second, monkeypatch, pythons)
        finally:
            local.borealis("local", "down", "--purge")


@pytest.fixture(params=["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)])
def engine(request, monkeypatch) -> str:
    if request.param == "mysql":
        monkeypatch.setenv("MYSQL_BIN", str(Path(request.getfixturevalue("mysql_binaries").path("mysqld")).parent))
    return request.param


def await_writer(local: LocalCluster, *, after: int) -> None:
    def is_back() -> bool:
        return local.status().get("epoch", 0) > after and local.settled() and local.healthy(0)

    local.until(is_back, "no new writer serves")


def replace_writer(local: LocalCluster) -> None:
    status = local.status()
    local.kill_server(status["writer"])
    await_writer(local, after=status["epoch"])


def note(local: LocalCluster, text: str) -> None:
    """Commit a row, and wait until the backup has it."""
    local.ask("create table if not exists notes (note varchar(40) primary key)")
    local.ask(f"insert into notes values ('{text}')")
    local.await_backup()


def read_copy(local: LocalCluster, *command: str) -> list[str]:
    """Return the notes of the cluster `copy` that a command creates, and delete it."""
    local.borealis(*command, "--dev")
    notes = local.ask(NOTES, "copy")
    local.client().request("DELETE", path := cluster_path("default", "copy"))
    local.until(lambda: local.client().find(path) is None, "the copy stays")
    return notes


def create_slot(local: LocalCluster) -> None:
    local.ask("grant borealis_replication to borealis")
    local.until(lambda: local.ask("select 1 from pg_roles where rolname = user and rolreplication"), "no privilege")
    local.ask("select pg_create_logical_replication_slot('feed', 'test_decoding')")


def declare_roles(local: LocalCluster) -> dict[str, str]:
    """Declare a database with a table, and a role of each kind. Return the URIs by role."""
    local.borealis("database", "create", NAME, "orders")
    uris = {}
    for role, option in GRANTS.items():
        local.borealis("role", "create", NAME, role, option, "orders")
        uris[role] = local.borealis("role", "uri", NAME, role)
        if role == "web":  # before the second owner is declared, which makes it a table of both
            ask(uris[role], "create table sales (id int)")
    return uris


def describe_sessions(uris: dict[str, str]) -> dict[str, list[object]]:
    """Return, for each role, who its sessions are and which of ACTIONS they may perform."""

    def is_allowed(uri: str, statement: str) -> bool:
        try:
            ask(uri, statement)
        except DRIVER_ERRORS:
            return False
        return True

    return {
        role: [ask(uri, "select current_user"), *(each for each in ACTIONS if is_allowed(uri, each))]
        for role, uri in uris.items()
    }


def require_same_roles(handover: Handover, uris: dict[str, str], before: dict[str, list[object]]) -> None:
    """Have the writer apply all declarations, and compare what the roles may do with their old passwords."""
    local = handover.local
    local.borealis("role", "create", NAME, "newcomer", "--read", "orders")

    def list_unready() -> list[object]:
        found = [
            each for kind in ("databases", "databaseroles") for each in local.client().items(collection(local, kind))
        ]
        return [each["status"] for each in found if each["status"]["conditions"][0]["status"] != "True"]

    local.until(lambda: not list_unready(), "a declaration is not ready")
    assert [len(before[role]) - 1 for role in GRANTS] == [6, 6, 2, 1]
    assert describe_sessions(uris) == before
    ask(uris["jobs"], "create table later as select 1 as id")
    assert ask(uris["analyst"], "select id from later") == [(1,)]
    assert ask(local.borealis("role", "uri", NAME, "newcomer"), "select count(*) from sales") == [(6,)]


def read_manifest(local: LocalCluster, image: str) -> Manifest:
    """Return the manifest of a page image from the disk of a development volume."""
    [volume] = local.client().items("/api/v1/persistentvolumes")
    [blob] = Path(volume["spec"]["hostPath"]["path"]).glob(f"**/blobs/*/{image}.*")
    return parse_manifest(blob.read_bytes())


def take_snapshot_without_log(local: LocalCluster, engine: str, name: str) -> str:
    """Take a Snapshot, and write until the volume has dropped its log. Return the Snapshot's own page image."""
    statuses = StatusReader.of(local.client(), NAME)
    local.borealis("snapshot", "create", NAME, name)
    end = max(each.durable_lsn for each in statuses.instances())

    def is_dropped() -> bool:
        local.ask(DIALECTS[engine].write_filler)  # only more log makes an image due
        return any(node.log_start > end for node in statuses.storage())

    local.until(is_dropped, "the volume keeps the Snapshot's log", seconds=240, every=5)
    return local.client().request("GET", object_path("snapshots", "default", name))["status"]["image"]


def read_load(local: LocalCluster) -> tuple[set[str], set[int]]:
    """Return the statements and the writers' epochs in the history of the load."""
    shown = json.loads(local.borealis("top", NAME, "--since=3h", "-o", "json"))
    return {each["name"] for each in shown["statements"]}, {each["epoch"] for each in shown["writerChanges"]}


@pytest.mark.parametrize("handover", [V0_4, ROLLBACK], indirect=True)
def test_images_of_format_2_and_the_history_of_the_load(handover: Handover, engine: str, monkeypatch) -> None:
    local = handover.local
    sleep = {"postgresql": "select pg_sleep(...)", "mysql": "select sleep(...)"}[engine]
    monkeypatch.setenv(ENV_HASTY_IMAGES, "true")
    storage = {"size": "4Gi", "profile": "development", "replayTarget": "1s"}
    handover.start({"engine": engine, "storage": storage, "backtrackWindow": 0})
    local.ask(sleep.replace("...", "4"))
    note(local, "1 first")
    own = take_snapshot_without_log(local, engine, "early")
    note(local, "2 second")
    [node] = StatusReader.of(local.client(), NAME).storage()
    newest = max(node.images, key=lambda image: image.end_lsn).name
    manifests = [read_manifest(local, image) for image in (own, newest)]
    assert [(each.format, bool(each.log)) for each in manifests] == [(2, True), (2, False)]
    epoch = local.status()["epoch"]

    handover.change_release()

    statements, epochs = read_load(local)
    assert sleep in statements
    assert epoch in epochs
    note(local, "3 later")
    take_snapshot_without_log(local, engine, "late")  # this release has then built on the other one's images
    replace_writer(local)
    notes = ["1 first", "2 second", "3 later"]
    assert local.ask(NOTES) == notes
    assert "all good" in local.borealis("backup", "verify", NAME)
    assert read_copy(local, "backup", "restore", NAME, "copy") == notes
    assert read_copy(local, "clone", NAME, "copy", "--snapshot", "early") == ["1 first"]


def test_a_development_volume_with_declared_roles(handover: Handover, engine: str) -> None:
    local = handover.local
    has_slot = engine == "postgresql"
    storage = {"size": "2Gi", "profile": "development"}
    handover.start({"engine": engine, "storage": storage, **(LOGICAL if has_slot else {})}, encrypted=False)
    note(local, "1 first")
    local.borealis("snapshot", "create", NAME, "early")
    if has_slot:
        create_slot(local)
    uris = declare_roles(local)
    sessions = describe_sessions(uris)
    note(local, "2 unread")

    handover.change_release()

    assert (read_volume(local).development, local.status()["storage"]) == (True, "1/1")
    note(local, "3 later")
    require_same_roles(handover, uris, sessions)
    assert read_copy(local, "clone", NAME, "copy", "--snapshot", "early") == ["1 first"]
    assert read_copy(local, "backup", "restore", NAME, "copy") == ["1 first", "2 unread", "3 later"]
    local.patch({"storage": {"profile": "production"}})
    local.until(lambda: local.status()["storage"] == "6/6" and local.settled(), "it does not grow", seconds=180)
    replace_writer(local)
    assert local.ask(NOTES) == ["1 first", "2 unread", "3 later"]
    if has_slot:
        assert local.ask(CHANGES) == ["2 unread", "3 later"]


def test_an_upgraded_volume_with_a_slot_and_declared_roles(handover: Handover, monkeypatch) -> None:
    def read_major() -> str:
        return local.ask("show server_version_num")[0][:2]

    local = handover.local
    monkeypatch.setenv(ENV_PG_BIN, os.pathsep.join(str(find_programs(f"postgresql-{each}")) for each in (15, 18)))
    handover.start({"engineVersion": "15", **LOGICAL})
    uris = declare_roles(local)
    note(local, "1 on 15")
    on_15 = datetime.now(UTC).isoformat()
    note(local, "2 on 15")
    local.borealis("upgrade", NAME, "--to", "18")
    create_slot(local)
    sessions = describe_sessions(uris)
    note(local, "3 unread")

    handover.change_release()

    note(local, "4 later")
    assert (read_major(), local.ask(NOTES)) == ("18", ["1 on 15", "2 on 15", "3 unread", "4 later"])
    assert local.ask(CHANGES) == ["3 unread", "4 later"]
    require_same_roles(handover, uris, sessions)
    assert "all good" in local.borealis("backup", "verify", NAME)
    assert read_copy(local, "backup", "restore", NAME, "copy", "--to", on_15) == ["1 on 15"]
    assert read_copy(local, "backup", "restore", NAME, "copy") == local.ask(NOTES)
    local.borealis("upgrade", NAME, "--undo")
    assert (read_major(), local.ask(NOTES)) == ("15", ["1 on 15", "2 on 15"])


def test_a_volume_that_was_adopted_from_restored_disks(handover: Handover) -> None:
    local = handover.local
    handover.start({})
    client = local.client()
    path = cluster_path("default", NAME)
    first_uid = client.request("GET", path)["metadata"]["uid"]
    note(local, "1 first")
    local.borealis("snapshot", "create", NAME, "early")
    note(local, "2 copied")
    for number in range(6):
        copy_disk(local, f"{NAME}-storage-{number}")
    saved = {kind: client.items(collection(local, kind)) for kind in KINDS}
    note(local, "3 too late")
    client.request("DELETE", path)
    local.until(lambda: not any(map(local.names, ("dbclusters", "pods", "dbinstances"))), "it is not deleted")
    client.request("DELETE", object_path("snapshots", "default", "early"))
    for kind in KINDS:
        for each in saved[kind]:
            restore(local, kind, each)
    local.until(lambda: local.healthy(0), "the restored cluster does not come back")
    note(local, "4 adopted")
    adoption = local.status()["adoption"]

    handover.change_release()

    note(local, "5 later")
    notes = ["1 first", "2 copied", "4 adopted", "5 later"]
    assert (local.ask(NOTES), local.status()["adoption"]) == (notes, adoption)
    assert "all good" in local.borealis("backup", "verify", NAME)
    assert read_copy(local, "backup", "restore", NAME, "copy") == notes
    assert read_copy(local, "backup", "restore", NAME, "copy", "--uid", first_uid) == [*notes[:2], "3 too late"]
    assert read_copy(local, "clone", NAME, "copy", "--snapshot", "early") == ["1 first"]
