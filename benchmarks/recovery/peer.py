"""The peer's side: stock PostgreSQL with standbys, a base backup and a WAL archive, and a script for each event.

The scripts are the peer's best case. They detect no failure, and the backup is fresh, uncompressed and local.
"""

import os
import signal
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Final

from borealis_engine.service.host.account import make_private
from borealis_engine.testing.waiting import eventually_sync

from benchmarks import processes, stock
from benchmarks.pgbench import Database
from benchmarks.recovery.events import REPLICAS, TABLE
from benchmarks.run import Run
from benchmarks.starts import Moment

SETTINGS: Final = {
    "archive_mode": "on",
    "archive_command": "true",  # discards the WAL of the load, which precedes the base backup
    "wal_keep_size": "256MB",  # in place of slots, which a failover loses
    "wal_retrieve_retry_interval": "10ms",  # by default, a repointed standby may wait 5 s
}
SPARE: Final = REPLICAS + 1  # the number of the server that an event adds
_RECEIVED: Final = "SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0'"
_ALL_STREAM: Final = "SELECT count(*) = {} FROM pg_stat_replication WHERE sync_state = 'quorum'"
_ALL_ARCHIVED: Final = "SELECT count(*) = 0 FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'"


@dataclass(slots=True, kw_only=True)
class StockServer:
    """A folder whose data directory is `data`, and the postmaster that may run in it."""

    run: Run
    folder: Path
    database: Database
    pid: int = 0  # of the last postmaster
    _running: ExitStack = field(default_factory=ExitStack)

    def start(self, settings: Mapping[str, str]) -> None:
        """Start the server with these further settings, and wait until it answers."""
        with (self.folder / "data/postgresql.auto.conf").open("a") as file:
            file.writelines(f"{name} = '{value}'\n" for name, value in settings.items())
        self.pid = self._running.enter_context(stock.serving(self.run, self.folder, self.database, {}))

    def stop(self) -> None:
        """Terminate and reap the postmaster, if there is one."""
        self._running.close()

    def reload(self, settings: Mapping[str, str]) -> None:
        """Change settings of the running server."""
        statements = (f"ALTER SYSTEM SET {name} = '{value}'" for name, value in settings.items())
        self.database.ask(*statements, "SELECT pg_reload_conf()")

    def call(self, program: str, *words: str) -> None:
        """Run one of PostgreSQL's programs in the folder."""
        processes.run([self.run.binaries.path(program), *words], cwd=self.folder, account=self.run.account)

    def back_up(self, folder: Path, *words: str) -> None:
        """Write a base backup of this server to `data` in a folder."""
        source = f"--dbname={self.database.conninfo}"
        self.call("pg_basebackup", *stock.FAST_BACKUP, source, f"--pgdata={folder / 'data'}", *words)

    def start_standby(self, primary: StockServer) -> None:
        """Copy a primary, and stream from it."""
        primary.back_up(self.folder, "--write-recovery-conf")
        self.start({})


