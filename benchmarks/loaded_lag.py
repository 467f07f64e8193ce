"""Reader lag while pgbench commits at a fixed rate, beside an asynchronous standby of stock PostgreSQL.

The probe asks nothing while it waits. Its transaction locks a table, a query on the reader waits for that lock, and
the reader's replay of the COMMIT lets it go on. The time runs from the end of the COMMIT on the writer to the answer
of the reader, and is 0 if the reader was first.
"""

import os
import statistics
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from itertools import product
from typing import Final

import psycopg

from benchmarks.attach import standby, writing
from benchmarks.cluster import Cluster
from benchmarks.lag import LIMIT_S, Connection
from benchmarks.pgbench import SIMPLE, Database, PgBench
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Say, percentile, spread
from benchmarks.settling import await_image, have_readers
from benchmarks.stock import StockServer
from benchmarks.usage import Meter

SCALE: Final = 10
CLIENTS: Final = 16
RATES: Final = (500, 2000)  # commits a second
SHARE: Final = 0.6  # of what the machine can do, if that is less than the higher rate
CASES: Final[Mapping[str, int]] = {"readers5": 5, "readers1": 1, "readers0": 0}  # Borealis's readers
SHORT: Final = 0.5  # of a turn: what the measurements without a probe take
PAUSE_S: Final = 0.05  # between probes
POLL_S: Final = 0.005
TABLE: Final = "borealis_loaded_lag"
PREPARE: Final = (
    f"DROP TABLE IF EXISTS {TABLE}",
    f"CREATE TABLE {TABLE} (id int) WITH (autovacuum_enabled = false)",
)
LOCKS: Final = f"SELECT count(*) FROM pg_locks WHERE relation = to_regclass('{TABLE}') AND granted = %s"


@dataclass(slots=True, kw_only=True)
class LoadedLag:
    """What was measured in all rounds, by case; lags also by the rate that was asked for."""

    rates: Mapping[int, int]  # the rate asked for, and the one that this machine was given
    p50_ms: dict[tuple[int, str], list[float]] = field(default_factory=dict)
    p99_ms: dict[tuple[int, str], list[float]] = field(default_factory=dict)
    writer_s: dict[str, list[float]] = field(default_factory=dict)  # processor seconds for 1,000 commits
    storage_s: dict[str, list[float]] = field(default_factory=dict)  # the same of all storage nodes


def measure(
    bench: PgBench, cluster: Cluster, stock: StockServer, *, rounds: int, seconds: float, say: Say
) -> LoadedLag:
    """Measure with five readers, one and none. The standby takes turns with the one reader.

    The lowest rate has all rounds, and a higher one only the first.
    """
    for database in (cluster.database, stock.database):
        bench.load(database, SCALE)
    have_readers(cluster, max(CASES.values()))
    await_image(cluster)
    most = bench.measure(cluster.database, clients=CLIENTS, seconds=SHORT * seconds, script=SIMPLE).tps
    found = LoadedLag(rates={rate: max(min(RATES), min(rate, round(SHARE * most))) for rate in RATES})
    say(f"at most {most:.0f} commits a second with five readers; rates: {found.rates}")
    with standby(stock) as native:
        for case, readers in CASES.items():
            have_readers(cluster, readers)
            os.sync()
            for number in range(rounds):
                if readers != 1:
                    _use(bench, cluster, found, case, SHORT * seconds)
                pairs = {case: _sides(cluster, number)} if readers else {}
                pairs |= {"native": (stock.database, native)} if readers == 1 else {}
                for asked, name in product(RATES[:1] if number else RATES, pairs):
                    _lags(bench, pairs[name], found, (asked, name), seconds)
                    last = f"median {found.p50_ms[asked, name][-1]:.2f}, p99 {found.p99_ms[asked, name][-1]:.2f} ms"
                    say(f"round {number + 1}/{rounds}, {name}, lag at {found.rates[asked]} a second: {last}")
    return found


def _sides(cluster: Cluster, number: int) -> tuple[Database, Database]:
    """Return the writer, and another reader in each round."""
    readers = cluster.readers()
    return cluster.database, cluster.instance(readers[number % len(readers)])


