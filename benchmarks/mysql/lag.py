"""Reader lag while sysbench commits at a fixed rate.

A probe commits a row, and a session on the reader waits for all GTIDs that the writer has then. The time runs from the
end of the commit to the answer of the reader. Probes do not wait for each other, so a long stall counts many times.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

from benchmarks.loaded_lag import SHARE
from benchmarks.mysql.cluster import MysqlCluster
from benchmarks.mysql.server import Server, Session, ask, await_gtids, executed
from benchmarks.mysql.sysbench import ONE_ROW, WRITE_ONLY, Sysbench
from benchmarks.rounds import Say, percentile
from benchmarks.settling import have_readers

RATE: Final = 500  # commits a second of sysbench; the probes come on top
PAUSE_S: Final = 0.03  # between probes
LOADS: Final[Mapping[str, str]] = {"mysql.lag": ONE_ROW, "mysql.lag.write_only": WRITE_ONLY}  # scripts by key
TABLE: Final = "CREATE TABLE IF NOT EXISTS borealis_lag (id int AUTO_INCREMENT PRIMARY KEY)"


def measure(bench: Sysbench, cluster: MysqlCluster, *, seconds: float, say: Say) -> dict[str, float]:
    """Return the lag of one reader under each load. The heavy one is slowed to what the machine can do."""
    writer, found = cluster.database, dict[str, float]()
    bench.load(writer)
    writer.ask(TABLE)
    have_readers(cluster, 1)
    reader = cluster.instance(cluster.readers()[0])
    for key, script in LOADS.items():
        most = bench.measure(writer, script, seconds=seconds / 10).tps  # also fills the reader's buffer pool
        rate = RATE if script == ONE_ROW else min(RATE, round(SHARE * most))
        cluster.await_materializer()
        with ThreadPoolExecutor(1) as pool:
            load = pool.submit(bench.measure, writer, script, seconds=seconds, rate=rate)
            taken = probe(writer, reader, until=load.done)
        found |= summarise(key, taken, load.result().tps)
        say(f"lag at {found[f'{key}.tps']:.0f} a second of {script}: 99th percentile {found[f'{key}.p99_ms']} ms")
    return found


def probe(writer: Server, reader: Server, *, until: Callable[[], bool]) -> list[float]:
    """Return the lags in seconds of rows that are committed one after another, until a condition holds."""
    lags = list[Future[float]]()
    with writer.connect() as ours, reader.connect() as theirs, ThreadPoolExecutor(1) as pool:
        await_gtids(theirs, executed(ours))
        while not until():
            ask(ours, "INSERT INTO borealis_lag VALUES ()")
            committed = time.perf_counter()
            lags.append(pool.submit(_await_since, theirs, executed(ours), committed))
            time.sleep(PAUSE_S)
    return [lag.result() for lag in lags]


def summarise(key: str, taken: Sequence[float], tps: float) -> dict[str, float]:
    """Return the percentiles, and the rate that sysbench has reached."""
    return {
        f"{key}.tps": round(tps),
        f"{key}.p50_ms": round(1000 * percentile(taken, 0.5), 2),
        f"{key}.p99_ms": round(1000 * percentile(taken, 0.99), 2),
        f"{key}.probes": len(taken),
    }


def _await_since(reader: Session, gtids: str, committed: float) -> float:
    await_gtids(reader, gtids)
    return time.perf_counter() - committed
