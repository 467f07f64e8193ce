"""A large transaction and the memory of the agents, then new readers and backtracks of a large database.

Every replica repeats a load, so only the transaction has a reader. The rest of the database has rows with many columns
of fixed width, which InnoDB stores padded and the binlog does not: they need an eighth of the log.
"""

import statistics
import time
from collections.abc import Sequence
from contextlib import AbstractContextManager
from datetime import UTC, datetime
from functools import cache
from typing import Final

import pymysql
from borealis_manage.operations.times import render_time

from benchmarks.attach import CLIENTS, GB, RATE, name_by_size
from benchmarks.mysql.cluster import ASK_S, MysqlCluster
from benchmarks.mysql.server import Server, ask, await_gtids, executed
from benchmarks.mysql.sysbench import ONE_ROW, Sysbench
from benchmarks.processes import COMMAND_S, BenchmarkFailed, loading
from benchmarks.rounds import Say
from benchmarks.settling import await_image, remove_reader, request_reader
from benchmarks.usage import memory_of

MIB: Final = 1 << 20
WRITE_S: Final = 2.0  # of updates before the point of a backtrack, after those of the warm-up
ROW: Final = 7500  # bytes of a row of the transaction, in the log too
STORED_ROW: Final = 8192  # two rows of either table fill a page
BATCH: Final = 1000  # rows of a statement; the default of cte_max_recursion_depth
PADDED: Final = 28  # columns
NUMBERS: Final = f"WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {BATCH})"
WIDE: Final = f"CREATE TABLE wide (id int PRIMARY KEY, payload varbinary({ROW}))"
FILL_WIDE: Final = f"INSERT INTO wide {NUMBERS} SELECT %s + n, REPEAT(RANDOM_BYTES({ROW // 10}), 10) FROM numbers"
SBTEST: Final = (  # sysbench updates `c`
    f"CREATE TABLE sbtest1 (id int PRIMARY KEY, c char(120), {', '.join(f'p{n} char(255)' for n in range(PADDED))}) "
    "CHARACTER SET latin1"
)
FILL_SBTEST: Final = (
    f"INSERT INTO sbtest1 {NUMBERS} SELECT /*+ NO_MERGE(made) */ id{', digest' * (1 + PADDED)} "
    "FROM (SELECT %s + n AS id, MD5(RAND()) AS digest FROM numbers) AS made"
)
SIZE: Final = "SELECT SUM(file_size) FROM information_schema.innodb_tablespaces WHERE name LIKE 'app/%'"
BY_KEY: Final = "SELECT c FROM sbtest1 WHERE id = 777"
NO_IMAGES: Final = {"storage": {"replayTarget": "30m"}}  # one image after the load is cheaper than many during it


def measure_transaction(cluster: MysqlCluster, *, gigabytes: float, say: Say) -> dict[str, float]:
    """Commit one transaction in a cluster with one reader. Return its times, and the peak memory of each agent."""
    cluster.until(lambda: cluster.whole(1), "the cluster does not become whole")
    cluster.change(NO_IMAGES)
    (reader,), began = cluster.readers(), cluster.flushed()
    pods = {"writer": cluster.status()["writer"], "reader": reader, "materializer": cluster.materializer()[0]}
    agents = {role: cluster.main_process(pod) for role, pod in pods.items()}
    say(f"one transaction of {gigabytes:g} GB")
    with cluster.database.connect() as ours, cluster.instance(reader).connect() as theirs:
        ask(ours, WIDE)
        ours.begin()
        for first in range(0, round(gigabytes * GB / ROW), BATCH):
            ask(ours, FILL_WIDE, first)
        asked = time.monotonic()
        ours.commit()
        committed = time.monotonic()
        say(f"its COMMIT took {committed - asked:.1f} s")
        await_gtids(theirs, executed(ours))
        found = {"commit_s": committed - asked, "reader_s": time.monotonic() - committed}
    cluster.await_materializer()
    if agents != {role: cluster.main_process(pod) for role, pod in pods.items()}:
        raise BenchmarkFailed(f"an agent has started anew during the transaction: {cluster.status()}")
    found["log_mb"] = (cluster.flushed() - began) / 1e6
    found |= {f"{role}_mib": memory_of(pid, "VmHWM") / MIB for role, pid in agents.items()}
    return {f"mysql.transaction.{key}": round(figure, 1) for key, figure in found.items()}


