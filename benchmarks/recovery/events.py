"""Times a failover, a new reader, a clone, and the restore of a dropped table, with the same code for both sides.

Invariant: a time ends only after the right answer. A wrong answer fails the part.
"""

import os
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from typing import Final, Protocol

import psycopg
from borealis_engine.testing.waiting import eventually_sync

from benchmarks.pgbench import Database
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Turn
from benchmarks.starts import LAST_MARK, MARK, Moment, mark_moment

REPLICAS: Final = 2
LIMIT_S: Final = 120.0
ASK_S: Final = 0.01
TABLE: Final = "orders"  # the table that is dropped
CREATE_TABLE: Final = (
    f"CREATE TABLE {TABLE} AS SELECT * FROM pgbench_accounts WHERE aid <= 10000",
    f"ALTER TABLE {TABLE} ADD PRIMARY KEY (aid)",
)
_LAST_ACCOUNT: Final = "SELECT md5(a::text) FROM pgbench_accounts a ORDER BY aid DESC LIMIT 1"
_CHECKSUM: Final = f"SELECT sum(hashtext(t::text)) FROM {TABLE} t"
_INDEXES: Final = f"SELECT count(*) FROM pg_indexes WHERE tablename = '{TABLE}'"


class Deployment(Protocol):
    """A writer and its replicas. An event happens on entering its block, and is cleaned up on leaving it."""

    @property
    def writer(self) -> Database:
        """The current writer."""

    def await_rest(self) -> None:
        """Wait until all commits are replicated and restorable, and no background work is left."""

    def failing_over(self) -> AbstractContextManager[Database]:
        """Kill the writer's postmaster, and yield the address of its successor."""

    def adding_reader(self) -> AbstractContextManager[Database]:
        """Yield a new replica that has replayed all commits."""

    def cloning(self, moment: Moment) -> AbstractContextManager[Database]:
        """Yield a writable copy as of a moment."""

    def restoring_table(self, moment: Moment) -> AbstractContextManager[None]:
        """Copy TABLE as of a moment into the writer."""


def take_turn(time_event: Callable[[Deployment], float], side: Deployment) -> Turn:
    """Time an event. Neither side inherits the other's dirty pages or background work."""
    os.sync()
    seconds = time_event(side)
    side.await_rest()
    return {"": seconds}


def time_failover(side: Deployment) -> float:
    """Return the seconds until a new writer has shown the last acknowledged commit, and has committed."""
    side.await_rest()
    account = side.writer.ask(_LAST_ACCOUNT)
    mark = side.writer.ask(*MARK)
    began = time.monotonic()
    with side.failing_over() as writer:
        require_answers(writer, {LAST_MARK: mark, _LAST_ACCOUNT: account})
        _retry(lambda: writer.ask(*MARK))
        return time.monotonic() - began


def time_reader(side: Deployment) -> float:
    """Return the seconds until a new replica shows the last commit."""
    account = side.writer.ask(_LAST_ACCOUNT)
    mark = side.writer.ask(*MARK)
    side.await_rest()
    began = time.monotonic()
    with side.adding_reader() as reader:
        require_answers(reader, {LAST_MARK: mark, _LAST_ACCOUNT: account})
        return time.monotonic() - began


def time_clone(side: Deployment) -> float:
    """Return the seconds until a clone has shown the state between two commits, and has committed."""
    account = side.writer.ask(_LAST_ACCOUNT)
    moment = mark_moment(side.writer)
    side.await_rest()
    began = time.monotonic()
    with side.cloning(moment) as clone:
        require_answers(clone, {LAST_MARK: moment.mark, _LAST_ACCOUNT: account})
        _retry(lambda: clone.ask(*MARK))
        return time.monotonic() - began


def time_undo(side: Deployment) -> float:
    """Return the seconds until the writer has a dropped table again, together with a later commit."""
    writer = side.writer
    writer.ask(f"UPDATE {TABLE} SET abalance = abalance + 1 WHERE aid = 1")  # so no backup has the right checksum
    checksum = writer.ask(_CHECKSUM)
    moment = mark_moment(writer)
    mark = writer.ask(f"DROP TABLE {TABLE}", *MARK)
    side.await_rest()
    began = time.monotonic()
    with side.restoring_table(moment):
        require_answers(writer, {LAST_MARK: mark, _CHECKSUM: checksum, _INDEXES: 1})
        return time.monotonic() - began


def require_answers(database: Database, expected: dict[str, object]) -> None:
    """Wait until a server answers these queries. Raise BenchmarkFailed if its first answers are not those expected."""
    columns = ", ".join(f"({query})::text" for query in expected)
    found = _retry(lambda: database.ask(f"SELECT ARRAY[{columns}]"))
    if found != [str(answer) for answer in expected.values()]:
        raise BenchmarkFailed(f"the server answers {found} instead of {expected}")


def _retry(ask: Callable[[], object]) -> object:
    """Return the first answer of a server that may still be unreachable or in recovery."""

    def attempt() -> object:
        with suppress(psycopg.OperationalError, psycopg.errors.ReadOnlySqlTransaction):
            return ask()
        return None

    return eventually_sync(attempt, "there is no answer", seconds=LIMIT_S, every=ASK_S)
