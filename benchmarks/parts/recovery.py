"""A failover, a new reader, a clone and the restore of a dropped table, beside stock PostgreSQL with the same data."""

import time
from functools import partial
from typing import Final

from benchmarks import accounts
from benchmarks.parts.starting import IMAGE_DUE, SMALL_GB, SMALL_SCALE, WIDTH
from benchmarks.pgbench import Database
from benchmarks.recovery import events
from benchmarks.recovery.borealis import BorealisDeployment
from benchmarks.recovery.peer import deploying
from benchmarks.rounds import Results, compare
from benchmarks.run import Run
from benchmarks.settling import await_image
from benchmarks.starts import WITH_BACKTRACK

EVENTS: Final = {  # the peer's recoveries come first, because each turn adds WAL segments to its archive
    "recovery.clone": events.time_clone,
    "recovery.undo": events.time_undo,
    "recovery.reader": events.time_reader,
    "recovery.failover": events.time_failover,
}
DISK_COPIES: Final = 18  # of the database: five on each side, the page images, and the WAL of the load
REPEAT_UNTIL_S: Final = 300.0  # a comparison that begins so early in the part may repeat one round


def measure(run: Run) -> Results:
    """Return the seconds of each event on both sides, and the size of the database."""
    began = time.monotonic()
    run.require_space(DISK_COPIES * SMALL_GB * run.size.recovery_scale / SMALL_SCALE)
    with deploying(run, partial(_load, run)) as peer, run.cluster("recovery", WITH_BACKTRACK) as cluster:
        _load(run, cluster.database)
        cluster.database.ask(IMAGE_DUE)
        await_image(cluster)
        ours = BorealisDeployment(cluster=cluster)
        ours.await_rest()
        size = peer.writer.ask("SELECT pg_database_size(current_database())")
        found = {"recovery.gb": round(size / 1e9, 2)}
        for key, time_event in EVENTS.items():
            has_time = time.monotonic() - began < REPEAT_UNTIL_S
            repeats = min(run.size.repeats, 1) if has_time else 0
            take_turn = partial(events.take_turn, time_event)
            found |= compare(key, ours, peer, take_turn, run.size.rounds, run.say, repeats=repeats)
    return found


def _load(run: Run, database: Database) -> None:
    run.say(f"loading scale {run.size.recovery_scale}")
    accounts.load(run.bench, database, run.size.recovery_scale, width=WIDTH, fillfactor=90)
    database.ask(*events.CREATE_TABLE)
    run.say("loaded")
