"""Gray failures: members that are slow or frozen instead of dead, and what clients notice of them.

Invariant: healthy and impaired rounds alternate on one cluster, and a round begins only when all six members are
current, so that a ratio compares commits a few seconds apart. A commit is one INSERT of a row, which does little
besides waiting for four members.
"""

import statistics
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.cluster import Cluster
from benchmarks.members import Member, await_current, delayed, frozen
from benchmarks.pgbench import Database, PgBench
from benchmarks.rounds import Say, order, percentile, spread

CLIENTS: Final = 4
CURRENT_S: Final = 60.0
COMMIT: Final = "INSERT INTO borealis_commits VALUES (1, repeat('x', 100));\n"
CASES: Final = ("healthy", "delayed", "frozen")


@dataclass(frozen=True, slots=True, kw_only=True)
class Commits:
    """A pgbench script that commits one row at a time."""

    bench: PgBench
    database: Database
    script: Path

    @classmethod
    def prepare(cls, bench: PgBench, database: Database) -> "Commits":
        """Create the table and the script."""
        script = bench.scratch / "commit.sql"
        script.write_text(COMMIT)
        script.chmod(0o644)
        with database.connect() as connection:
            connection.execute("CREATE TABLE IF NOT EXISTS borealis_commits (id int, payload text)")
        return cls(bench=bench, database=database, script=script)

    def run(self, seconds: float) -> tuple[float, ...]:
        """Commit for `seconds` and return the latency of each commit in milliseconds."""
        words = (f"--file={self.script}",)
        return self.bench.measure(self.database, clients=CLIENTS, seconds=seconds, script=words).latencies


def measure(cluster: Cluster, commits: Commits, *, rounds: int, seconds: float, say: Say) -> dict[str, list[float]]:
    """Return the p99 latency in milliseconds by case and round, and the medians under `<case>.p50`."""
    found: dict[str, list[float]] = {f"{case}{what}": [] for case in CASES for what in ("", ".p50")}
    for number in range(rounds):
        for case in order(CASES, number):
            wait_until_current(cluster)
            with _ailing(case, cluster.members()):
                taken = commits.run(seconds)
            found[case].append(percentile(taken, 0.99))
            found[f"{case}.p50"].append(percentile(taken, 0.5))
        last = ", ".join(f"{case} {found[case][-1]:.1f}" for case in CASES)
        say(f"round {number + 1}/{rounds}, p99 of commits in ms: {last}")
    wait_until_current(cluster)
    return found


def wait_until_current(cluster: Cluster) -> None:
    """Wait until every member has all log that is written at the time of the call."""
    await_current([m.address for m in cluster.members()], flush=cluster.flushed(), limit_s=CURRENT_S)


@contextmanager
def _ailing(case: str, members: Sequence[Member]) -> Iterator[None]:
    """Impair members as the case says until the block ends.

    Members 0 and 4 are in two zones; the quorum then needs all four others.
    """
    cases: Mapping[str, Callable[[], AbstractContextManager[None]]] = {
        "healthy": nullcontext,
        "delayed": lambda: delayed([members[0], members[4]]),
        "frozen": lambda: frozen([members[0]]),
    }
    with cases[case]():
        yield


def summarise(found: Mapping[str, Sequence[float]]) -> dict[str, float]:
    """Return the ratios to the healthy rounds, and the medians of the absolute figures."""
    summary = spread("gray.commit_p99_ratio", found["delayed"], found["healthy"])
    summary |= spread("gray.frozen_p99_ratio", found["frozen"], found["healthy"])
    for case in CASES:
        summary[f"gray.{case}.p50_ms"] = round(statistics.median(found[f"{case}.p50"]), 3)
        summary[f"gray.{case}.p99_ms"] = round(statistics.median(found[case]), 3)
    return summary
