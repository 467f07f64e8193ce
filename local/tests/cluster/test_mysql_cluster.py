"""The commands on a local cluster of MySQL, in the order of a first day. The soak shows its failovers and travels."""

import json
import os
import signal
import subprocess
import sys
import tarfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pymysql
import pytest
from borealis_engine.engines.postgres.testing import place
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.mysql.changes import CHANGES, TRANSFER, commit_prepared, connect, run_script
from borealis_local.soak.mysql.checks import find_faults
from borealis_local.soak.mysql.workload import MysqlWorkload
from borealis_manage import programs
from borealis_manage.mysql_uri import parse_mysql_uri

from installcheck.mysql.clients import DUMPS, Clients
from installcheck.mysql.downloads import GUESTS
from tests.command import borealis

__all__ = ["borealis"]

pytestmark = [pytest.mark.cluster, pytest.mark.mysql, pytest.mark.slow]

SCRIPT = """create table {0} (id int primary key);
DELIMITER //
create procedure fill_{0}() begin insert into {0} values (1); insert into {0} values (2); end//
DELIMITER ;
call fill_{0}(); select * from missing; insert into {0} values (3);
"""
DAMAGE = {  # by the check of the soak that finds it
    "balances": "update tellers set balance = balance + 1 limit 1",
    "mirrored tables": "insert into soak_right values (0, 0, '')",
    "triggers and cascades": "delete from soak_children limit 1",
}


@pytest.fixture(scope="module")
def shop(mysql_binaries):
    """Yield local mode on a machine without PostgreSQL, with a cluster `shop` that has no reader."""
    with place() as scratch:
        running = LocalCluster(state=scratch / "state", scratch=scratch, name="shop", env={"PG_BIN": str(scratch)})
        mappings = json.dumps([{"role": "web", "serviceAccount": "web"}])
        tokens = ("--set", "enableIAMDatabaseAuthentication=true", "--set", f"iam.roleMappings={mappings}")
        try:
            running.borealis("local", "up", "--empty")
            running.client().apply(
                {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "web"}}, "default"
            )
            made = running.borealis("create", "shop", "--engine=mysql", "--readers=0", "--database=app", *tokens)
            assert ":3306" in made
            running.ask("create user web identified with AWSAuthenticationPlugin as 'RDS'")
            yield running
        finally:
            running.borealis("local", "down", "--purge")


