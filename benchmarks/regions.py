"""Two regions, 80 ms apart: lag, the cost of a secondary, switchovers and a large transaction."""

import os
import signal
import statistics
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import psycopg
from borealis_local.regions.database import NAME, SMALL, GlobalDatabase, run_regions
from borealis_local.regions.load import run_ledger
from borealis_local.regions.region import Region
from borealis_local.regions.wire import Order

from benchmarks import settings
from benchmarks.attach import writing
from benchmarks.cluster import Cluster
from benchmarks.lag import LIMIT_S, Connection
from benchmarks.local_cluster import ROOMY
from benchmarks.peer.accounts import make_text
from benchmarks.pgbench import Database
from benchmarks.plan.run import Run
from benchmarks.processes import COMMAND_S, BenchmarkFailed
from benchmarks.rounds import compare, percentile, sum_processor
from benchmarks.settling import await_idle, await_image
from benchmarks.usage import Meter, memory_of, totals_by_root

SCALE: Final = 10
CLIENTS: Final = 16
RATE: Final = 500  # commits a second
PROBE_S: Final = 0.02  # between two commits of the probe
POLL_S: Final = 0.002  # between two questions to the reader
LOAD_S: Final = 1.0  # before each switchover
MIB: Final = 1 << 20
MESSAGE: Final = 1 << 16  # bytes of one record of the large transaction
LARGE: Final = f"""
    SELECT count(pg_logical_emit_message(true, 'bench', substring(text FROM 1 + n %% pieces * {MESSAGE} FOR {MESSAGE})))
    FROM (SELECT %(text)s::bytea, length(%(text)s::bytea) / {MESSAGE}) given (text, pieces),
        generate_series(1, %(count)s) n
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pair:
    """Both regions of one run."""

    run: Run
    both: GlobalDatabase

    @property
    def writer(self) -> Database:
        """The primary's writer."""
        return as_cluster(self.both.primary).database

    @property
    def reader(self) -> Database:
        """The secondary's only reader."""
        cluster = as_cluster(self.both.secondary)
        return cluster.instance(cluster.instances()[0])

    def await_replay(self) -> None:
        """Wait until the secondary's reader has all that the primary has committed."""
        end, replayed = as_cluster(self.both.primary).flushed(), "SELECT pg_last_wal_replay_lsn() - '0/0' >= %s"
        with self.reader.connect() as reader:
            self.both.until(
                lambda: reader.execute(replayed, (end,)).fetchone() == (True,), "replay is behind", seconds=COMMAND_S
            )


def as_cluster(region: Region) -> Cluster:
    """Return a region as the other parts know a cluster."""
    return Cluster(root=region.local.state.parent, name=NAME)


def find_gateway(region: Region) -> int:
    """Return the process of a region's gateway."""
    return as_cluster(region).main_process(region.place()["gateway"])


def measure(run: Run) -> dict[str, float]:
    """Return all figures of the part."""
    run.say("starting two regions")
    spec = {**SMALL, "storage": dict(ROOMY), "parameters": dict(settings.CHECKPOINTS)}
    with run_regions(run.scratch / "global", spec) as both:
        pair = Pair(run=run, both=both)
        run.bench.load(pair.writer, SCALE)
        await_image(as_cluster(both.primary))
        began = time.monotonic()
        both.join()
        found = {"global.join_s": round(time.monotonic() - began, 1)}
        secondary = as_cluster(both.secondary)
        secondary.until(lambda: not secondary.missing_pages(), "the secondary's reader does not get all pages")
        for step in (_measure_lag, _measure_cost, _measure_switchovers, _measure_transaction):
            pair.await_replay()
            figures = step(pair)
            run.say(", ".join(f"{key} {value:g}" for key, value in figures.items()))
            found |= figures
    return found


def _measure_lag(pair: Pair) -> dict[str, float]:
    with pair.writer.connect() as ours, pair.reader.connect() as theirs, ThreadPoolExecutor(1) as thread:
        ours.execute("CREATE TABLE borealis_lag (id int PRIMARY KEY) WITH (autovacuum_enabled = false)")
        pair.await_replay()
        count, committed = round(pair.run.size.global_lag_s / PROBE_S), list[float]()
        with writing(pair.run.bench, pair.writer, rate=RATE, clients=CLIENTS):
            watching, before, began = thread.submit(_watch, theirs, count), _count_commits(ours), time.perf_counter()
            for number in range(1, count + 1):
                ours.execute("INSERT INTO borealis_lag VALUES (%s)", (number,))
                committed.append(time.perf_counter())
                time.sleep(max(0.0, began + number * PROBE_S - time.perf_counter()))
            reached = (_count_commits(ours) - before) / (time.perf_counter() - began)
            return {**summarise_lag(committed, watching.result()), "global.lag.rate": round(reached)}


