"""PostgreSQL in production's setting: commits, a batch job beside them, and a reader whose disk is too small.

Borealis has two readers, and the peer two standbys. A turn begins when the replicas of the last one have caught up.
"""

import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from itertools import count
from threading import Event
from typing import Final

from benchmarks import accounts, stock
from benchmarks.cluster import Cluster
from benchmarks.course import Course
from benchmarks.pgbench import SELECT, Database
from benchmarks.production.setting import Setting, production
from benchmarks.rounds import Results, Turn, percentile
from benchmarks.run import Run
from benchmarks.settling import await_idle, await_image, await_pages
from benchmarks.usage import Meter

REPLICAS: Final = 2
CLIENTS: Final = (16, 1)
SHOP_CLIENTS, SHOP_PAUSE_S = 4, 0.04  # the small commits beside a batch job: up to a hundred a second
_FILL: Final = "CREATE TABLE batch WITH (autovacuum_enabled = false) AS SELECT * FROM pgbench_accounts WHERE aid <= {}"
_BATCH: Final = ("UPDATE batch SET abalance = abalance + 1", "CREATE INDEX ON batch (filler)")
_SMALL: Final = b"INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES (1, 1, 1, 1, now())"


@dataclass(frozen=True, slots=True, kw_only=True)
class Side:
    """A writer with its replicas."""

    writer: Database
    replicas: Sequence[Database]
    groups: Mapping[int, str]  # main processes: the "writer", and the "rest"
    cluster: Cluster | None = None

    def catch_up(self) -> float:
        """Wait until all that replays has done so, and return the seconds that the replicas took."""
        began = time.monotonic()
        stock.await_replay(self.writer, *self.replicas)
        seconds = time.monotonic() - began
        if self.cluster is not None:
            await_idle(self.cluster)
        return seconds


def measure(run: Run, course: Course) -> None:
    """Deploy both sides, and measure the parts that are wanted."""
    load = partial(accounts.load, run.bench, scale=run.size.scale)
    with (
        production(run) as setting,
        setting.cluster(Cluster) as cluster,
        stock.streaming(run, load, standbys=REPLICAS, place=setting.place_stock) as peer,
    ):
        run.say(f"loading scale {run.size.scale}")
        load(cluster.database)
        await_image(cluster)
        setting.place(cluster, REPLICAS)
        await_pages(cluster)
        pods = cluster.processes()
        setting.bound_memory(*peer.pids, *(pods[pod] for pod in cluster.pods("instance")), cluster.materializer()[1])
        groups = {pid: "writer" if pod == cluster.writer else "rest" for pod, pid in pods.items()}
        readers = [cluster.instance(pod) for pod in cluster.readers()]
        ours = Side(writer=cluster.database, replicas=readers, groups=groups, cluster=cluster)
        groups = {**dict.fromkeys(peer.pids, "rest"), peer.pids[0]: "writer"}
        theirs = Side(writer=peer.database, replicas=peer.standbys, groups=groups)
        course.attempt("production", partial(_measure_commits, run, setting, ours, theirs))
        course.attempt("batch", partial(_measure_batch, run, setting, ours, theirs))
        course.attempt("small-disk", partial(_measure_small_disk, run, setting, cluster, peer.standbys[0]))


def _measure_commits(run: Run, setting: Setting, ours: Side, theirs: Side) -> Results:
    def take_turn(side: Side, clients: int, seconds: float = run.size.seconds) -> Turn:
        meter, busiest = Meter(side.groups), setting.watch()
        measured = run.bench.measure(side.writer, clients=clients, seconds=seconds)
        turn = {"": measured.tps, "p99_ms": percentile(measured.latencies, 0.99), "iops": busiest()}
        turn["behind_s"] = side.catch_up()
        used = {name: 1000 * each / measured.transactions for name, each in meter.read().items()}
        return {**turn, "writer_cpu_ms": used["writer"], "cpu_ms": sum(used.values())}

    found: dict[str, float] = {}
    with setting.limited():
        for side in (ours, theirs):
            take_turn(side, max(CLIENTS))  # fills the caches
        for clients in CLIENTS:
            found |= run.compare(f"production.c{clients}", ours, theirs, partial(take_turn, clients=clients))
    return found


def _measure_batch(run: Run, setting: Setting, ours: Side, theirs: Side) -> Results:
    def take_turn(side: Side) -> Turn:
        side.writer.ask("DROP TABLE IF EXISTS batch", _FILL.format(run.size.batch_rows))
        side.catch_up()
        over, busiest = Event(), setting.watch()
        with ThreadPoolExecutor(SHOP_CLIENTS) as threads:
            shop = [threads.submit(_commit_until, side.writer, over) for _ in range(SHOP_CLIENTS)]
            began = time.monotonic()
            try:
                side.writer.ask(*_BATCH)
            finally:
                over.set()
            rate = run.size.batch_rows / (time.monotonic() - began)
        p99 = percentile((taken for client in shop for taken in client.result()), 0.99)
        return {"rate": rate, "commit_p99_ms": 1000 * p99, "iops": busiest(), "behind_s": side.catch_up()}

    with setting.limited():
        return run.compare("batch", ours, theirs, take_turn)


def _commit_until(database: Database, over: Event) -> list[float]:
    """Commit on a schedule. Return each commit's seconds since it was due, so a stall counts for all that it delays."""
    taken, began = list[float](), time.monotonic()
    with database.connect() as connection:
        for due in count(began, SHOP_PAUSE_S):
            if over.wait(due - time.monotonic()) and due > time.monotonic():
                break
            connection.execute(_SMALL)
            taken.append(time.monotonic() - due)
    return taken


def _measure_small_disk(run: Run, setting: Setting, cluster: Cluster, standby: Database) -> Results:
    def take_turn(replica: Database) -> Turn:
        busiest = setting.watch()
        tps = run.bench.measure(replica, clients=max(CLIENTS), seconds=run.size.seconds, script=SELECT).tps
        return {"": tps, "iops": busiest()}

    cluster.database.ask("DROP TABLE IF EXISTS batch")
    await_image(cluster)
    before, size = set(cluster.readers()), cluster.database.ask("SELECT pg_database_size(current_database())")
    setting.place(cluster, REPLICAS + 1, disk_size=max(size // 4, 300 << 20))
    (pod,) = set(cluster.readers()) - before
    setting.bound_memory(cluster.processes()[pod])
    with setting.limited():
        return run.compare("small_disk", cluster.instance(pod), standby, take_turn)
