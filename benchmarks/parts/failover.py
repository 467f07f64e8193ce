"""Failovers and switchovers under load: the time without an acknowledged commit, as clients see it."""

import asyncio
import statistics
import time
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

from borealis_local.ledger.audit import audit
from borealis_local.ledger.book import Outcome, is_acked_after, parse_attempts, read_book
from borealis_local.ledger.clients import read_ids
from borealis_manage.operations.failovers import await_failover

from benchmarks.cluster import Cluster, MeasuredCluster
from benchmarks.mysql.cluster import MysqlCluster
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Results
from benchmarks.run import Run
from benchmarks.settling import have_readers

READERS: Final = 2
SETTLE_S: Final = 1.0  # seconds of load before each kill
LIMIT_S: Final = 90.0


def measure_postgresql(run: Run) -> Results:
    """Return the figures of PostgreSQL, for clients of the writer endpoint, of a list of hosts, and of the proxy."""

    def has_proxy() -> bool:
        return any((each["type"], each["status"]) == ("ProxyReady", "True") for each in cluster.status()["conditions"])

    with Cluster.local_mode(run.scratch / "failover") as cluster:
        have_readers(cluster.create({}), READERS)
        results = _end_writers(run, cluster, "failover", cluster.uri())
        results |= _end_writers(run, cluster, "failover.hosts", cluster.borealis("uri", cluster.name, "--multi-host"))
        cluster.patch({"proxy": {"enabled": True}})
        cluster.until(has_proxy, "the proxy is not ready")
        return results | _end_writers(run, cluster, "failover.proxy", cluster.borealis("uri", cluster.name, "--proxy"))


def measure_mysql(run: Run) -> Results:
    """Return the figures of MySQL, for clients of the writer endpoint."""
    with MysqlCluster.local_mode(run.scratch / "mysql.failover") as cluster:
        have_readers(cluster.create({}), READERS)
        return _end_writers(run, cluster, "mysql.failover", cluster.uri())


def _end_writers(run: Run, cluster: MeasuredCluster[Any], key: str, uri: str) -> dict[str, float]:
    """Switch over and kill a writer in each round, and look for all acknowledged commits at the end."""

    def switch_over() -> None:
        cluster.patch({"failover": (request := {"epoch": cluster.status()["epoch"]})})
        await_failover(cluster.client(), cluster.name, request, lambda _: None, LIMIT_S)

    events: dict[str, Callable[[], None]] = {
        "switchover": switch_over,
        "sigkill": lambda: cluster.kill_server(cluster.writer),
    }
    seconds = {event: list[float]() for event in events}
    scratch = cluster.scratch
    book = scratch / f"{key}.jsonl"
    load = cluster.start_ledger(book, uri=uri)
    try:
        _await_commit(book, 0.0, scratch)
        for event in [*events] * run.size.rounds:
            offset = book.stat().st_size
            time.sleep(SETTLE_S)
            began = time.time()
            events[event]()
            _await_commit(book, time.time() + 0.2, scratch)  # on a busy machine the kill itself takes longer
            cluster.until(lambda: cluster.healthy(READERS), "the cluster does not recover")
            seconds[event] += gaps(book, [began], offset)
            run.say(f"{key}.{event}: {seconds[event][-1]:.2f} s without a commit")
    finally:
        load.stop()
    name, entries = read_book(book)
    lost = len(audit(entries, asyncio.run(read_ids(cluster.uri(), name, patience=LIMIT_S))).lost)
    ratios = [planned / killed for planned, killed in zip(*seconds.values(), strict=True)]
    results: dict[str, float] = {
        f"{key}.lost": lost,
        f"{key}.switchover_over_sigkill": round(statistics.median(ratios), 2),
    }
    for event, times in seconds.items():
        results[f"{key}.{event}.median_s"] = round(statistics.median(times), 2)
        results[f"{key}.{event}.max_s"] = round(max(times), 2)
    return results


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


def _await_commit(book: Path, since: float, scratch: Path) -> None:
    """Wait until a commit that began after `since` is acknowledged."""
    # To read a long book from its beginning would take processor time from the failover
    deadline = time.monotonic() + LIMIT_S
    offset = book.stat().st_size if book.exists() else 0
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
