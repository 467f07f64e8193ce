"""What remains of an encrypted cluster with a history: its bucket and its key. The checks of their export."""

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import psycopg
import pymysql
import pytest
from borealis_engine.contract.names import ENV_HASTY_IMAGES
from borealis_engine.engines.postgres.testing import place
from borealis_engine.testing.programs import PROGRAMS, find_programs
from borealis_engine.testing.waiting import DEADLINE_S, eventually_sync
from borealis_local import sessions
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.startup import start_cluster

from tests.exporting import (
    AS_NOBODY,
    StockServer,
    dump,
    export,
    render_mysql_login,
    running_stock,
    save_remains,
)

from ..tour.servers import find_servers, has_next_mysql
from ..tour.tour import format_time

FILL = """insert into orders with recursive n (i) as (select 0 union all select i + 1 from n where i < 199)
    select 200 * a.i + b.i, 1, repeat(concat(a.i, 'é', b.i), 100) from n a, n b"""
SCHEMA = (
    "create table customers (id int primary key, name varchar(40) unique)",
    "create table orders (id int primary key, customer int, note text)",
    "alter table orders add foreign key (customer) references customers (id)",
    "create view totals as select customer, count(*) n from orders group by customer",
    "create table marks (id int primary key)",
    "insert into customers values (1, 'Zoë')",
    FILL,
)
OF_ENGINE = {
    "postgresql": (
        "create user web password 'secret'",
        "create user by_token",
        "grant select, insert on orders to web",
        "create table paid (id serial, at date) partition by range (at)",
        "create table paid_2026 partition of paid for values from ('2026-01-01') to ('2027-01-01')",
        "insert into paid (at) values ('2026-05-04')",
        "alter table customers enable row level security",
        "create policy own on customers using (true)",
        "create database closed",
    ),
    "mysql": (
        "create user web identified by 'secret'",
        "create user by_token identified with AWSAuthenticationPlugin as 'RDS'",
        "grant select, insert on app.orders to web",
        "create trigger named before insert on customers for each row set new.name = trim(new.name)",
        "create function twice (n int) returns int return 2 * n",
        "create event yearly on schedule every 1 year starts '2036-01-01' do delete from marks",
        "create event never on schedule every 1 year starts '2036-01-01' disable do delete from marks",
    ),
}


@dataclass(frozen=True)
class Remains:
    shop: LocalCluster
    home: Path
    options: tuple[str, str]  # the bucket and the key
    before_backtrack: float  # when `marks` had the rows 1 and 2
    exported: dict  # the last commit
    dump: str  # of the cluster at that commit


def load_zabbix(shop: LocalCluster, engine: str) -> None:
    """Load a real application's tables, foreign keys and initial rows with the engine's client."""
    subprocess.run([PROGRAMS.parent / "tools/prepare", "zabbix"], check=True)
    if engine == "mysql":
        command = [find_programs("mysql") / "mysql", *render_mysql_login(shop.uri()), "app"]
    else:
        command = [find_programs("postgresql-17") / "psql", "--quiet", "--set=ON_ERROR_STOP=1", shop.uri()]
    with (PROGRAMS / "zabbix" / f"{engine}.sql").open() as script:
        subprocess.run(command, stdin=script, check=True)


def live_through_history(shop: LocalCluster, engine: str) -> float:
    """Take a Snapshot, fail over, backtrack and upgrade. Return a time on the branch that the backtrack has left."""
    shop.ask("insert into marks values (1)")
    shop.borealis("snapshot", "create", "shop", "first")
    shop.until(lambda: "first" in shop.borealis("backup", "ls", "shop"), "the Snapshot is not stored", every=0.5)
    epoch = shop.status()["epoch"]
    shop.kill_server(shop.status()["writer"])
    shop.until(lambda: shop.status()["epoch"] > epoch and shop.settled() and shop.healthy(0), "no failover")
    shop.until(lambda: sessions.ask(shop.uri(), "select 1"), "no writer")
    point = time.time()
    shop.ask("insert into marks values (2)")
    abandoned = time.time()
    shop.await_backup()
    shop.borealis("backtrack", "shop", "--to", format_time(point))
    if engine == "postgresql" or has_next_mysql():
        shop.borealis("upgrade", "shop", "--to", "18" if engine == "postgresql" else "9.7")
    if engine == "postgresql":
        shop.ask("alter database closed allow_connections false")
    shop.ask("insert into marks values (3)")
    return abandoned