def _use(bench: PgBench, cluster: Cluster, found: LoadedLag, case: str, seconds: float) -> None:
    """Measure the processor time of the writer's pod and of the storage nodes at the lowest rate, without a probe."""
    meter = Meter([cluster.main_process(cluster.status()["writer"]), *(each.pid for each in cluster.members())])
    rate = found.rates[min(RATES)]
    measured = bench.measure(cluster.database, clients=CLIENTS, seconds=seconds, script=_at(rate))
    used = {name: 1000 * each / measured.transactions for name, each in meter.read().items()}
    found.storage_s.setdefault(case, []).append(used.pop("storage nodes"))
    found.writer_s.setdefault(case, []).append(sum(used.values()))


def _lags(
    bench: PgBench, sides: tuple[Database, Database], found: LoadedLag, key: tuple[int, str], seconds: float
) -> None:
    """Measure the lag in one turn. `key` has the rate that is asked for, and the case."""
    with writing(bench, sides[0], rate=found.rates[key[0]], clients=CLIENTS):
        taken = probe(*sides, seconds=seconds)
    for figures, share in ((found.p50_ms, 0.5), (found.p99_ms, 0.99)):
        figures.setdefault(key, []).append(1000 * percentile(taken, share))


def _at(rate: int) -> tuple[str, ...]:
    return (*SIMPLE, f"--rate={rate}")


def probe(writer: Database, reader: Database, *, seconds: float) -> list[float]:
    """Return the lags of rows that are committed one after another for `seconds`. Others must commit meanwhile."""
    taken, until = list[float](), time.monotonic() + seconds
    with writer.connect() as ours, reader.connect() as theirs, reader.connect() as watch, ThreadPoolExecutor(1) as pool:
        for statement in PREPARE:
            ours.execute(statement.encode())
        while time.monotonic() < until:
            with ours.transaction():
                ours.execute(f"LOCK TABLE {TABLE} IN ACCESS EXCLUSIVE MODE".encode())
                ours.execute(f"INSERT INTO {TABLE} VALUES (%s)".encode(), (len(taken),))
                _await_lock(watch, granted=True)
                seen = pool.submit(_look, theirs)
                _await_lock(watch, granted=False)
            committed = time.perf_counter()
            rows, answered = seen.result()
            if rows != len(taken) + 1:
                raise BenchmarkFailed(f"the reader shows {rows} rows after {len(taken) + 1} commits")
            taken.append(max(0.0, answered - committed))
            time.sleep(PAUSE_S)
    return taken


def _look(reader: Connection) -> tuple[int, float]:
    """Return the number of rows that a reader shows, and when it did."""
    while True:
        try:
            row = reader.execute(f"SELECT count(*) FROM {TABLE}".encode()).fetchone()
            return int(str(row[0])) if row else 0, time.perf_counter()
        except psycopg.errors.SerializationFailure:  # replay had to remove rows that the query saw
            continue


def _await_lock(reader: Connection, *, granted: bool) -> None:
    """Wait until the reader's replay holds the lock, or until a query waits for it."""
    until = time.monotonic() + LIMIT_S
    while reader.execute(LOCKS.encode(), (granted,)).fetchone() == (0,):
        if time.monotonic() > until:
            raise BenchmarkFailed(f"the reader does not follow within {LIMIT_S:.0f} s")
        time.sleep(POLL_S)


def summarise(found: LoadedLag) -> dict[str, float]:
    """Return the medians of the rounds, and the ratios of processor time by round."""
    summary: dict[str, float] = {}
    for asked, rate in found.rates.items():
        summary[f"lag.{asked}tps.rate"] = rate
        for case, key in (("readers1", "lag.{}"), ("readers5", "lag.readers5.{}"), ("native", "lag.native.{}")):
            for what, figures in (("p50_ms", found.p50_ms), ("p99_ms", found.p99_ms)):
                median = statistics.median(figures[asked, case])
                summary[f"{key.format(f'{asked}tps')}.{what}"] = round(median, 2)
        for key in (f"lag.{asked}tps", f"lag.readers5.{asked}tps"):
            native = max(summary[f"lag.native.{asked}tps.p99_ms"], 0.01)  # 0 if the standby was always first
            summary[f"{key}.p99_vs_native"] = round(summary[f"{key}.p99_ms"] / native, 2)
    writer, storage = found.writer_s, found.storage_s
    both = {case: [a + b for a, b in zip(writer[case], storage[case], strict=True)] for case in writer}
    return {
        **summary,
        **spread("lag.writer_processor_ratio", writer["readers5"], writer["readers0"]),
        **spread("lag.commit_processor_ratio", both["readers5"], both["readers0"]),
    }
