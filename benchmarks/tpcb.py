"""pgbench on all configurations in turn, so that changes of the machine's speed affect all of them alike.

What counts is the ratio within a round, whose measurements are a few seconds apart. The order of the configurations
changes from round to round. Latency and processor time come from the same runs.
"""

import statistics
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from benchmarks.pgbench import SIMPLE, TPCB, Database, PgBench, PgBenchResult
from benchmarks.rounds import BOREALIS, Say, order, percentile, spread, sum_processor
from benchmarks.usage import Meter

BASELINES: Final = ("any4", "fsync", "nofsync")
SCRIPTS: Final[Mapping[str, Sequence[str]]] = {"tpcb": TPCB, "simple": SIMPLE}
CLOSELY: Final = (1, 16)  # numbers of clients for which TPC-B's latency and processor time are shown
PERCENTILES: Final = (("p50_ms", 0.5), ("p99_ms", 0.99), ("p999_ms", 0.999))


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """One measurement: pgbench's result, and the processor seconds that each group of processes used."""

    measured: PgBenchResult
    used: Mapping[str, float] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """A configuration: its database, and the processes whose descendants belong to it."""

    database: Database
    roots: tuple[int, ...] = ()


Rounds = Mapping[int, Mapping[str, Sequence[Sample]]]  # clients -> configuration -> one sample a round


def measure(
    bench: PgBench,
    targets: Mapping[str, Target],
    *,
    clients: Sequence[int],
    rounds: int,
    seconds: float,
    say: Say,
) -> dict[str, Rounds]:
    """Return the samples of each script by number of clients and configuration, one for each round."""
    found: dict[str, dict[int, dict[str, list[Sample]]]] = {
        script: {count: {name: [] for name in targets} for count in clients} for script in SCRIPTS
    }
    for number in range(rounds):
        for script, rows in found.items():
            for count, row in rows.items():
                for name in order(list(targets), number):
                    row[name].append(_sample(bench, targets[name], script, count, seconds))
                last = ", ".join(f"{name} {samples[-1].measured.tps:.0f}" for name, samples in row.items())
                say(f"round {number + 1}/{rounds}, {script}, {count} client{'s' if count > 1 else ''}: {last} tps")
    return {script: rows for script, rows in found.items()}


def _sample(bench: PgBench, target: Target, script: str, clients: int, seconds: float) -> Sample:
    meter = Meter(target.roots)
    measured = bench.measure(target.database, clients=clients, seconds=seconds, script=SCRIPTS[script])
    return Sample(measured=measured, used=meter.read())


def summarise(found: Rounds, script: str = "tpcb") -> dict[str, float]:
    """Return the ratios, and the medians of the absolute figures."""
    summary: dict[str, float] = {}
    for count, samples in found.items():
        rates = {name: [each.measured.tps for each in row] for name, row in samples.items()}
        for baseline in BASELINES:
            if baseline in rates:
                summary |= spread(f"{script}.c{count}.vs_{baseline}", rates[BOREALIS], rates[baseline])
        for name, row in samples.items():
            key, latencies = f"{script}.c{count}.{name}", [each.measured.latency_ms for each in row]
            summary[f"{key}.tps"] = round(statistics.median(rates[name]), 1)
            summary[f"{key}.latency_ms"] = round(statistics.median(latencies), 3)
    return summary


def latencies(found: Rounds) -> dict[str, float]:
    """Return the percentiles over the transactions of all rounds, and the median of the rounds' p99 ratios."""
    summary: dict[str, float] = {}
    for count, samples in _closely(found):
        for name, row in samples.items():
            pooled = [each for sample in row for each in sample.measured.latencies]
            for what, share in PERCENTILES:
                summary[f"latency.c{count}.{name}.{what}"] = round(percentile(pooled, share), 3)
        worst = {n: [percentile(s.measured.latencies, 0.99) for s in row] for n, row in samples.items()}
        if "any4" in worst:
            summary |= spread(f"latency.c{count}.p99_ratio", worst[BOREALIS], worst["any4"])
    return summary


def processor(found: Rounds) -> dict[str, float]:
    """Return the processor seconds of each group of processes for 1,000 commits, over all rounds."""
    summary: dict[str, float] = {}
    for count, samples in _closely(found):
        for name, row in samples.items():
            commits = sum(sample.measured.transactions for sample in row)
            summary |= sum_processor(f"cpu.c{count}.{name}", [sample.used for sample in row], commits)
    return summary


def _closely(found: Rounds) -> Iterator[tuple[int, Mapping[str, Sequence[Sample]]]]:
    return ((count, samples) for count, samples in found.items() if count in CLOSELY)
