"""Seconds from the request to the first query: a Snapshot restored, a clone, a restore to a time, and a backtrack.

The restore to a time reads the volume, and another one reads a backup in a folder of this machine.
Each point lies some seconds of commits behind the newest image. Also the bytes that a Snapshot and a clone add to the
storage nodes.
"""

import os
import statistics
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import psycopg
from borealis_local.connection import connect_to
from borealis_local.soak.travel import SNAPSHOTS
from borealis_local.state import State
from borealis_manage.kube.client import ApiClient
from borealis_manage.operations.clusters import render_object
from borealis_manage.operations.times import render_time

from benchmarks import attach, bulk
from benchmarks.backup import back_up
from benchmarks.cluster import Cluster
from benchmarks.local_cluster import WAIT_S
from benchmarks.pgbench import SIMPLE, PgBench
from benchmarks.processes import COMMAND_S, BenchmarkFailed
from benchmarks.rounds import Say
from benchmarks.settling import await_idle, await_image, await_pages

WRITE_S: Final = 3.0
QUERY: Final = "SELECT (SELECT count(*) FROM pgbench_history), abalance FROM pgbench_accounts WHERE aid = 77777"
CHANGE: Final = "UPDATE pgbench_accounts SET abalance = aid WHERE aid <= (SELECT max(aid) / 100 FROM pgbench_accounts)"
SPEC: Final = {"readers": 0, "databaseName": "app"}
ASK_S: Final = 0.2  # each question is a TLS handshake on the processors that the clone needs
MB: Final = 1e6


def measure(
    bench: PgBench, cluster: Cluster, *, gigabytes: float, rounds: int, from_backup: bool, say: Say
) -> dict[str, float]:
    """Return the medians of so many clones and backtracks, and one restore of each kind, for the size that is loaded.

    Afterwards the writer and the materializer still fetch their pages.
    """
    say("making an image")
    bulk.make_image_due(cluster.database)
    await_image(cluster)
    cluster.change({"backtrackWindow": 1})
    store = _begin_backup(cluster, f"store-{gigabytes:g}") if from_backup else None
    os.sync()
    wanted, now = _write(bench, cluster)
    found = _take_snapshot(cluster)
    clones = [_time_clone(cluster, wanted) for _ in range(rounds)]
    say(f"clones: {', '.join(f'{seconds:.2f} s' for seconds, _ in clones)}")
    found["clone_s"], found["clone.stored_mb"] = map(statistics.median, zip(*clones, strict=True))
    _drop_table(cluster)
    found |= _time_restores(cluster, store, wanted, now)
    backtracks = [_time_backtrack(cluster, wanted, now)]
    for _ in range(1, rounds):
        wanted, now = _write(bench, cluster)
        _drop_table(cluster)
        backtracks.append(_time_backtrack(cluster, wanted, now))
    say(f"backtracks: {', '.join(f'{each:.2f} s' for each in backtracks)}")
    cluster.change({"backup": None})
    return attach.name_by_size(gigabytes, {**found, "backtrack_s": statistics.median(backtracks)})


def measure_many(cluster: Cluster, count: int) -> dict[str, float]:
    """Ask for many clones at once, and return the seconds until all have answered. Their loans must end with them."""
    wanted, began = _ask(cluster), time.monotonic()
    source = {"cluster": cluster.name, "mode": "copyOnWrite"}
    clones = [cluster.beside(f"clone-{number}", {"source": source, **SPEC}) for number in range(count)]
    cluster.until(
        lambda: all(clone.status().get("status") == "available" for clone in clones),
        "the clones do not begin",
        seconds=count * WAIT_S / 4,
        pause=count * ASK_S,
    )
    took = max(_await_clone(clone, wanted) for clone in clones) - began
    with ThreadPoolExecutor(count) as pool:
        list(pool.map(lambda clone: clone.delete(pause=count * ASK_S), clones))
    cluster.until(lambda: not cluster.status().get("clones"), "the source keeps an image for a clone")
    return {"clones.count": count, "clones.all_s": round(took, 1)}


