"""pgbench against one database: every configuration has the same tables, connections and commands.

Clients connect over TCP without TLS to PostgreSQL itself, because a Service in front of it is not what is compared.
pgbench logs the latency of every transaction for all of them.
"""

import os
import re
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import psycopg

from benchmarks.processes import ENDLESS_S, BenchmarkFailed, loading, run
from benchmarks.rounds import Turn, percentile

TPCB: Final = ("--builtin=tpcb-like", "--protocol=prepared")
SIMPLE: Final = ("--builtin=simple-update", "--protocol=prepared")
SELECT: Final = ("--builtin=select-only", "--protocol=prepared")
_TPS: Final = re.compile(r"^tps = ([0-9.]+)", re.MULTILINE)
_LATENCY: Final = re.compile(r"^latency average = ([0-9.]+) ms", re.MULTILINE)
_COUNT: Final = re.compile(r"^number of transactions actually processed: ([0-9]+)", re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Database:
    """Address and credentials of a database."""

    host: str
    port: int
    user: str
    name: str
    password: str = ""
    sslmode: str = "disable"

    def connect(self) -> psycopg.Connection[tuple[object, ...]]:
        """Open a connection in autocommit mode."""
        return psycopg.connect(self.conninfo, password=self.password or None, autocommit=True, connect_timeout=10)

    def ask(self, *statements: str) -> Any:
        """Run statements in a session of their own, and return the first value of the last one, if it has any."""
        with self.connect() as connection:
            *_, last = (connection.execute(statement.encode()) for statement in statements)
            return (last.fetchone() or (None,))[0] if last.description else None

    @property
    def conninfo(self) -> str:
        """libpq's connection string, without the password."""
        return f"host={self.host} port={self.port} user={self.user} dbname={self.name} sslmode={self.sslmode}"


@dataclass(frozen=True, slots=True, kw_only=True)
class PgBenchResult:
    """Result of one run of pgbench; `latencies` has every transaction, in milliseconds and unordered."""

    tps: float
    latency_ms: float
    transactions: int
    latencies: tuple[float, ...] = ()

    @property
    def figures(self) -> Turn:
        """The rate and the latency, as the figures of a turn."""
        return {"": self.tps, "p99_ms": percentile(self.latencies, 0.99)}


@dataclass(frozen=True, slots=True, kw_only=True)
class PgBench:
    """The pgbench program of one PostgreSQL installation."""

    program: str
    scratch: Path

    def load(self, database: Database, scale: int) -> None:
        """Create the tables anew, as pgbench fills them."""
        self.initialize(database, f"--scale={scale}")

    def initialize(self, database: Database, *words: str) -> None:
        """Run `pgbench --initialize`."""
        self._run(database, "--initialize", "--quiet", *words)

    def write_script(self, name: str, statement: str) -> Sequence[str]:
        """Return a script for `measure` whose transaction is one statement."""
        path = self.scratch / f"{name}.sql"
        path.write_text(statement)
        return f"--file={path}", "--protocol=prepared"

    def measure(
        self, database: Database, *, clients: int, seconds: float, script: Sequence[str] = TPCB
    ) -> PgBenchResult:
        """Run a script for `seconds` and return its result."""
        with tempfile.TemporaryDirectory(prefix="pgbench-", dir=self.scratch) as folder:
            words = (
                *script,
                f"--client={clients}",
                f"--jobs={min(clients, 2, len(os.sched_getaffinity(0)))}",
                f"--time={max(1, round(seconds))}",
                "--no-vacuum",
                "--log",
                f"--log-prefix={folder}/log",
            )
            summary = parse(self._run(database, *words))
            texts = [path.read_text() for path in Path(folder).iterdir()]
        return PgBenchResult(
            tps=summary.tps,
            latency_ms=summary.latency_ms,
            transactions=summary.transactions,
            latencies=parse_log(texts),
        )

    def writing(self, database: Database, rate: float) -> AbstractContextManager[None]:
        """Commit simple updates at a fixed rate, from a second before the block until its end."""
        return self.running(database, clients=8, script=(*SIMPLE, f"--rate={rate}"))

    @contextmanager
    def running(self, database: Database, *, clients: int, script: Sequence[str]) -> Iterator[None]:
        """Run a script from a second before the block until its end."""
        words = [*script, f"--client={clients}", "--no-vacuum", f"--time={ENDLESS_S}", database.conninfo]
        with loading([self.program, *words], cwd=self.scratch, env={"PGPASSWORD": database.password}):
            yield

    def _run(self, database: Database, *words: str) -> str:
        env = {"PGPASSWORD": database.password} if database.password else {}
        return run([self.program, *words, database.conninfo], cwd=self.scratch, env=env)


def parse(output: str) -> PgBenchResult:
    """Parse pgbench's report; BenchmarkFailed if a transaction failed or the rate is missing."""
    tps = _TPS.search(output)
    latency = _LATENCY.search(output)
    count = _COUNT.search(output)
    if tps is None or latency is None or count is None:
        raise BenchmarkFailed(f"pgbench gave no rate: {output[-500:]}")
    failed = re.search(r"^number of failed transactions: ([1-9][0-9]*)", output, re.MULTILINE)
    if failed is not None:
        raise BenchmarkFailed(f"pgbench: {failed[1]} transactions failed")
    return PgBenchResult(tps=float(tps[1]), latency_ms=float(latency[1]), transactions=int(count[1]))


def parse_log(texts: Iterable[str]) -> tuple[float, ...]:
    """Return the latency of each transaction in milliseconds, from the third column of pgbench's logs."""
    return tuple(int(line.split(" ", 3)[2]) / 1000 for text in texts for line in text.splitlines())
