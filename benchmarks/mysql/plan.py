"""MySQL's parts in their order.

The parts with small tables share one cluster, which gains readers on the way. The large database has its own.
"""

import os
import shutil
from collections.abc import Callable
from functools import partial
from typing import Final

from borealis_engine.contract.engines import MYSQL
from borealis_engine.host.account import choose_account
from borealis_engine.mysql.binaries import MysqlBinaries, find_mysql

from benchmarks import failover, insights
from benchmarks.attach import choose_sizes
from benchmarks.mysql import lag, large
from benchmarks.mysql.cluster import MysqlCluster
from benchmarks.mysql.stock import StockMysql, ask_alike
from benchmarks.mysql.sysbench import WRITE_ONLY, Sysbench
from benchmarks.mysql.throughput import Comparison
from benchmarks.plan.course import Course
from benchmarks.plan.run import Run
from benchmarks.processes import BenchmarkFailed
from benchmarks.settling import have_readers
from benchmarks.tables import Results

SHARING: Final = ("mysql-insights", "mysql-throughput", "mysql-lag", "mysql-failover")
PARTS: Final = (*SHARING, "mysql-large")


def find_programs(run: Run) -> tuple[MysqlBinaries, Sysbench]:
    """Return the programs, or raise an error that says how to get them."""
    return find_mysql(os.environ), Sysbench.find(run.scratch)


def measure_sharing(run: Run, course: Course) -> None:
    """Measure the parts with small tables."""
    size, say, (binaries, bench) = run.size.mysql, run.say, find_programs(run)

    def attempt(part: str, measure: Callable[[], Results], *, last: bool = True) -> None:
        course.attempt(part, lambda: {"mysql.version": binaries.version, **measure()}, last=last)

    say("starting Borealis with MySQL in local mode")
    with MysqlCluster(root=run.scratch / "mysql").running(readers=0, parameters={}) as cluster:
        cluster.start_materializer()
        stock = StockMysql(
            root=run.scratch / "mysql-stock",
            binaries=binaries,
            account=choose_account(MYSQL),
            settings=ask_alike(cluster.database),
        )
        sides = Comparison(bench=bench, cluster=cluster, stock=stock, rounds=size.rounds, seconds=size.seconds, say=say)
        attempt("mysql-insights", partial(_measure_insights, run, bench, cluster))
        attempt("mysql-throughput", sides.against_receivers, last=False)
        attempt("mysql-lag", partial(lag.measure, bench, cluster, seconds=size.lag_s, say=say))
        attempt("mysql-throughput", sides.against_replicas)
        attempt("mysql-failover", partial(_measure_failover, run, cluster))


def _measure_insights(run: Run, bench: Sysbench, cluster: MysqlCluster) -> Results:
    bench.load(writer := cluster.database)
    cluster.await_materializer()

    def load(seconds: float) -> float:
        rate = bench.measure(writer, WRITE_ONLY, seconds=seconds).tps
        cluster.await_materializer()
        return rate

    size = run.size.mysql
    return insights.measure(
        "mysql.insights", cluster, load, pairs=size.pairs, seconds=size.seconds, idle_s=run.size.idle_s, say=run.say
    )


def _measure_failover(run: Run, cluster: MysqlCluster) -> Results:
    size, scratch = run.size.mysql, run.scratch / "mysql-failover"
    scratch.mkdir()
    have_readers(cluster, failover.READERS)
    found = failover.measure_switchovers(cluster, scratch, count=size.switchovers, say=run.say)
    found |= failover.summarise(failover.measure_kills(cluster, scratch, count=size.kills, say=run.say))
    return {f"mysql.{key.replace('.sigkill', '')}": figure for key, figure in found.items()}


def measure_large(run: Run) -> Results:
    """Measure a large transaction, and then new readers and backtracks of a large database."""
    size, say, (binaries, bench) = run.size.mysql, run.say, find_programs(run)
    if not choose_sizes([size.database_gb], shutil.disk_usage(run.scratch).free, say):
        raise BenchmarkFailed("the disk is too small: name another one (DIR=...)")
    say("starting Borealis with MySQL and one reader")
    with MysqlCluster(root=run.scratch / "mysql-large").running(readers=1, parameters={}) as cluster:
        cluster.start_materializer()
        found = large.measure_transaction(cluster, gigabytes=size.transaction_gb, say=say)
        say(", ".join(f"{key} {figure:g}" for key, figure in found.items()))
        rows = large.fill(cluster, gigabytes=size.database_gb, say=say)
        stored = int(cluster.database.ask(large.SIZE))
        readers = [large.time_reader(bench, cluster, rows) for _ in range(size.readers)]
        say(f"new readers: {', '.join(f'{each:.2f} s' for each in readers)}")
        backtracks = [large.time_backtrack(bench, cluster, rows) for _ in range(size.backtracks)]
        say(f"backtracks: {', '.join(f'{each:.2f} s' for each in backtracks)}")
    return {
        "mysql.version": binaries.version,
        **found,
        **large.summarise(size.database_gb, stored, readers, backtracks),
    }
