"""One encrypted cluster with small disks, a ledger that keeps writing to it, and the checks after each stop."""

import base64
import json
import secrets
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

from borealis_engine.contract.names import SMALLEST_DISK
from borealis_engine.engines.postgres.testing import place
from borealis_local import sessions
from borealis_local.ledger.audit import audit
from borealis_local.ledger.book import Attempt, Outcome, read_book
from borealis_local.local_cluster import LedgerRun, LocalCluster
from borealis_local.soak.logs import find_alarms
from borealis_local.soak.startup import start_cluster
from borealis_local.statuses import StatusReader

from ..cluster.incidents import PASSWORD, USER
from .servers import MYSQL_SERIES, find_servers

RATE = 10  # commits a second
SPEC = {
    "readers": 1,
    "databaseName": "app",
    "instance": {"scratch": {"size": f"{SMALLEST_DISK >> 20}Mi"}},
    "backtrackWindow": 1,
    "audit": {"classes": ["ddl", "role", "write"], "roles": [USER]},
    "serverLogExport": {},
}
BY_ENGINE = {
    "postgresql": {"engineVersion": "17", "parameters": {"wal_level": "logical"}},
    "mysql": {"engineVersion": MYSQL_SERIES, "binlogRetention": 1},
}


def read_condition(cluster: LocalCluster, kind: str) -> dict[str, str]:
    return next((each for each in cluster.status().get("conditions", ()) if each["type"] == kind), {})


def await_condition(cluster: LocalCluster, kind: str, **wanted: str) -> None:
    """Wait until a condition has these fields, or else the status True."""
    fields = wanted or {"status": "True"}
    cluster.until(lambda: fields.items() <= read_condition(cluster, kind).items(), f"{kind} does not get {fields}")


def apply_secret(cluster: LocalCluster, name: str, **values: bytes) -> None:
    data = {key: base64.b64encode(value).decode() for key, value in values.items()}
    cluster.client().apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}, "default")


def with_login(uri: str, user: str, password: str) -> str:
    return f"{uri.partition(':')[0]}://{user}:{password}@{uri.rpartition('@')[2]}"


def with_database(uri: str, database: str) -> str:
    return f"{uri.rpartition('/')[0]}/{database}"


def accepts(uri: str) -> bool:
    try:
        return sessions.ask(uri, "select 1") == [(1,)]
    except sessions.DRIVER_ERRORS:
        return False


def format_time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat()


