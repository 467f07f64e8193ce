"""What a logical slot costs the writer, beyond the decoding that stock PostgreSQL does too.

Two clusters and two stock servers commit at one rate at the same time, so that the machine's changing speed affects all
alike. In each round, one of each pair has a consumer.
"""

from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Final

from borealis_engine.contract.names import REPLICATION

from benchmarks import processes, settings
from benchmarks.cluster import Cluster
from benchmarks.pgbench import TPCB, Database
from benchmarks.plan.run import Run
from benchmarks.rounds import spread
from benchmarks.usage import Meter, totals_by_root

PARAMETERS: Final = {**settings.CHECKPOINTS, "wal_level": "logical"}
RATE: Final = 150  # commits a second of each server
OURS, STOCK = ("borealis0", "borealis1"), ("slots0", "slots1")
_MAY_REPLICATE: Final = "select from pg_roles where rolname = user and rolreplication"


def measure(run: Run) -> dict[str, float]:
    run.say("CPU time of commits, with and without a consumer of a logical slot")
    with ExitStack() as stack:
        databases, roots = dict[str, Database](), dict[int, str]()
        for name in OURS:
            cluster = stack.enter_context(run.running(name, readers=0, parameters=PARAMETERS))
            databases[name], roots[cluster.main_process(cluster.status()["writer"])] = _allow_slots(cluster), name
        for name in STOCK:
            stock = stack.enter_context(run.stock(name, settings.ask(databases[OURS[0]]), checkpoints=PARAMETERS))
            databases[name], roots[stock.roots[0]] = stock.database, name
        for database in databases.values():
            run.bench.load(database, 2)
        rounds = [_measure_round(run, databases, roots, number % 2) for number in range(run.size.slot_rounds)]
    ours, ours_plain, theirs, theirs_plain = zip(*rounds, strict=True)
    expected = [plain + more - less for plain, more, less in zip(ours_plain, theirs, theirs_plain, strict=True)]
    return {
        **spread("slots.borealis_ratio", ours, ours_plain),
        **spread("slots.stock_ratio", theirs, theirs_plain),
        **spread("slots.beyond_ratio", ours, expected),
    }


def _allow_slots(cluster: Cluster) -> Database:
    with (database := cluster.database).connect() as connection:
        connection.execute(f"grant {REPLICATION} to current_user".encode())
        cluster.until(lambda: bool(connection.execute(_MAY_REPLICATE).fetchall()), "the privilege to replicate")
    return database


def _measure_round(run: Run, databases: Mapping[str, Database], roots: Mapping[int, str], first: int) -> list[float]:
    """Return the CPU seconds of a commit: Borealis with a consumer and without one, then the same of stock."""
    names = [pair[each] for pair in (OURS, STOCK) for each in (first, 1 - first)]
    load = partial(run.bench.measure, clients=4, seconds=run.size.slot_s, script=(*TPCB, f"--rate={RATE}"))
    with _consuming(run, databases[names[0]]), _consuming(run, databases[names[2]]), ThreadPoolExecutor(4) as threads:
        meter = Meter(roots, partial(totals_by_root, roots))
        results = list(threads.map(load, (databases[name] for name in names)))
        used = meter.read()
    costs = [used[name] / result.transactions for name, result in zip(names, results, strict=True)]
    run.say("CPU ms a commit: {:.3f} with, {:.3f} without; stock {:.3f} and {:.3f}".format(*(1000 * s for s in costs)))
    return costs


@contextmanager
def _consuming(run: Run, database: Database) -> Iterator[None]:
    """Stream all changes during a block, and confirm them every second."""
    command = [run.binaries.path("pg_recvlogical"), f"--dbname={database.conninfo}", "--slot=bench"]
    call = partial(processes.run, cwd=run.scratch, env=(env := {"PGPASSWORD": database.password}))
    call([*command, "--create-slot"])
    streaming = [
        "--start",
        "--no-loop",
        f"--file={run.scratch / str(database.port)}.changes",
        "--status-interval=1",
        "--fsync-interval=1",
    ]
    with processes.loading([*command, *streaming], cwd=run.scratch, env=env):
        yield
    drop = [f"--dbname={database.conninfo} replication=database", "--command=DROP_REPLICATION_SLOT bench WAIT"]
    call([run.binaries.path("psql"), *drop])
