"""What a new reader is worth beside stock: its first scan, its queries while its pages come, and once it has them."""

import statistics
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.proto.pages import PAGE

from benchmarks.attach import GB, start_reader
from benchmarks.cluster import Cluster
from benchmarks.pgbench import Database, PgBench
from benchmarks.processes import COMMAND_S, BenchmarkFailed
from benchmarks.rounds import Say, order, spread
from benchmarks.settling import remove_reader
from benchmarks.stock import StockServer

SELECT: Final = ("--builtin=select-only",)
CLIENTS: Final = 4
MB: Final = 1_000_000
SCAN: Final = "SELECT count(abalance), pg_relation_size('pgbench_accounts') FROM pgbench_accounts"  # not of the index


@dataclass(frozen=True, slots=True, kw_only=True)
class FillingTurn:
    """One turn of queries by key on a reader whose pages come."""

    at_s: float  # its end, since the reader's first query
    tps: float
    missing: int  # pages at its end


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """What was measured with one size of database."""

    cold_mb_s: float  # first scan of the largest table on a new reader
    native_mb_s: float  # a second scan on the stock server
    tps: Sequence[float]  # of queries by key on the reader, once it has its pages
    native_tps: Sequence[float]
    filling: Sequence[FillingTurn]


def measure(bench: PgBench, cluster: Cluster, stock: StockServer, *, rounds: int, seconds: float, say: Say) -> Reading:
    """Measure on both sides, which have the same tables. The cluster has no readers before and after."""
    cold, native = scan(cluster.instance(start_reader(cluster))), stock.database
    remove_reader(cluster)
    scan(native)
    warm = scan(native)
    say(f"first scan {cold:.0f} MB/s, of a warm stock server {warm:.0f} MB/s")
    reader = cluster.instance(start_reader(cluster))
    filling = _fill(bench, cluster, reader, seconds)
    say(f"queries by key a second while pages come: {[round(each.tps) for each in filling]}")
    found: dict[str, list[float]] = {"reader": [], "native": []}
    sides = {"reader": reader, "native": native}
    for number in range(-1, rounds):  # the first round only warms both
        for name in order(list(sides), number):
            rate = bench.measure(sides[name], clients=CLIENTS, seconds=seconds, script=SELECT).tps
            found[name] += [rate] if number >= 0 else []
    say(f"queries by key a second: {found}")
    remove_reader(cluster)
    return Reading(cold_mb_s=cold, native_mb_s=warm, tps=found["reader"], native_tps=found["native"], filling=filling)


def _fill(bench: PgBench, cluster: Cluster, reader: Database, seconds: float) -> list[FillingTurn]:
    """Query a new reader in turns, until it had all pages for a whole turn."""
    began, turns = time.monotonic(), list[FillingTurn]()
    while len(turns) < 2 or turns[-2].missing:
        tps = bench.measure(reader, clients=CLIENTS, seconds=seconds, script=SELECT).tps
        turns.append(FillingTurn(at_s=time.monotonic() - began, tps=tps, missing=cluster.missing_pages()))
        if turns[-1].at_s > COMMAND_S:
            raise BenchmarkFailed("the reader does not get all pages")
    return turns


def scan(database: Database) -> float:
    """Read the largest table and return MB/s."""
    with database.connect() as connection:
        began = time.monotonic()
        row = connection.execute(SCAN).fetchone()
        assert row is not None
        return int(str(row[1])) / MB / (time.monotonic() - began)


def summarise(gigabytes: float, reading: Reading) -> dict[str, float]:
    """Return the figures as flat keys."""
    native, pages, turns = statistics.median(reading.native_tps), gigabytes * GB / PAGE, reading.filling
    return {
        "scan.database_gb": gigabytes,
        "scan.cold_mb_s": round(reading.cold_mb_s, 1),
        "scan.native_mb_s": round(reading.native_mb_s, 1),
        "filling.whole_s": round(next(each.at_s for each in turns if not each.missing)),
        **{f"filling.vs_native.{each.at_s:.0f}s": round(each.tps / native, 3) for each in turns},
        **{f"filling.present.{each.at_s:.0f}s": round(max(0, 1 - each.missing / pages), 3) for each in turns},
        **spread("hydrated.vs_native", reading.tps, reading.native_tps),
    }
