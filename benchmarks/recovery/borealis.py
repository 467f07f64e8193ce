"""Borealis's side: each event is one request, and the operator does the rest."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from benchmarks import starts
from benchmarks.cluster import Cluster
from benchmarks.pgbench import Database
from benchmarks.recovery.events import REPLICAS, TABLE
from benchmarks.run import OWN_DISKS
from benchmarks.settling import await_idle, await_pages, have_readers
from benchmarks.starts import Moment


@dataclass(frozen=True, slots=True, kw_only=True)
class BorealisDeployment:
    """A cluster with a backtrack window."""

    cluster: Cluster
    replicas: int = REPLICAS

    @property
    def writer(self) -> Database:
        """The writer's pod."""
        return self.cluster.database

    def await_rest(self) -> None:
        """Wait until the readers have all pages, and the materializer is idle."""
        have_readers(self.cluster, self.replicas)
        await_pages(self.cluster)
        await_idle(self.cluster)

    @contextmanager
    def failing_over(self) -> Iterator[Database]:
        """Yield the writer endpoint. Borealis has to detect the failure."""
        endpoint = self.cluster.endpoint
        status = self.cluster.status()
        self.cluster.kill_server(status["writer"])
        yield endpoint
        self.cluster.until(lambda: self.cluster.status()["epoch"] > status["epoch"], "there was no failover")

    @contextmanager
    def adding_reader(self) -> Iterator[Database]:
        """Raise `spec.readers` by one during the block."""
        reader, _ = starts.add_reader(self.cluster)
        yield reader
        have_readers(self.cluster, self.replicas)

    @contextmanager
    def cloning(self, moment: Moment) -> Iterator[Database]:
        """Run a copy-on-write clone with its own six storage nodes."""
        clone = starts.create_clone(self.cluster, moment, OWN_DISKS)
        yield clone.endpoint
        clone.delete()

    @contextmanager
    def restoring_table(self, moment: Moment) -> Iterator[None]:
        """Run `borealis table restore`."""
        name = self.cluster.name
        self.cluster.borealis("table", "restore", name, TABLE, "--to", moment.time)
        yield
        self.cluster.until(lambda: self.cluster.names("DBCluster") == [name], "the temporary clone remains")
