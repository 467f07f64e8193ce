"""Sustained load: TPC-B with PostgreSQL's default checkpoints, long enough to include some of them.

After a checkpoint stock PostgreSQL logs each page whole when it first changes; Borealis does not need that
(`full_page_writes`). The results therefore have the bytes of log and the longest transaction beside the rate. The
configurations take turns. Each turn of a stock server begins after a checkpoint, because one that is still running
would slow down the next configuration's turn.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from benchmarks.pgbench import Database, PgBench
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import BOREALIS, Say, order, spread
from benchmarks.settings import ask
from benchmarks.tpcb import Target

CLIENTS: Final = 16
KEY: Final = f"sustained.c{CLIENTS}"
BASELINES: Final = ("any4", "any4tls")
ALIKE: Final = ("checkpoint_timeout", "max_wal_size", "checkpoint_completion_target", "shared_buffers")


@dataclass(frozen=True, slots=True, kw_only=True)
class Turn:
    """Result of one turn of a configuration."""

    tps: float
    transactions: int
    wal_bytes: int
    longest_ms: float


def prepare(bench: PgBench, targets: Mapping[str, Target], *, scale: int, warm_s: float, say: Say) -> None:
    """Load the tables and warm up; BenchmarkFailed unless all servers have the same checkpoint settings."""
    in_force = {name: ask(target.database) for name, target in targets.items()}
    for setting in ALIKE:
        chooses = BOREALIS if setting == "max_wal_size" else None  # its agent does, for the pace of images
        if len({each[setting] for name, each in in_force.items() if name != chooses}) > 1:
            raise BenchmarkFailed(f"{setting} differs: { ({name: each[setting] for name, each in in_force.items()}) }")
    for name, target in targets.items():
        say(f"loading scale {scale} into {name}")
        bench.load(target.database, scale)
        bench.measure(target.database, clients=CLIENTS, seconds=warm_s)


def measure(
    bench: PgBench, targets: Mapping[str, Target], *, rounds: int, seconds: float, say: Say
) -> dict[str, Sequence[Turn]]:
    """Return one turn for each configuration and round."""
    found: dict[str, list[Turn]] = {name: [] for name in targets}
    for number in range(rounds):
        for name in order(list(targets), number):
            found[name].append(turn := _turn(bench, targets[name].database, name, seconds))
            each = turn.wal_bytes / turn.transactions
            say(
                f"round {number + 1}/{rounds}, sustained, {name}: {turn.tps:.0f} tps, {each:.0f} bytes of log a "
                f"transaction, longest {turn.longest_ms:.0f} ms"
            )
    return {name: turns for name, turns in found.items()}


def _turn(bench: PgBench, database: Database, name: str, seconds: float) -> Turn:
    if name != BOREALIS:
        _checkpoint(database)
    before = _position(database)
    measured = bench.measure(database, clients=CLIENTS, seconds=seconds)
    return Turn(
        tps=measured.tps,
        transactions=measured.transactions,
        wal_bytes=_position(database) - before,
        longest_ms=max(measured.latencies),
    )


def _checkpoint(database: Database) -> None:
    with database.connect() as connection:
        connection.execute("CHECKPOINT")


def _position(database: Database) -> int:
    """Return the end of the log in bytes."""
    with database.connect() as connection:
        row = connection.execute("SELECT (pg_current_wal_lsn() - '0/0'::pg_lsn)::bigint").fetchone()
    assert row is not None
    return int(str(row[0]))


def summarise(found: Mapping[str, Sequence[Turn]]) -> dict[str, float]:
    """Return the ratios by round, and over all turns the rate, the log of a transaction and the longest one."""
    summary: dict[str, float] = {}
    rates = {name: [turn.tps for turn in turns] for name, turns in found.items()}
    for baseline in BASELINES:
        if baseline in rates:
            summary |= spread(f"{KEY}.vs_{baseline}", rates[BOREALIS], rates[baseline])
    for name, turns in found.items():
        own = KEY if name == BOREALIS else f"{KEY}.{name}"
        summary[f"{KEY}.{name}.tps"] = round(sum(rates[name]) / len(turns), 1)
        summary[f"{own}.wal_bytes"] = round(sum(t.wal_bytes for t in turns) / sum(t.transactions for t in turns))
        summary[f"{own}.max_ms"] = round(max(turn.longest_ms for turn in turns), 1)
    return summary
