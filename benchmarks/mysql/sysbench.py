"""sysbench against one database: every configuration has the same tables, connections and scripts.

Clients connect over TCP without TLS to mysqld itself, because a Service in front of it is not what is compared.
"""

import re
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from benchmarks.mysql.server import Server
from benchmarks.processes import BenchmarkFailed, run

WRITE_ONLY: Final = "oltp_write_only"  # two updates, a delete and an insert
READ_WRITE: Final = "oltp_read_write"  # the same after fourteen queries
ONE_ROW: Final = "oltp_update_non_index"
TABLES: Final = ("--tables=4", "--table-size=10000")
CLIENTS: Final = 16
SPARE_S: Final = 120.0  # after its time, sysbench waits for its last commits
_TRANSACTIONS: Final = re.compile(r"^\s*transactions:\s+([0-9]+)\s+\(([0-9.]+) per sec", re.MULTILINE)
_LATENCY: Final = re.compile(r"^\s*avg:\s+([0-9.]+)", re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class SysbenchResult:
    """Result of one run. A transaction that a deadlock has ended is repeated, and counts once."""

    tps: float
    latency_ms: float
    transactions: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Sysbench:
    """The sysbench program of this machine."""

    program: str
    scratch: Path

    @classmethod
    def find(cls, scratch: Path) -> Self:
        """Return the program on the path; BenchmarkFailed if there is none."""
        if (program := shutil.which("sysbench")) is None:
            raise BenchmarkFailed("MySQL's parts need sysbench: run `tools/prepare sysbench`")
        return cls(program=program, scratch=scratch)

    def load(self, server: Server) -> None:
        """Create the tables anew."""
        for verb in ("cleanup", "prepare"):
            run([*self._command(server), *TABLES, WRITE_ONLY, verb], cwd=self.scratch)

    def measure(self, server: Server, script: str, *, seconds: float, rate: int = 0) -> SysbenchResult:
        """Run a script for `seconds`, with so many transactions a second or with as many as possible."""
        command = self.prepare_run(server, script, seconds=seconds, rate=rate)
        return parse(run(command, cwd=self.scratch, timeout=seconds + SPARE_S))

    def prepare_run(
        self,
        server: Server,
        script: str,
        *,
        seconds: float,
        rate: int,
        clients: int = CLIENTS,
        tables: Sequence[str] = TABLES,
    ) -> list[str]:
        """Let the server know the password, and return the command of a run."""
        options = (f"--threads={clients}", f"--time={max(1, round(seconds))}", f"--rate={rate}", "--rand-type=uniform")
        return [*self._command(server), *tables, *options, script, "run"]

    def _command(self, server: Server) -> list[str]:
        server.connect().close()  # caching_sha2_password admits a client without TLS after one login with it
        login = {"host": server.host, "port": server.port, "user": server.user, "password": server.password}
        return [self.program, f"--mysql-db={server.name}", *(f"--mysql-{key}={each}" for key, each in login.items())]


def parse(output: str) -> SysbenchResult:
    """Parse sysbench's report; BenchmarkFailed if it has no transactions."""
    count, latency = _TRANSACTIONS.search(output), _LATENCY.search(output)
    if count is None or latency is None or not int(count[1]):
        raise BenchmarkFailed(f"sysbench gave no rate: {output[-500:]}")
    return SysbenchResult(tps=float(count[2]), latency_ms=float(latency[1]), transactions=int(count[1]))
