"""A user who is not root exports an encrypted cluster from its bucket, after the loss of everything else."""

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import nullcontext
from unittest.mock import Mock

import psycopg
import pytest
from borealis_engine.engines.postgres.testing import place
from borealis_engine.testing.waiting import eventually_sync
from borealis_engine.volume.core.point import Point
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.startup import start_cluster
from borealis_manage.errors import TimedOut
from borealis_manage.mysql_uri import parse_mysql_uri
from borealis_manage.operations.export import source

from tests.exporting import (
    AS_NOBODY,
    StockServer,
    dump,
    export,
    render_export,
    running_stock,
    try_export,
)

from ..tour.servers import has_next_mysql
from ..tour.tour import format_time
from .remains import (
    Remains,
    check_accounts,
    check_content,
    check_durability,
    check_replication,
    check_tables,
    leaving_remains,
)

pytestmark = [pytest.mark.cluster, pytest.mark.long]


@pytest.fixture(scope="module", params=["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)])
def remains(request) -> Iterator[Remains]:
    with leaving_remains(request.param) as left:
        yield left


@pytest.fixture(scope="module")
def stock(remains) -> Iterator[StockServer]:
    with running_stock(remains.exported) as server:
        yield server


def test_the_export_has_the_version_after_the_upgrade(stock):
    if stock.is_mysql and not has_next_mysql():
        pytest.skip("the cluster was not upgraded: run `tools/prepare mysql-9.7`")
    assert stock.ask("select version()")[0].startswith(("PostgreSQL 18", "9.7"))


def test_the_stock_server_has_an_equal_dump_and_intact_tables(remains, stock):
    check_content(remains, stock)
    assert [each.partition(":")[0] for each in remains.exported["warnings"]] == [
        "scheduled events do not run"
    ] * stock.is_mysql


def test_users_keep_their_passwords_and_privileges_and_borealis_has_no_login(remains, stock):
    check_accounts(remains, stock)


def test_the_stock_server_is_durable(stock):
    check_durability(stock)


def test_the_stock_server_feeds_a_stock_replica(remains, stock):
    check_replication(remains, stock)


def test_a_snapshot_and_an_abandoned_branch_are_exported_in_their_own_version(remains):
    points = {("--snapshot", "first"): [1], ("--to", format_time(remains.before_backtrack)): [1, 2]}
    for words, marks in points.items():
        directory = remains.home / f'"{words[0]}" in $HOME'
        exported = export(remains.shop, directory, *remains.options, *words, "--superuser=dba")
        with running_stock(exported) as server:
            assert server.ask("select id from marks order by id") == marks
            assert "dba" in server.ask("select current_user")[0]
            assert server.ask("select version()")[0].startswith(("PostgreSQL 17", "8.4"))


def test_an_export_that_is_killed_at_each_step_continues(remains):
    directory = remains.home / "interrupted"
    subprocess.run([*AS_NOBODY, "mkdir", "--mode=755", directory], check=True)
    command, environment = render_export(remains.shop, directory, *remains.options)
    for step in ("starting the recovery", "removing the accounts"):
        with subprocess.Popen(command, env=environment, cwd="/", stderr=subprocess.PIPE, text=True) as process:
            assert any(step in line for line in process.stderr)
            process.send_signal(signal.SIGSTOP)
            assert "another export" in try_export(remains.shop, directory, *remains.options).stderr
            process.kill()
        assert [path.name for path in directory.iterdir()] == [".borealis-export"]
    with running_stock(export(remains.shop, directory, *remains.options)) as server:
        assert dump(server, server.uri()) == remains.dump
        check_tables(server)


def test_what_cannot_be_exported_is_refused_with_the_reason_before_anything_is_written(remains):
    def refuse(*words, directory=remains.home / "refused"):
        done = try_export(remains.shop, directory, *words)
        assert done.returncode == 1, done.stderr
        assert not (remains.home / "refused").exists()
        return " ".join(done.stderr.split())

    bucket, _ = remains.options
    (wrong := remains.home / "wrong.key").write_bytes(bytes(32))
    assert "is not empty" in refuse(*remains.options, directory=remains.home)
    assert "this user can write" in refuse(*remains.options, directory=remains.home.parent / "foreign")
    assert "--key-file" in refuse(bucket)
    assert "is not the key of this backup" in refuse(bucket, f"--key-file={wrong}")
    assert 'no Snapshot "other"' in refuse(*remains.options, "--snapshot=other")
    assert "spec.source" not in refuse(*remains.options, "--to=2020-01-01T00:00:00Z")
    [marks] = (remains.home / "bucket").glob("shop/*/marks")
    (lost := marks / f"{1 << 40:016X}").write_text("{}")
    assert "has lost its last commits" in refuse(*remains.options)
    lost.unlink()
    [record] = (remains.home / "bucket").glob("shop/*/platform")
    recorded = json.loads(record.read_text())
    later = f"{recorded['version'].rpartition('.')[0]}.99"
    try:
        record.write_text(json.dumps({**recorded, "architecture": "s390x"}))
        assert "written on s390x" in refuse(*remains.options)
        record.write_text(json.dumps({**recorded, "version": later}))
        assert f"install {later} or a later" in refuse(*remains.options)
    finally:
        record.write_text(json.dumps(recorded))


def test_prepared_transactions_and_a_database_whose_name_is_not_utf8_are_handed_over():
    with place() as scratch:
        (store := scratch / "store").mkdir()
        shop = LocalCluster(state=scratch / "state", scratch=scratch, name="shop")
        spec = {"readers": 0, "databaseName": "app", "parameters": {"max_prepared_transactions": "1"}}
        try:
            start_cluster(shop, {**spec, "backup": {"url": store.as_uri()}}, encrypted=False)
            shop.ask("create database latin template template0 encoding 'LATIN1' locale 'C'")
            with psycopg.connect(shop.uri(), dbname="latin", autocommit=True) as session:
                session.execute('create database "café"')
            shop.ask("begin; create view own as select aurora_db_instance_identifier(); prepare transaction 'viewed'")
            exported = json.loads(shop.borealis("export", "shop", str(scratch / "data"), "-o", "json"))
        finally:
            shop.borealis("local", "down", "--purge")
        prepared, functions = exported["warnings"]
        assert prepared.endswith("roll them back: viewed")
        assert functions.startswith("in database app, your objects or prepared transactions may depend on")
        with running_stock(exported, as_user=()) as stock:
            stock.ask("commit prepared 'viewed'")
            assert "aurora_db_instance_identifier" in stock.ask("select pg_get_viewdef('own')")[0]
            assert b"caf\xe9" in stock.ask("select namesend(datname) from pg_database where datallowconn")


@pytest.mark.mysql
def test_an_exported_mysql_replicates_from_its_cluster_through_the_agents_own_changes(mysql_binaries):
    with place() as scratch:
        (store := scratch / "store").mkdir()
        shop = LocalCluster(state=scratch / "state", scratch=scratch, name="shop")
        spec = {"engine": "mysql", "readers": 0, "databaseName": "app", "binlogRetention": 1}
        try:
            start_cluster(shop, {**spec, "backup": {"url": store.as_uri()}}, encrypted=False)
            shop.ask("create table ticks (id serial)")
            shop.ask("create event tick on schedule every 1 second do insert into ticks values ()")
            with parse_mysql_uri(shop.uri()).connect(seconds=30) as session:
                for step in (
                    "xa start 'held'",
                    "insert into app.ticks values ()",
                    "xa end 'held'",
                    "xa prepare 'held'",
                ):
                    session.query(step)
            exported = json.loads(shop.borealis("export", "shop", str(scratch / "data"), "-o", "json"))
            assert exported["warnings"][0].endswith("roll them back: held")
            shop.ask("xa commit 'held'")
            with running_stock(exported, as_user=()) as stock:
                uri = parse_mysql_uri(shop.uri())
                origin = f"source_host = '{uri.host}', source_auto_position = 1, source_ssl = 1"
                stock.ask(f"change replication source to {origin}")
                stock.ask(f"start replica user = '{uri.user}' password = '{uri.password}'")
                shop.borealis("role", "create", "shop", "newcomer")
                shop.ask("create event second on schedule every 1 year do do 0")
                stock_has = "select 1 from mysql.borealis_events where name = 'second'"
                eventually_sync(lambda: stock.ask(stock_has), stock.read_log)
                shop.ask("create table last (id serial) engine = MyISAM")
                engine = "select engine from information_schema.tables where table_name = 'last'"
                eventually_sync(lambda: stock.ask(engine) == ["InnoDB"], stock.read_log)
                assert stock.ask("select locate(@@server_uuid, @@gtid_executed)") == [0]
        finally:
            shop.borealis("local", "down", "--purge")


def test_a_cluster_without_a_writer_is_awaited_until_its_backup_has_all_commits():
    def connect():
        status = {"status": phase, "backup": {"latestRestorableTime": "2026-01-01T00:00:00Z"}}
        client = Mock(namespace="default")
        client.keep_connection().find.return_value = {"metadata": {"uid": "1"}, "status": status}
        return client

    for phase in ("stopping", "failing-over", "stopped"):
        with nullcontext() if phase == "stopped" else pytest.raises(TimedOut, match="lacks commits"):
            source.await_backup(connect, "shop", Point(), lambda text: None, timeout=0)
