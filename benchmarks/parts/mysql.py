"""MySQL in production's setting: Borealis with two readers, and a source with two semi-synchronous replicas."""

import os
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.mysql.binaries import find_mysql

from benchmarks.mysql.cluster import MysqlCluster
from benchmarks.mysql.server import Server, await_gtids, executed
from benchmarks.mysql.stock import REPLICAS, ask_alike, replicating
from benchmarks.mysql.sysbench import CLIENTS, Sysbench
from benchmarks.production.setting import production
from benchmarks.rounds import Results, Turn
from benchmarks.run import Run
from benchmarks.settling import await_idle, await_image, await_pages
from benchmarks.usage import Meter

ROWS_OF_A_SCALE: Final = 16_000  # in each of sysbench's tables: as large as a scale of pgbench


@dataclass(frozen=True, slots=True, kw_only=True)
class Side:
    """A writer with its replicas."""

    writer: Server
    replicas: Sequence[Server]
    pids: Sequence[int]
    settle: Callable[[], None] = lambda: None  # waits for the work that is left when the replicas have caught up

    def catch_up(self) -> float:
        """Wait until all that replays has done so, and return the seconds that the replicas took."""
        began = time.monotonic()
        with self.writer.connect() as session:
            gtids = executed(session)
        for replica in self.replicas:
            with replica.connect() as session:
                await_gtids(session, gtids)
        seconds = time.monotonic() - began
        self.settle()
        return seconds


def measure(run: Run) -> Results:
    """Deploy both sides, and let them take turns."""
    binaries, bench = find_mysql(os.environ), Sysbench.find(run.scratch, ROWS_OF_A_SCALE * run.size.scale)

    def take_turn(side: Side, seconds: float = run.size.seconds) -> Turn:
        meter, busiest = Meter(dict.fromkeys(side.pids, "all")), setting.watch()
        measured = bench.measure(side.writer, seconds=seconds)
        turn = {"": measured.tps, "iops": busiest(), "behind_s": side.catch_up()}
        return {**turn, "cpu_ms": 1000 * meter.read()["all"] / measured.transactions}

    with (
        production(run) as setting,
        setting.cluster(MysqlCluster) as cluster,
        replicating(run, binaries, ask_alike(cluster.database), setting.place_stock) as peer,
    ):
        run.say(f"loading {bench.rows} rows into each table")
        theirs = Side(writer=peer.source, replicas=peer.replicas, pids=peer.pids)
        for writer in (cluster.database, peer.source):
            bench.load(writer)
        theirs.catch_up()
        await_image(cluster)
        setting.place(cluster, REPLICAS)
        await_pages(cluster)
        pods, readers = cluster.processes(), [cluster.instance(pod) for pod in cluster.readers()]
        servers = (*peer.pids, *(pods[pod] for pod in cluster.pods("instance")), cluster.materializer()[1])
        setting.bound_memory(*servers)
        ours = Side(
            writer=cluster.database, replicas=readers, pids=[*pods.values()], settle=lambda: await_idle(cluster)
        )
        with setting.limited():
            for side in (ours, theirs):
                take_turn(side, run.size.seconds / 2)  # fills the caches
            found = run.compare(f"mysql.production.c{CLIENTS}", ours, theirs, take_turn)
    return {"mysql.version": binaries.version, **found}