@dataclass(slots=True, kw_only=True)
class StockDeployment:
    """A primary with standbys, of which one must flush each commit."""

    run: Run
    primary: StockServer
    standbys: list[StockServer]
    archive: Path  # holds the WAL segments, and the base backup as `data`

    @property
    def writer(self) -> Database:
        """The current primary."""
        return self.primary.database

    def await_rest(self) -> None:
        """Wait until the standbys and the archive have all commits."""
        eventually_sync(lambda: self.writer.ask(_ALL_STREAM.format(len(self.standbys))), "the standbys do not stream")
        self.writer.ask("SELECT pg_switch_wal()")
        eventually_sync(lambda: self.writer.ask(_ALL_ARCHIVED), "the WAL is not archived")
        stock.await_replay(self.writer, *(standby.database for standby in self.standbys))

    @contextmanager
    def failing_over(self) -> Iterator[Database]:
        """Promote the standby with the most WAL at once, and repoint the other. The old primary rejoins afterwards."""
        old = self.primary
        os.kill(old.pid, signal.SIGKILL)
        other, best = sorted(self.standbys, key=lambda standby: standby.database.ask(_RECEIVED))
        best.database.ask("SELECT pg_promote(wait => false)")  # its own wait polls only every 100 ms
        other.reload({"primary_conninfo": best.database.conninfo})
        yield best.database
        self.primary = best
        self.standbys = [other, old]
        old.stop()
        best.database.ask("CHECKPOINT")  # pg_rewind 15 reads the timeline from the control file
        source = f"--source-server={best.database.conninfo}"
        old.call("pg_rewind", source, "--target-pgdata=data", "--write-recovery-conf", "--no-sync")
        old.start({})

    @contextmanager
    def adding_reader(self) -> Iterator[Database]:
        """Run another standby from `pg_basebackup`."""
        with _reserving(self.run, SPARE) as standby:
            standby.start_standby(self.primary)
            stock.await_replay(self.writer, standby.database)
            yield standby.database

    @contextmanager
    def cloning(self, moment: Moment) -> Iterator[Database]:
        """Run a single durable server from the base backup."""
        with self._recovering(moment, fsync="on") as clone:
            yield clone.database

    @contextmanager
    def restoring_table(self, moment: Moment) -> Iterator[None]:
        """Dump the table from a temporary server, which needs no durability, and load it into the primary."""
        with self._recovering(moment, fsync="off") as past:
            words = ["--format=custom", "--compress=0", "--no-sync", "--file=dump"]
            past.call("pg_dump", *words, f"--table={TABLE}", past.database.conninfo)
            past.call("pg_restore", "--single-transaction", f"--dbname={self.writer.conninfo}", "dump")
            yield

    @contextmanager
    def restoring_rows(self, moment: Moment, table: str, condition: str) -> Iterator[None]:
        """Copy the rows that satisfy a condition from a temporary server into the primary."""
        with self._recovering(moment, fsync="off") as past:
            with (
                past.database.connect() as source,
                self.writer.connect() as target,
                source.cursor().copy(f"COPY (SELECT * FROM {table} WHERE {condition}) TO STDOUT".encode()) as rows,
                target.cursor().copy(f"COPY {table} FROM STDIN".encode()) as sink,
            ):
                sink.write(b"".join(rows))
            yield

    @contextmanager
    def _recovering(self, moment: Moment, *, fsync: str) -> Iterator[StockServer]:
        """Copy the base backup, and yield its server after point-in-time recovery."""
        settings = {
            "restore_command": f'cp "{self.archive}/%f" %p',
            "recovery_target_time": str(datetime.fromisoformat(moment.time)),  # the setting rejects the zone Z
            "recovery_target_action": "promote",
            "hot_standby": "off",  # so the server answers only at the target
            "archive_mode": "off",
            "synchronous_standby_names": "",
            "fsync": fsync,
        }
        with _reserving(self.run, SPARE) as server:
            copy = ["cp", "--archive", "--reflink=auto", str(self.archive / "data"), "data"]
            processes.run(copy, cwd=server.folder, account=self.run.account)
            (server.folder / "data/recovery.signal").touch()
            server.start(settings)
            yield server


@contextmanager
def deploying(run: Run, load: Callable[[Database], None], *, replicas: int = REPLICAS) -> Iterator[StockDeployment]:
    """Run the peer during the block. Its standbys and its base backup are copied after `load`."""
    run.say("starting stock PostgreSQL")
    with ExitStack() as stack:
        archive = stack.enter_context(run.folder("archive"))
        make_private(archive, run.account)
        primary, *standbys = (stack.enter_context(_reserving(run, number)) for number in range(replicas + 1))
        stock.initialize(run, primary.folder, **SETTINGS)
        primary.start({})
        load(primary.database)
        durable = stock.DURABLE if standbys else {**stock.DURABLE, "synchronous_standby_names": ""}
        primary.reload({**durable, "archive_command": f'cp %p "{archive}/%f"'})
        for standby in standbys:
            standby.start_standby(primary)
        primary.back_up(archive)
        yield StockDeployment(run=run, primary=primary, standbys=standbys, archive=archive)


@contextmanager
def _reserving(run: Run, number: int) -> Iterator[StockServer]:
    """Yield the nth server with an empty folder. Stop and delete it afterwards."""
    database = Database(host=stock.ADDRESS, port=stock.FIRST_PORT + number, user=stock.USER, name="postgres")
    with run.folder(f"stock{number}") as folder:
        make_private(folder, run.account)
        server = StockServer(run=run, folder=folder, database=database)
        try:
            yield server
        finally:
            server.stop()
