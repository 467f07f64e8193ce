"""Debezium's embedded engine gets each committed row and no other, whatever happens to the writer meanwhile."""

import itertools
import json
import signal
import subprocess
import threading
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from urllib.parse import unquote, urlsplit

import psycopg
import pymysql
import pytest
from borealis_engine.engines.postgres.testing import place
from borealis_engine.service.host.signals import signal_all
from borealis_local import sessions
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.injection import Injector

from tests.guests import render_java
from tests.suites import FULL

pytestmark = [pytest.mark.cluster, pytest.mark.slow]
FAULTS = 20 if FULL else 4
ABSENCE_MB = 1024 if FULL else 400  # more than an instance of MySQL keeps on its disk
REFUSALS = ("has been invalidated by PostgreSQL", "no longer available on the server", "purged")
OPTIONS = {
    "postgresql": ["--parameter=wal_level=logical"],
    "mysql": ["--set=binlogRetention=24"],
}
FILLER = {  # 16 MB of log
    "postgresql": "select count(pg_logical_emit_message(false, 'x', repeat('x', 1000000))) from generate_series(1, 16)",
    # Row events, because Debezium parses a statement of this size for longer than its keepalive interval.
    "mysql": "update filler set body = repeat(char(ascii(body) + 1), 1000000)",
}


def render_properties(engine, uri, folder):
    login = urlsplit(uri)
    own = {
        "postgresql": {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.dbname": "app",
            "plugin.name": "pgoutput",
            "publication.name": "everything",
            "publication.autocreate.mode": "disabled",
            "table.include.list": "public.events",
            "message.prefix.exclude.list": "x,borealis",
        },
        "mysql": {
            "connector.class": "io.debezium.connector.mysql.MySqlConnector",
            "database.server.id": "77",
            "database.ssl.mode": "required",
            "connect.keep.alive.interval.ms": "5000",  # by default, it notices a lost connection after two minutes
            "table.include.list": "app.events",
            "include.schema.changes": "false",
            "schema.history.internal": "io.debezium.storage.file.history.FileSchemaHistory",
            "schema.history.internal.file.filename": folder / "schemas",
        },
    }[engine]
    properties = {
        "name": "capture",
        "topic.prefix": "shop",
        "database.hostname": login.hostname,
        "database.port": login.port,
        "database.user": login.username,
        "database.password": unquote(login.password),
        "offset.storage": "org.apache.kafka.connect.storage.FileOffsetBackingStore",
        "offset.storage.file.filename": folder / "offsets",
        "offset.flush.interval.ms": "500",
        "retriable.restart.connector.wait.ms": "500",
        "converter.schemas.enable": "false",
        **own,
    }
    return "".join(f"{name}={value}\n" for name, value in properties.items())


