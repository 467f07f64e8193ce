"""The end of the tour: a major upgrade, a second region, an export, and a restore from the object store alone."""

import json
import secrets
import shutil
import time
from dataclasses import replace

import pytest
from borealis_engine.contract.monitoring import MONITOR_ROLE
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.proxy import PROXY_ROLE
from borealis_local import sessions
from borealis_local.soak.startup import ENCRYPTED, KEY

from tests.exporting import running_stock

from ..cluster.incidents import PASSWORD, USER
from ..cluster.upgrading import check_integrity, read_version, refuse
from ..cluster.upgrading_mysql import read_series
from .servers import MYSQL_SERIES, NEXT_MYSQL, has_next_mysql
from .tour import apply_secret, await_condition, format_time

pytestmark = pytest.mark.tour


def test_major_upgrade(tour, shop):
    if tour.is_mysql and NEXT_MYSQL.startswith(MYSQL_SERIES):
        pytest.skip("the tour has begun with the latest series")
    if tour.is_mysql and not has_next_mysql():
        pytest.skip(f"the pinned MySQL {NEXT_MYSQL} is not installed: run tools/prepare mysql-9.7, or renew the pin")
    read = read_series if tour.is_mysql else read_version
    old = read(shop)
    new = "9.7" if tour.is_mysql else "18"
    if not tour.is_mysql:
        shop.patch({"audit": None})  # conda-forge has no pgaudit for the new version
        tour.settle()
    table = tour.create_table(1)
    shop.borealis("role", "create", "shop", "veteran")
    requested = time.time()

    shop.borealis("upgrade", "shop", "--to", new)
    tour.check()
    assert (read(shop), read(shop, reader=True)) == (new, new)
    shop.ask(f"insert into {table} values (2)")
    shop.borealis("role", "rotate", "shop", "veteran", "--timeout=60")
    if tour.is_mysql:  # 9.7 has other foreign keys
        shop.ask(f"create table child (id int primary key references {table} (id) on delete cascade)")
        for statement in ("insert into child values (1), (2)", f"replace into {table} values (1)"):
            shop.ask(statement)
        shop.ask(f"delete from {table} where id = 2")
        tour.await_replay(shop)
        assert shop.ask("table child", reader=True) == shop.ask("table child") == [1]
    else:
        check_integrity(shop)

    shop.borealis("upgrade", "shop", "--undo")
    tour.discarded.append((requested, time.time()))
    assert (read(shop), shop.ask(f"select id from {table}")) == (old, [1])


def test_a_second_region(tour):
    eu = tour.shop
    us = replace(eu, state=eu.scratch / "us")
    tour.stack.callback(us.borealis, "local", "down", "--purge")
    us.borealis("local", "up", "--empty")
    apply_secret(us, KEY, key=secrets.token_bytes(32))
    # Its own key, and no store for logs
    secondary = (
        f"--kms-key-id={ENCRYPTED['kmsKeyId']}",
        "--readers=0",
        "--set=audit=null",
        "--set=serverLogExport=null",
    )
    eu.borealis("global", "add", "shop", f"--to-state={us.state}", "--region=eu", "--to-region=us", *secondary)
    tour.await_replay(us)
    assert "eu" in us.borealis("global", "status", "shop")

    eu.borealis("global", "switchover", "shop", "--to=us", f"--to-state={us.state}")
    tour.follow(us)
    replicated = time.time()
    tour.audit(us.uri(), until=replicated)
    tour.await_replay(eu)
    assert not eu.status().get("writer")
    exported = json.loads(eu.borealis("export", "shop", str(eu.scratch / "secondary"), "-o", "json"))
    assert "secondary region" in str(exported["warnings"])
    assert "time" not in exported
    shutil.rmtree(exported["directory"])

    us.borealis("local", "down")
    tour.discarded.append((replicated, time.time()))  # replication is asynchronous
    assert "--allow-data-loss" in refuse(eu, "global", "failover", "shop")
    eu.borealis("global", "failover", "shop", "--allow-data-loss")
    tour.follow(eu)
    eu.patch({"global": {"maxRpo": "1s"}})
    await_condition(eu, "GlobalReplication", reason="CommitsHeld")
    eu.borealis("global", "remove", "shop", "--region=us")
    assert not eu.spec().get("global", {}).get("peers")


def test_export(tour, shop):
    requested = time.time()
    exported = tour.show("export", "shop", str(shop.scratch / "exported"))
    assert "pgaudit" not in str(exported["extensions"])
    with running_stock(exported, as_user=()) as stock:
        tour.audit(stock.uri(), until=requested)
        sessions.ask(stock.uri(USER, PASSWORD), "create table after_export (id int primary key)")
        accounts = (
            "select user from mysql.user where account_locked = 'N'" if tour.is_mysql else "select usename from pg_user"
        )
        assert not {SUPERUSER, MONITOR_ROLE, PROXY_ROLE} & set(stock.ask(accounts))
    shutil.rmtree(stock.data)


def test_restore_after_deletion(tour, shop):
    tour.shop.await_backup()
    table = tour.create_table(1)
    point = time.time()
    shop.ask(f"insert into {table} values (2)")
    shop.patch({"deletionProtection": True})
    assert "deletionProtection" in refuse(shop, "delete", "shop", "--yes")
    shop.patch({"deletionProtection": False})
    shop.borealis("delete", "shop", "--yes")
    tour.discarded.append((point, time.time()))
    shop.until(lambda: not shop.names("pvc"), "a disk remains")

    assert "shop" in shop.borealis("backup", "ls", f"--url={tour.store}")
    source = (f"--url={tour.store}", "--require-encrypted", "--to", format_time(point))
    shop.borealis("backup", "restore", "shop", "shop", "--database=app", *source)
    assert shop.ask(f"select id from {table}") == [1]
    shop.patch({"readers": 1})
    tour.follow(shop)