def _begin_backup(cluster: Cluster, name: str) -> Path:
    """Begin a backup with the newest image, and return its folder. That takes a new materializer, with all pages."""
    (store := cluster.state / name).mkdir()
    back_up(cluster, store)
    _await_backup(cluster)
    await_pages(cluster)
    await_idle(cluster)
    return store


def _await_backup(cluster: Cluster) -> None:
    """Wait until the backup has all commits."""
    now, statuses = time.time(), cluster.statuses()
    cluster.until(lambda: statuses.is_backed_up(now), "the backup stays behind", seconds=COMMAND_S, pause=ASK_S)


def _write(bench: PgBench, cluster: Cluster) -> tuple[object, str]:
    """Commit for some seconds in all copies of the database. Return the answer of then, and that time."""
    copies = attach.list_copies(cluster.database)
    script = (*SIMPLE, f"--rate={attach.RATE / len(copies)}")
    with ThreadPoolExecutor(len(copies)) as pool:
        list(pool.map(lambda each: bench.measure(each, clients=1, seconds=WRITE_S, script=script), copies))
    return _ask(cluster), render_time(datetime.now(UTC))


def _drop_table(cluster: Cluster) -> None:
    with cluster.database.connect() as connection:
        connection.execute("DROP TABLE pgbench_accounts")


def _take_snapshot(cluster: Cluster) -> dict[str, float]:
    client, stored, began = _client(cluster), _count_stored(cluster), time.monotonic()
    client.request("POST", SNAPSHOTS, render_object("Snapshot", "point", {"clusterName": cluster.name}))
    cluster.until(
        lambda: client.request("GET", f"{SNAPSHOTS}/point").get("status", {}).get("restorable"), "no Snapshot"
    )
    found = {"snapshot_s": time.monotonic() - began, "source.stored_mb": stored}
    return found | {"snapshot.stored_mb": max(0.0, _count_stored(cluster) - stored)}


def _time_clone(cluster: Cluster, wanted: object) -> tuple[float, float]:
    """Return the seconds until a clone answers, and the MB that it stores after a hundredth of it has changed."""
    clone, took = _clone(cluster, {"cluster": cluster.name, "mode": "copyOnWrite"}, wanted)
    for database in attach.list_copies(clone.database):
        with database.connect() as connection:
            connection.execute(CHANGE)
    stored = _count_stored(clone)
    clone.delete()
    return took, stored


def _time_restores(cluster: Cluster, store: Path | None, wanted: object, now: str) -> dict[str, float]:
    """Return the seconds of a new cluster from each kind of source, and delete the Snapshot."""
    found = {}
    sources: dict[str, Mapping[str, object]] = {
        "snapshot.restore_s": {"snapshot": "point"},
        "pitr_s": {"cluster": cluster.name, "time": now},
    }
    if store is not None:
        _await_backup(cluster)
        sources["backup.restore_s"] = {"backup": {"url": f"file://{store}", "cluster": cluster.name}, "time": now}
    for key, source in sources.items():
        clone, found[key] = _clone(cluster, source, wanted)
        clone.delete()
    _client(cluster).request("DELETE", f"{SNAPSHOTS}/point")
    return found


def _time_backtrack(cluster: Cluster, wanted: object, now: str) -> float:
    began = time.monotonic()
    cluster.backtrack(now)
    took = _await_answer(cluster, wanted) - began
    cluster.until(lambda: cluster.whole(0), "the cluster does not become whole after a backtrack")
    return took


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
    nodes = cluster.statuses().storage()
    return sum(node.page_bytes + node.flush_lsn - node.log_start for node in nodes) / MB


def _client(cluster: Cluster) -> ApiClient:
    return connect_to(State(root=cluster.state))
