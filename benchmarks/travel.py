"""Seconds from the request to the first query: a Snapshot restored, a clone, a restore to a time, and a backtrack.

Each point lies some seconds of commits behind the newest image. Beside them stock PostgreSQL makes a base backup of a
database of the same size, and starts on it. Also the bytes that a Snapshot and a clone add to the storage nodes.
"""

import statistics
import time
from collections import defaultdict
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final

import psycopg
from borealis_local.cli.client import ApiClient
from borealis_local.cli.time_travel import await_backtrack, begin_backtrack, render_object
from borealis_local.cli.times import render_time
from borealis_local.soak.travel import SNAPSHOTS
from borealis_local.state import State
from borealis_local.statuses import StatusReader

from benchmarks import attach, bulk, pages
from benchmarks.attach import add_standby
from benchmarks.cluster import WAIT_S, Cluster
from benchmarks.pgbench import SIMPLE, PgBench
from benchmarks.processes import BenchmarkFailed
from benchmarks.stock import StockServer
from benchmarks.tpcb import Say

WRITING: Final = (*SIMPLE, "--rate=200")
WRITE_S: Final = 3.0
QUERY: Final = "SELECT (SELECT count(*) FROM pgbench_history), abalance FROM pgbench_accounts WHERE aid = 77777"
CHANGE: Final = "UPDATE pgbench_accounts SET abalance = aid WHERE aid <= (SELECT max(aid) / 100 FROM pgbench_accounts)"
ROUNDS: Final = 3  # at most: each one makes three clusters
MB: Final = 1e6


def load(bench: PgBench, cluster: Cluster, stock: StockServer, *, gigabytes: float) -> None:
    """Load both sides, and wait for the image of it."""
    for database in (cluster.database, stock.database):
        attach.load(bench, database, gigabytes)
    bulk.load(cluster.database, 100)  # so much log that an image is due
    attach.await_image(cluster)
    cluster.change({"backtrackWindow": 1})


def measure(
    bench: PgBench, cluster: Cluster, stock: StockServer, *, gigabytes: float, rounds: int, say: Say
) -> dict[str, float]:  # fmt: skip
    """Return the medians for the size that is loaded."""
    found = defaultdict[str, list[float]](list)
    for number in range(rounds):
        bench.measure(cluster.database, clients=4, seconds=WRITE_S, script=WRITING)
        figures = _travel(cluster) | {"travel.native_s": add_standby(stock)}
        say(f"round {number + 1}/{rounds}, {gigabytes:g} GB: " + ", ".join(f"{k} {v:.1f}" for k, v in figures.items()))
        for key, value in figures.items():
            found[key].append(value)
    return {f"{key}.{gigabytes:g}gb": round(statistics.median(values), 2) for key, values in found.items()}


def _travel(cluster: Cluster) -> dict[str, float]:
    """Go to the present point in each way, before and after a table is dropped."""
    client, stored = _client(cluster), _count_stored(cluster)
    wanted, now = _ask(cluster), render_time(datetime.now(UTC))
    began = time.monotonic()
    client.request("POST", SNAPSHOTS, render_object("Snapshot", "point", {"clusterName": cluster.name}))
    cluster.until(
        lambda: client.request("GET", f"{SNAPSHOTS}/point").get("status", {}).get("restorable"), "no Snapshot"
    )
    found = {"snapshot_s": time.monotonic() - began, "source.stored_mb": stored}
    found["snapshot.stored_mb"] = max(0.0, _count_stored(cluster) - stored)
    clone, found["clone_s"] = _clone(cluster, {"cluster": cluster.name, "mode": "copyOnWrite"}, wanted)
    with clone.database.connect() as connection:
        connection.execute(CHANGE)
    found["clone.stored_mb"] = _count_stored(clone)
    clone.delete()
    with cluster.database.connect() as connection:
        connection.execute("DROP TABLE pgbench_accounts")
    sources = {"snapshot.restore_s": {"snapshot": "point"}, "pitr_s": {"cluster": cluster.name, "time": now}}
    for key, source in sources.items():
        clone, found[key] = _clone(cluster, source, wanted)
        clone.delete()
    began = time.monotonic()
    await_backtrack(
        client, begin_backtrack(client, "default", cluster.name, {"time": now}), lambda _: None, timeout=WAIT_S
    )
    found["backtrack_s"] = _await_answer(cluster, wanted) - began
    client.request("DELETE", f"{SNAPSHOTS}/point")
    cluster.until(lambda: not cluster.missing_pages(), "the writer does not get all pages")
    pages.await_idle(cluster)
    return found


def _clone(cluster: Cluster, source: Mapping[str, str], wanted: object) -> tuple[Cluster, float]:
    began = time.monotonic()
    clone = cluster.beside("clone", {"source": source, "readers": 0, "databaseName": "app"})
    clone.until(lambda: clone.status().get("status") == "available", "the clone does not begin")
    return clone, _await_answer(clone, wanted) - began


def _await_answer(cluster: Cluster, wanted: object) -> float:
    """Return when the writer endpoint answers, by the monotonic clock. BenchmarkFailed if the answer is wrong."""
    cluster.until(lambda: _ask(cluster) is not None, f"{cluster.name} does not answer")
    answered = time.monotonic()
    if (found := _ask(cluster)) != wanted:
        raise BenchmarkFailed(f"{cluster.name} has {found} instead of {wanted}")
    return answered


def _ask(cluster: Cluster) -> object:
    try:
        with cluster.endpoint.connect() as connection:
            return connection.execute(QUERY).fetchone()
    except psycopg.OperationalError:
        return None


def _count_stored(cluster: Cluster) -> float:
    """Return the MB of pages and log on all storage nodes."""
    nodes = StatusReader.of(_client(cluster), cluster.name).storage()
    return sum(node.page_bytes + node.flush_lsn - node.log_start for node in nodes) / MB


def _client(cluster: Cluster) -> ApiClient:
    return ApiClient.of(State(root=cluster.state))
