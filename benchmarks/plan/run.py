"""What PostgreSQL's parts get from a run: its size, its programs, and servers that last for a block."""

import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.host.account import Account
from borealis_engine.postgres.binaries import Binaries

from benchmarks import settings, sustained, tpcb
from benchmarks.cluster import Cluster
from benchmarks.local_cluster import ROOMY
from benchmarks.pgbench import PgBench
from benchmarks.plan.sizes import Size
from benchmarks.rounds import Say
from benchmarks.stock import StockServer

FIRST_PORT: Final = 25390  # below the range of ports that systems use for outgoing connections
PORTS: Final = (*tpcb.BASELINES, "any4tls", "capture", "standbys", "cloud", "slots0", "slots1")


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """One run on one machine."""

    size: Size
    scratch: Path
    binaries: Binaries
    account: Account | None
    say: Say

    @property
    def bench(self) -> PgBench:
        """The pgbench of this run's PostgreSQL."""
        return PgBench(program=self.binaries.path("pgbench"), scratch=self.scratch)

    def running(
        self,
        name: str,
        *,
        readers: int,
        parameters: Mapping[str, str] = settings.CHECKPOINTS,
        storage: Mapping[str, object] = ROOMY,
        fields: Mapping[str, object] | None = None,
        objects: Sequence[Mapping[str, object]] = (),
    ) -> AbstractContextManager[Cluster]:
        """Run a cluster for a block; by default no checkpoint falls into it."""
        cluster = Cluster(root=self.scratch / name)
        return cluster.running(readers=readers, parameters=parameters, storage=storage, fields=fields, objects=objects)

    @contextmanager
    def stock(
        self, name: str, ours: dict[str, str], *, checkpoints: Mapping[str, str] = settings.CHECKPOINTS
    ) -> Iterator[StockServer]:
        """Run a stock server for a block. `ours` has the settings of Borealis's writer."""
        self.say(f"starting stock PostgreSQL: {name}")
        stock = StockServer(
            name=name,
            root=self.scratch / name,
            port=FIRST_PORT + PORTS.index(name),
            binaries=self.binaries,
            account=self.account,
            settings=settings.common(ours, checkpoints),
            synchronous=name in sustained.BASELINES,
            fsync=name != "nofsync",
            tls=name == "any4tls",
        )
        try:
            stock.start()
            yield stock
        finally:
            stock.stop()
            shutil.rmtree(stock.root, ignore_errors=True)
