"""A MySQL cluster whose log cannot be replayed comes back: by itself while it has a writer, and else by a command."""

import json
import signal
from pathlib import Path

import pymysql
import pytest
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.engines.postgres.testing import place
from borealis_engine.service.host.signals import signal_all
from borealis_local.local_cluster import LocalCluster
from borealis_local.sessions import CONNECT_S, ask_mysql
from borealis_local.soak.injection import Injector
from borealis_local.soak.processes import read_variable
from borealis_manage.mysql_uri import parse_mysql_uri

from tests.mysql_examples import EXAMPLES, REFUSED

pytestmark = [pytest.mark.cluster, pytest.mark.mysql, pytest.mark.slow]


@pytest.fixture(scope="module")
def shop(mysql_binaries):
    with place() as scratch:
        running = LocalCluster(state=scratch / "state", scratch=scratch, name="shop")
        try:
            running.borealis("local", "up", "--empty")
            running.borealis("create", "shop", "--engine=mysql", "--readers=0", "--database=app")
            running.ask("create table t (i int primary key, n int)")
            yield running
        finally:
            running.borealis("local", "down", "--purge")


def find_writer(shop):
    return Injector(shop).processes({"metadata": {"name": shop.status()["writer"]}})


def find_materializer(shop):
    """Return its agent. After a start of the cluster, it comes later than the writer."""
    shop.until(lambda: condition(shop, "ReplayRunning")["status"] == "True", "no materializer replays")
    [agent] = Injector(shop).processes({"metadata": {"name": shop.status()["materializer"]}})[:1]
    return agent


def break_replay(shop, key):
    """Change a row that only the writer has, and commit another one afterwards."""
    socket = Path(read_variable(find_writer(shop)[0], "BOREALIS_RUN_DIR"), "mysql", "sql")
    with pymysql.connect(unix_socket=str(socket), user=SUPERUSER, autocommit=True) as session:
        session.query("set sql_log_bin = 0")
        session.query(f"insert into app.t values ({key}, 0)")
    shop.ask(f"update t set n = 1 where i = {key}")
    shop.ask(f"insert into t values ({key + 1}, 1)")


def condition(shop, kind):
    return next(each for each in shop.status()["conditions"] if each["type"] == kind)


@pytest.mark.core
def test_the_replicas_are_resynchronized_without_a_person(shop):
    epoch = shop.status()["epoch"]
    with pytest.raises(AssertionError, match="replay has not stopped"):
        shop.borealis("recover", "shop", "--apply")
    break_replay(shop, 1)
    shop.until(lambda: shop.status()["epoch"] > epoch and shop.settled(), "the writer is not back")
    shop.until(lambda: condition(shop, "ReplayRunning")["status"] == "True", "the materializer does not follow")
    shop.borealis("stop", "shop")
    shop.borealis("start", "shop")
    assert shop.ask("select i from t where i in (1, 2) and n = 1") == [1, 2]


def run_examples(shop, database):
    """Run the examples as the master user in a new database. Return the answers of those that are not refused."""
    answers = {}
    shop.ask(f"create database {database}")
    for name, example in EXAMPLES.items():
        with parse_mysql_uri(shop.uri()).connect(seconds=CONNECT_S) as session:
            try:
                for statement in (f"use {database}", *example.statements):
                    ask_mysql(session, statement)
                answers[name] = ask_mysql(session, example.query)
            except pymysql.NotSupportedError as error:
                assert error.args[0] == REFUSED  # noqa: PT017
    assert answers.keys() == {"cascade", "upsert"}
    return answers


@pytest.mark.parametrize("fate", ["alive", "killed", "stopped"])
@pytest.mark.parametrize("readers", [1, 0])
def test_each_example_is_refused_or_outlives_the_writer(shop, readers, fate):
    shop.restore(shop.spec() | {"readers": readers})
    database = f"{fate}_{readers}"
    before = shop.status()
    cluster = "shop"
    expected = run_examples(shop, database)
    if fate == "killed":
        signal_all(signal.SIGKILL, find_writer(shop))
        shop.until(lambda: shop.status()["epoch"] > before["epoch"] and shop.settled(), "no writer comes back")
    elif fate == "stopped":
        shop.borealis("stop", "shop")
        shop.borealis("start", "shop")
    else:
        shop.borealis("clone", "shop", cluster := "copy")
        assert (shop.status()["epoch"], condition(shop, "ReplayRunning")["status"]) == (before["epoch"], "True")
    with parse_mysql_uri(shop.uri(cluster)).connect(seconds=CONNECT_S) as session:
        session.select_db(database)
        assert {name: ask_mysql(session, EXAMPLES[name].query) for name in expected} == expected
    if cluster != "shop":
        shop.borealis("delete", cluster, "--yes")


def test_a_stop_waits_for_a_failure_that_is_yet_to_show(shop):
    materializer = find_materializer(shop)
    signal_all(signal.SIGSTOP, [materializer])
    break_replay(shop, -2)
    shop.borealis("stop", "shop", "--no-wait")
    shop.until(lambda: "has replayed the latest commits" in json.dumps(shop.status()), "the stop does not wait")
    signal_all(signal.SIGCONT, [materializer])
    shop.borealis("stop", "shop")
    shop.borealis("start", "shop")
    assert shop.ask("select i from t where i < 0 and n = 1") == [-2, -1]


def test_a_command_recovers_the_commits_of_a_writer_that_was_lost(shop):
    materializer = find_materializer(shop)
    signal_all(signal.SIGSTOP, [materializer])  # so that nobody asks the writer to resynchronize
    break_replay(shop, 3)
    signal_all(signal.SIGKILL, [*find_writer(shop), materializer])
    shop.until(lambda: "borealis recover shop" in condition(shop, "ReplayRunning")["message"], "no remedy is named")
    assert "UPDATE of a row in app.t" in shop.borealis("recover", "shop")
    said = shop.borealis("recover", "shop", "--apply")
    assert "inserted after error 1032\n  UPDATE `app`.`t`\n  WHERE\n    @1=3" in said
    assert shop.ask("select i from t where i > 2 and n = 1") == [3, 4]
    [snapshot] = shop.names("snapshots")
    shop.borealis("clone", "shop", "before", "--snapshot", snapshot)
    assert shop.ask("select count(*) from t where i > 2", "before") == [0]
