"""What images cost: commits with the materializer at work against without it, and bytes written for each byte of log.

Each round with the materializer lies between two without it, and is compared with both. Without the materializer means
that its pod has no node to run on. The storage nodes then write log and nothing else.

TPC-B writes so little log that an image is due only every twenty minutes. So the replay target is a second here, and
before each round with the materializer so much other log is written that an image falls into it.
"""

import statistics
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from benchmarks import bulk
from benchmarks.cluster import Cluster
from benchmarks.pgbench import PgBench
from benchmarks.rounds import Say, percentile, spread
from benchmarks.settling import ASK_S, await_idle, processor_s
from benchmarks.usage import written_bytes

STORAGE: Final[Mapping[str, object]] = {"size": "50Gi", "replayTarget": "1s"}
PARAMETERS: Final[Mapping[str, str]] = {"checkpoint_timeout": "30"}  # seconds: an image begins at a checkpoint
FILL_MB: Final = 150.0  # more than an instance reads in a second
CLIENTS: Final = 16
SETTLE_S: Final = 3.0  # longer than a materializer waits between two attempts at an image


@dataclass(frozen=True, slots=True, kw_only=True)
class Round:
    """One measurement; bytes written are the sum of all storage nodes."""

    tps: float
    p99_ms: float
    commits: int
    log_bytes: int  # that PostgreSQL wrote
    written_bytes: int
    materializer_s: float  # processor seconds of the materializer and its PostgreSQL
    has_image: bool = False  # one was completed meanwhile


Rounds = Mapping[str, Sequence[Round]]  # by case


def measure(bench: PgBench, cluster: Cluster, *, rounds: int, seconds: float, without_s: float, say: Say) -> Rounds:
    """Return the rounds of both cases in pairs. A round with the materializer is in two pairs."""

    def take_round_without() -> Round:
        await_idle(cluster)
        with _without(cluster):
            measured = _round(bench, cluster, without_s)
            bulk.make_image_due(cluster.database)  # without such a backlog the operator starts no materializer
        return measured

    found: dict[str, list[Round]] = {"with": [], "without": []}
    before = take_round_without()
    for number in range(rounds):
        cluster.until(lambda: bool(cluster.statuses().materializers()), "no materializer starts", pause=ASK_S)
        await_idle(cluster, SETTLE_S)
        bulk.load(cluster.database, FILL_MB)
        during, after = _round(bench, cluster, seconds), take_round_without()
        say(f"round {number + 1}/{rounds}: {before.tps:.0f} tps without, {during.tps:.0f} with, then {after.tps:.0f}")
        found["with"] += [during, during]
        found["without"] += [before, after]
        before = after
    return found


@contextmanager
def _without(cluster: Cluster) -> Iterator[None]:
    """Delete the materializer, and leave its successor no node until the block ends."""
    cluster.schedule(on=False)
    try:
        cluster.delete_pod(cluster.materializer()[0])
        yield
    finally:
        cluster.schedule(on=True)


def _round(bench: PgBench, cluster: Cluster, seconds: float) -> Round:
    pids = [member.pid for member in cluster.members()]
    log, written, used = cluster.flushed(), sum(map(written_bytes, pids)), processor_s(cluster)
    imaged = cluster.imaged()
    measured = bench.measure(cluster.database, clients=CLIENTS, seconds=seconds)
    return Round(
        tps=measured.tps,
        p99_ms=percentile(measured.latencies, 0.99),
        commits=measured.transactions,
        log_bytes=cluster.flushed() - log,
        written_bytes=sum(map(written_bytes, pids)) - written,
        materializer_s=processor_s(cluster) - used,
        has_image=cluster.imaged() > imaged,
    )


def summarise(found: Rounds) -> dict[str, float]:
    """Return the ratios by round, and the bytes and processor seconds over all rounds."""
    rows, without = found["with"], found["without"]
    log = _written_per_log(without)
    return {
        **spread("pages.tps_ratio", [each.tps for each in rows], [each.tps for each in without]),
        **spread("pages.p99_ratio", [each.p99_ms for each in rows], [each.p99_ms for each in without]),
        "pages.with.tps": round(statistics.median(each.tps for each in rows), 1),
        "pages.without.tps": round(statistics.median(each.tps for each in without), 1),
        "pages.with_image": round(statistics.mean(each.has_image for each in rows), 2),
        "log.written_per_wal": round(log, 2),
        "pages.written_per_wal": round(_written_per_log(rows) - log, 2),
        "pages.materializer_s": round(
            1000 * sum(each.materializer_s for each in rows) / sum(each.commits for each in rows), 3
        ),
    }


def _written_per_log(rows: Sequence[Round]) -> float:
    return sum(each.written_bytes for each in rows) / sum(each.log_bytes for each in rows)