class Consumer:
    """Debezium, which is started again whenever it exits, as Kafka Connect would."""

    def __init__(self, engine, uri, folder):
        self.folder = folder
        self._process = None
        self._command = [*render_java("Capture"), folder / "properties"]
        (folder / "properties").write_text(render_properties(engine, uri, folder))

    def keep_running(self):
        if self._process is None or self._process.poll() is not None:
            with (self.folder / "changes").open("ab") as out, (self.folder / "errors").open("ab") as errors:
                self._process = subprocess.Popen(self._command, stdout=out, stderr=errors)

    def stop(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    @property
    def errors(self):
        return (self.folder / "errors").read_text()

    def read_rows(self):
        self.keep_running()
        lines = (self.folder / "changes").read_text().split("\n")[:-1]
        return {json.loads(line)["after"]["id"] for line in lines if '"after":{' in line}

    def catch_up(self, shop):
        """Wait until it has the last row. The caller asserts that it has all others."""
        [last] = shop.ask("select max(id) from events")
        shop.until(lambda: last in self.read_rows(), f"Debezium stays behind; see {self.folder}", seconds=240)


@contextmanager
def inserting(uri):
    """Insert rows with ever new keys during the block, also while the outcome of each is unknown."""
    ended = threading.Event()

    def insert():
        for key in itertools.count(1):
            with suppress(psycopg.Error, pymysql.Error, OSError):
                sessions.ask(uri, f"insert into events values ({2 * key}), ({2 * key + 1})")
            if ended.wait(0.1):
                return

    thread = threading.Thread(target=insert)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def kill_writer(shop):
    signal_all(signal.SIGKILL, Injector(shop).processes({"metadata": {"name": shop.status()["writer"]}}))


def stop_and_start(shop):
    shop.borealis("stop", "shop")
    shop.borealis("start", "shop")


def hurt(shop, fault, readers):
    shop.restore(shop.spec() | {"readers": readers})
    epoch = shop.status()["epoch"]
    fault(shop)
    shop.until(lambda: shop.status()["epoch"] > epoch and shop.settled() and shop.healthy(readers), "it is not back")
    shop.until(lambda: answers(shop), "the writer endpoint does not answer")


def answers(shop):
    with suppress(psycopg.OperationalError, pymysql.OperationalError):
        return shop.ask("select 1")
    return False


@pytest.mark.parametrize("engine", ["postgresql", pytest.param("mysql", marks=pytest.mark.mysql)])
def test_no_row_is_missing_or_invented(engine, request, tmp_path):
    request.getfixturevalue("mysql_binaries" if engine == "mysql" else "binaries")
    render_java("Capture")
    with place() as scratch:
        shop = LocalCluster(state=scratch / "state", scratch=scratch, name="shop")
        try:
            shop.borealis("local", "up", "--empty")
            shop.borealis("create", "shop", f"--engine={engine}", "--database=app", *OPTIONS[engine])
            shop.ask("create table events (id bigint primary key)")
            shop.ask("insert into events values (0)")
            if engine == "postgresql":
                allow_capture(shop)
            else:
                shop.ask("create table filler (id int primary key, body mediumblob)")
                shop.ask("insert into filler values " + ", ".join(f"({n}, repeat('a', 1000000))" for n in range(8)))
            consumer = Consumer(engine, shop.uri(), tmp_path)
            try:
                consumer.catch_up(shop)
                with inserting(shop.uri()):
                    capture_through_faults(shop, consumer, engine)
                consumer.catch_up(shop)
                assert consumer.read_rows() == set(shop.ask("select id from events"))
                refuse_after_backtrack(shop, consumer)
            finally:
                consumer.stop()
        finally:
            shop.borealis("local", "down", "--purge")


def allow_capture(shop):
    shop.ask("grant borealis_replication to borealis")
    shop.until(lambda: shop.ask("select to_regproc('borealis_publish_all_tables')") != [None], "there is no function")
    shop.ask("select borealis_publish_all_tables('everything')")
    shop.until(lambda: shop.ask("select rolreplication from pg_roles where rolname = user") == [True], "no privilege")


def capture_through_faults(shop, consumer, engine):
    faults = [
        (kill_writer, 1),
        (lambda shop: shop.borealis("failover", "shop"), 1),
        (kill_writer, 0),
        (stop_and_start, 0),
    ]
    for fault, readers in itertools.islice(itertools.cycle(faults), FAULTS):
        hurt(shop, fault, readers)
        consumer.catch_up(shop)
    if engine == "postgresql":
        shop.until(lambda: "debezium" in shop.borealis("status", "shop"), "the status does not show the slot")

    consumer.stop()
    shop.restore(shop.spec() | {"readers": 1})
    for _ in range(ABSENCE_MB // 16):
        shop.ask(FILLER[engine])
    hurt(shop, kill_writer, 1)
    hurt(shop, stop_and_start, 0)
    consumer.catch_up(shop)


def refuse_after_backtrack(shop, consumer):
    """The consumer has a row that the database no longer has, so it must not go on."""
    shop.restore(shop.spec() | {"backtrackWindow": 1})
    point = datetime.now(UTC).isoformat()
    shop.ask("insert into events values (1000000)")
    consumer.catch_up(shop)
    consumer.stop()
    before = len(consumer.errors)
    shop.borealis("backtrack", "shop", "--to", point, "--yes")
    shop.until(lambda: answers(shop), "the writer endpoint does not answer")
    shop.ask("insert into events values (1000001)")

    def is_refused():
        assert 1000001 not in consumer.read_rows()
        return any(words in consumer.errors[before:] for words in REFUSALS)

    shop.until(is_refused, f"Debezium gets no error; see {consumer.folder}")
