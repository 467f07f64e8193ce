"""A volume whose claims cannot grow gets storage nodes for pages, and gives them back, while clients write."""

import time

from e2e import isolated
from e2e.database import Database
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.report import Scenario
from e2e.volume import read_metrics
from e2e.workload import UNLIMITED, ClientPod, Ledger

SIZE_MB = 500
DATA_MB = 420  # of random bytes: with the log, more than seven tenths of the two claims of a zone
ZONES = 3
GROWN_S = 240
# Fills a table by 10 MB at a time. The volume may be read-only for a while, until an image has replaced log.
# Autovacuum then changes every page with little WAL.
FILL = """
import sys, time
import psycopg
url, megabytes = sys.argv[1], int(sys.argv[2])
done, until = 0, time.monotonic() + 220
while done < megabytes and time.monotonic() < until:
    try:
        with psycopg.connect(url, autocommit=True, connect_timeout=5) as connection:
            connection.execute("create extension if not exists pgcrypto")
            connection.execute("create table if not exists filled (content bytea)")
            while done < megabytes:
                connection.execute("insert into filled select gen_random_bytes(1000) from generate_series(1, 10000)")
                done += 10
    except psycopg.Error:
        time.sleep(1)
print(done)
"""


def test_page_nodes(scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database) -> None:
    """A node for pages added to each zone, filled, emptied and removed again, all under load."""
    with isolated.database(
        cluster, quickstart, "growing", readers=1, size=f"{SIZE_MB}Mi", maxNodesPerZone=3
    ) as database:
        old = database.status()
        with Ledger(client=client, url=database.url(), name="growing", rate=UNLIMITED, clients=2) as ledger:
            start = time.monotonic()
            assert int(client.python(FILL, database.url(), str(DATA_MB), timeout=240)) >= DATA_MB
            wait_until("each zone has a page node with pages", lambda: _filled(database), timeout=GROWN_S)
            scenario.figures["seconds_to_grow"] = round(time.monotonic() - start, 1)
            ledger.wait_for_commits(100, timeout=60)
            start = time.monotonic()
            database.patch_spec({"storage": {"maxNodesPerZone": 2}})
            wait_until("no page node is left", lambda: not _page_nodes(database), timeout=GROWN_S)
            scenario.figures["seconds_to_shrink"] = round(time.monotonic() - start, 1)
            ledger.wait_for_commits(100, timeout=60)
        ledger.audit(scenario)
        assert database.wait_until_whole(1, timeout=120)["epoch"] == old["epoch"], "there was a failover"


def _page_nodes(database: Database) -> list[str]:
    """Return the names of the storage nodes that keep pages alone."""
    return [node["name"] for node in database.status()["storageNodes"] if node.get("pagesOnly")]


def _filled(database: Database) -> bool:
    """Return whether each zone has a page node that holds all pages that belong on it."""
    found = [read_metrics(database, name) for name in _page_nodes(database)]
    return len(found) == ZONES and all(each and each["page_bytes"] > 0 and each["pages_missing"] == 0 for each in found)
