"""The two sides of the comparison: what belongs to each, and when each has finished the work of a turn."""

import signal
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from borealis_engine.host.account import make_private
from borealis_local.soak.processes import find_processes

from benchmarks import usage
from benchmarks.cluster import Cluster
from benchmarks.pgbench import Database
from benchmarks.processes import COMMAND_S, BenchmarkFailed, end, run, start
from benchmarks.stock import ADDRESS, USER, StockServer

STOCK: Final = "stock"
REPLICAS: Final = 2
PORT_STEP: Final = 50  # from the primary's port to that of its first standby
POLL_S: Final = 0.05
WAIT_S: Final = 300.0
# The groups of processes. The first two are the writer's own
SERVER: Final = "postgres"
AGENT: Final = "agent"
STORAGE: Final = "storage_nodes"
REPLAY: Final = "replay"
READER_AGENTS: Final = "reader_agents"
MATERIALIZER: Final = "materializer"
CONTROL: Final = "control"
_REPLAYED: Final = "SELECT pg_last_wal_replay_lsn() - '0/0' >= %s"
_STREAMING: Final = f"SELECT count(*) = {REPLICAS} FROM pg_stat_replication WHERE sync_state = 'quorum'"


class Side(Protocol):
    """A writer with its replicas."""

    @property
    def database(self) -> Database:
        """Address of the writer."""

    def replicas(self) -> Sequence[Database]:
        """Return the readers or standbys."""

    def groups(self) -> Mapping[int, str]:
        """Return processes with their groups. Every other process of the side has that of its nearest ancestor."""

    def await_background(self) -> None:
        """Wait for the work that would begin by itself once the load has ended."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BorealisSide:
    """A cluster with its readers and its materializer."""

    cluster: Cluster
    database: Database

    def replicas(self) -> Sequence[Database]:
        """Return the readers; BenchmarkFailed unless both are ready."""
        if len(readers := self.cluster.readers()) != REPLICAS:
            raise BenchmarkFailed(f"{len(readers)} readers are ready: {self.cluster.status()}")
        return [self.cluster.instance(pod) for pod in readers]

    def groups(self) -> Mapping[int, str]:
        """Return the main process of each pod, the PostgreSQL of each instance, and the supervisor for the rest."""
        cluster = self.cluster
        pods, writer = find_processes(cluster.supervisor), cluster.status()["writer"]
        found = {cluster.supervisor: CONTROL, **{member.pid: STORAGE for member in cluster.members()}}
        for pod in set(cluster.instances()) & set(pods):
            agent, server = (AGENT, SERVER) if pod == writer else (READER_AGENTS, REPLAY)
            found[main := pods[pod][0]] = agent
            children = (each for each in usage.beneath([main]) if each.parent == main)
            found |= {each.pid: server for each in children if usage.group(each.command) == "postgres"}
        pod, main = cluster.materializer()
        return found | ({main: MATERIALIZER} if pod else {})

    def await_background(self) -> None:
        """Wait for the image that is made when the log rests, if the log since the last one is worth an image."""
        cluster = self.cluster
        enough = cluster.flushed() - cluster.engine.worthwhile_log
        cluster.until(lambda: cluster.imaged() >= enough, "no image is made", seconds=COMMAND_S, pause=0.5)


@dataclass(frozen=True, slots=True, kw_only=True)
class StockSide:
    """A stock primary, and its standbys by the process ids of their servers."""

    primary: StockServer
    standbys: Mapping[int, Database]

    @property
    def database(self) -> Database:
        """Address of the primary."""
        return self.primary.database

    def replicas(self) -> Sequence[Database]:
        """Return the standbys."""
        return list(self.standbys.values())

    def groups(self) -> Mapping[int, str]:
        """Return the three postmasters."""
        return dict.fromkeys(self.primary.roots, SERVER) | dict.fromkeys(self.standbys, REPLAY)

    def await_background(self) -> None:
        """Return at once: a checkpoint that is under way spreads its few writes over minutes."""


@contextmanager
def streaming(primary: StockServer, roots: Sequence[Path]) -> Iterator[StockSide]:
    """Copy a primary into each of the `roots`, and run standbys there. One of them must flush each commit."""
    with ExitStack() as stack:
        standbys = dict(stack.enter_context(_standby(primary, root, number)) for number, root in enumerate(roots))
        names = ", ".join(f"standby{number}" for number in range(len(roots)))
        with primary.database.connect() as connection:
            connection.execute(f"ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 ({names})'".encode())
            connection.execute("SELECT pg_reload_conf()")
        _await_true(primary.database, _STREAMING, (), "the standbys do not stream")
        yield StockSide(primary=primary, standbys=standbys)


@contextmanager
def _standby(primary: StockServer, root: Path, number: int) -> Iterator[tuple[int, Database]]:
    make_private(root, primary.account)
    name, port, data = f"standby{number}", primary.port + PORT_STEP + number, str(root / "data")
    source = f"host={ADDRESS} port={primary.port} user={USER} sslmode=disable application_name={name}"
    words = ["--checkpoint=fast", "--no-manifest", "--no-sync", "--write-recovery-conf", "--create-slot"]
    copy = [primary.binaries.path("pg_basebackup"), *words, "--slot", name, "--pgdata", data, "--dbname", source]
    run(copy, cwd=root, account=primary.account)
    command = [primary.binaries.path("postgres"), "-D", data, "-c", f"port={port}"]
    server = start(command, cwd=root, log=root / "postgres.log", account=primary.account)
    try:
        yield server.pid, Database(host=ADDRESS, port=port, user=USER, name="app")
    finally:
        end(server, signal.SIGQUIT)


def flushed(side: Side) -> int:
    """Return the end of the writer's log, in bytes."""
    return _ask_position(side.database, "pg_current_wal_flush_lsn")


def count_behind(side: Side) -> int:
    """Return the bytes of log that the slower replica has yet to replay."""
    position = flushed(side)
    return max(0, *(position - _ask_position(replica, "pg_last_wal_replay_lsn") for replica in side.replicas()))


def _ask_position(database: Database, function: str) -> int:
    with database.connect() as connection:
        ((position,),) = connection.execute(f"SELECT ({function}() - '0/0')::bigint".encode()).fetchall()
    return int(str(position))


def await_replay(side: Side) -> None:
    """Wait until each replica has replayed the writer's log of this moment."""
    position = flushed(side)
    for replica in side.replicas():
        _await_true(replica, _REPLAYED, (position,), "a replica does not catch up")


def _await_true(database: Database, query: str, values: Sequence[object], what: str) -> None:
    deadline = time.monotonic() + WAIT_S
    with database.connect() as connection:
        while connection.execute(query.encode(), values).fetchone() != (True,):
            if time.monotonic() > deadline:
                raise BenchmarkFailed(f"{what} within {WAIT_S:.0f} s")
            time.sleep(POLL_S)