def fill(cluster: MysqlCluster, *, gigabytes: float, say: Say) -> int:
    """Remove the reader, load until the database has that size, and wait for its image. Return the new rows."""
    remove_reader(cluster)
    with cluster.database.connect() as session:
        rows = max(1, round((gigabytes * GB - int(ask(session, SIZE))) / STORED_ROW / BATCH)) * BATCH
        say(f"loading {rows:,} rows more")
        ask(session, SBTEST)
        for first in range(0, rows, BATCH):
            ask(session, FILL_SBTEST, first)
    say("waiting for the image")
    cluster.await_materializer()
    cluster.change({"storage": {"replayTarget": None}, "backtrackWindow": 1})
    await_image(cluster)
    return rows


def time_reader(bench: Sysbench, cluster: MysqlCluster, rows: int) -> float:
    """Add a reader under load, and remove it. Return the seconds until it shows a row and has all earlier commits."""
    writer, find_reader = cluster.database, cache(cluster.instance)

    def answers() -> bool:
        try:
            with find_reader(pod).connect() as session:
                await_gtids(session, gtids)
                return ask(session, BY_KEY) is not None
        except (pymysql.OperationalError, BenchmarkFailed):  # it does not listen yet, or has no address
            return False

    with _writing(bench, writer, rows), writer.connect() as ours:
        gtids, began = executed(ours), time.monotonic()
        pod = request_reader(cluster)
        cluster.until(answers, "the new reader does not answer")
        took = time.monotonic() - began
    remove_reader(cluster)
    return took


def time_backtrack(bench: Sysbench, cluster: MysqlCluster, rows: int) -> float:
    """Commit for some seconds and drop the table. Return the seconds until a backtrack has brought its rows back."""
    cluster.until(lambda: not cluster.missing_pages(), "the writer does not get all pages", pause=4 * ASK_S)
    cluster.await_materializer()
    writer, endpoint = cluster.database, cluster.endpoint
    with _writing(bench, writer, rows):
        time.sleep(WRITE_S)
    wanted = writer.ask("UPDATE sbtest1 SET c = UUID() WHERE id = 777", BY_KEY)
    moment = render_time(datetime.now(UTC))
    writer.ask("DROP TABLE sbtest1")
    began = time.monotonic()
    cluster.backtrack(moment)
    cluster.until(lambda: _ask(endpoint) is not None, "the writer endpoint does not answer after the backtrack")
    took = time.monotonic() - began
    if (found := _ask(endpoint)) != wanted:
        raise BenchmarkFailed(f"after the backtrack a row has {found} instead of {wanted}")
    return took


def summarise(gigabytes: float, stored: int, readers: Sequence[float], backtracks: Sequence[float]) -> dict[str, float]:
    """Return the medians and the slowest times. `stored` is the bytes of the tables' files."""
    figures = {
        "reader.ready_s": statistics.median(readers),
        "reader.ready.max_s": max(readers),
        "backtrack_s": statistics.median(backtracks),
        "backtrack.max_s": max(backtracks),
        "stored_gb": stored / GB,
    }
    return name_by_size(gigabytes, {f"mysql.{key}": figure for key, figure in figures.items()})


def _writing(bench: Sysbench, writer: Server, rows: int) -> AbstractContextManager[None]:
    """Have sysbench update random rows at a fixed rate during the block."""
    tables = ("--tables=1", f"--table-size={rows}")
    command = bench.prepare_run(writer, ONE_ROW, seconds=COMMAND_S, rate=RATE, clients=CLIENTS, tables=tables)
    return loading(command, cwd=bench.scratch)


def _ask(server: Server) -> object:
    try:
        return server.ask(BY_KEY)
    except pymysql.OperationalError:
        return None
