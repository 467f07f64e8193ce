"""Declared objects, parameters, imports, and clusters that cost little when idle."""

import time
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from borealis_engine.engines.mysql.binaries import find_mysql
from borealis_engine.engines.postgres.binaries import find_binaries
from borealis_local.sessions import DRIVER_ERRORS, ask
from borealis_local.statuses import CORE
from borealis_manage.cli.imports import ENV_FROM
from borealis_manage.operations.clusters import object_path

from tests import stock_mysql, stock_postgres

from ..cluster.upgrading import with_versions
from .tour import accepts, await_condition, with_database, with_login

pytestmark = pytest.mark.tour


def test_databases_and_roles(tour, shop):
    for database in ("stock", "payroll"):
        shop.borealis("database", "create", "shop", database)
    shop.borealis("role", "create", "shop", "keeper", "--owner=stock")
    shop.borealis("role", "create", "shop", "analyst", "--read=stock")
    keeper, analyst = (shop.borealis("role", "uri", "shop", name) for name in ("keeper", "analyst"))
    ask(keeper, "create table items (id int primary key)")
    ask(keeper, "insert into items values (1)")
    assert ask(analyst, "select id from items") == [(1,)]
    for statement in ("insert into items values (2)", "delete from items"):
        with pytest.raises(DRIVER_ERRORS, match="denied"):
            ask(analyst, statement)
    with pytest.raises(DRIVER_ERRORS, match="denied"):
        ask(with_database(keeper, "payroll"), "select 1")
    shop.borealis("role", "rotate", "shop", "keeper")
    rotated = shop.borealis("role", "uri", "shop", "keeper")
    assert rotated != keeper
    assert accepts(rotated)

    def is_denied():
        try:
            ask(rotated, "delete from items where id = 2")
        except DRIVER_ERRORS as error:
            return "denied" in str(error)
        return False

    assert not is_denied()
    [name] = [each for each in shop.names("databaseroles") if "keeper" in each]
    lowered = {"spec": {"grants": [{"database": "stock", "access": "read"}]}}
    path = object_path("databaseroles", "default", name)
    shop.client().request("PATCH", path, lowered, kind="application/merge-patch+json")
    shop.until(is_denied, "the role keeps its former privileges")


@pytest.mark.engine("postgresql")
def test_extensions(tour, shop):
    shop.patch({"extensions": [{"name": "pg_stat_statements"}, {"name": "postgres_fdw", "database": "postgres"}]})
    await_condition(shop, "ExtensionsReady")
    tour.settle()
    assert shop.ask("select sum(calls) from pg_stat_statements where query ^@ 'INSERT INTO borealis_ledger'")[0] > 0
    ask(with_database(shop.uri(), "postgres"), "create server elsewhere foreign data wrapper postgres_fdw")


def test_parameters_and_the_maintenance_window(tour, shop):
    def read(name):
        query = f"select @@global.{name}" if tour.is_mysql else f"show {name}"
        return {str(shop.ask(query, reader=reader)[0]) for reader in (False, True)}

    dynamic = "max_error_count" if tour.is_mysql else "default_statistics_target"
    static = "back_log" if tour.is_mysql else "max_files_per_process"
    day = f"{datetime.now(UTC) + timedelta(days=3):%a}".lower()
    epoch = shop.status()["epoch"]
    shop.patch({"preferredMaintenanceWindow": f"{day}:03:00-{day}:04:00", "parameters": {dynamic: 77, static: 777}})
    shop.until(lambda: shop.status().get("pendingMaintenance"), "no restart waits for the window")
    shop.until(lambda: read(dynamic) == {"77"}, "the parameter is not reloaded")
    assert static in shop.borealis("maintenance", "list", "shop")
    [pending] = shop.status()["pendingMaintenance"]
    assert f"{datetime.fromisoformat(pending['applyTime']):%a %H:%M}".lower() == f"{day} 03:00"
    assert "777" not in read(static)
    assert shop.status()["epoch"] == epoch

    shop.borealis("maintenance", "apply", "shop")
    tour.settle()
    assert read(static) == {"777"}
    shop.patch({"preferredMaintenanceWindow": None})


@contextmanager
def stock_database(tour):
    """Yield the URI of the empty database `legacy` on a stock server."""
    if tour.is_mysql:
        server = stock_mysql.stock_source(find_mysql(tour.shop.env))
    else:
        server = stock_postgres.stock_server(find_binaries(with_versions("17")))
    with server as uri:
        ask(f"{uri}/{'mysql' if tour.is_mysql else 'postgres'}", "create database legacy")
        yield f"{uri}/legacy"


def test_import(tour, shop):
    target = with_database(shop.uri(), "legacy")
    into = ["--cluster=shop"]
    if not tour.is_mysql:
        shop.ask("create database legacy")
        into.append("--to=postgresql:///legacy")
    with stock_database(tour) as source:
        importing = replace(shop, env={**shop.env, ENV_FROM: source})
        ask(source, "create table orders (id serial primary key, note text)")
        ask(source, "insert into orders (note) values ('copied'), ('old'), ('gone')")
        ask(source, f"create user cashier {'identified by' if tour.is_mysql else 'password'} 'of-old'")
        ask(source, "grant select on orders to cashier")
        if not tour.is_mysql:
            ask(source, "alter role cashier set synchronous_commit = local")
        importing.borealis("import", *into)
        ask(source, "insert into orders (note) values ('später'), ('gone')")
        ask(source, "update orders set note = null where note = 'old'")
        ask(source, "delete from orders where note = 'gone'")
        importing.borealis("import", "cutover", *into)
    ask(target, "insert into orders (note) values ('new')")
    rows = ask(with_login(target, "cashier", "of-old"), "select * from orders order by id")
    assert rows == [(1, "copied"), (2, None), (4, "später"), (6, "new")]
    if not tour.is_mysql:
        assert ask(with_login(target, "cashier", "of-old"), "show synchronous_commit") == [("local",)]


def test_a_serverless_development_cluster(tour):
    options = ("--dev", "--max-capacity=2", "--set=serverless.secondsUntilAutoPause=10", "--database=app", "--ttl=1h")
    engine = (f"--engine={tour.engine}", f"--engine-version={tour.shop.status()['engineVersion']}")
    with tour.beside("preview", "create", "preview", *engine, *options) as preview:

        def read_cpu():
            pod = preview.client().request("GET", f"{CORE}/pods/{preview.status()['writer']}")
            return pod["spec"]["containers"][0]["resources"]["requests"]["cpu"]

        preview.ask("create table orders (id int primary key)")
        preview.ask("insert into orders values (1)")
        assert preview.status()["storage"] == "1/1"
        assert 3000 < datetime.fromisoformat(preview.status()["expirationTime"]).timestamp() - time.time() < 3600
        await_condition(preview, "Paused", reason="Paused")
        preview.until(lambda: read_cpu() == "20m", "the paused pod keeps its CPU")
        assert preview.ask("select id from orders") == [1]
        preview.patch({"serverless": {"minCapacity": 2}})
        preview.until(lambda: preview.status().get("capacity") == 2 and read_cpu() != "20m", "it is not resized")
