"""An encrypted cluster of each engine, in which tests make mistakes and repair them."""

import json
import os
import time
from collections.abc import Callable
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass

import psycopg
import pytest
from borealis_engine.engines.postgres.testing import place
from borealis_local.local_cluster import LocalCluster
from borealis_local.sessions import DRIVER_ERRORS, ask
from borealis_local.soak.startup import start_cluster

from tests import stock_mysql

SPEC = {
    "readers": 0,
    "databaseName": "app",
    "storage": {"profile": "development"},
    "backtrackWindow": 1,
    "tls": {"required": True},
}
ROWS = 1200


OWN_GTID = """
    select gtid from performance_schema.events_transactions_history
    where thread_id = ps_current_thread_id() and gtid like '%:%' order by event_id desc limit 1"""


def run(session, statements):
    """Run statements on either engine, and return the rows of the first one."""
    with session.cursor() as cursor:
        cursor.execute(statements)
        rows = list(cursor.fetchall()) if cursor.description else []
        while cursor.nextset():
            pass
    return rows


@dataclass
class Shop:
    """A cluster, and the command in this process."""

    local: LocalCluster
    command: Callable

    @property
    def is_mysql(self):
        return self.local.uri().startswith("mysql")

    def uri(self, database="app"):
        return f"{self.local.uri().rpartition('/')[0]}/{database}"

    def run(self, *words, **how):
        return self.command("--state", self.local.state, *words, **how)

    def execute(self, script, database="app"):
        (stock_mysql.ask if self.is_mysql else ask)(self.uri(database), script)

    def read(self, table, database="app"):
        return ask(self.uri(database), f"select * from {table} order by 1")

    def fill(self, database="app"):
        """Create a table with rows, whose deletion is rolled back once. Return its name."""
        table = f"t{os.urandom(4).hex()}"
        self.execute(f"create table {table} (id int primary key, note varchar(20))", database)
        self.execute(f"insert into {table} values {', '.join(str((n, f'é{n}')) for n in range(ROWS))}", database)
        self.execute(f"begin; delete from {table}; rollback", database)
        self.execute(f"update {table} set note = 'the last commit' where id = 1", database)
        return table

    def find(self, *mistakes):
        """Return the position of each mistake, given as kind and name. Nothing else may be listed for that name."""
        found = json.loads(self.run("history", "shop", "--timeout", "90", "-o", "json").stdout)["transactions"]
        positions = []
        for kind, name in mistakes:
            listed = [
                (change["kind"], each["position"])
                for each in found
                for change in each["changes"]
                if (change["table"] or change["database"]) == name
            ]
            assert [each for each, _ in listed] == [kind], found
            positions.append(listed[0][1])
        return positions

    def restore(self, kind, name, position):
        return json.loads(
            self.run(kind, "restore", "shop", name, "--to", position, "--timeout", "90", "-o", "json").stdout
        )

    def undo(self, *words, code=0, seconds=120):
        return json.loads(self.run("undo", "shop", *words, "--timeout", seconds, "-o", "json", code=code).stdout)

    def connect(self, database="app"):
        """Return a session in autocommit mode, which takes several statements at once."""
        uri = self.uri(database)
        return stock_mysql.connect(uri) if self.is_mysql else psycopg.connect(uri, autocommit=True)

    def create_database(self, schema):
        name = f"d{os.urandom(4).hex()}"
        self.execute(f"create database {name}")
        self.execute(schema, name)
        return name

    def commit(self, statements, database="app"):
        """Run statements in one transaction, and return its ID."""
        with closing(self.connect(database)) as session:
            run(session, f"begin; {statements}")
            return self.commit_session(session)

    def commit_session(self, session):
        if self.is_mysql:
            run(session, "commit")
            return "".join(gtid for (gtid,) in run(session, OWN_GTID))
        [(number,)] = run(session, "select txid_current()")
        run(session, "commit")
        return str(number)

    def fail_over(self):
        status = self.local.status()
        self.local.kill_server(status["writer"])
        self.local.until(lambda: self.local.status()["epoch"] > status["epoch"] and self.writes(), "no new writer")

    def writes(self):
        with suppress(*DRIVER_ERRORS):
            self.execute("create table if not exists alive (id int primary key)")
            return self.local.healthy(0)
        return False

    def list_jobs(self):
        return [name for name in self.local.names("Pod") if "-restore-" in name]

    @contextmanager
    def under_load(self):
        with self.local.ledger(rate=20) as ledger:
            yield
            ledger.await_commit(since=time.time())
            ledger.audit()  # the command fails if a commit is lost or doubled


@contextmanager
def running(spec, env=None):
    with place() as scratch:
        local = LocalCluster(state=scratch / "state", scratch=scratch, name="shop", env=env or {})
        try:
            start_cluster(local, SPEC | spec, encrypted=True)
            yield local
        finally:
            local.borealis("local", "down", "--purge")


@pytest.fixture(scope="module")
def engine(request):
    request.getfixturevalue("mysql_binaries" if request.param == "mysql" else "binaries")
    with running({"engine": request.param}) as local:
        yield local


@pytest.fixture
def shop(engine, borealis):
    return Shop(engine, borealis)


def on_both_engines():
    engines = ["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)]
    return pytest.mark.parametrize("engine", engines, indirect=True)
