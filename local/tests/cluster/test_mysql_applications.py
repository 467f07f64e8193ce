"""WordPress, MediaWiki, pt-online-schema-change and mydumper run unchanged on a MySQL cluster with default settings."""

import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace

import pymysql
import pytest
from borealis_engine.engines.postgres.testing import place
from borealis_engine.testing.programs import PROGRAMS
from borealis_local.local_cluster import LocalCluster
from borealis_local.sessions import ask, ask_mysql
from borealis_manage.mysql_uri import parse_mysql_uri

from tests.guests.mysql_applications import UNPACKED, MediaWiki, WordPress, render_login, run_program

pytestmark = [pytest.mark.cluster, pytest.mark.mysql, pytest.mark.slow, pytest.mark.nightly]
TEXT = "café noir, Полярное сияние, 極光 🌌"
BLOG = "blog"
WIKI = "my_wiki"
ROWS = 10_000
GUARD_S = 2
CONNECTION_LOST = (pymysql.constants.CR.CR_SERVER_GONE_ERROR, pymysql.constants.CR.CR_SERVER_LOST)


@pytest.fixture(scope="module")
def shop(mysql_binaries):
    subprocess.run([PROGRAMS.parent / "tools/prepare", "mysql-applications"], check=True)
    with place() as scratch:
        running = LocalCluster(state=scratch / "state", scratch=scratch, name="shop")
        try:
            running.borealis("local", "up", "--empty")
            running.borealis("create", "shop", "--engine=mysql", "--readers=1", "--database=app")
            running.until(lambda: running.settled() and running.healthy(1), "the cluster has not settled")
            yield running
        finally:
            running.borealis("local", "down", "--purge")


@pytest.fixture(scope="module")
def applications(shop, tmp_path_factory):
    """Install both applications, and write the page `Première` in each. Return them by database."""
    uri = parse_mysql_uri(shop.uri())
    shop.ask(f"create database {BLOG}")
    installed = {}
    for database, kind in ((BLOG, WordPress), (WIKI, MediaWiki)):
        application = kind(uri=replace(uri, database=database), folder=tmp_path_factory.mktemp(database))
        application.install()
        application.write("Première", TEXT)
        installed[database] = application
    return installed


def await_reader(shop):
    [executed] = shop.ask("select @@global.gtid_executed")
    replayed = f"select @@innodb_read_only and gtid_subset('{executed}', @@global.gtid_executed)"
    shop.until(lambda: shop.ask(replayed, reader=True) == [1], "the reader has not caught up")


def read_tables(shop, database, *, reader=False):
    """Return the definition and the rows of each table."""
    tables = {}
    with replace(parse_mysql_uri(shop.uri(reader=reader)), database=database).connect(seconds=30) as session:
        for (name,) in ask_mysql(session, "show tables"):
            [(_, definition)] = ask_mysql(session, f"show create table `{name}`")
            # A failed insert advances only the writer's counter.
            definition = re.sub(r" AUTO_INCREMENT=\d+", "", definition)
            tables[name] = (definition, sorted(ask_mysql(session, f"select * from `{name}`"), key=repr))
    assert tables
    return tables


def check_reader(shop, database):
    await_reader(shop)
    assert read_tables(shop, database, reader=True) == read_tables(shop, database)


def kill_writer(shop):
    """Kill the writer's server, and wait until the reader has replaced it and has a reader of its own."""
    promoted = shop.ask("select @@aurora_server_id", reader=True)
    killed = shop.status()["writer"]
    shop.kill_server(killed)
    shop.until(lambda: shop.status().get("writer", killed) != killed, "no reader was promoted")
    shop.until(lambda: shop.settled() and shop.healthy(1), "the cluster has not recovered")
    assert shop.ask("select @@aurora_server_id") == promoted


