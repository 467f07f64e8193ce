"""MySQL's parts in their order, and their sizes with and without QUICK=1.

The parts with small tables share one cluster, which gains readers on the way. The large database has its own.
"""

import os
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

import pymysql
from borealis_engine.contract.engines import MYSQL
from borealis_engine.host.account import choose_account
from borealis_engine.mysql.binaries import MysqlBinaries, find_mysql

from benchmarks import failover, insights
from benchmarks.attach import choose_sizes
from benchmarks.mysql import lag, large, tables
from benchmarks.mysql.cluster import MysqlCluster
from benchmarks.mysql.stock import StockMysql, ask_alike
from benchmarks.mysql.sysbench import WRITE_ONLY, Sysbench
from benchmarks.mysql.throughput import Comparison
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Say
from benchmarks.settling import have_readers

_SHARING: Final = ("mysql-insights", "mysql-throughput", "mysql-lag", "mysql-failover")
PARTS: Final = (*_SHARING, "mysql-large")


@dataclass(frozen=True, slots=True, kw_only=True)
class MysqlSize:
    """How much each part measures."""

    rounds: int
    seconds: float  # of one turn of sysbench
    pairs: int  # of turns with and without the sampling of sessions
    lag_s: float  # under each load
    kills: int
    switchovers: int
    transaction_gb: float
    database_gb: float  # with that transaction
    readers: int
    backtracks: int


FULL: Final = MysqlSize(
    rounds=5, seconds=3, pairs=20, lag_s=20, kills=20, switchovers=5, transaction_gb=1, database_gb=4, readers=3,
    backtracks=2,
)  # fmt: skip
QUICK: Final = MysqlSize(
    rounds=1, seconds=1, pairs=2, lag_s=2, kills=2, switchovers=1, transaction_gb=0.03, database_gb=0.1, readers=1,
    backtracks=1,
)  # fmt: skip


@dataclass(frozen=True, slots=True, kw_only=True)
class MysqlRun:
    """MySQL's share of one run."""

    size: MysqlSize
    scratch: Path
    binaries: MysqlBinaries
    bench: Sysbench
    say: Say

    @classmethod
    def prepare(cls, scratch: Path, *, quick: bool, say: Say) -> Self:
        """Find the programs, or raise an error that says how to get them."""
        binaries, bench = find_mysql(os.environ), Sysbench.find(scratch)
        return cls(size=QUICK if quick else FULL, scratch=scratch, binaries=binaries, bench=bench, say=say)

    def measure(self, parts: Sequence[str]) -> dict[str, str | float]:
        """Run those of the parts that are MySQL's, name the limits that they miss, and return their figures."""
        found: dict[str, str | float] = {"mysql.version": self.binaries.version}
        try:
            if set(_SHARING) & set(parts):
                found |= self._sharing(parts)
            if "mysql-large" in parts:
                found |= self._large()
        except pymysql.Error as error:
            raise BenchmarkFailed(f"MySQL: {error}") from error
        for shortcoming in tables.find_shortcomings(found):
            self.say(f"MISSED: {shortcoming}")
        return found

    def _sharing(self, parts: Sequence[str]) -> dict[str, float]:
        size, found = self.size, dict[str, float]()
        self.say("starting Borealis with MySQL in local mode")
        with MysqlCluster(root=self.scratch / "mysql").running(readers=0, parameters={}) as cluster:
            cluster.start_materializer()
            stock = StockMysql(
                root=self.scratch / "mysql-stock", binaries=self.binaries, account=choose_account(MYSQL),
                settings=ask_alike(cluster.database),
            )  # fmt: skip
            comparison = Comparison(
                bench=self.bench, cluster=cluster, stock=stock, rounds=size.rounds, seconds=size.seconds, say=self.say
            )
            if "mysql-insights" in parts:
                found |= self._insights(cluster)
            if "mysql-throughput" in parts:
                found |= comparison.against_receivers()
            if "mysql-lag" in parts:
                found |= lag.measure(self.bench, cluster, seconds=size.lag_s, say=self.say)
            if "mysql-throughput" in parts:
                found |= comparison.against_replicas()
            if "mysql-failover" in parts:
                found |= self._failover(cluster)
        return found

    def _insights(self, cluster: MysqlCluster) -> dict[str, float]:
        self.bench.load(writer := cluster.database)
        cluster.await_materializer()

        def load(seconds: float) -> float:
            rate = self.bench.measure(writer, WRITE_ONLY, seconds=seconds).tps
            cluster.await_materializer()
            return rate

        size = self.size
        return insights.measure("mysql.insights", cluster, load, pairs=size.pairs, seconds=size.seconds, say=self.say)

    def _failover(self, cluster: MysqlCluster) -> dict[str, float]:
        (scratch := self.scratch / "mysql-failover").mkdir()
        have_readers(cluster, failover.READERS)
        found = failover.measure_switchovers(cluster, scratch, count=self.size.switchovers, say=self.say)
        found |= failover.summarise(failover.measure_kills(cluster, scratch, count=self.size.kills, say=self.say))
        return {f"mysql.{key.replace('.sigkill', '')}": figure for key, figure in found.items()}

    def _large(self) -> dict[str, float]:
        size = self.size
        if not choose_sizes([size.database_gb], shutil.disk_usage(self.scratch).free, self.say):
            return {}
        self.say("starting Borealis with MySQL and one reader")
        with MysqlCluster(root=self.scratch / "mysql-large").running(readers=1, parameters={}) as cluster:
            cluster.start_materializer()
            found = large.measure_transaction(cluster, gigabytes=size.transaction_gb, say=self.say)
            self.say(", ".join(f"{key} {figure:g}" for key, figure in found.items()))
            rows = large.fill(cluster, gigabytes=size.database_gb, say=self.say)
            stored = int(cluster.database.ask(large.SIZE))
            readers = [large.time_reader(self.bench, cluster, rows) for _ in range(size.readers)]
            self.say(f"new readers: {', '.join(f'{each:.2f} s' for each in readers)}")
            backtracks = [large.time_backtrack(self.bench, cluster, rows) for _ in range(size.backtracks)]
            self.say(f"backtracks: {', '.join(f'{each:.2f} s' for each in backtracks)}")
        return found | large.summarise(size.database_gb, stored, readers, backtracks)
