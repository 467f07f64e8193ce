"""Failover, switchover and new readers under load: the seconds that a client notices.

A kill is SIGKILL to the writer's server. The time of a failover is the time without an acknowledged commit, as
recorded by the ledger's clients, which connect to the writer endpoint like any application.
"""

import asyncio
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

from borealis_local.ledger.audit import audit
from borealis_local.ledger.book import Outcome, is_acked_after, parse_attempts, read_book
from borealis_local.ledger.clients import read_ids

from benchmarks.cluster import Cluster
from benchmarks.local_cluster import LocalCluster
from benchmarks.processes import BenchmarkFailed, end
from benchmarks.rounds import Say

READERS: Final = 2
CLIENTS: Final = 4
SETTLE_S: Final = 1.0  # seconds of load before each kill
LIMIT_S: Final = 90.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Kills:
    """What clients noticed of all kills, or of all switchovers."""

    gaps_s: list[float]  # without an acknowledged commit, after each kill
    lost: int  # acknowledged commits that are not in the database


def measure_kills(cluster: LocalCluster[Any], scratch: Path, *, count: int, say: Say) -> Kills:
    """Kill the writer's server `count` times under load, and look for all acknowledged commits at the end."""
    return _measure(cluster, scratch, "kill", cluster.kill_writer, count=count, say=say)


def measure_switchovers(cluster: LocalCluster[Any], scratch: Path, *, count: int, say: Say) -> dict[str, float]:
    """Have the writer hand over `count` times under load, as `borealis failover` does, and return the figures."""
    found = _measure(cluster, scratch, "switchover", cluster.switch_over, count=count, say=say)
    return {
        "switchover.gap_s": round(statistics.median(found.gaps_s), 2),
        "switchover.max_s": round(max(found.gaps_s), 2),
        "switchover.lost": found.lost,
    }


def _measure(
    cluster: LocalCluster[Any], scratch: Path, name: str, end_writer: Callable[[], None], *, count: int, say: Say
) -> Kills:
    book, moments = scratch / f"{name}.jsonl", list[float]()
    load = cluster.ledger(book, scratch / "ledger.log", clients=CLIENTS)
    try:
        _await_commit(book, 0.0, scratch)
        for number in range(count):
            offset = book.stat().st_size
            time.sleep(SETTLE_S)
            moments.append(time.time())
            end_writer()
            _await_commit(book, time.time() + 0.2, scratch)  # on a busy machine the kill itself takes longer
            cluster.until(lambda: cluster.whole(READERS), f"the cluster does not become whole after a {name}")
            say(f"{name} {number + 1}/{count}: {gaps(book, moments[-1:], offset)[0]:.2f} s without a commit")
    finally:
        end(load)
    lost = count_lost(cluster, book)
    say(f"{lost} acknowledged commits are lost")
    return Kills(gaps_s=gaps(book, moments), lost=lost)


def count_lost(cluster: LocalCluster[Any], book: Path) -> int:
    """Return how many acknowledged commits of a ledger's book are not in the database."""
    run, entries = read_book(book)
    return len(audit(entries, asyncio.run(read_ids(cluster.login.uri, run, patience=LIMIT_S))).lost)


def summarise(kills: Kills) -> dict[str, float]:
    """Return the figures as flat keys."""
    return {
        "failover.sigkill.median_s": round(statistics.median(kills.gaps_s), 2),
        "failover.sigkill.max_s": round(max(kills.gaps_s), 2),
        "failover.kills": len(kills.gaps_s),
        "failover.lost": kills.lost,
    }


def gaps(book: Path, moments: list[float], offset: int = 0) -> list[float]:
    """Return the longest time between two acknowledged commits after each moment and before the next one.

    Only lines that begin behind `offset` are read: to parse a long book after each kill takes longer than the kill.
    """
    with book.open(encoding="utf-8") as file:
        file.seek(offset)
        entries = parse_attempts(file.read().split("\n")[1:-1])
    ends = sorted(entry.end for entry in entries if entry.outcome is Outcome.ACKED)
    return [longest(ends, since, until) for since, until in zip(moments, [*moments[1:], float("inf")], strict=True)]


def longest(ends: list[float], since: float, until: float) -> float:
    """Return the longest time without a commit that overlaps [since, until)."""
    spans = [(a, b) for a, b in pairwise(ends) if b > since and a < until]
    return max((b - a for a, b in spans), default=0.0)


def add_reader(cluster: Cluster, *, readers: int) -> float:
    """Add one reader; return the seconds until it is ready and answers a query."""
    before = set(cluster.readers())
    began = time.monotonic()
    cluster.scale(readers + 1)
    cluster.until(lambda: len(set(cluster.readers()) - before) == 1, "the new reader does not become ready")
    (pod,) = set(cluster.readers()) - before
    with cluster.instance(pod).connect() as connection:
        row = connection.execute("SELECT pg_is_in_recovery()").fetchone()
    if row is None or row[0] is not True:
        raise BenchmarkFailed(f"{pod} is no reader")
    return time.monotonic() - began


def _await_commit(book: Path, since: float, scratch: Path) -> None:
    """Wait until a commit that began after `since` is acknowledged."""
    # To read a long book from its beginning would take processor time from the failover
    deadline, offset = time.monotonic() + LIMIT_S, book.stat().st_size if book.exists() else 0
    while time.monotonic() < deadline:
        if book.exists():
            with book.open("rb") as file:
                file.seek(offset)
                lines = file.read()
            whole = lines[: lines.rfind(b"\n") + 1]
            offset += len(whole)
            if any(is_acked_after(line, since) for line in whole.splitlines()):
                return
        time.sleep(0.05)
    said = (scratch / "ledger.log").read_text(errors="replace")[-800:]
    raise BenchmarkFailed(f"no commit was acknowledged for {LIMIT_S:.0f} s: {said}")
