"""`borealis sessions` and the master user against the sessions of another user, on both engines."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial

import psycopg
import pytest
from borealis_engine.engines.postgres.testing import place
from borealis_local.local_cluster import LocalCluster
from borealis_local.sessions import DRIVER_ERRORS
from borealis_manage.errors import Unavailable
from borealis_manage.mysql_uri import parse_mysql_uri
from borealis_manage.operations.sessions.ending import Selection, end_sessions
from borealis_manage.operations.sessions.listing import read_sessions

from tests.command import borealis

__all__ = ["borealis"]
pytestmark = [pytest.mark.cluster, pytest.mark.slow]
CROWD = 150


class Application:
    """A session of the user `web`."""

    def __init__(self, master_uri):
        scheme = master_uri.partition(":")[0]
        uri = f"{scheme}://web:secret@{master_uri.rpartition('@')[2]}"
        self.is_mysql = scheme == "mysql"
        if self.is_mysql:
            self.connection = parse_mysql_uri(uri).connect(seconds=30, answer_s=90)
            self.id = self.connection.thread_id()
        else:
            self.connection = psycopg.connect(uri, autocommit=True, options="-c statement_timeout=90s")
            self.id = self.connection.info.backend_pid
        self.thread = ThreadPoolExecutor(1)

    def run(self, *statements):
        with self.connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)

    def start(self, statement):
        return self.thread.submit(self.run, statement)

    def prepare(self, gid, statement):
        if self.is_mysql:
            self.run(f"xa start {gid}", statement, f"xa end {gid}", f"xa prepare {gid}")
        else:
            self.run("begin", statement, f"prepare transaction {gid}")

    def is_ended(self):
        with suppress(*DRIVER_ERRORS):
            self.run("select 1")
            return False
        return True

    def close(self):
        self.thread.shutdown()
        self.connection.close()


@pytest.fixture(scope="module", params=["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)])
def engine(request):
    request.getfixturevalue("mysql_binaries" if request.param == "mysql" else "binaries")
    return request.param


def reaches_all_instances(local):
    """The Service of an instance follows its readiness probe, so none may answer yet in an available cluster."""
    try:
        return not read_sessions(local.client(), "shop").unreachable
    except Unavailable:
        return False


@contextmanager
def running_shop(engine):
    """Run a development cluster with a reader and the user `web`."""
    with place() as scratch:
        local = LocalCluster(state=scratch / "state", scratch=scratch, name="shop")
        try:
            local.borealis("local", "up", "--empty")
            local.borealis("create", "shop", f"--engine={engine}", "--dev", "--readers=1", "--database=app")
            local.ask(f"create user web {'identified by' if engine == 'mysql' else 'password'} 'secret'")
            local.ask(f"grant all on {'app.*' if engine == 'mysql' else 'schema public'} to web")
            local.until(lambda: local.healthy(1), "no reader")
            local.until(lambda: reaches_all_instances(local), "an instance does not answer")
            yield local
        finally:
            local.borealis("local", "down", "--purge")


@pytest.fixture(scope="module")
def shop(engine):
    with running_shop(engine) as local:
        local.patch({"monitoring": {"intervalSeconds": 1, "thresholds": {"lockWait": "1s"}}})
        yield local


@pytest.fixture
def connect(shop):
    opened = []

    def open_one(*, reader=False):
        opened.append(Application(shop.uri(reader=reader)))
        return opened[-1]

    yield open_one
    for each in opened:
        each.close()
    shop.until(lambda: not read_sessions(shop.client(), "shop").sessions, "sessions remain")


@pytest.fixture
def sessions(shop, borealis):
    return partial(borealis, "sessions", "shop", "--state", shop.state)


def await_blockers(shop, waiter, *blockers):
    def is_blocked():
        listed = read_sessions(shop.client(), "shop", "writer").sessions
        return [name for each in listed if each.id == waiter.id for _, name in each.blockers] == list(blockers)

    shop.until(is_blocked, f"session {waiter.id} does not wait for {blockers}", seconds=30)


def test_a_pile_up_is_shown_as_a_tree_and_ends_with_its_root(shop, connect, sessions):
    holder, migration, query, _ = (connect() for _ in range(4))
    holder.run("create table piled (i int primary key)", "begin", "select 'é\x1b[2J' from piled")
    altered = migration.start("alter table piled add j int")
    await_blockers(shop, migration, holder.id)
    answered = query.start("select i from piled")
    await_blockers(shop, query, migration.id)
    _, root, second, third, *rest = sessions().output.splitlines()
    assert root.startswith(f"{holder.id} ")
    assert "idle in transaction" in root
    assert "select 'é" in root
    assert "\x1b" not in root
    assert second.startswith(f"  {migration.id} ")
    assert third.startswith(f"    {query.id} ")
    assert "1 of user web, database app" in rest[-1]
    assert "terminate it" in sessions("--cancel", holder.id, code=1).output
    sessions("--terminate", holder.id)
    altered.result(30)
    answered.result(30)
    assert holder.is_ended()
    assert "it has ended" in sessions("--terminate", holder.id, code=1).output


def await_blame(shop, holder, waiters):
    def is_blamed():
        messages = [each["message"] for each in shop.status()["conditions"] if each["type"] == "LockWaitsShort"]
        return any(f" {waiters} sessions wait" in each and f"behind session {holder.id} " in each for each in messages)

    shop.until(is_blamed, f"session {holder.id} is not blamed", seconds=30)


@pytest.mark.long
def test_the_holder_of_a_row_that_a_crowd_wants_is_found(shop, connect, sessions):
    holder, other, behind_other, *crowd = (connect() for _ in range(CROWD + 3))
    update = "update hot set n = n + 1 where i = {}".format
    holder.run("create table hot (i int primary key, n int)", "insert into hot values (1, 0), (2, 0)")
    holder.run("begin", update(1))
    other.run("begin", update(2))
    waiting = [each.start(update(1)) for each in crowd]
    await_blame(shop, holder, CROWD)
    behind_other.start(update(2))
    await_blockers(shop, behind_other, other.id)
    tree = read_sessions(shop.client(), "shop").arrange()
    assert {line: each.id for line, (depth, each) in enumerate(tree) if not depth} == {
        0: holder.id,
        CROWD + 1: other.id,
    }
    if holder.is_mysql:
        assert {each.blocked_by for _, each in tree} == {(), (holder.id,), (other.id,)}
    sessions("--terminate", holder.id, "--instance", "writer")
    assert not any(each.exception(60) for each in waiting)


def test_a_statement_that_blocks_maintenance_is_found(shop, connect, sessions):
    """On MySQL, the wait of a flush is no wait for a lock."""
    report, query = (connect() for _ in range(2))
    report.run("create table flushed (i int primary key)", "insert into flushed values (1)")
    report.start(f"select {'sleep' if report.is_mysql else 'pg_sleep'}(60) from flushed")
    shop.until(lambda: "(60)" in sessions().output, "the report does not run")
    with ThreadPoolExecutor(1) as thread:
        maintenance = thread.submit(shop.ask, "flush tables" if report.is_mysql else "vacuum full flushed")
        shop.until(lambda: any(it.blockers for it in read_sessions(shop.client(), "shop").sessions), "nothing waits")
        answered = query.start("select i from flushed")
        await_blame(shop, report, 2)
        assert [each.id for depth, each in read_sessions(shop.client(), "shop").arrange() if not depth] == [report.id]
        sessions("--cancel", report.id, "--instance", "writer")
        assert [each.exception(30) for each in (maintenance, answered)] == [None, None]


def test_a_cancelled_wait_for_a_row_keeps_both_sessions(shop, connect, sessions):
    holder, waiter = (connect() for _ in range(2))
    holder.run("create table stock (i int primary key)", "begin", "insert into stock values (1)")
    waiting = waiter.start("insert into stock values (1)")
    await_blockers(shop, waiter, holder.id)
    [cancelled] = json.loads(sessions("--cancel", waiter.id, "-o", "json").stdout)["sessions"]
    assert (cancelled["user"], cancelled["blockedBy"]) == ("web", [holder.id])
    assert 0 <= cancelled["transactionSeconds"] < 600
    with pytest.raises(DRIVER_ERRORS, match=r"user request|interrupted"):
        waiting.result(30)
    assert not holder.is_ended()
    assert not waiter.is_ended()


@pytest.mark.parametrize(("verb", "name"), [("rollback", "'order-17'"), ("commit", "'it''s é'")])
def test_the_prepared_transaction_of_another_user_is_named_and_ended(shop, connect, sessions, verb, name):
    owner, waiter = (connect() for _ in range(2))
    owner.run(f"create table to_{verb} (i int primary key)")
    owner.prepare(name, f"insert into to_{verb} values (1)")
    waiting = waiter.start(f"insert into to_{verb} values (1)")
    [gid] = (each["gid"] for each in json.loads(sessions("-o", "json").stdout)["preparedTransactions"])
    await_blockers(shop, waiter, gid)
    sessions(f"--{verb}-prepared", gid)
    assert ("uplicate" in str(waiting.exception(30))) == (verb == "commit")
    assert "no transaction" in sessions(f"--{verb}-prepared", gid, code=1).output


def test_all_sessions_end_on_every_instance_and_the_cluster_goes_on(shop, connect, sessions):
    leaked = [connect(), connect(), connect(reader=True)]
    epoch = shop.status()["epoch"]
    on_reader = json.loads(sessions("--instance", "reader", "-o", "json").stdout)["sessions"]
    assert [each["id"] for each in on_reader] == [leaked[-1].id]
    assert "--yes" in sessions("--terminate", "all", code=1).output
    assert "no session matches" in sessions("--terminate", "all", "--idle-for", "1h", "--yes").output
    assert not any(each.is_ended() for each in leaked)
    assert len(json.loads(sessions("--terminate", "all", "--yes", "-o", "json").stdout)["sessions"]) == len(leaked)
    shop.until(lambda: all(each.is_ended() for each in leaked), "a session goes on")
    shop.ask("create table afterwards (i int primary key)")
    assert shop.status()["epoch"] == epoch


def test_a_session_that_begins_to_work_during_the_confirmation_is_spared(shop, connect):
    holder, late = (connect() for _ in range(2))
    holder.run("create table spared (i int primary key)", "begin", "insert into spared values (1)")

    def confirm(chosen):
        assert {each.id for each in chosen} == {holder.id, late.id}
        late.start("insert into spared values (1)")
        await_blockers(shop, late, holder.id)

    ended = end_sessions(shop.client(), "shop", Selection(idle_s=0), terminate=True, confirm=confirm)
    assert [each.id for each in ended] == [holder.id]


def test_the_master_user_maintains_the_server_and_cannot_end_the_agents_sessions(shop, engine):
    if engine == "mysql":
        digests = "truncate performance_schema.events_statements_summary_by_digest"
        duties = ("flush status", digests, "set long_query_time = 1, foreign_key_checks = 0", "check table mysql.db")
        agents = shop.ask("select id from performance_schema.processlist where user = 'borealis_admin'")
        kill = "call mysql.rds_kill({})"
    else:
        duties = ("checkpoint", "select pg_stat_reset()", "set session_replication_role = replica")
        agents = shop.ask("select pid from pg_stat_replication")
        kill = "select pg_terminate_backend({})"
    for statement in duties:
        shop.ask(statement)
        shop.ask(statement, reader=True)
    with pytest.raises(DRIVER_ERRORS, match=r"(?i)superuser|no client has"):
        shop.ask(kill.format(agents[0]))
