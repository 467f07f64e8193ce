"""Stock MySQL to compare with: a source that syncs both logs, and waits for receivers or for replicas.

Invariant: a source never falls back to asynchronous replication, and a peer's block fails unless every commit of it
was acknowledged.
"""

import shutil
import signal
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import pymysql
from borealis_engine.host.account import Account, make_private, own
from borealis_engine.mysql.binaries import MysqlBinaries

from benchmarks.mysql import receiver
from benchmarks.mysql.server import Server
from benchmarks.processes import BenchmarkFailed, end, run, start
from benchmarks.stock import ADDRESS, POLL_S, QUORUM, RECEIVERS, START_S, USER

FIRST_PORT: Final = 25490  # below the range of ports that systems use for outgoing connections
REPLICAS: Final = 2
ALIKE: Final = (  # as Borealis has them
    "innodb_buffer_pool_size", "innodb_log_writer_threads", "replica_parallel_workers", "transaction_isolation",
)  # fmt: skip
COMMON: Final[Mapping[str, object]] = {"character_set_server": "utf8mb4", "collation_server": "utf8mb4_0900_ai_ci"}
SERVING: Final[Mapping[str, object]] = {
    "bind_address": ADDRESS,
    "socket": "mysqld.sock",  # in the data directory
    "mysqlx": "OFF",
    "secure_file_priv": "NULL",
    "skip_name_resolve": "ON",
    "gtid_mode": "ON",
    "enforce_gtid_consistency": "ON",
    "sync_binlog": 1,
    "innodb_flush_log_at_trx_commit": 1,
    "innodb_redo_log_capacity": "512M",  # so that no turn waits for a checkpoint
}
SOURCE: Final[Mapping[str, object]] = {
    "plugin_load_add": "semisync_source.so",
    "rpl_semi_sync_source_enabled": "ON",
    "rpl_semi_sync_source_timeout": 86_400_000,  # milliseconds
}
REPLICA: Final[Mapping[str, object]] = {"plugin_load_add": "semisync_replica.so", "rpl_semi_sync_replica_enabled": "ON"}
_ACCOUNT: Final = f"CREATE DATABASE app;\nCREATE USER {USER};\nGRANT ALL ON *.* TO {USER};\n"
_STATUS: Final = "SELECT variable_value FROM performance_schema.global_status WHERE variable_name = '{}'"


@dataclass(frozen=True, slots=True, kw_only=True)
class Peer:
    """A running source, and what it waits for."""

    source: Server
    replicas: Sequence[Server] = ()
    groups: Mapping[int, str]  # what each process is for, by its id