def _count_commits(writer: Connection) -> int:
    [(count,)] = writer.execute("SELECT count(*) FROM pgbench_history")
    return int(str(count))


def _watch(reader: Connection, count: int) -> list[float]:
    """Return when the reader first showed each of the probe's rows."""
    seen, began = list[float](), time.perf_counter()
    while len(seen) < count:
        with suppress(psycopg.errors.SerializationFailure):  # replay had to remove rows that the query saw
            [(newest,)] = reader.execute("SELECT coalesce(max(id), 0) FROM borealis_lag")
            seen += [time.perf_counter()] * (int(str(newest)) - len(seen))
        if time.perf_counter() - (seen[-1] if seen else began) > LIMIT_S:
            raise BenchmarkFailed(f"the secondary's reader shows no new row for {LIMIT_S:.0f} s")
        time.sleep(POLL_S)
    return seen


def summarise_lag(committed: Sequence[float], seen: Sequence[float]) -> dict[str, float]:
    """Return the figures of the lag from the times at which each row was committed and seen."""
    lags = [1000 * (there - here) for here, there in zip(committed, seen, strict=True)]
    shares = {"p50_ms": 0.5, "p99_ms": 0.99, "max_ms": 1.0}
    figures = {f"global.lag.{what}": round(percentile(lags, share), 1) for what, share in shares.items()}
    return {**figures, "global.lag.probes": len(lags)}


def _measure_cost(pair: Pair) -> dict[str, float]:
    """Compare turns in which the primary sends its log with turns in which nobody asks for it."""
    both, run, writer = pair.both, pair.run, pair.writer
    links = {link.process.pid: "links" for link in both.links.values()}
    groups = {both.primary.supervisor: "primary", find_gateway(both.primary): "gateway", **links}
    used, commits = list[Mapping[str, float]](), list[int]()

    def take_turn(sending: bool) -> float:
        with _frozen(find_gateway(both.secondary)):  # it keeps its connection, and its region has no work
            both.order(*((Order.DROP,) if sending else (Order.CUT, Order.RESET)))
            meter = Meter([both.primary.supervisor, *links], partial(totals_by_root, groups))
            measured = run.bench.measure(writer, clients=CLIENTS, seconds=run.size.global_turn_s)
            if sending:
                used.append(meter.read())
                commits.append(measured.transactions)
            both.order(Order.RESET, Order.MEND)
        pair.await_replay()
        await_idle(as_cluster(both.primary), seconds=0.2)
        return measured.tps

    found = compare("global.tps_ratio", (True, False), take_turn, run.size.global_pairs, run.say)
    return found | sum_processor("global.cpu", used, sum(commits))


@contextmanager
def _frozen(pid: int) -> Iterator[None]:
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def _measure_switchovers(pair: Pair) -> dict[str, float]:
    both, gaps, lost = pair.both, [], 0
    for _ in range(pair.run.size.switchovers):
        with run_ledger(both, rate=RATE, direct=False) as ledger:
            time.sleep(LOAD_S)
            both.switch_over()
            ledger.await_commit(both.primary)
        gaps.append(ledger.find_longest_gap())
        lost += len(ledger.audit().lost)
    return {
        "global.switchover_s": round(max(gaps), 2),
        "global.switchover.median_s": round(statistics.median(gaps), 2),
        "global.switchover.lost": lost,
    }


def _measure_transaction(pair: Pair) -> dict[str, float]:
    gateways = {"gateway": find_gateway(pair.both.primary), "relay": find_gateway(pair.both.secondary)}
    primary, before = as_cluster(pair.both.primary), memory_of(gateways["relay"], "VmRSS")
    for pid in gateways.values():
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # proc(5): the peak begins anew
    start, count = primary.flushed(), round(pair.run.size.global_transaction_gb * 1e9 / MESSAGE)
    with pair.writer.connect() as writer:
        writer.execute(LARGE, {"text": make_text(), "count": count})
    committed = time.monotonic()
    pair.await_replay()
    return {
        "global.large.lag_s": round(time.monotonic() - committed, 1),
        "global.large.log_mb": round((primary.flushed() - start) / 1e6),
        "global.large.relay_before_mib": round(before / MIB, 1),
        **{f"global.large.{name}_mib": round(memory_of(pid, "VmHWM") / MIB, 1) for name, pid in gateways.items()},
    }
