"""Seconds from the request to the first query: a Snapshot restored, a clone, a restore to a time, and a backtrack.

The restore to a time reads the volume, and another one reads a backup in a folder of this machine.
Each point lies some seconds of commits behind the newest image. Beside them stock PostgreSQL makes a base backup of a
database of the same size, and starts on it. Also the bytes that a Snapshot and a clone add to the storage nodes.
"""

import statistics
import time
from collections import defaultdict
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import psycopg
from borealis_local.connection import connect_to
from borealis_local.soak.travel import SNAPSHOTS
from borealis_local.state import State
from borealis_local.statuses import StatusReader
from borealis_manage.kube.client import ApiClient
from borealis_manage.operations.clusters import render_object
from borealis_manage.operations.times import render_time

from benchmarks import attach, bulk
from benchmarks.attach import add_standby
from benchmarks.backup import back_up
from benchmarks.cluster import Cluster
from benchmarks.local_cluster import WAIT_S
from benchmarks.pgbench import SIMPLE, PgBench
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Say
from benchmarks.settling import await_idle, await_image
from benchmarks.stock import StockServer

WRITING: Final = (*SIMPLE, "--rate=200")
WRITE_S: Final = 3.0
QUERY: Final = "SELECT (SELECT count(*) FROM pgbench_history), abalance FROM pgbench_accounts WHERE aid = 77777"
CHANGE: Final = "UPDATE pgbench_accounts SET abalance = aid WHERE aid <= (SELECT max(aid) / 100 FROM pgbench_accounts)"
ROUNDS: Final = 3  # at most: each one makes four clusters
SPEC: Final = {"readers": 0, "databaseName": "app"}
ASK_S: Final = 0.2  # each question is a TLS handshake on the processors that the clone needs
MB: Final = 1e6


def measure_native(bench: PgBench, stock: StockServer, *, gigabytes: float, rounds: int) -> dict[str, float]:
    """Load stock PostgreSQL, and return the median of its base backups."""
    attach.load(bench, stock.database, gigabytes)
    return {f"travel.native_s.{gigabytes:g}gb": round(statistics.median(add_standby(stock) for _ in range(rounds)), 2)}


def load(bench: PgBench, cluster: Cluster, *, gigabytes: float) -> None:
    """Load the cluster, wait for the image of it, and begin the backup with that."""
    attach.load(bench, cluster.database, gigabytes)
    bulk.load(cluster.database, 100)  # so much log that an image is due
    await_image(cluster)
    cluster.change({"backtrackWindow": 1})
    _store(cluster).mkdir()
    back_up(cluster, _store(cluster))
    _await_backup(cluster)


def measure(bench: PgBench, cluster: Cluster, *, gigabytes: float, rounds: int, say: Say) -> dict[str, float]:
    """Return the medians for the size that is loaded."""
    found = defaultdict[str, list[float]](list)
    for number in range(rounds):
        bench.measure(cluster.database, clients=4, seconds=WRITE_S, script=WRITING)
        figures = _travel(cluster)
        say(f"round {number + 1}/{rounds}, {gigabytes:g} GB: " + ", ".join(f"{k} {v:.1f}" for k, v in figures.items()))
        for key, value in figures.items():
            found[key].append(value)
    return {f"{key}.{gigabytes:g}gb": round(statistics.median(values), 2) for key, values in found.items()}


def measure_many(cluster: Cluster, count: int) -> dict[str, float]:
    """Ask for many clones at once, and return the seconds until all have answered. Their loans must end with them."""
    wanted, began = _ask(cluster), time.monotonic()
    source = {"cluster": cluster.name, "mode": "copyOnWrite"}
    clones = [cluster.beside(f"clone-{number}", {"source": source, **SPEC}) for number in range(count)]
    cluster.until(
        lambda: all(clone.status().get("status") == "available" for clone in clones),
        "the clones do not begin", seconds=count * WAIT_S / 4, pause=count * ASK_S,
    )  # fmt: skip
    took = max(_await_clone(clone, wanted) for clone in clones) - began
    for clone in clones:
        clone.delete()
    cluster.until(lambda: not cluster.status().get("clones"), "the source keeps an image for a clone")
    return {"clones.count": count, "clones.all_s": round(took, 1)}


def _store(cluster: Cluster) -> Path:
    return cluster.state / "store"


def _await_backup(cluster: Cluster) -> None:
    """Wait until the backup has all commits, and the materializer all pages."""
    now, statuses = time.time(), StatusReader.of(_client(cluster), cluster.name)
    cluster.until(lambda: statuses.is_backed_up(now), "the backup stays behind")
    cluster.until(lambda: any(not each.missing_pages for each in statuses.materializers()), "pages stay missing")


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
    _await_backup(cluster)
    sources: dict[str, Mapping[str, object]] = {
        "snapshot.restore_s": {"snapshot": "point"},
        "pitr_s": {"cluster": cluster.name, "time": now},
        "backup.restore_s": {"backup": {"url": f"file://{_store(cluster)}", "cluster": cluster.name}, "time": now},
    }
    for key, source in sources.items():
        clone, found[key] = _clone(cluster, source, wanted)
        clone.delete()
    began = time.monotonic()
    cluster.backtrack(now)
    found["backtrack_s"] = _await_answer(cluster, wanted) - began
    client.request("DELETE", f"{SNAPSHOTS}/point")
    cluster.until(lambda: not cluster.missing_pages(), "the writer does not get all pages")
    _await_backup(cluster)
    await_idle(cluster)
    return found


def _clone(cluster: Cluster, source: Mapping[str, object], wanted: object) -> tuple[Cluster, float]:
    began = time.monotonic()
    clone = cluster.beside("clone", {"source": source, **SPEC})
    return clone, _await_clone(clone, wanted) - began


def _await_clone(clone: Cluster, wanted: object) -> float:
    clone.until(lambda: clone.status().get("status") == "available", "the clone does not begin", pause=ASK_S)
    return _await_answer(clone, wanted)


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
    return connect_to(State(root=cluster.state))
