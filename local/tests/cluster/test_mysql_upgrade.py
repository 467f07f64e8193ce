"""One cluster goes from MySQL 8.4 to 9.7 and back, with an application in it. The tests build on each other."""

import json
import subprocess
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
from borealis_local.local_cluster import LocalCluster
from borealis_manage.operations.clusters import cluster_path

from .binlog_consumers import EXECUTED, check_binlog, render_consumer
from .upgrading import follow
from .upgrading_mysql import UNDO, UPGRADE, check_application, read_content, read_series, run_application

pytestmark = [pytest.mark.cluster, pytest.mark.mysql, pytest.mark.slow, pytest.mark.nightly]
NOTES = {"8.4": ["before"], "9.7": ["before", "later"]}
MOMENTS: dict[str, str] = {}  # a time at which each series served
GTIDS: dict[str, str] = {}  # that were executed then


@pytest.fixture(scope="module")
def local(scratch: Path) -> Iterator[LocalCluster]:
    store = scratch / "store"
    store.mkdir()
    spec = {
        "readers": 1,
        "backtrackWindow": 1,
        "binlogRetention": 1,
        "backup": {"url": f"file://{store}"},
        "parameters": {"lower_case_table_names": 1, "time_zone": "Europe/Paris"},
    }
    with run_application(scratch, spec) as running:
        yield running


@pytest.fixture(scope="module")
def content(local: LocalCluster) -> dict:
    return read_content(local)


def note_moment(local: LocalCluster, series: str) -> None:
    MOMENTS[series] = datetime.now(UTC).isoformat()
    [GTIDS[series]] = local.ask(EXECUTED)


def check_state(local: LocalCluster, series: str, cluster: str = "") -> None:
    assert read_series(local, cluster) == series
    assert local.ask("select note from NOTES order by 1", cluster) == NOTES[series]


def delete(local: LocalCluster, name: str) -> None:
    local.client().request("DELETE", cluster_path("default", name))


def test_the_upgrade_keeps_every_commit_and_the_application(local: LocalCluster, content: dict) -> None:
    note_moment(local, "8.4")
    with local.ledger(rate=10) as ledger:
        said = follow(local, *UPGRADE, faults={})
        ledger.await_commit(since=time.time())
        assert ledger.audit()["lost"] == 0
    local.ask("insert into notes values ('later')")
    note_moment(local, "9.7")

    assert "cast such arguments to CHAR: app.digesting" in said
    check_state(local, "9.7")
    local.until(lambda: local.healthy(1), "no reader serves")
    assert read_content(local) == content
    assert read_content(local, reader=True) == content
    check_application(local)


def test_a_consumer_that_was_disconnected_resumes(local: LocalCluster) -> None:
    check_binlog(local, GTIDS["8.4"])


def test_the_new_series_fails_over(local: LocalCluster) -> None:
    before = local.status()
    with local.ledger(rate=10) as ledger:
        local.kill_server(before["writer"])
        local.until(lambda: local.status()["epoch"] > before["epoch"], "no instance takes over")
        ledger.await_commit(since=time.time())
        assert ledger.audit()["lost"] == 0
    check_application(local)
    check_binlog(local, GTIDS["8.4"])
    local.patch({"readers": 0})


@pytest.mark.parametrize("series", NOTES)
def test_one_backup_restores_either_series(local: LocalCluster, series: str) -> None:
    def is_restorable() -> bool:
        latest = local.status()["backup"].get("latestRestorableTime")
        return bool(latest) and datetime.fromisoformat(latest) > datetime.fromisoformat(MOMENTS[series])

    name = f"restored{series[0]}"
    local.until(is_restorable, "the backup does not advance")
    local.borealis("backup", "restore", "shop", name, "--to", MOMENTS[series])
    check_state(local, series, name)
    delete(local, name)


def test_a_clone_of_an_earlier_time_has_the_earlier_series(local: LocalCluster) -> None:
    local.borealis("clone", "shop", "earlier", "--to", MOMENTS["8.4"], "--dev")
    check_state(local, "8.4", "earlier")
    delete(local, "earlier")


def test_the_undo_keeps_later_commits_in_a_snapshot(local: LocalCluster, content: dict) -> None:
    follow(local, *UNDO, faults={})

    check_state(local, "8.4")
    assert read_content(local) == content
    check_application(local)
    consumer = subprocess.run(render_consumer(local.uri(), GTIDS["9.7"]), capture_output=True, timeout=60, check=False)
    assert b"purged required binary logs" in consumer.stderr
    [snapshot] = [name for name in local.names("snapshots") if "undone" in name]
    local.borealis("clone", "shop", "salvage", "--snapshot", snapshot, "--dev")
    check_state(local, "9.7", "salvage")
    delete(local, "salvage")


def test_a_backtrack_gets_the_series_of_its_point(local: LocalCluster) -> None:
    local.borealis("backtrack", "shop", "--to", MOMENTS["9.7"])
    check_state(local, "9.7")
    assert json.loads(local.borealis("backup", "verify", "shop", "-o", "json"))["faults"] == []
