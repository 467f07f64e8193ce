"""Staged incidents: Prometheus fires the alert, `borealis status` names the cause, and the runbook's commands end it.

The thresholds in the spec are low. The alerts wait as long as the chart says only with DEPTH=full.
"""

import json
import shutil
from contextlib import contextmanager
from dataclasses import replace

import psycopg
import pytest
from borealis_engine.engines.postgres.testing.wraparound import FORGOTTEN, Counter, create_old_database
from borealis_local import sessions
from borealis_local.local_cluster import LocalCluster
from borealis_manage.operations.clusters import is_ready

from tests.prometheus import scraping
from tests.suites import FULL

from .incidents import PASSWORD, USER, Incident, running_application, wrap_initdb

pytestmark = [pytest.mark.cluster, pytest.mark.long]
THRESHOLDS = {"transactionDuration": "3s", "lockWait": "2s", "tempFiles": "20Mi", "historyListLength": 300}
MONITORING = {"intervalSeconds": 1, "thresholds": THRESHOLDS}
CONNECTIONS = 40
ORDERS = ("create table orders (id int primary key, n int)", "insert into orders values (1, 0)")
BOTH = pytest.mark.parametrize("engine", ["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)])


@pytest.fixture(scope="module")
def empty(scratch, binaries):
    programs = wrap_initdb(binaries, scratch, scratch / "old" / "data")
    local = LocalCluster(state=scratch / "state", scratch=scratch, env={"PG_BIN": str(programs)})
    try:
        local.borealis("local", "up", "--empty")
        yield local
    finally:
        local.borealis("local", "down", "--purge")


@contextmanager
def watched(empty, name, engine, **parameters):
    """Create a development cluster, and have Prometheus watch it during a block."""
    fields = {"engine": engine, "masterUsername": "app", "monitoring": MONITORING, "parameters": parameters}
    empty.borealis(
        "create", name, "--dev", "--database=app", *(f"--set={k}={json.dumps(v)}" for k, v in fields.items())
    )
    cluster = replace(empty, name=name)
    writer = f"/api/v1/namespaces/default/pods/{cluster.status()['writer']}"
    cluster.until(lambda: is_ready(cluster.client().request("GET", writer)), "Prometheus would not find the writer")
    folder = empty.scratch / f"prometheus-{name}"
    folder.mkdir()
    with scraping(cluster, folder, delay="" if FULL else "2s") as prometheus:
        yield cluster, prometheus


@pytest.fixture(scope="module")
def postgresql(empty):
    with watched(empty, "shop", "postgresql", wal_level="logical", max_connections=str(CONNECTIONS)) as (cluster, seen):
        role = f"create role {USER} login password '{PASSWORD}' in role borealis_replication"
        for statement in (*ORDERS, role, f"grant all on orders to {USER}"):
            cluster.ask(statement)
        yield cluster, seen


@pytest.fixture(scope="module")
def mysql(empty, mysql_binaries):
    eager = {"innodb_purge_rseg_truncate_frequency": "1"}  # InnoDB is in no hurry to shorten a list of a few hundred
    with watched(empty, "blog", "mysql", max_connections=str(CONNECTIONS), **eager) as (cluster, seen):
        for statement in (*ORDERS, f"create user {USER} identified by '{PASSWORD}'", f"grant all on app.* to {USER}"):
            cluster.ask(statement)
        yield cluster, seen


@pytest.fixture
def cluster(request, engine):
    return request.getfixturevalue(engine)[0]


@pytest.fixture
def expect(request, engine):
    def begin(alert):
        incident = Incident(*request.getfixturevalue(engine), alert)
        incident.await_end()
        return incident

    return begin


@pytest.fixture
def application(cluster):
    with running_application(cluster) as running:
        yield running


def test_wraparound_behind_a_prepared_transaction(empty, binaries):
    data = create_old_database(binaries, Counter.TRANSACTIONS, empty.scratch / "old")
    with watched(empty, "old", "postgresql", autovacuum_naptime="1s") as (cluster, prometheus):
        shutil.rmtree(data)
        incident = Incident(cluster, prometheus, "BorealisWraparoundImminent")
        cause = f"prepared transaction {FORGOTTEN} (user app, database app"
        assert incident.diagnose("WraparoundImminent", cause)["health"] == "warning"
        assert cluster.ask("update busy set n = 1 returning n") == [1]

        with pytest.raises(psycopg.errors.ProgramLimitExceeded):
            cluster.ask(Counter.TRANSACTIONS.value)
        assert incident.diagnose("WraparoundStop", cause)["health"] == "failed"
        assert "database app has run out of transaction IDs" in incident.finding["message"]
        assert incident.suggests("--rollback-prepared", GID=FORGOTTEN)
        incident.run("--rollback-prepared", GID=FORGOTTEN)
        incident.run("VACUUM", DATABASE="app")
        incident.await_end()
        assert cluster.ask("update busy set n = 2 returning n") == [2]


@pytest.mark.parametrize("engine", ["postgresql"])
def test_a_forgotten_slot(cluster, application, expect):
    incident = expect("BorealisCleanupBlocked")
    may_replicate = f"select rolreplication from pg_roles where rolname = '{USER}'"
    cluster.until(lambda: cluster.ask(may_replicate) == [True], "the role may not replicate")
    sessions.ask(application.uri, "select pg_create_logical_replication_slot('cdc', 'pgoutput')")
    incident.diagnose("SlotStalled", "replication slot cdc (database app, no consumer")
    assert application.works()
    assert incident.suggests("replication_slot", SLOT="cdc")
    incident.run("replication_slot", SLOT="cdc")
    incident.await_end()


@BOTH
def test_a_pile_up_behind_a_lock(application, expect, cluster):
    incident = expect("BorealisSessionsBlocked")
    _, head = application.connect("begin", "select * from orders")
    exclusive = "alter table orders add note text" if application.is_mysql else "begin; lock orders; commit"
    waiting = [application.start(exclusive)[0]]
    cluster.until(incident.is_firing, "the migration does not wait")
    waiting += [application.start("select * from orders")[0] for _ in range(5)]
    incident.diagnose("SessionsBlocked", "6 sessions wait")
    assert f"behind session {head} (user {USER}, database app" in incident.finding["message"]
    assert incident.suggests("--terminate", ID=head)
    incident.run("--terminate", ID=head)
    assert [each.exception(60) for each in waiting] == [None] * 6
    incident.await_end()


@BOTH
def test_statements_that_time_out(application, expect, cluster):
    incident = expect("BorealisStatementsTimeOut")
    if application.is_mysql:
        slow = "select /*+ max_execution_time(50) */ * from orders where sleep(9)"
    else:
        slow = "set statement_timeout = 50; select pg_sleep(9)"

    def is_noticed():
        with pytest.raises(sessions.DRIVER_ERRORS):
            sessions.ask(application.uri, slow)
        return incident.is_firing()

    cluster.until(is_noticed, "the timeouts raise no alert")
    incident.await_end()


@pytest.mark.parametrize("engine", ["postgresql"])
def test_a_leak_of_advisory_locks(application, expect):
    incident = expect("BorealisLockTableNearlyFull")
    leaking, session = application.start("select count(pg_advisory_lock(i)) from generate_series(1, 100000) i")
    assert isinstance(leaking.exception(60), psycopg.errors.OutOfMemory)
    incident.diagnose("LockTableNearlyFull", f"session {session} (user {USER}, database app")
    assert application.works()
    assert incident.suggests("--terminate", ID=session)
    incident.run("--terminate", ID=session)
    incident.await_end()


@BOTH
def test_a_connection_leak(cluster, application, expect):
    incident = expect("BorealisConnectionsNearLimit")
    limits = "max_over_time(borealis_instance_connection_limit[5s])"
    cluster.until(lambda: incident.prometheus.query(limits), "the limit is not exported", seconds=30)
    leaked = int(incident.prometheus.query(limits)[0]["value"][1]) * 8 // 10 + 1
    for _ in range(leaked):
        application.connect()
    incident.diagnose("ConnectionsNearLimit", f"has {leaked}, of which {leaked} are idle")
    assert application.works()
    outage = expect("BorealisConnectionsExhausted")

    def is_noticed():
        with pytest.raises(sessions.DRIVER_ERRORS, match=r"Too many connections|slots are reserved"):
            [application.connect() for _ in range(CONNECTIONS)]
        return outage.is_firing()

    cluster.until(is_noticed, "refused connections raise no alert")
    assert outage.diagnose("ConnectionsExhausted", f"user {USER} (database app")["health"] == "failed"
    assert incident.suggests("--terminate", USER=USER, DURATION="5m")
    incident.run("--terminate", USER=USER, DURATION="1s")
    incident.await_end()
    assert application.works()


@BOTH
def test_a_runaway_sort(application, expect):
    """The sort's input slows down after 30 MB, so that it neither ends nor fills the machine's disk."""
    incident = expect("BorealisTempFilesLarge")
    if application.is_mysql:
        numbers = f"json_table('{list(range(200))}', '$[*]' columns (n int path '$'))"
        rows = f"select 200 * a.n + b.n as i, repeat('x', 1000) as s from {numbers} a, {numbers} b"
        application.connect("create table wide (i int primary key, s varchar(1000))", f"insert into wide {rows}")
        sort = "select * from wide where i < 30000 or not sleep(1) order by s"
    else:
        rows = "select -i, repeat('x', 1000) from generate_series(1, 40000) i"
        sort = f"{rows} where i < 30000 or pg_sleep(1) is null order by 1"
    sorting, session = application.start(sort)
    incident.diagnose("TempFilesLarge", f"session {session} (user {USER}, database app")
    assert application.works()
    incident.run("--cancel", ID=session)
    assert isinstance(sorting.exception(60), sessions.DRIVER_ERRORS)
    incident.await_end()
    if not application.is_mysql:
        incident.run("temp_file_limit", USER=USER, SIZE="10MB")
        assert isinstance(application.start(sort)[0].exception(60), psycopg.errors.ConfigurationLimitExceeded)


@pytest.mark.mysql
@pytest.mark.parametrize("engine", ["mysql"])
def test_the_history_list_behind_a_snapshot(application, expect):
    incident = expect("BorealisHistoryListLong")
    _, report = application.connect("start transaction with consistent snapshot")
    application.connect(*["update orders set n = n + 1"] * 2 * THRESHOLDS["historyListLength"])
    incident.diagnose("HistoryListLong", f"session {report} (user {USER}, database app")
    assert application.works()
    assert incident.suggests("--terminate", ID=report)
    incident.run("--terminate", ID=report)
    incident.cluster.until(lambda: application.works() and not incident.is_firing(), "purge does not catch up")


@BOTH
def test_forgotten_transactions(application, expect):
    incident = expect("BorealisCleanupBlocked")
    insert = "insert into orders (id) values ({})".format
    if application.is_mysql:
        application.connect("xa start 'pay-1'", insert(2), "xa end 'pay-1'", "xa prepare 'pay-1'")
    else:
        application.connect("begin", insert(2), "prepare transaction 'pay-1'")
    _, session = application.connect("begin", insert(3))
    incident.diagnose("OldTransaction", "prepared transaction pay-1")
    incident.run("--rollback-prepared", GID="pay-1")
    incident.diagnose("OldTransaction", f"session {session} ")
    incident.run("--terminate", ID=session)
    incident.await_end()


@BOTH
def test_a_metric_query_that_lacks_a_privilege(cluster, engine, expect):
    incident = expect("BorealisMetricQueryFails")
    query = {"name": "orders", "sql": "select count(*) as value from orders", "intervalSeconds": 5}
    cluster.patch({"monitoring": {"queries": [query]}})
    incident.diagnose("MetricQueryFails", "denied")
    role = "borealis_monitor@localhost" if engine == "mysql" else "borealis_monitor"
    incident.run("grant", DATABASE="app", TABLE="orders", ROLE=role)
    incident.await_end()
    cluster.until(lambda: incident.prometheus.query("borealis_query_orders == 1"), "the metric is not scraped")


@BOTH
def test_a_sequence_near_its_end(cluster, engine, expect):
    incident = expect("BorealisSequenceNearEnd")
    if engine == "mysql":
        cluster.ask("create table events (id int primary key auto_increment) auto_increment = 2000000000")
    else:
        cluster.ask("create table events (id serial primary key); select setval('events_id_seq', 2000000000)")
    cluster.ask("insert into events values (default)")
    cluster.patch({"monitoring": {"thresholds": {"sequencePercent": 90}}})  # an edit has the sequences checked at once
    incident.diagnose("SequenceNearEnd", "has used 93 % of its values, which end at 2,147,483,647")
    names = {"DATABASE": "app", "TABLE": "events", "COLUMN": "id", "SEQUENCE": "events_id_seq"}
    incident.run("modify" if engine == "mysql" else "alter sequence", **names)
    cluster.patch({"monitoring": {"thresholds": {"sequencePercent": None}}})
    incident.await_end()
