"""A clone is taken under load, and a dropped table comes back in place."""

import json
import sys
import time
from collections.abc import Iterator
from os import environ
from pathlib import Path

import pytest

from e2e.database import API, Database
from e2e.kind import Kind
from e2e.process import run, wait_until
from e2e.report import Scenario
from e2e.workload import ClientPod, Ledger

ASK = """
import sys, psycopg
with psycopg.connect(sys.argv[1], autocommit=True, connect_timeout=10) as connection:
    print([connection.execute(statement) for statement in sys.argv[2:]][-1].fetchone()[0])
"""
LARGE = "create table large as select i, repeat(md5(i::text), 25) as s from generate_series(1, 110000) i"
SUM = "select sum(hashtext(s)) from large"


def borealis(cluster: Kind, *words: str) -> float:
    """Run the command as a user with a kubeconfig does, and return its seconds."""
    began, program = time.monotonic(), str(Path(sys.executable).with_name("borealis"))
    run(program, *words, env={**environ, "KUBECONFIG": str(cluster.kubeconfig)}, timeout=300)
    return round(time.monotonic() - began, 1)


def ask(client: ClientPod, url: str, *statements: str) -> str:
    """Return the first value of the last statement, once the endpoint leads to an instance."""
    reach = 'python -c "$1" "$2" "select 42" 2>/dev/null'
    wait_until("the endpoint answers", lambda: client.shell(reach, ASK, url, check=False).strip() == "42", timeout=60)
    return client.python(ASK, url, *statements, timeout=180).strip()


@pytest.fixture(scope="module")
def shop(cluster: Kind, client: ClientPod, quickstart: Database) -> Iterator[Database]:
    """Yield a cluster with a backtrack window, and a table that is in an image."""
    database = Database(api=quickstart.api, namespace=quickstart.namespace, name="travel")
    spec = {"readers": 1, "databaseName": "app", "storage": {"size": "2Gi"}, "backtrackWindow": 1}
    body = {"apiVersion": API, "kind": "DBCluster", "metadata": {"name": database.name}, "spec": spec}
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(body))
    try:
        database.wait_until_whole(1, timeout=300)
        ask(client, database.url(), LARGE, "select 1")
        wait_until("there is an image", lambda: database.status()["volume"].get("imageTime"), timeout=240)
        yield database
    finally:
        cluster.kubectl("delete", "dbcluster", "twin", "travel", "--ignore-not-found", "--timeout=180s", timeout=190)
        cluster.kubectl("delete", "backtracks", "--all")


def test_clone_under_load(scenario: Scenario, cluster: Kind, client: ClientPod, shop: Database) -> None:
    """A clone is taken while clients commit. It reads the source's pages, and later copies them."""
    twin = Database(api=shop.api, namespace=shop.namespace, name="twin")
    with Ledger(client=client, url=shop.url(), name="clone", clients=1) as ledger:
        before = ledger.acked()
        scenario.figures["seconds_to_clone"] = borealis(cluster, "clone", shop.name, twin.name, "--copy-on-write")
    ledger.audit_undisturbed(scenario)
    assert int(ask(client, twin.url(), "select count(*) from borealis_ledger")) >= before
    assert ask(client, twin.url(), SUM) == ask(client, shop.url(), SUM)
    assert shop.status()["clones"] == [twin.name]
    assert twin.status()["source"]["images"]
    cluster.expect_no_foreground_deletion(shop.name)
    twin.patch_spec({"source": {"mode": "copy"}})
    wait_until("the source is free", lambda: not shop.status().get("clones"), timeout=120)
    cluster.kubectl("delete", "dbcluster", shop.name, "--cascade=foreground", "--wait=false", "--dry-run=server")
    cluster.kubectl("delete", "dbcluster", twin.name, "--timeout=120s", timeout=130)


def test_backtrack(scenario: Scenario, cluster: Kind, client: ClientPod, shop: Database) -> None:
    """A dropped table comes back by a backtrack, with clients connected and every commit of before."""
    with Ledger(client=client, url=shop.url(), name="before") as before:
        wanted = ask(client, shop.url(), SUM)
    point = ask(client, shop.url(), "select clock_timestamp()")
    with Ledger(client=client, url=shop.url(), name="during", clients=2) as during:
        ask(client, shop.url(), "drop table large", "select 1")
        scenario.figures["seconds_to_backtrack"] = borealis(cluster, "backtrack", shop.name, "--to", point)
        during.wait_for_commits(50, timeout=60)
    shop.wait_until_whole(1, timeout=120)
    assert [ask(client, url, SUM) for url in (shop.url(), shop.reader_url())] == [wanted, wanted]
    before.audit(scenario)
    scenario.seconds = during.summary["longest_gap"]
