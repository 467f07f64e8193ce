"""A new reader beside stock PostgreSQL's way to one: pg_basebackup from a primary, and the start of a standby.

Both sides have the same tables, on which pgbench writes, and the volume has a history of log. Each time begins with
the request and ends with the first answer. One side is measured after the other, so that the disk never holds both.

Also the failover of a cluster without readers, whose next writer begins without pages, too.
"""

import os
import shutil
import signal
import statistics
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Final

import psycopg

from benchmarks import bulk
from benchmarks.cluster import Cluster
from benchmarks.peer import accounts
from benchmarks.pgbench import SIMPLE, Database, PgBench
from benchmarks.processes import COMMAND_S, WARM_S, BenchmarkFailed, end, loading, run, start
from benchmarks.rounds import Say
from benchmarks.settling import remove_reader, request_reader
from benchmarks.stock import ADDRESS, USER, StockServer
from benchmarks.usage import written_bytes

SCALE_OF_A_GB: Final = 67  # of pgbench's tables, indexes included
PIECE_MB: Final = 250.0
START_S: Final = 120.0
POLL_S: Final = 0.02
RATE: Final = 200  # commits a second of pgbench
CLIENTS: Final = 4
GB: Final = 1_000_000_000
WIDTH: Final = 856  # bytes of text in a row: eight rows in a page, so a database needs a seventh of pgbench's rows
FILLFACTOR: Final = 90  # leaves space for one more, so an update stays in its page
GB_OF_A_SCALE: Final = 0.1046  # with that, indexes included
COPIES: Final = 4.5  # of the database on the disk: writer, materializer, and in part storage nodes, backup and reader
SPARE_GB: Final = 10.0
BY_KEY: Final = "SELECT abalance FROM pgbench_accounts WHERE aid = (SELECT count(*) * 77777 FROM pgbench_branches)"
REPLAYED: Final = "SELECT pg_last_wal_replay_lsn() - '0/0' >= %s"
DATABASES: Final = "SELECT datname FROM pg_database WHERE starts_with(datname, current_database()) ORDER BY oid"
WRITE: Final = "CREATE TABLE IF NOT EXISTS written (); DROP TABLE written"


@dataclass(frozen=True, slots=True, kw_only=True)
class NewReader:
    """The start of one reader."""

    ready_s: float  # from the request until it answers, and has all log of the moment of the request
    process_s: float  # the same from the start of its first process
    fetched_mb: float  # that its agent has written to its disk by then
    indexed_ms: float  # of its first query by key


def choose_sizes(sizes: Sequence[float], free: int, say: Say) -> list[float]:
    """Return those sizes in GB for which `free` bytes of disk are enough, and name the others."""
    fitting = []
    for size in sizes:
        if (needed := COPIES * size + SPARE_GB) * GB <= free:
            fitting.append(size)
        else:
            say(f"{size:g} GB are left out: they need {needed:.0f} GB of disk, --directory has {free / GB:.0f}")
    return fitting


def load(bench: PgBench, database: Database, gigabytes: float) -> None:
    """Create pgbench's tables with that size, filled with text."""
    accounts.load(bench, database, max(1, round(gigabytes / GB_OF_A_SCALE)), width=WIDTH, fillfactor=FILLFACTOR)


def copy_database(database: Database, count: int) -> None:
    """Copy a database file by file, until its server has so many of it."""
    name, present = database.name, len(list_copies(database))
    with database.connect() as connection:
        for number in range(present, count):
            connection.execute(f"CREATE DATABASE {name}{number} TEMPLATE {name} STRATEGY file_copy".encode())
            os.sync()  # gigabytes of dirty pages would stall the flushes of the storage nodes, which share this disk


def list_copies(database: Database) -> list[Database]:
    """Return a database and its copies."""
    with database.connect() as connection:
        return [replace(database, name=str(name)) for (name,) in connection.execute(DATABASES)]


def write_history(database: Database, gigabytes: float, say: Say) -> None:
    """Write log that leaves nothing in the database."""
    for number in range(max(1, round(gigabytes * 1000 / PIECE_MB))):
        bulk.load(database, PIECE_MB)
        if (written := (number + 1) * PIECE_MB / 1000) % 1 == 0:
            say(f"{written:.0f} GB of history")


def measure_readers(bench: PgBench, cluster: Cluster, *, rounds: int, say: Say) -> list[NewReader]:
    """Return new readers, one after another. The cluster has none before and after."""
    readers = []
    for number in range(rounds):
        readers.append(measure_reader(bench, cluster))
        say(f"round {number + 1}/{rounds}: {readers[-1]}")
    return readers


def measure_failovers(cluster: Cluster, *, rounds: int, say: Say) -> list[float]:
    """Return the seconds of failovers of a cluster without readers."""
    found = [_fail_over(cluster) for _ in range(rounds)]
    say(f"failover without readers: {', '.join(f'{each:.2f} s' for each in found)}")
    return found


def measure_reader(bench: PgBench, cluster: Cluster) -> NewReader:
    """Add a reader while pgbench writes, and remove it again."""
    with writing(bench, cluster.database):
        reader = _time_reader(cluster)
    remove_reader(cluster)
    return reader


def measure_native(bench: PgBench, stock: StockServer, *, rounds: int, say: Say) -> float:
    """Return the median of the seconds of new standbys."""
    with writing(bench, stock.database):
        found = [add_standby(stock) for _ in range(rounds)]
    say(f"pg_basebackup and start: {', '.join(f'{each:.2f} s' for each in found)}")
    return statistics.median(found)


