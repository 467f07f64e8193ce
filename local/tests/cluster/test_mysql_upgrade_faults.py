"""The upgrade of MySQL loses no commit, whatever is killed: encrypted, with a backup, a reader and an application."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from borealis_local.local_cluster import LocalCluster

from .binlog_consumers import EXECUTED, check_binlog
from .upgrading import OPERATOR, follow, kill
from .upgrading_mysql import UNDO, UPGRADE, check_application, read_content, read_series, run_application

pytestmark = [pytest.mark.cluster, pytest.mark.mysql, pytest.mark.slow, pytest.mark.nightly]
ROWS = "select count(*) from borealis_ledger"


@pytest.fixture(scope="module")
def local(scratch: Path) -> Iterator[LocalCluster]:
    store = scratch / "store"
    store.mkdir()
    with run_application(scratch, {"readers": 1, "binlogRetention": 1, "backup": {"url": f"file://{store}"}}) as shop:
        yield shop


@pytest.mark.parametrize(
    ("victim", "steps", "undo_steps"),
    [
        pytest.param(
            "-upgrader-",
            ["rehearsing: upgrading", "switching: the", "switching: (fixing|replaying|looking)"],
            ["uploading the restored|writing the branch"],
            id="upgrader-early",
        ),
        pytest.param(
            "-upgrader-", ["switching: upgrading", "switching: writing"], ["writing the branch"], id="upgrader-late"
        ),
        pytest.param(
            "-instance-",
            ["rehearsing: upgrading", "switching: the", "switching: upgrading", "starting: ", "runs 9.7"],
            ["waiting for the upgrader", "writing the branch"],
            id="instances",
        ),
        pytest.param(
            OPERATOR,
            ["rehearsing: the upgrader", "(waiting|shop): ", "switching: the", "switching: ", "starting: "],
            ["waiting for the upgrader", "writing the branch|the instances restart"],
            id="operator",
        ),
    ],
)
def test_no_commit_is_lost(local: LocalCluster, victim: str, steps: list[str], undo_steps: list[str]) -> None:
    local.until(lambda: local.healthy(1) and local.settled(), "the cluster is not healthy")
    content = read_content(local)
    [known] = local.ask(EXECUTED)
    with local.ledger(rate=30) as ledger:
        follow(local, *UPGRADE, faults=dict.fromkeys(steps, kill(local, victim)))
        ledger.await_commit(since=time.time())
        found = ledger.audit()
    assert (found["lost"], found["doubled"], found["risen"]) == (0, 0, 0)
    assert read_series(local) == "9.7"
    assert read_content(local) == content
    check_application(local)
    check_binlog(local, known)
    [rows] = local.ask(ROWS)

    follow(local, *UNDO, faults=dict.fromkeys(undo_steps, kill(local, victim)))
    assert read_series(local) == "8.4"
    assert 0 < local.ask(ROWS)[0] < rows
    assert read_content(local) == content
    check_application(local)
