"""A cluster goes to PostgreSQL 19 and back. The tests build on each other."""

import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from borealis_engine.testing.programs import PROGRAMS
from borealis_local.local_cluster import LocalCluster

from .upgrading import allow_replication, check_integrity, consuming, read_version, run_cluster

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.nightly]
# Only a multixact tells that the first version of each row was updated. No scan may prune them before the upgrade
MULTIXACTS = """
    create table locked (id int primary key, n int) with (autovacuum_enabled = off, fillfactor = 30);
    insert into locked select generate_series(1, 20), 0;
    do $$ begin for i in 1..20 loop
        perform from locked where id = i for share;
        begin update locked set n = 1 where id = i; exception when division_by_zero then null; end;
    end loop; end $$
"""
CONTENT = "select array[count(*), sum(n)] from locked"


@pytest.fixture(scope="module")
def local(scratch: Path) -> Iterator[LocalCluster]:
    subprocess.run([PROGRAMS.parent / "tools/prepare", "postgresql-19"], check=False)  # `run_cluster` checks
    with run_cluster(scratch, {"readers": 0, "parameters": {"wal_level": "logical"}}, "17", "19") as running:
        yield running


def test_the_upgrade_keeps_commits_multixacts_and_a_slot(local: LocalCluster) -> None:
    allow_replication(local)
    local.ask(MULTIXACTS)
    with consuming(local), local.ledger(rate=30) as ledger:
        local.borealis("upgrade", "shop", "--to", "19")
        ledger.await_commit(since=time.time())
        assert (ledger.audit()["lost"], read_version(local)) == (0, "19")
    assert local.ask("select mxid_age(relminmxid) >= 20 from pg_class where relname = 'locked'") == [True]
    assert local.ask(CONTENT) == [[20, 20]]
    assert local.ask("show max_locks_per_transaction") == ["128"]
    check_integrity(local)


def test_the_undo(local: LocalCluster) -> None:
    local.borealis("upgrade", "shop", "--undo")
    assert (read_version(local), local.ask(CONTENT)) == ("17", [[20, 20]])
