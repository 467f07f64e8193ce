"""A serverless development cluster: it pauses, resumes for the first connection, and grows to six copies."""

import os
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import psycopg
import pytest
from borealis_engine.engines.postgres.testing import place
from borealis_local import sessions
from borealis_local.local_cluster import LocalCluster

pytestmark = [pytest.mark.cluster, pytest.mark.long]

SERVERLESS = ("--dev", "--max-capacity=2", "--database=app", "--set=serverless.secondsUntilAutoPause=10")


@pytest.fixture(scope="module")
def empty(binaries) -> Iterator[LocalCluster]:
    with place() as scratch:
        running = LocalCluster(state=scratch / "state", scratch=scratch, name="shop")
        try:
            running.borealis("local", "up", "--empty")
            yield running
        finally:
            running.borealis("local", "down", "--purge")


@pytest.fixture(scope="module")
def shop(empty: LocalCluster) -> LocalCluster:
    empty.borealis("create", "shop", *SERVERLESS)
    empty.ask("create table orders as select generate_series(1, 1000) id")
    return empty


def condition(cluster: LocalCluster, kind: str = "Paused") -> dict[str, str]:
    return next((each for each in cluster.status()["conditions"] if each["type"] == kind), {})


def await_pause(cluster: LocalCluster, reason: str = "Paused") -> None:
    cluster.until(lambda: condition(cluster).get("reason") == reason, f"{cluster.name} is not {reason}")


def own_pods(cluster: LocalCluster) -> list[str]:
    return [name for name in cluster.names("Pod") if name.startswith(f"{cluster.name}-")]


def test_the_first_connections_resume_it_and_the_server_sees_their_address(shop: LocalCluster):
    assert ("one copy" in shop.borealis("status", "shop"), len(shop.names("PersistentVolumeClaim"))) == (True, 1)
    shop.ask("delete from orders where id > 10")
    await_pause(shop)
    epoch = shop.status()["epoch"]
    writer = shop.status()["writer"]
    pod = shop.client().request("GET", f"/api/v1/namespaces/default/pods/{writer}")
    assert pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] == "20m"

    def order(number: int) -> tuple:
        with psycopg.connect(shop.uri(), sslmode="require", host=pod["status"]["podIP"], autocommit=True) as session:
            session.execute("insert into orders values (%s)", (-number,))
            own = session.execute("select inet_client_port()").fetchone()[0]
            with socket.socket(fileno=os.dup(session.fileno())) as line:
                return own == line.getsockname()[1]

    with ThreadPoolExecutor(20) as clients:
        assert all(clients.map(order, range(20)))
    assert shop.ask("select count(*) from orders") == [30]
    assert shop.ask("select reltuples from pg_class where relname = 'orders'") == [10], "vacuumed before the pause"
    shop.until(lambda: shop.healthy(0), "it is not available again")
    assert (shop.status()["epoch"] > epoch, shop.status()["writer"], shop.status().get("lastFailover")) == (
        True,
        writer,
        None,
    )


def test_local_up_accepts_a_paused_cluster(shop: LocalCluster):
    await_pause(shop)
    shop.borealis("local", "up")
    await_pause(shop)
    shop.borealis("local", "down")
    shop.borealis("local", "up")
    assert shop.ask("select pg_is_in_recovery()") == [False]


def test_an_unlogged_table_with_rows_keeps_it_active(shop: LocalCluster):
    shop.ask("create unlogged table cache as select 1 id")
    await_pause(shop, "Blocked")
    assert "unlogged table public.cache has rows" in condition(shop)["message"]
    maintenance = shop.uri().replace("/app", "/postgres")
    sessions.ask(maintenance, "alter database app allow_connections false")
    shop.until(lambda: "allows no connections" in condition(shop)["message"], "the closed database is overlooked")
    sessions.ask(maintenance, "alter database app allow_connections true")
    assert shop.ask("delete from cache returning id") == [1]
    await_pause(shop)


def test_a_session_without_statements_keeps_it_active_and_load_resizes_it(shop: LocalCluster):
    with psycopg.connect(shop.uri(), autocommit=True) as session:
        began = time.monotonic()
        session.execute("do $$ begin while clock_timestamp() < now() + '8 s' loop end loop; end $$")
        shop.until(lambda: shop.status()["capacity"] > 0.5, "the capacity does not rise")
        shop.until(lambda: time.monotonic() > began + 35, "time does not pass")  # over two passes of the operator
        assert (condition(shop)["reason"], session.execute("select 1").fetchone()) == ("Sessions", (1,))