@dataclass(frozen=True, slots=True, kw_only=True)
class StockMysql:
    """Starts peers in `root`, one at a time. Each server begins with a copy of one empty data directory."""

    root: Path
    binaries: MysqlBinaries
    account: Account | None
    settings: Mapping[str, object]  # that all servers get

    @contextmanager
    def with_receivers(self) -> Iterator[Peer]:
        """Run a source that waits for four of six receivers."""
        with ExitStack() as stack:
            source, pid = stack.enter_context(self._serving(0, _waiting_for(QUORUM)))
            groups = {pid: "mysqld"}
            for number in range(1, RECEIVERS + 1):
                words = (ADDRESS, str(source.port), USER, str(100 + number), str(self.root / f"copy{number}"))
                command = [sys.executable, "-I", receiver.__file__, *words]
                process = start(command, cwd=self.root, log=self.root / "mysqld.log")
                stack.callback(end, process, signal.SIGKILL)
                groups[process.pid] = "receivers"
            with self._acknowledged(source, RECEIVERS):
                yield Peer(source=source, groups=groups)

    @contextmanager
    def with_replicas(self) -> Iterator[Peer]:
        """Run a source that waits for one of two replicas, as MySQL does by default."""
        with ExitStack() as stack:
            source, pid = stack.enter_context(self._serving(0, _waiting_for(1)))
            replicas = dict(stack.enter_context(self._serving(1 + number, REPLICA)) for number in range(REPLICAS))
            where = f"SOURCE_HOST = '{ADDRESS}', SOURCE_PORT = {source.port}, SOURCE_USER = '{USER}'"
            for replica in replicas:
                replica.ask(
                    f"CHANGE REPLICATION SOURCE TO {where}, SOURCE_AUTO_POSITION = 1, GTID_ONLY = 1, "
                    "REQUIRE_ROW_FORMAT = 1",
                    "START REPLICA",
                )
            groups = {pid: "mysqld", **dict.fromkeys(replicas.values(), "replicas")}
            with self._acknowledged(source, REPLICAS):
                yield Peer(source=source, replicas=list(replicas), groups=groups)

    @contextmanager
    def _acknowledged(self, source: Server, followers: int) -> Iterator[None]:
        def count(what: str) -> int:
            return int(source.ask(_STATUS.format(f"Rpl_semi_sync_source_{what}")))

        self._until(lambda: count("clients") == followers, f"stock MySQL has not {followers} semi-synchronous clients")
        yield
        if count("no_tx") or not count("yes_tx") or count("clients") != followers:
            raise self._failure(f"stock MySQL has not waited for its {followers} semi-synchronous clients throughout")

    @contextmanager
    def _serving(self, number: int, role: Mapping[str, object]) -> Iterator[tuple[Server, int]]:
        """Yield a new server and its process id. Nothing of it stays."""
        data = shutil.copytree(self._initialise(), self.root / f"data{number}")
        own(data, self.account)
        server = Server(host=ADDRESS, port=FIRST_PORT + number, user=USER, name="app")
        options = {**SERVING, **self.settings, **role, "datadir": data, "port": server.port, "server_id": 1 + number}
        process = start(self._command(options), cwd=self.root, log=self.root / "mysqld.log", account=self.account)
        try:
            self._until(lambda: process.poll() is not None or _answers(server), "stock MySQL does not answer")
            if process.poll() is not None:
                raise self._failure("stock MySQL does not start")
            yield server, process.pid
        finally:
            end(process, signal.SIGKILL)
            shutil.rmtree(data)

    def _initialise(self) -> Path:
        """Return the empty data directory, which the first call creates."""
        empty, statements = self.root / "empty", self.root / "account.sql"
        if not empty.exists():
            make_private(self.root, self.account)
            statements.write_text(_ACCOUNT)
            own(self.root, self.account)
            command = self._command({"datadir": empty, "init_file": statements})
            run([*command, "--initialize-insecure"], cwd=self.root, account=self.account)
            (empty / "auto.cnf").unlink()  # each copy needs a UUID of its own
        return empty

    def _command(self, options: Mapping[str, object]) -> list[str]:
        words = (f"--{name}={value}" for name, value in {**COMMON, "tmpdir": self.root, **options}.items())
        return [self.binaries.path("mysqld"), "--no-defaults", *words]

    def _until(self, condition: Callable[[], bool], what: str) -> None:
        deadline = time.monotonic() + START_S
        while not condition():
            if time.monotonic() > deadline:
                raise self._failure(what)
            time.sleep(POLL_S)

    def _failure(self, what: str) -> BenchmarkFailed:
        return BenchmarkFailed(f"{what}: {(self.root / 'mysqld.log').read_text(errors='replace')[-1500:]}")


def ask_alike(ours: Server) -> dict[str, object]:
    """Return the settings that stock servers take from Borealis's writer."""
    return {name: ours.ask(f"SELECT @@global.{name}") for name in ALIKE}


def _waiting_for(count: int) -> dict[str, object]:
    return {**SOURCE, "rpl_semi_sync_source_wait_for_replica_count": count}


def _answers(server: Server) -> bool:
    try:
        return bool(server.ask("SELECT 1"))
    except pymysql.OperationalError:
        return False