@contextmanager
def changing_orders(shop):
    """Commit numbered transactions until the block ends or the server dies. Yield the acknowledged numbers."""
    acknowledged = []
    stopped = threading.Event()

    def change(session):
        while not stopped.is_set():
            number = len(acknowledged) + 1
            try:
                session.begin()
                ask_mysql(session, "insert into orders (id, note) values (%s, %s)", ROWS + number, TEXT)
                ask_mysql(session, "update orders set amount = amount + 1 where id = %s", ROWS // 2 + number)
                ask_mysql(session, "delete from orders where id = %s", number)
                session.commit()
                acknowledged.append(number)
            except pymysql.OperationalError as error:
                if error.args[0] in CONNECTION_LOST:
                    return
                if error.args[0] != pymysql.constants.ER.LOCK_DEADLOCK:  # with the copy of a chunk
                    raise

    with parse_mysql_uri(shop.uri()).connect(seconds=30, answer_s=120) as session, ThreadPoolExecutor(1) as pool:
        changes = pool.submit(change, session)
        try:
            yield acknowledged
        finally:
            stopped.set()
            changes.result()


def compute_orders(transactions):
    """Return the rows that this many transactions of `changing_orders` leave."""
    updated = range(ROWS // 2 + 1, ROWS // 2 + transactions + 1)
    return [(key, TEXT, int(key in updated)) for key in range(transactions + 1, ROWS + transactions + 1)]


@pytest.mark.parametrize("database", [BLOG, WIKI], ids=["wordpress", "mediawiki"])
def test_an_application_installs_and_writes(shop, applications, database):
    assert applications[database].read("Première") == TEXT
    check_reader(shop, database)


@pytest.mark.usefixtures("applications")
def test_mydumper_copies_a_database_from_the_reader(shop, tmp_path):
    """Copy the wiki, because myloader keeps the default sql_mode, which rejects the zero dates of WordPress."""
    await_reader(shop)
    appliers = f"select id from information_schema.processlist where user = 'system user' and time > {GUARD_S}"
    shop.until(lambda: shop.ask(appliers, reader=True), "no applier thread is older than the guard")
    reader = render_login(parse_mysql_uri(shop.uri(reader=True)))
    writer = render_login(parse_mysql_uri(shop.uri()))
    run_program("mydumper", *reader, f"--database={WIKI}", f"--outputdir={tmp_path}", f"--long-query-guard={GUARD_S}")
    run_program("myloader", *writer, "--database=loaded", f"--directory={tmp_path}")
    # Only the rows are equal: a dump loses the effect of MediaWiki's ALTER COLUMN ... DROP DEFAULT.
    loaded = {name: rows for name, (_, rows) in read_tables(shop, "loaded").items()}
    assert loaded == {name: rows for name, (_, rows) in read_tables(shop, WIKI).items()}
    check_reader(shop, "loaded")


def test_writes_survive_an_online_schema_change_and_a_failover(shop):
    uri = parse_mysql_uri(shop.uri())
    shop.ask("create table orders (id int primary key, note varchar(100), amount int not null default 0)")
    shop.ask(f"insert into orders values {', '.join(map(str, compute_orders(0)))}")
    with changing_orders(shop) as acknowledged:
        shop.until(lambda: acknowledged, "nothing is committed")
        before = len(acknowledged)
        run_program(
            UNPACKED / "bin/pt-online-schema-change",
            *render_login(uri),
            "--no-version-check",
            "--recursion-method=none",
            "--chunk-size=200",
            "--alter=modify amount bigint not null default 0, add key (amount)",
            "--execute",
            "D=app,t=orders",
        )
        after = len(acknowledged)
        assert after > before
        shop.until(lambda: len(acknowledged) > after + 10, "nothing is committed to the new table")
        kill_writer(shop)
    rows = ask(shop.uri(), "select * from orders order by id")
    committed = rows[-1][0] - ROWS
    assert committed - len(acknowledged) in (0, 1)  # the reply to the last commit may be lost
    assert rows == compute_orders(committed)
    [(definition, _)] = read_tables(shop, "app").values()
    assert "`amount` bigint" in definition
    check_reader(shop, "app")


def test_the_applications_continue_after_a_failover(shop, applications):
    for application in applications.values():
        application.write("Dernière", f"before: {TEXT}")
    written = {database: read_tables(shop, database) for database in applications}
    kill_writer(shop)
    for database, application in applications.items():
        assert read_tables(shop, database) == written[database]
        application.write("Après", f"after: {TEXT}")
        assert application.read("Dernière") == f"before: {TEXT}"
        assert application.read("Après") == f"after: {TEXT}"
        check_reader(shop, database)