@pytest.fixture
def run(shop, borealis, monkeypatch):
    """Return a function that runs the command in this process."""
    monkeypatch.setenv("KUBECONFIG", str(shop.state / "kubeconfig"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(shop.scratch))
    return borealis


def test_values_become_json(run):
    query = "select 1 i, 0.10 d, 1e3 f, 'é' t, x'00ff' b, json_object('a', 1) j, null n, current_user() u"
    assert json.loads(run("sql", "-c", query, "-o", "json").stdout) == [
        {"i": 1, "d": "0.10", "f": 1000, "t": "é", "b": "0x00FF", "j": {"a": 1}, "n": None, "u": "borealis@%"}
    ]


@pytest.mark.parametrize("client", ["program", "built_in"])
def test_a_script_stops_at_its_first_error(shop, run, monkeypatch, capfd, client):
    if client == "built_in":
        monkeypatch.setattr(programs, "list_mysql_folders", list)
    elif not programs.find_client(programs.CLIENTS["mysql"]):
        pytest.skip("the client mysql is not installed")
    (script := shop.scratch / "script.sql").write_text(SCRIPT.format(client))
    assert "ERROR 1146 (42S02)" in run("sql", "--file", script, code=1).stderr + capfd.readouterr().err
    assert shop.ask(f"select id from {client}") == [1, 2]


def test_ctrl_c_cancels_the_statement_of_the_built_in_client(shop):
    sleeping = "select id from performance_schema.processlist where info = 'do sleep(600)'"
    words = [Path(sys.executable).with_name("borealis"), "sql", "-c", "do sleep(600)", "-o", "json"]
    with subprocess.Popen(words, env={**os.environ, "KUBECONFIG": str(shop.state / "kubeconfig")}) as command:
        try:
            shop.until(lambda: shop.ask(sleeping), "the statement does not begin")
            command.send_signal(signal.SIGINT)
            assert (command.wait(timeout=60), shop.ask(sleeping)) == (130, [])
        finally:
            command.kill()


def test_top_shows_a_wait_for_a_row_and_no_literal(shop, run):
    def list_names(kind):
        return [each["name"] for each in json.loads(run("top", "-o", "json").stdout)[kind]]

    shop.ask("create table locked (id int primary key, note blob) select 1 id")
    uri = parse_mysql_uri(shop.uri())
    update = b"update `locked` set note = _binary'planted \xff' /* planted */"
    with uri.connect(seconds=30) as waiter, ThreadPoolExecutor() as thread, uri.connect(seconds=30) as holder:
        holder.begin()
        holder.query("delete from locked")
        waiting = thread.submit(waiter.query, update)
        shop.until(lambda: "waiting for row lock" in list_names("waits"), "the wait is not sampled")
        holder.rollback()
        assert waiting.result(timeout=30) == 1
    assert "update `locked` set note = _binary?" in list_names("statements")
    assert ("borealis" in list_names("users"), "borealis_admin" in list_names("users")) == (True, False)
    assert "planted" not in run("top").stdout


def test_a_verified_uri_connects_to_this_cluster_alone(shop, run):
    uri = parse_mysql_uri(run("uri", "--verify").stdout.strip())
    uri.connect(seconds=30).close()
    replace(uri, ssl_mode="VERIFY_IDENTITY", certified="shop.default.svc").connect(seconds=30).close()
    for wrong in (
        {"ssl_ca": str(shop.state / "tls" / "tls.crt")},
        {"ssl_mode": "VERIFY_IDENTITY", "certified": "other"},
    ):
        with pytest.raises(pymysql.OperationalError, match="CERTIFICATE_VERIFY_FAILED"):
            replace(uri, **wrong).connect(seconds=30)
    assert "ssl-mode=VERIFY_CA" in run("local", "uri", "--verify", "--state", shop.state).stdout


def test_the_writer_is_known_under_the_name_of_its_instance(run):
    uri = parse_mysql_uri(run("uri", "--instance", "instance-1", "--verify").stdout.strip())
    by_name = replace(uri, ssl_mode="VERIFY_IDENTITY", certified="shop-instance-1.default.svc")
    with by_name.connect(seconds=30) as connection, connection.cursor() as cursor:
        cursor.execute("select @@super_read_only")
        assert cursor.fetchone() == (0,)
    assert "@@super_read_only is 0" in run("uri", "--multi-host", code=1).stderr


def test_a_token_logs_in(shop, run):
    token = run("token", "--user", "web").stdout.strip()
    uri = replace(parse_mysql_uri(shop.uri()), user="web", password=token, database="")
    with uri.connect(seconds=30) as connection, connection.cursor() as cursor:
        cursor.execute("select current_user()")
        assert cursor.fetchall() == (("web@%",),)


def test_the_checks_of_the_soak_hold_after_every_change_and_find_their_damage(shop):
    MysqlWorkload().create_tables(url := shop.uri(), scale=1)
    with connect(url) as connection:
        for change in (*CHANGES, TRANSFER):
            commit_prepared(connection)
            run_script(connection, change)
        assert find_faults(url) == []
        run_script(connection, ";".join(DAMAGE.values()))
    assert [fault.partition(":")[0] for fault in find_faults(url)] == list(DAMAGE)


@pytest.mark.parametrize("tls", [True, False])
def test_mysql_and_pymysql_work_unchanged(shop, mysql_binaries, tls):
    clients = Clients(binaries=mysql_binaries, writer=shop.uri())
    clients.check_mysql(tls=tls)
    clients.check_driver([sys.executable, str(GUESTS / "driver.py"), "pymysql"], tls=tls)


@pytest.mark.parametrize("flags", DUMPS[:2], ids=["default", "single-transaction"])
def test_a_dump_of_mysqldump_loads_unchanged(shop, mysql_binaries, flags):
    Clients(binaries=mysql_binaries, writer=shop.uri()).check_mysqldump(flags)


def test_status_logs_and_report_know_the_engine(shop, run, mysql_binaries):
    status = json.loads(run("status", "shop", "-o", "json").stdout)
    assert (status["engine"], status["engineVersion"], status["endpoint"][-5:]) == (
        "MySQL",
        mysql_binaries.major,
        ":3306",
    )
    assert "[System] [MY-010931] [Server]" in run("logs").stdout
    run("report", "--file", shop.scratch / "report.tgz")
    with tarfile.open(shop.scratch / "report.tgz") as archive:
        text = "".join(archive.extractfile(each).read().decode() for each in archive)
    assert "ready for connections" in text
    assert parse_mysql_uri(shop.uri()).password not in text


def test_the_writer_hands_over_to_a_new_reader(shop, run):
    assert "--readers 1" in run("failover", "shop", code=1).stderr
    run("scale", "shop", "--readers", "1")
    before = shop.status()["writer"]
    with shop.ledger() as ledger:
        run("failover", "shop")
        ledger.await_commit(since=time.time())
        result = ledger.audit()
    last = shop.status()["lastFailover"]
    assert (result["lost"], result["doubled"], result["risen"]) == (0, 0, 0)
    assert (last["reason"], last["oldWriter"], last["newWriter"]) == ("requested", before, last["candidate"])