@contextmanager
def leaving_remains(engine: str, program: Path | None = None) -> Iterator[Remains]:
    """Run a cluster, by the `program` of an earlier release if there is one. Export its bucket, and destroy it."""
    with place() as scratch:
        (store := scratch / "store").mkdir()
        home = scratch / "home of a user"
        environment = {**find_servers(engine), ENV_HASTY_IMAGES: "true"}
        shop = LocalCluster(state=scratch / "state", scratch=scratch, name="shop", env=environment, program=program)
        spec = {
            "engine": engine,
            "engineVersion": "17" if engine == "postgresql" else "8.4",
            "readers": 0,
            "databaseName": "app",
            "backtrackWindow": 1,
            **({"extensions": [{"name": "amcheck"}]} if engine == "postgresql" else {}),
            "backup": {"url": store.as_uri()},
        }
        try:
            start_cluster(shop, spec, encrypted=True)
            load_zabbix(shop, engine)
            for statement in (*SCHEMA, *OF_ENGINE[engine]):
                shop.ask(statement)
            abandoned = live_through_history(shop, engine)
            shop.await_backup()
            # This waits for a page image of the new version
            replace(shop, program=None).borealis("export", "shop", str(scratch / "running"))
            options = save_remains(shop, store, home)
            exported = export(shop, home / "last", *options)
            text = dump(StockServer(exported, 0, ()), shop.uri())
        finally:
            shop.borealis("local", "down", "--purge")
        yield Remains(shop, home, options, abandoned, exported, text)


def check_tables(stock: StockServer) -> None:
    if stock.is_mysql:
        tables = ", ".join(f"`{name}`" for name in stock.ask("show tables"))
        assert {row[-1] for row in sessions.ask(stock.uri(), f"check table {tables}")} == {"OK"}
    else:
        command = [stock.program("pg_amcheck"), "--heapallindexed", stock.uri(database="app")]
        subprocess.run(command, check=True)


def check_content(remains, stock):
    assert dump(stock, stock.uri()) == remains.dump
    assert stock.ask("select id from marks order by id") == [1, 3]
    assert stock.ask("select count(*) from items")[0] > 1000  # of Zabbix
    check_tables(stock)


def check_accounts(remains, stock):
    assert list(sessions.ask(stock.uri("web", "secret"), "select count(*) from orders")) == [(40_000,)]
    for uri, statement in ((stock.uri("web", "wrong"), "select 1"), (stock.uri("web", "secret"), "table customers")):
        with pytest.raises((psycopg.Error, pymysql.Error), match=r"denied|authentication failed"):
            sessions.ask(uri, statement)
    assert remains.exported["accountsWithoutPassword"] == ["'by_token'@'%'" if stock.is_mysql else "by_token"]
    logins = (
        "select user from mysql.user where account_locked = 'N'" if stock.is_mysql else "select usename from pg_user"
    )
    assert [name for name in stock.ask(logins) if name.startswith("borealis_")] == []
    if not stock.is_mysql:
        assert stock.ask("select rolname from pg_authid where rolsuper") == ["postgres"]
        assert stock.ask("show search_path") == ['"$user", public']
        assert stock.ask("select proname from pg_proc where proname ~ '^(borealis|aurora)_'") == []
        assert stock.ask("select datallowconn from pg_database where datname = 'closed'") == [False]
    assert [path for path in stock.data.rglob("*") if path.is_symlink()] == []
    assert [*stock.data.glob("*borealis*")] == []


def check_durability(stock):
    if stock.is_mysql:
        assert stock.ask("select @@innodb_flush_log_at_trx_commit = 1 and @@innodb_doublewrite = 'ON'") == [1]
        [(_, has_redo)] = sessions.ask(stock.uri(), "show global status like 'innodb_redo_log_enabled'")
        assert has_redo == "ON"
    else:
        assert stock.ask("show fsync") == stock.ask("show full_page_writes") == ["on"]
    stock.ask("create database durable")
    stock.ask("create table copied as select * from (select 1 id) one", database="durable")
    stock.ask("update orders set customer = null")
    stock.kill()
    stock.start()
    assert stock.ask("select id from copied", database="durable") == [1]
    assert stock.ask("select count(*) from orders where customer is null") == [40_000]
    check_tables(stock)
    stock.ask("update orders set customer = 1")


def check_replication(remains, stock):
    data = remains.home / "replica"
    if stock.is_mysql:
        replicated = export(remains.shop, data, *remains.options)
    else:
        backup = [stock.program("pg_basebackup"), f"--dbname={stock.uri()}", "-D", str(data), "-R", "--checkpoint=fast"]
        subprocess.run([*AS_NOBODY, *backup], cwd="/", check=True)
        replicated = json.loads(json.dumps(remains.exported).replace(str(stock.data), str(data)))
    with running_stock(replicated) as replica:
        if stock.is_mysql:
            stock.ask("create user feed identified by 'secret'")
            stock.ask("grant replication slave on *.* to feed")
            origin = f"source_host = '127.0.0.1', source_port = {stock.port}, source_auto_position = 1, source_ssl = 1"
            replica.ask(f"change replication source to {origin}")
            replica.ask("start replica user = 'feed' password = 'secret'")
        stock.ask("insert into customers values (2, 'replicated')")
        # MySQL's replica starts from the export, so it first replays the 80,000 updates of `check_durability`
        seconds = 240 if stock.is_mysql else DEADLINE_S
        eventually_sync(lambda: replica.ask("select id from customers where id = 2"), replica.read_log, seconds=seconds)
        stock.ask("delete from customers where id = 2")
