"""Times what begins with a page image: a new reader, a backtrack, a clone, and a failover without readers.

Each time runs from the request until the right answer.
"""

import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final

import psycopg
from borealis_manage.operations.backtracks import await_backtrack, begin_backtrack
from borealis_manage.operations.times import render_time

from benchmarks.cluster import Cluster
from benchmarks.pgbench import Database
from benchmarks.processes import BenchmarkFailed
from benchmarks.settling import have_readers
from benchmarks.stock import POSITION

WITH_BACKTRACK: Final = {"backtrackWindow": 1}
LIMIT_S: Final = 900.0
ASK_S: Final = 0.05
LAST_MARK: Final = "SELECT max(number) FROM marks"
MARK: Final = (
    "CREATE TABLE IF NOT EXISTS marks (number int)",
    "INSERT INTO marks SELECT coalesce(max(number), 0) + 1 FROM marks RETURNING number",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Moment:
    """A point in time between two marks."""

    time: str  # in RFC 3339
    mark: int  # the last one before it


def mark_moment(database: Database) -> Moment:
    """Return the present moment, which lies between two commits that a query can tell apart."""
    moment = Moment(mark=database.ask(*MARK), time=render_time(datetime.now(UTC)))
    database.ask("SELECT pg_sleep(0.01)", *MARK)
    return moment


def add_reader(cluster: Cluster) -> tuple[Database, float]:
    """Add a reader. Return it once it shows all commits of this moment, and the seconds until then."""
    before = set(cluster.readers())
    end = cluster.database.ask(POSITION)
    began = time.monotonic()
    cluster.patch({"readers": len(before) + 1})
    cluster.until(lambda: set(cluster.readers()) - before, "there is no pod for the new reader", every=ASK_S)
    (pod,) = set(cluster.readers()) - before
    reader = cluster.instance(pod)

    def has_replayed() -> bool:
        """Ask in one session: a login for each question would take a third of a processor from the reader.

        An error ends the session, as a conflict with recovery may do, and the caller opens another one.
        """
        with reader.connect() as session:
            question = f"SELECT pg_last_wal_replay_lsn() - '0/0' >= {end}".encode()
            cluster.until(
                lambda: session.execute(question).fetchone() == (True,),
                "the new reader does not catch up",
                seconds=LIMIT_S,
                every=ASK_S,
            )
        return True

    _await(cluster, has_replayed)
    return reader, time.monotonic() - began


def time_reader(cluster: Cluster) -> float:
    """Add a reader to a cluster that has none, and remove it again."""
    _, seconds = add_reader(cluster)
    have_readers(cluster, 0)
    return seconds


def time_backtrack(cluster: Cluster, moment: Moment) -> float:
    """Take a cluster without readers back to a moment."""
    began = time.monotonic()
    path = begin_backtrack(cluster.client(), "default", cluster.name, {"time": moment.time})
    await_backtrack(cluster.client(), path, lambda _: None, timeout=LIMIT_S)
    seconds = _await_mark(cluster, moment) - began
    have_readers(cluster, 0)
    return seconds


def create_clone(cluster: Cluster, moment: Moment, spec: Mapping[str, object]) -> Cluster:
    """Return a copy-on-write clone as of a moment, with these further fields, once it is available."""
    source = {"cluster": cluster.name, "mode": "copyOnWrite", "time": moment.time}
    clone = replace(cluster, name="clone").create({"source": source, **spec})
    clone.until(lambda: clone.status().get("status") == "available", "the clone does not begin", seconds=LIMIT_S)
    return clone


def time_clone(cluster: Cluster, moment: Moment, spec: Mapping[str, object] | None = None) -> float:
    """Clone a cluster as of a moment, with these further fields, and delete the clone."""
    began = time.monotonic()
    clone = create_clone(cluster, moment, spec or {})
    seconds = _await_mark(clone, moment) - began
    clone.delete()
    return seconds


def time_failover(cluster: Cluster) -> float:
    """Kill the server of the only instance, and wait until the writer endpoint commits again."""
    endpoint = cluster.endpoint
    writer = cluster.writer
    began = time.monotonic()
    cluster.kill_server(writer)
    _await(cluster, lambda: endpoint.ask(*MARK))
    seconds = time.monotonic() - began
    have_readers(cluster, 0)
    return seconds


def _await_mark(cluster: Cluster, moment: Moment) -> float:
    """Return when the writer endpoint answers, by the monotonic clock. BenchmarkFailed if the answer is wrong."""
    endpoint = cluster.endpoint
    _await(cluster, lambda: endpoint.ask(LAST_MARK))
    answered = time.monotonic()
    if (found := endpoint.ask(LAST_MARK)) != moment.mark:
        raise BenchmarkFailed(f"{cluster.name} has the mark {found} instead of {moment.mark}")
    return answered


def _await(cluster: Cluster, ask: Callable[[], object]) -> None:
    """Wait for a true answer. A server that is unreachable is asked again."""

    def answers() -> object:
        with suppress(psycopg.OperationalError):
            return ask()
        return None

    cluster.until(answers, "there is no answer", seconds=LIMIT_S, every=ASK_S)
