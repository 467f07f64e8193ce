"""The parts on databases of several sizes: new readers, their queries, and time travel. One cluster grows for all.

Only the first sizes are loaded through the log. A larger one is made of copies of that database, which PostgreSQL
copies file by file: the storage nodes hold all their pages, but six copies of their log would fill the disk.
"""

import os
import shutil
from collections.abc import Sequence
from contextlib import ExitStack
from functools import cache, partial

from benchmarks import attach, bulk, reading, settings, travel
from benchmarks.cluster import Cluster
from benchmarks.pgbench import Database
from benchmarks.plan.course import Course
from benchmarks.plan.run import Run
from benchmarks.processes import BenchmarkFailed
from benchmarks.settling import await_image, await_pages
from benchmarks.stock import StockServer
from benchmarks.tables import Results


def measure(run: Run, course: Course) -> None:
    """Measure Borealis at each size, and then stock PostgreSQL, so that the disk never holds the largest of both."""
    sizes = attach.choose_sizes(run.size.database_gb, shutil.disk_usage(run.scratch).free, run.say)
    if run.size.tables_gb not in sizes:
        raise BenchmarkFailed("the disk is too small: name another one (DIR=...)")
    with ExitStack() as stack:
        with run.running("growing", readers=0, parameters={}) as cluster:
            stock = stack.enter_context(run.stock("nofsync", settings.ask(cluster.database), checkpoints={}))
            attach.write_history(cluster.database, run.size.attach_history_gb, run.say)
            for gigabytes in sizes:
                if course.wants("attach", "reading", "travel"):
                    _measure_size(run, course, cluster, stock, gigabytes)
        _measure_native(run, course, stock, sizes)


def _measure_size(run: Run, course: Course, cluster: Cluster, stock: StockServer, gigabytes: float) -> None:
    """Backtracks and failovers come last, because the writer fetches all its pages again after them."""
    bench, rounds, say = run.bench, run.size.rounds, run.say

    def add_readers() -> Results:
        found = attach.summarise_readers(gigabytes, attach.measure_readers(bench, cluster, rounds=rounds, say=say))
        return {"attach.history_gb": run.size.attach_history_gb, **found}

    def read() -> Results:
        _grow(run, stock.database, gigabytes)
        os.sync()
        found = reading.measure(bench, cluster, stock, rounds=rounds, seconds=run.size.seconds, say=say)
        return reading.summarise(gigabytes, found)

    def fail_over() -> Results:
        return attach.summarise_failovers(gigabytes, attach.measure_failovers(cluster, rounds=rounds, say=say))

    await_pages(cluster)
    _grow(run, cluster.database, gigabytes)
    bulk.make_image_due(cluster.database)
    say("waiting for the image")
    await_image(cluster)
    os.sync()
    course.attempt("attach", add_readers, last=False)
    if gigabytes == run.size.tables_gb:
        course.attempt("reading", read)
    from_backup = gigabytes <= run.size.backed_up_gb
    go_back = partial(
        travel.measure, bench, cluster, gigabytes=gigabytes, rounds=rounds, from_backup=from_backup, say=say
    )
    course.attempt("travel", go_back, last=False)
    course.attempt("attach", fail_over, last=False)


def _measure_native(run: Run, course: Course, stock: StockServer, sizes: Sequence[float]) -> None:
    """Time pg_basebackup once for both parts whose peer it is."""

    @cache
    def time_copy(gigabytes: float) -> float:
        _grow(run, stock.database, gigabytes)
        os.sync()
        return attach.measure_native(run.bench, stock, rounds=run.size.base_backups, say=run.say)

    def measure_as(key: str, gigabytes: float) -> Results:
        return {f"{key}.{gigabytes:g}gb": round(time_copy(gigabytes), 2)}

    for gigabytes in sizes:
        for part, key in (("attach", "reader.native_s"), ("travel", "travel.native_s")):
            course.attempt(part, partial(measure_as, key, gigabytes), last=gigabytes == sizes[-1])


def _grow(run: Run, database: Database, gigabytes: float) -> None:
    run.say(f"growing the database at port {database.port} to {gigabytes:g} GB")
    if gigabytes <= run.size.tables_gb:
        attach.load(run.bench, database, gigabytes)
    else:
        attach.copy_database(database, round(gigabytes / run.size.tables_gb))
