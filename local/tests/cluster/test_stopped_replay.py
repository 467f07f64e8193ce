"""A MySQL cluster whose log cannot be replayed comes back: by itself while it has a writer, and else by a command."""

import signal
from pathlib import Path

import pymysql
import pytest
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.host.signals import signal_all
from borealis_engine.postgres.testing import place
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.injection import Injector
from borealis_local.soak.processes import read_variable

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


def test_the_replicas_are_resynchronized_without_a_person(shop):
    epoch = shop.status()["epoch"]
    with pytest.raises(AssertionError, match="replay has not stopped"):
        shop.borealis("recover", "shop", "--apply")
    break_replay(shop, 1)
    shop.until(lambda: shop.status()["epoch"] > epoch and shop.settled(), "the writer is not back")
    shop.until(lambda: condition(shop, "ReplayRunning")["status"] == "True", "the materializer does not follow")
    shop.borealis("stop", "shop")
    shop.borealis("start", "shop")
    assert shop.ask("select i from t where n = 1") == [1, 2]


def test_a_command_recovers_the_commits_of_a_writer_that_was_lost(shop):
    [materializer] = Injector(shop).processes({"metadata": {"name": shop.status()["materializer"]}})[:1]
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