def test_readers_and_the_proxy_resume_it_also_after_its_storage_has_stopped(shop: LocalCluster):
    shop.patch({"readers": 1, "proxy": {"enabled": True}, "serverless": {"secondsUntilDeepPause": 10}})
    shop.until(lambda: condition(shop, "ProxyReady").get("status") == "True" and shop.healthy(1), "no proxy or reader")
    with psycopg.connect(proxy := shop.borealis("uri", "shop", "--proxy"), autocommit=True) as pooled:
        for ask in (
            lambda: shop.ask("select count(*) from orders", reader=True)[0],
            lambda: pooled.execute("select count(*) from orders").fetchone()[0],
            lambda: sessions.ask(proxy, "select count(*) from orders")[0][0],
        ):
            shop.ask("insert into orders values (0)")
            (count,) = shop.ask("select count(*) from orders")
            await_pause(shop, "DeepPause")
            shop.until(lambda: not any("storage" in name for name in own_pods(shop)), "the storage pod stays")
            assert ask() == count
    shop.patch({"readers": 0, "proxy": {"enabled": False}})


def test_a_snapshot_and_a_clone_resume_it_and_the_clone_expires(shop: LocalCluster):
    shop.patch({"serverless": {"secondsUntilDeepPause": 10}})
    (count,) = shop.ask("select count(*) from orders")
    await_pause(shop, "DeepPause")
    shop.borealis("snapshot", "create", "shop", "paused")
    await_pause(shop, "DeepPause")
    shop.borealis("clone", "shop", "preview", "--dev", "--ttl", "1h")
    preview = replace(shop, name="preview")
    assert (preview.ask("select count(*) from orders"), preview.status()["storage"]) == ([count], "1/1")
    preview.patch({"ttl": "1s"})
    shop.until(lambda: condition(preview, "DeletionScheduled"), "there is no notice")
    assert "DeletionScheduled" in shop.borealis("status", "preview")
    shop.borealis("delete", "preview", "--yes")
    shop.borealis("clone", "shop", "brief", "--dev", "--ttl", "30s", "--no-wait")
    shop.until(lambda: shop.names("DBCluster") == ["shop"], "the clone stays", seconds=120)


def test_it_grows_to_six_copies_under_load_and_then_survives_its_first_disk(shop: LocalCluster):
    shop.patch({"serverless": {"minCapacity": 0.5}})
    shop.ask("create table large as select generate_series(1, 2000000) id")
    shop.until(lambda: shop.status()["volume"].get("imageTime"), "there is no page image")
    with shop.ledger() as ledger:
        epoch = shop.status()["epoch"]
        shop.patch({"storage": {"profile": "production"}})
        shop.until(lambda: shop.status()["storage"] == "6/6", "it does not grow", seconds=240)
        ledger.await_commit(since=time.time())
        assert (ledger.audit()["lost"], shop.status()["epoch"]) == (0, epoch)
    for kind, name in (
        ("persistentvolumeclaims", "shop-storage-0"),
        ("pods", "shop-storage-0"),
        ("pods", shop.status()["writer"]),
    ):
        shop.client().request("DELETE", f"/api/v1/namespaces/default/{kind}/{name}")
    shop.until(
        lambda: shop.status()["writer"] not in ("", name) and shop.healthy(0), "it does not recover", seconds=180
    )
    assert shop.ask("select count(*) from large") == [2000000]


@pytest.mark.parametrize("engine", ["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)])
def test_a_metric_query_that_always_runs_does_not_keep_it_active(empty: LocalCluster, engine, request):
    if engine == "mysql":
        request.getfixturevalue("mysql_binaries")
    sleep, database = ("sleep", "performance_schema") if engine == "mysql" else ("pg_sleep", "app")
    slow = {"sql": f"select {sleep}(99) as value", "database": database, "intervalSeconds": 5}
    queries = [{"name": "short", "timeoutSeconds": 1, **slow}, {"name": "long", "timeoutSeconds": 60, **slow}]
    watched = replace(empty, name=f"watched-{engine}")
    watched.borealis("create", watched.name, f"--engine={engine}", *SERVERLESS)
    watched.patch({"monitoring": {"intervalSeconds": 1, "queries": queries}})

    def is_running() -> bool:
        watched.ask("select 1")  # a client defers the pause
        return "timeout" in condition(watched, "MetricQueriesSucceed").get("message", "")

    watched.until(is_running, "the queries do not run")
    await_pause(watched)
    assert condition(watched, "MetricQueriesSucceed") == {}


@pytest.mark.mysql
def test_mysql_resumes_too_and_an_event_keeps_it_active(empty: LocalCluster, mysql_binaries):
    store = replace(empty, name="store")
    store.borealis("create", "store", "--engine=mysql", *SERVERLESS)
    store.ask("create table orders (id int primary key)")
    store.ask("create event nightly on schedule every 1 day do select 1")
    await_pause(store, "Blocked")
    assert "event app.nightly" in condition(store)["message"]
    store.ask("drop event nightly")
    for number, reason in enumerate(("Paused", "DeepPause"), 1):
        store.patch({"serverless": {"secondsUntilDeepPause": 10 if reason == "DeepPause" else 3600}})
        await_pause(store, reason)
        store.ask(f"insert into orders values ({number})")
        assert store.ask("select count(*) from orders") == [number]
        store.until(lambda: store.healthy(0), "it is not available again")