@dataclass(kw_only=True)
class Tour:
    """The cluster `shop`. A stop may leave data and settings behind, but must not rely on those of another stop."""

    engine: str
    shop: LocalCluster  # in the primary region
    stack: ExitStack
    ledgers: list[LedgerRun] = field(default_factory=list)  # the last one runs
    discarded: list[tuple[float, float]] = field(default_factory=list)  # periods whose commits a stop has undone

    @property
    def is_mysql(self) -> bool:
        return self.engine == "mysql"

    @property
    def store(self) -> str:
        """The URL of the backup and of the exported logs."""
        return f"file://{self.shop.scratch / 'store'}"

    def show(self, *words: str):
        """Return the output of a command with `-o json`."""
        return json.loads(self.shop.borealis(*words, "-o", "json"))

    def statuses(self) -> StatusReader:
        return StatusReader.of(self.shop.client(), self.shop.name)

    def is_read_only(self, uri: str) -> bool:
        query = "select @@super_read_only" if self.is_mysql else "select pg_is_in_recovery()"
        return bool(sessions.ask(uri, query)[0][0])

    def await_endpoint(self, uri: str, *, read_only: bool) -> None:
        """Wait until an endpoint leads to a reader, or to the writer. Local mode closes connections when it moves."""

        def has_moved() -> bool:
            try:
                return self.is_read_only(uri) == read_only
            except sessions.DRIVER_ERRORS:
                return False

        self.shop.until(has_moved, f"the endpoint leads to no {'reader' if read_only else 'writer'}")

    def create_table(self, *ids: int) -> str:
        """Return the name of a new table with these rows."""
        table = f"t{secrets.token_hex(4)}"
        self.shop.ask(f"create table {table} (id int primary key)")
        self.shop.ask(f"insert into {table} values {', '.join(f'({each})' for each in ids)}")
        return table

    def follow(self, shop: LocalCluster) -> None:
        """Send the load to this cluster from now on, which must have all earlier commits."""
        if self.ledgers:
            self.ledgers[-1].stop()
        self.shop = shop
        self.ledgers.append(shop.start_ledger(shop.scratch / f"book-{len(self.ledgers)}.jsonl", rate=RATE))
        self.stack.callback(self.ledgers[-1].stop)
        self.await_commit()

    def await_commit(self) -> None:
        self.ledgers[-1].await_commit(since=time.time())

    def await_replay(self, replica: LocalCluster) -> None:
        """Wait until a cluster's reader endpoint leads to a replica that has all commits so far."""
        uri = replica.uri(reader=True)
        self.await_endpoint(uri, read_only=True)
        if self.is_mysql:
            query = f"select gtid_subset('{self.shop.ask('select @@gtid_executed')[0]}', @@gtid_executed)"
        else:
            query = f"select pg_last_wal_replay_lsn() >= '{self.shop.ask('select pg_current_wal_flush_lsn()')[0]}'"
        replica.until(lambda: sessions.ask(uri, query)[0][0], "the reader does not catch up")

    def settle(self) -> None:
        readers = self.shop.spec()["readers"]
        self.shop.until(lambda: self.shop.settled() and self.shop.healthy(readers), "it does not settle", seconds=240)
        self.await_endpoint(self.shop.uri(reader=True), read_only=True)
        self.await_commit()

    def kill_writer(self) -> None:
        """Kill the writer's server, and wait until its successor commits."""
        before = self.shop.status()
        self.shop.kill_server(before["writer"])
        self.shop.until(lambda: self.shop.status()["epoch"] > before["epoch"], "there is no failover")
        self.await_commit()

    def audit(self, uri: str, *, until: float) -> None:
        """Require each commit exactly once that was acknowledged between the beginning of the tour and `until`."""
        for ledger in self.ledgers:
            run, attempts = read_book(ledger.book)
            due = [each for each in attempts if each.end < until and not self._is_discarded(each)]
            assert any(each.outcome is Outcome.ACKED for each in due)
            rows = sessions.ask(uri, f"select id from borealis_ledger where run = '{run}'")
            found = audit(due, (number for (number,) in rows))
            assert (found.lost, found.doubled, found.risen) == ((), (), ())

    def check(self) -> None:
        """Require a whole cluster that commits, and the complete ledger on its writer and on its reader."""
        self.settle()
        now = time.time()
        self.audit(self.shop.uri(), until=now)
        self.await_replay(self.shop)
        self.audit(self.shop.uri(reader=True), until=now)
        assert not find_alarms(self.shop.state)

    @contextmanager
    def beside(self, name: str, *words: str) -> Iterator[LocalCluster]:
        """Run a command that creates the cluster `name`, and delete that cluster after the block."""
        self.shop.borealis(*words)
        yield replace(self.shop, name=name)
        self.shop.borealis("delete", name, "--yes")

    def _is_discarded(self, attempt: Attempt) -> bool:
        return any(attempt.end >= start and attempt.start <= end for start, end in self.discarded)


def start_tour(engine: str, stack: ExitStack) -> Tour:
    """Start the cluster and its load. Closing `stack` removes both."""
    scratch = stack.enter_context(place())
    (scratch / "store").mkdir()
    shop = LocalCluster(state=scratch / "eu", scratch=scratch, name="shop", env=find_servers(engine))
    stack.callback(shop.borealis, "local", "down", "--purge")
    tour = Tour(engine=engine, shop=shop, stack=stack)
    start_cluster(shop, {"engine": engine, "backup": {"url": tour.store}, **SPEC, **BY_ENGINE[engine]}, encrypted=True)
    shop.ask(f"create user {USER} {'identified by' if tour.is_mysql else 'password'} '{PASSWORD}'")
    shop.ask(f"grant all on {'app.*' if tour.is_mysql else 'schema public'} to {USER}")
    tour.follow(shop)
    tour.check()
    return tour
