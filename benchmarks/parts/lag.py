"""Reader lag while pgbench commits at a fixed rate, beside an asynchronous standby of stock PostgreSQL.

The probe asks nothing while it waits. Its transaction locks a table, a query on the reader waits for that lock, and
the reader's replay of the COMMIT lets it go on. The time runs from the end of the COMMIT on the writer to the answer
of the reader, and is 0 if the reader was first.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from typing import Final

import psycopg

from benchmarks.pgbench import Database
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Results, Turn, percentile
from benchmarks.run import Run

type Connection = psycopg.Connection[tuple[object, ...]]
type Pair = tuple[Database, Database]  # a writer and its replica
RATE: Final = 500  # commits a second
LIMIT_S: Final = 10.0
PAUSE_S: Final = 0.03  # between probes
POLL_S: Final = 0.005
TABLE: Final = "borealis_lag"
PREPARE: Final = (
    f"DROP TABLE IF EXISTS {TABLE}",
    f"CREATE TABLE {TABLE} (id int) WITH (autovacuum_enabled = false)",
)
LOCKS: Final = f"SELECT count(*) FROM pg_locks WHERE relation = to_regclass('{TABLE}') AND granted = %s"


def measure(run: Run, ours: Pair, theirs: Pair) -> Results:
    """Return the percentiles of the lag in milliseconds."""

    def take_turn(pair: Pair) -> Turn:
        with run.bench.writing(pair[0], RATE):
            taken = probe(*pair, seconds=run.size.seconds)
        return {"p50_ms": 1000 * percentile(taken, 0.5), "p99_ms": 1000 * percentile(taken, 0.99)}

    return run.compare(f"lag.{RATE}tps", ours, theirs, take_turn)


def probe(writer: Database, reader: Database, *, seconds: float) -> list[float]:
    """Return the lags of rows that are committed one after another for `seconds`. Others must commit meanwhile."""
    taken = list[float]()
    until = time.monotonic() + seconds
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
