"""Readers, endpoints, failovers and the proxy."""

import time
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from borealis_local.sessions import ask

from ..cluster.binlog_consumers import check_binlog
from ..cluster.upgrading import allow_replication, consuming
from .tour import accepts, await_condition

pytestmark = pytest.mark.tour


def identify(tour, uri):
    """Return a value that differs between the running servers."""
    return ask(uri, "select @@server_uuid" if tour.is_mysql else "select pg_postmaster_start_time()")[0][0]


def test_readers_and_endpoints(tour, shop):
    before = set(shop.names("dbinstances"))
    shop.borealis("scale", "shop", "--readers=2")
    [added] = set(shop.names("dbinstances")) - before
    [reader] = before - {shop.status()["writer"].rpartition("-")[0]}
    reports = {"name": "reports", "endpointType": "ANY", "staticMembers": [added]}
    others = {"name": "others", "excludedMembers": [added]}
    shop.patch({"customEndpoints": [reports, others]})
    await_condition(shop, "CustomEndpointsReady")
    for endpoint, member in (("reports", added), ("others", reader)):
        uris = [shop.borealis("uri", option) for option in (f"--endpoint={endpoint}", f"--instance={member}")]
        shop.until(lambda uris=uris: all(map(accepts, uris)), f"{endpoint} does not serve")
        assert tour.is_read_only(uris[0])
        assert len({identify(tour, uri) for uri in uris * 8}) == 1
    assert all(tour.is_read_only(shop.uri(reader=True)) for _ in range(8))

    shop.borealis("failover", "shop", "--to", added)
    assert shop.status()["writer"].startswith(f"{added}-")
    assert shop.status()["lastFailover"]["reason"] == "requested"
    tour.await_endpoint(shop.borealis("uri", "--endpoint=reports"), read_only=False)
    shop.patch({"customEndpoints": None})
    shop.borealis("scale", "shop", "--readers=1")
    assert shop.status()["writer"].startswith(f"{added}-")


def test_failover_with_change_data_capture(tour, shop):
    old = shop.status()["writer"]
    if tour.is_mysql:
        [known] = shop.ask("select @@gtid_executed")
        tour.await_commit()
        tour.kill_writer()
        tour.settle()
        for reader in (False, True):
            assert check_binlog(shop, known, reader=reader, client="mysql")
            assert shop.ask("select @@binlog_expire_logs_seconds", reader=reader) == [3600]
    else:
        allow_replication(shop)
        with consuming(shop):
            tour.await_commit()
            tour.kill_writer()
    tour.settle()
    last = shop.status()["lastFailover"]
    assert (last["reason"], last["oldWriter"]) == ("writer-lost", old)
    assert last["newWriter"] != old


@pytest.mark.engine("postgresql")
def test_local_commits_survive_their_writer(tour, shop):
    with shop.ledger(rate=0, uri=f"{shop.uri()}?options=-csynchronous_commit%3Dlocal") as ledger:
        tour.kill_writer()
        ledger.await_commit(since=time.time())
        assert not ledger.audit()["lost"]


@pytest.mark.engine("postgresql")
def test_proxy(tour, shop):
    table = tour.create_table(0)
    shop.patch({"proxy": {"enabled": True}})
    await_condition(shop, "ProxyReady")
    uri = shop.borealis("uri", "--proxy")
    shop.until(lambda: accepts(uri), "the proxy does not serve")
    commits = 0
    epoch = shop.status()["epoch"]
    with psycopg.connect(uri, autocommit=True) as session, ThreadPoolExecutor(1) as thread:
        with session.transaction():
            session.execute(f"lock {table}")
            switchover = thread.submit(shop.borealis, "failover", "shop")
            await_condition(shop, "SwitchoverReady", reason="OpenTransactions")
        while not switchover.done():
            with session.transaction():
                session.execute(f"update {table} set id = id + 1; select pg_sleep(0.05)")
            commits += 1
        switchover.result()
        assert session.execute(f"select id, pg_is_in_recovery() from {table}").fetchall() == [(commits, False)]
    assert shop.status()["epoch"] > epoch
    shop.patch({"proxy": None})
