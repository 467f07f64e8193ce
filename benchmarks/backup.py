"""What a backup costs clients, and how long a new cluster takes that begins with it.

Rounds with and without a backup alternate on one cluster. Then a second cluster is restored from the store, which is a
folder of this machine, and stock PostgreSQL makes a standby of a database of the same size.
"""

import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from borealis_operator.api.fields import timestamp

from benchmarks.attach import SCALE_OF_A_GB, add_standby
from benchmarks.cluster import Cluster
from benchmarks.pgbench import PgBench, PgBenchResult
from benchmarks.rounds import Say, order, percentile, spread
from benchmarks.settling import await_idle
from benchmarks.stock import StockServer

CLIENTS: Final = 16
CASES: Final = ("with", "without")
RESTORED: Final = "restored"
Rounds = Mapping[str, Sequence[PgBenchResult]]  # by case


def measure_load(bench: PgBench, cluster: Cluster, store: Path, *, rounds: int, seconds: float, say: Say) -> Rounds:
    """Return the rounds of both cases. At the end there is a backup."""
    found: dict[str, list[PgBenchResult]] = {case: [] for case in CASES}
    for number in range(rounds):
        for case in order(CASES, number):
            back_up(cluster, store if case == "with" else None)
            found[case].append(bench.measure(cluster.database, clients=CLIENTS, seconds=seconds))
        last = ", ".join(f"{case} {rows[-1].tps:.0f}" for case, rows in found.items())
        say(f"round {number + 1}/{rounds}, with and without a backup: {last} tps")
    back_up(cluster, store)
    return found


def measure_restore(
    bench: PgBench, cluster: Cluster, stock: StockServer, store: Path, *, gigabytes: float, say: Say
) -> dict[str, float]:
    """Load both sides, and return the seconds until a restored cluster and a new standby answer."""
    scale = max(1, round(gigabytes * SCALE_OF_A_GB))
    for database in (cluster.database, stock.database):
        bench.load(database, scale)
    loaded = time.time()
    cluster.until(lambda: _restorable_until(cluster) > loaded, "the backup does not reach the load")
    began = time.monotonic()
    spec = {"source": {"backup": {"url": f"file://{store}", "cluster": cluster.name}}, "readers": 0}
    other = cluster.beside(RESTORED, {**spec, "databaseName": "app", "storage": {"size": "50Gi"}})
    other.until(lambda: other.whole(0), "the cluster is not restored")
    with other.database.connect() as connection:
        connection.execute("SELECT count(*) FROM pgbench_branches")
    took = time.monotonic() - began
    other.delete()
    native = add_standby(stock)
    say(f"restored {gigabytes:g} GB in {took:.1f} s; pg_basebackup and start of a standby: {native:.1f} s")
    size = f"{gigabytes:g}gb"
    return {f"restore_s.{size}": round(took, 1), f"restore.native_s.{size}": round(native, 1)}


def summarise(found: Rounds) -> dict[str, float]:
    """Return the ratios by round."""
    late = {case: [percentile(each.latencies, 0.99) for each in rows] for case, rows in found.items()}
    return {
        **spread("backup.tps_ratio", *([each.tps for each in found[case]] for case in CASES)),
        **spread("backup.p99_ratio", late["with"], late["without"]),
    }


def back_up(cluster: Cluster, store: Path | None) -> None:
    """Begin or end the backup, and wait until the materializer has come to rest."""
    wanted: dict[str, Any] | None = {"url": f"file://{store}"} if store else None
    before = cluster.materializer()[0]
    if cluster.change({"backup": wanted}):
        cluster.until(lambda: cluster.materializer()[0] not in ("", before), "the materializer is not replaced")
    await_idle(cluster)


def _restorable_until(cluster: Cluster) -> float:
    return timestamp(cluster.status().get("latestRestorableTime"))