def _time_reader(cluster: Cluster) -> NewReader:
    began = time.monotonic()
    pod = start_reader(cluster)
    ready, age, fetched = time.monotonic() - began, cluster.age(pod), written_bytes(cluster.main_process(pod))
    with cluster.instance(pod).connect() as connection:
        began = time.monotonic()
        if connection.execute(BY_KEY).fetchone() is None:
            raise BenchmarkFailed("the new reader lacks a row")
        indexed = time.monotonic() - began
    return NewReader(ready_s=ready, process_s=age, fetched_mb=fetched / 1e6, indexed_ms=1000 * indexed)


def _fail_over(cluster: Cluster) -> float:
    """Kill the PostgreSQL of the only instance; return the seconds until the writer endpoint commits again."""
    endpoint = cluster.endpoint
    began = time.monotonic()
    cluster.kill_writer()

    def commits() -> bool:
        try:
            with endpoint.connect() as connection:
                connection.execute(WRITE)
            return True
        except psycopg.Error:
            return False

    cluster.until(commits, "nothing is committed after the writer's end")
    took = time.monotonic() - began
    cluster.until(lambda: cluster.whole(0), "the cluster does not become whole")
    return took


@contextmanager
def writing(bench: PgBench, database: Database, *, rate: float = RATE, clients: int = CLIENTS) -> Iterator[None]:
    """Have pgbench commit at a fixed rate from a second before the block until its end, evenly in all copies."""
    copies, env = list_copies(database), {"PGPASSWORD": database.password}
    words = [*SIMPLE, f"--rate={rate / len(copies)}", f"--client={max(1, clients // len(copies))}", "--no-vacuum"]
    with ExitStack() as stack:
        for each in copies:
            command = [bench.program, *words, f"--time={COMMAND_S:.0f}", each.conninfo]
            stack.enter_context(loading(command, cwd=bench.scratch, env=env, warm_s=WARM_S * (each is copies[-1])))
        yield


def start_reader(cluster: Cluster) -> str:
    """Add a reader to a cluster without one; return its pod once it answers and has all log of this moment."""
    end = cluster.flushed()
    pod = request_reader(cluster)
    find_reader = cache(cluster.instance)

    def answers() -> bool:
        """Ask in one session: a login for each question would take a third of a processor from the reader."""
        try:
            with find_reader(pod).connect() as connection:
                cluster.until(lambda: connection.execute(REPLAYED, (end,)).fetchone() == (True,), "replay is behind")
            return True
        except (psycopg.OperationalError, BenchmarkFailed):
            return False

    cluster.until(answers, "the new reader does not answer")
    return pod


def add_standby(stock: StockServer) -> float:
    """Return the seconds until a new standby of a stock server answers. Nothing of it stays."""
    began = time.monotonic()
    with standby(stock):
        return time.monotonic() - began


@contextmanager
def standby(stock: StockServer) -> Iterator[Database]:
    """Copy a stock server and start an asynchronous standby on the copy. At the end it is stopped and deleted."""
    data = stock.root / "standby"
    source = f"host={ADDRESS} port={stock.port} user={USER} sslmode=disable"
    words = ["--checkpoint=fast", "--write-recovery-conf", "--pgdata", str(data), "--dbname", source]
    run([stock.binaries.path("pg_basebackup"), *words], cwd=stock.root, account=stock.account)
    try:
        with serving(stock, data) as database:
            yield database
    finally:
        shutil.rmtree(data)


@contextmanager
def serving(stock: StockServer, data: Path, env: Mapping[str, str] | None = None) -> Iterator[Database]:
    """Run PostgreSQL on another directory beside a stock server, which has the same settings but for the port."""
    port, log = stock.port + 50, data.with_suffix(".log")
    command = [stock.binaries.path("postgres"), "-D", str(data), "-c", f"port={port}"]
    server = start(command, cwd=stock.root, log=log, account=stock.account, env=env)
    try:
        database = Database(host=ADDRESS, port=port, user=USER, name="app")
        _await_answer(database, log)
        yield database
    finally:
        end(server, signal.SIGQUIT)


def _await_answer(database: Database, log: Path) -> None:
    """Wait until a server answers a query; BenchmarkFailed with the end of its log after START_S."""
    until = time.monotonic() + START_S
    while time.monotonic() < until:
        try:
            with database.connect() as connection:
                connection.execute("SELECT pg_is_in_recovery()")
            return
        except psycopg.OperationalError:
            time.sleep(POLL_S)
    raise BenchmarkFailed(f"the server does not answer: {log.read_text(errors='replace')[-1500:]}")


def summarise_readers(gigabytes: float, readers: Sequence[NewReader]) -> dict[str, float]:
    """Return the medians, and the slowest time."""
    figures = {
        "reader.ready_s": statistics.median(each.ready_s for each in readers),
        "reader.ready.max_s": max(each.ready_s for each in readers),
        "reader.process_s": statistics.median(each.process_s for each in readers),
        "reader.fetched_mb": statistics.median(each.fetched_mb for each in readers),
        "reader.indexed_ms": statistics.median(each.indexed_ms for each in readers),
    }
    return name_by_size(gigabytes, figures)


def summarise_failovers(gigabytes: float, seconds: Sequence[float]) -> dict[str, float]:
    """Return the median, and the slowest time."""
    figures = {"failover.noreader_s": statistics.median(seconds), "failover.noreader.max_s": max(seconds)}
    return name_by_size(gigabytes, figures)


def name_by_size(gigabytes: float, figures: Mapping[str, float]) -> dict[str, float]:
    """Return rounded figures under keys that end with the size of the database."""
    return {f"{key}.{gigabytes:g}gb": round(figure, 2) for key, figure in figures.items()}
