"""Recovery of a large database: the undo of a DELETE, and the events of the part `recovery` that need no replica.

Neither side replicates: Borealis has one storage node, and the peer no standby. That halves the disk space.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from borealis_manage.operations import clusters
from borealis_manage.operations.past import undos
from borealis_manage.undoing.values import UndoRequest

from benchmarks import accounts, usage
from benchmarks.cluster import Cluster
from benchmarks.course import Course
from benchmarks.parts.idle import DEVELOPMENT
from benchmarks.parts.starting import IMAGE_DUE, SMALL_GB, SMALL_SCALE, WIDTH
from benchmarks.pgbench import Database
from benchmarks.processes import BenchmarkFailed
from benchmarks.recovery import deletions, events
from benchmarks.recovery.borealis import BorealisDeployment
from benchmarks.recovery.events import Deployment, require_answers
from benchmarks.recovery.peer import StockDeployment, deploying
from benchmarks.rounds import Results, compare
from benchmarks.run import Run
from benchmarks.settling import await_image, have_readers
from benchmarks.starts import WITH_BACKTRACK

GB_OF_A_BRANCH: Final = SMALL_GB / SMALL_SCALE
DISK_COPIES: Final = 2.7  # of the table: writer, materializer, and compressed on the storage node
PEER_COPIES: Final = 3.1  # primary, base backup and recovered server
DISK_BYTES_OF_A_ROW: Final = 2000  # in the part `undo-memory`
UNDO_S: Final = 7200.0
LOOK_S: Final = 0.2
EVENTS: Final = {
    "recovery.large.clone": events.time_clone,
    "recovery.large.undo": events.time_undo,
    "recovery.large.reader": events.time_reader,
}
JOB: Final = ["-m", "borealis_manage.undoing"]


def measure(run: Run, course: Course) -> None:
    """Measure the parts that share the cluster with the large table."""
    run.require_space(DISK_COPIES * GB_OF_A_BRANCH * run.size.undo_scale)
    with run.cluster("large", DEVELOPMENT) as large:
        _prepare(run, large, run.size.undo_scale, WIDTH)
        course.attempt("undo-size", partial(_compare_sizes, run, large))
        if course.wants("undo-peer", "recovery-large"):
            run.require_space(PEER_COPIES * GB_OF_A_BRANCH * run.size.undo_scale)
            with deploying(run, partial(_load_peer, run), replicas=0) as peer:
                course.attempt("recovery-large", partial(_compare_events, run, large, peer))
                course.attempt("undo-peer", partial(_compare_with_peer, run, large, peer))


def measure_memory(run: Run) -> Results:
    """Return the peak memory and the time of the undo of a tenth of a table's rows, and then of all."""
    rows = run.size.undo_rows
    run.require_space(DISK_BYTES_OF_A_ROW * rows / 1e9)
    found = dict[str, float]()
    with run.cluster("memory", DEVELOPMENT) as cluster:
        _prepare(run, cluster, rows // accounts.ACCOUNTS_OF_A_BRANCH, accounts.WIDTH)
        for name, count in (("few", rows // 10), ("many", rows)):
            seconds, peak = _watch_undo(cluster, count)
            run.say(f"undo of {count:,} rows: {seconds:.1f} s, {peak >> 20} MiB")
            figures = {"rows": count, "mib": peak >> 20, "total_s": round(seconds, 1)}
            found |= {f"undo.memory.{name}.{unit}": figure for unit, figure in figures.items()}
    return found


def _load(run: Run, scale: int, width: int, database: Database) -> None:
    run.say(f"loading scale {scale}")
    accounts.load(run.bench, database, scale, width=width, fillfactor=90)
    run.say("loaded")


def _load_peer(run: Run, database: Database) -> None:
    """Load the accounts without leaving gigabytes of recycled WAL segments."""
    database.ask("ALTER SYSTEM SET max_wal_size = '256MB'", "SELECT pg_reload_conf()")
    _load(run, run.size.undo_scale, WIDTH, database)
    database.ask("CHECKPOINT", "ALTER SYSTEM RESET max_wal_size", "SELECT pg_reload_conf()")


def _prepare(run: Run, cluster: Cluster, scale: int, width: int) -> None:
    """Load the accounts, and await their page image. The window opens afterwards, or it would retain all that WAL."""
    _load(run, scale, width, cluster.database)
    cluster.database.ask(IMAGE_DUE)
    await_image(cluster)
    cluster.patch(WITH_BACKTRACK)
    have_readers(cluster, 0)
    cluster.database.ask(IMAGE_DUE)
    await_image(cluster)


def _measure_table(database: Database) -> float:
    return float(round(database.ask(f"SELECT pg_table_size('{deletions.TABLE}')") / 1e9, 2))


def _compare_sizes(run: Run, large: Cluster) -> Results:
    with run.cluster("small", DEVELOPMENT) as small:
        _prepare(run, small, 1, WIDTH)
        found = run.compare("undo.size", large, small, deletions.time_undo)
    return {"undo.size.gb": _measure_table(large.database), **found}


def _compare_events(run: Run, large: Cluster, peer: StockDeployment) -> Results:
    ours = BorealisDeployment(cluster=large, replicas=0)
    sides: tuple[Deployment, Deployment] = (ours, peer)
    for side in sides:
        side.writer.ask(*events.CREATE_TABLE)
    found = {"recovery.large.gb": _measure_table(large.database)}
    for key, time_event in EVENTS.items():
        take_turn = partial(events.take_turn, time_event)
        found |= compare(key, *sides, take_turn, run.size.rounds, run.say, repeats=min(run.size.repeats, 1))
    return found


def _compare_with_peer(run: Run, large: Cluster, peer: StockDeployment) -> Results:
    turns = (partial(deletions.time_undo, large), partial(deletions.time_recovery, peer))
    found = compare(
        "undo.peer", *turns, lambda take: take(), run.size.rounds, run.say, repeats=min(run.size.repeats, 1)
    )
    return {"undo.peer.gb": _measure_table(large.database), **found}


def _watch_undo(cluster: Cluster, count: int) -> tuple[float, int]:
    """Delete so many accounts and undo that. Return the seconds, and the peak memory of the undo's pod in bytes."""
    deletion = deletions.delete_accounts(cluster.database, 1, count)
    choice = undos.parse_choice(deletions.find_position(cluster, deletion), (), (), "", None)
    client = cluster.client()
    live = clusters.read_named(client, cluster.name)
    request = UndoRequest(choice=choice, applies=True)
    supervisor = cluster.supervisor
    peak = 0
    began = time.monotonic()
    with ThreadPoolExecutor(1) as pool:
        undo = pool.submit(undos.run_undo, client, live, request, lambda _: None, timeout=UNDO_S)
        while not undo.done():
            peak = max(peak, _read_job_memory(supervisor))
            time.sleep(LOOK_S)
    undo.result()
    seconds = time.monotonic() - began
    require_answers(cluster.database, deletion.answers)
    if not peak:
        raise BenchmarkFailed("the process of the undo was not seen")
    return seconds, peak


def _read_job_memory(supervisor: int) -> int:
    """Return the bytes of the undo's process and its private server that the kernel cannot reclaim."""
    jobs = [each.pid for each in usage.beneath([supervisor]) if each.command.split()[1:] == JOB]
    return usage.measure_memory(jobs)
