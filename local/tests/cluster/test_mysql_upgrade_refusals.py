"""What blocks the upgrade of MySQL is named, and the cluster goes on serving. The last test upgrades it."""

import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from borealis_local.local_cluster import LocalCluster

from tests.stock_mysql import ask, connect

from .binlog_consumers import EXECUTED, list_gtids, render_consumer
from .upgrading import begin, follow, refuse
from .upgrading_mysql import UPGRADE, read_series, run_application

pytestmark = [pytest.mark.cluster, pytest.mark.mysql, pytest.mark.slow, pytest.mark.nightly]
BLOCKERS = """
    create user legacy identified with mysql_native_password by 'secret';
    create table by_column (id int primary key, body text, digest char(32) as (md5(body)) stored);
    create table by_default (id int primary key, body text, digest char(40) default (sha1(body)));
    create table by_index (id int primary key, body text, key ((md5(body))));
    create table by_check (id int primary key, body text, check (sha(body) <> ''));
    create table harmless (id int primary key, md5 char(9) default 'md5(a)', digest char(64) as (sha2(md5, 256)));
    xa start 'a'; insert into notes values ('prepared'); xa end 'a'; xa prepare 'a'
"""
REMEDIES = """
    alter user legacy identified with caching_sha2_password by 'secret';
    drop table by_column, by_default, by_index, by_check;
    xa rollback 0x61
"""
CONSUMERS = "select id from performance_schema.processlist where command like 'Binlog Dump%'"
FILL_BUFFERS = "insert into bulk (body) select repeat('x', 4000000) from keyless"  # of the sockets of a consumer


@pytest.fixture(scope="module")
def local(scratch: Path) -> Iterator[LocalCluster]:
    with run_application(scratch, {"readers": 0}) as running:
        running.ask("create table bulk (id int auto_increment primary key, body longblob)")
        yield running


def test_each_blocker_is_named_with_its_remedy(local: LocalCluster) -> None:
    ask(local.uri(), BLOCKERS)
    local.patch({"parameters": {"temptable_use_mmap": "OFF"}})
    epoch = local.status()["epoch"]

    said = refuse(local, *UPGRADE)

    ask(local.uri(), REMEDIES)
    local.patch({"parameters": None})
    assert "'legacy'@'%'; run ALTER USER" in said
    assert "tables: app.by_check, app.by_column, app.by_default, app.by_index; use SHA2()" in said
    assert "prepared: 0x61; run XA COMMIT" in said
    assert "spec.parameters.temptable_use_mmap" in said
    assert (local.spec()["engineVersion"], local.status()["epoch"]) == ("8.4", epoch)


@pytest.mark.parametrize(
    ("kind", "definition", "error"),
    [
        ("procedure", "() select library from articles", "near 'library from articles'"),
        ("view", "as select md5(id) from articles", "Wrong argument type"),
    ],
    ids=["reserved-word", "hash-of-a-number"],
)
def test_a_definition_that_would_fail_is_named(local: LocalCluster, kind: str, definition: str, error: str) -> None:
    local.ask(f"create {kind} outdated {definition}")
    said = refuse(local, *UPGRADE, "--check")
    local.ask(f"drop {kind} outdated")
    assert "outdated" in said
    assert error in said


def test_the_rehearsal_starts_with_the_parameters(local: LocalCluster) -> None:
    local.patch({"parameters": {"authentication_policy": "*:mysql_native_password"}})
    said = refuse(local, *UPGRADE, "--check")
    local.patch({"parameters": None})
    assert "authentication" in said
    assert "change spec.parameters" in said


@contextmanager
def lagging_consumer(local: LocalCluster, known: str) -> Iterator[tuple[subprocess.Popen, Callable[[], None]]]:
    """Yield a consumer, and a function that stops it and commits two transactions, for which a cut-over waits."""
    command = render_consumer(local.uri(), known, "--stop-never", "--base64-output=decode-rows")
    with (
        (local.scratch / "consumed").open("wb") as output,
        subprocess.Popen(command, stdout=output) as consumer,
        connect(local.uri()) as large,
        connect(local.uri()) as last,
    ):

        def fall_behind() -> None:
            consumer.send_signal(signal.SIGSTOP)
            large.commit()
            last.commit()

        try:
            local.until(lambda: local.ask(CONSUMERS), "the consumer does not connect")
            large.begin()
            large.query(FILL_BUFFERS)
            last.begin()
            last.query("insert into bulk (body) values ('last')")
            yield consumer, fall_behind
        finally:
            consumer.kill()


def test_the_writer_stays_for_a_consumer_that_does_not_catch_up(local: LocalCluster) -> None:
    epoch = local.status()["epoch"]
    [known] = local.ask(EXECUTED)
    with lagging_consumer(local, known) as (_, fall_behind), begin(local, *UPGRADE, "--timeout", "240") as command:
        assert any("switching: " in line for line in command.stdout)
        fall_behind()
        assert "binlog consumers have not caught up" in command.stdout.read()
    local.ask("insert into notes values ('still writable')")
    assert (read_series(local), local.status()["epoch"]) == ("8.4", epoch)


def test_a_connected_consumer_gets_the_last_commit(local: LocalCluster) -> None:
    [known] = local.ask(EXECUTED)
    [old_writer] = local.ask("select @@server_uuid")
    with lagging_consumer(local, known) as (consumer, fall_behind), connect(local.uri()) as batch:
        batch.query("lock tables years write")  # blocks super_read_only, as any running write statement does

        def catch_up_late() -> None:
            fall_behind()
            local.until(lambda: local.ask("select @@super_read_only") == [1], "commits do not stop")
            consumer.send_signal(signal.SIGCONT)

        follow(local, *UPGRADE, faults={"switching: ": catch_up_late})
        consumer.wait(timeout=60)
    received = ",".join(list_gtids((local.scratch / "consumed").read_bytes()))
    [missing] = local.ask(f"select gtid_subtract(@@global.gtid_executed, '{known},{received}')")
    assert old_writer not in missing
    assert read_series(local) == "9.7"
