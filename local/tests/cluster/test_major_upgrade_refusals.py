"""What keeps an upgrade from its cut-over leaves the old version serving. Then the upgrade succeeds."""

import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest
from borealis_engine.contract.names import ENV_DATA_DIR
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.processes import read_variable

from .upgrading import (
    SLOT,
    allow_replication,
    begin,
    find_pod,
    follow,
    programs,
    read_version,
    refuse,
    run_as_superuser,
    run_cluster,
)

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.long]
UPGRADE = ("upgrade", "shop", "--to", "18")


@pytest.fixture(scope="module")
def local(scratch: Path) -> Iterator[LocalCluster]:
    with run_cluster(scratch, {"readers": 0, "parameters": {"wal_level": "logical"}}, "17", "18") as running:
        yield running


def is_streaming(local: LocalCluster) -> bool:
    return local.ask(f"select active from pg_replication_slots where slot_name = '{SLOT}'") == [True]


def test_an_index_whose_order_has_changed(local: LocalCluster) -> None:
    local.ask("create collation german (provider = icu, locale = 'de')")
    local.ask("create table words (word text collate german primary key)")
    run_as_superuser(local, "psql", "app", "-c", "update pg_collation set collversion = '1' where collname = 'german'")
    assert "public.words_pkey (collation german, version 1 to" in refuse(local, *UPGRADE, "--check")
    local.ask("drop collation german cascade")


@contextmanager
def streaming(local: LocalCluster) -> Iterator[subprocess.Popen[bytes]]:
    """Stream a new slot during the block, after which the same writer has to accept writes."""
    allow_replication(local)
    local.ask(f"select pg_create_logical_replication_slot('{SLOT}', 'test_decoding')")
    epoch = local.status()["epoch"]
    options = ["--dbname", local.uri(), "--slot", SLOT, "--status-interval", "1", "--fsync-interval", "1"]
    with subprocess.Popen([programs("18") / "pg_recvlogical", *options, "--start", "--file", os.devnull]) as consumer:
        try:
            local.until(lambda: is_streaming(local), "the consumer does not connect")
            yield consumer
        finally:
            consumer.kill()
    local.until(lambda: local.ask("show default_transaction_read_only") == ["off"], "the database stays read-only")
    local.ask("create table written (id int); drop table written")
    assert local.status()["epoch"] == epoch
    local.until(lambda: not is_streaming(local), "the slot stays in use")
    local.ask(f"select pg_drop_replication_slot('{SLOT}')")


def test_a_consumer_that_stops_in_the_cut_over(local: LocalCluster) -> None:
    with streaming(local) as consumer, psycopg.connect(local.uri()) as session, begin(local, *UPGRADE) as command:
        session.execute("select 1")  # the writer waits for this transaction
        next(line for line in command.stdout if "switching: " in line)
        consumer.send_signal(signal.SIGSTOP)
        session.close()
        assert re.search(
            f"have not confirmed the last commits within 2. s: {SLOT}", command.communicate(timeout=240)[0]
        )


def test_a_warning_of_pg_upgrade_is_a_note(local: LocalCluster) -> None:
    local.ask("create table names (name text collate pg_c_utf8); create index folded on names (lower(name))")
    assert re.search("note: a new version of Unicode .*public.folded", follow(local, *UPGRADE, "--check", faults={}))
    local.ask("drop table names")


def test_a_disk_that_is_full_in_the_cut_over(local: LocalCluster) -> None:
    if os.geteuid():
        pytest.skip("only root may mount a small disk")
    with local.ledger(rate=30) as ledger, psycopg.connect(local.uri()) as session, begin(local, *UPGRADE) as command:
        session.execute("select 1")  # the writer waits for this transaction
        next(line for line in command.stdout if "switching: " in line)
        disk = read_variable(find_pod(local, "-upgrader-")[0], ENV_DATA_DIR)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "none", disk], check=True)
        try:
            session.close()
            said = command.communicate(timeout=240)[0]
        finally:
            subprocess.run(["umount", "--lazy", disk], check=True)
        assert re.search("is unchanged:\n.*(disk|space)", said), said
        ledger.await_commit(since=time.time())
        assert (ledger.audit()["lost"], read_version(local)) == (0, "17")
