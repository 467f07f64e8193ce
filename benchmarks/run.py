"""What the parts get from a run: its size, its programs, and servers that last for a block."""

import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.service.host.account import Account

from benchmarks.cluster import Cluster
from benchmarks.pgbench import PgBench
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Bound, Say, Turn, compare
from benchmarks.settling import have_readers

# On a disk that it shares with its Kubernetes node, an instance would leave 16 % free and evict pages.
# The size exceeds the machine's free space, so local mode gives it a plain directory, as the stock servers have
OWN_DISKS: Final = {"instance": {"scratch": {"size": "100Ti"}}}

MOST_ROUNDS: Final = {"spill": 3, "undo-memory": 1}  # of the parts whose turns take minutes


@dataclass(frozen=True, slots=True, kw_only=True)
class Size:
    """How long and how large the measurements of a run are."""

    rounds: int = 5
    repeats: int = 5  # further rounds at most, in place of inconclusive ones
    seconds: float = 30  # of a turn
    growth_s: float = 300  # of the load under which the volume grows
    scale: int = 86  # of pgbench's tables: ten times the buffers
    busy_scale: int = 100  # of pgbench's tables in the part `busy`
    recovery_scale: int = 20  # of the wide accounts in the part `recovery`: 2.1 GB
    undo_scale: int = 96  # of the wide accounts in the parts `undo-size`, `undo-peer` and `export`: 10 GB
    undo_rows: int = 10_000_000  # of the larger deletion in the part `undo-memory`
    batch_rows: int = 1_000_000
    tables: int = 10_000
    copies: int = 10  # of the small database of the part `size`, which make up the large one
    loaded_disks: float = 4  # the load of the part `spill`, as a multiple of the small disk
    is_quick: bool = False

    def count_rounds(self, part: str) -> int:
        """Return the rounds of a part."""
        return min(self.rounds, MOST_ROUNDS.get(part, self.rounds))


SIZES: Final = {
    "quick": Size(
        rounds=1,
        repeats=0,
        seconds=5,
        growth_s=10,
        scale=10,
        busy_scale=10,
        recovery_scale=1,
        undo_scale=3,
        undo_rows=200_000,
        batch_rows=200_000,
        tables=1000,
        copies=2,
        loaded_disks=1.25,
        is_quick=True,
    ),
    "full": Size(),
    "long": Size(rounds=9, seconds=60, batch_rows=3_000_000, tables=100_000),
}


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

    @contextmanager
    def cluster(self, name: str, spec: Mapping[str, object] | None = None) -> Iterator[Cluster]:
        """Run a cluster of PostgreSQL without readers during the block."""
        self.say(f"starting the cluster {name}")
        with Cluster.local_mode(self.scratch / name) as cluster:
            have_readers(cluster.create({**OWN_DISKS, **(spec or {})}), 0)
            yield cluster

    @contextmanager
    def folder(self, name: str) -> Iterator[Path]:
        """Create a folder, and delete what it holds after the block. A disk may still be mounted there."""
        (folder := self.scratch / name).mkdir(exist_ok=True)
        try:
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)

    def compare[T](
        self, key: str, ours: T, peer: T, take_turn: Callable[[T], Turn], bound: Bound[T] | None = None
    ) -> dict[str, float]:
        """Call `rounds.compare` with this run's number of rounds."""
        return compare(key, ours, peer, take_turn, self.size.rounds, self.say, repeats=self.size.repeats, bound=bound)

    def require_space(self, gigabytes: float) -> None:
        """Raise BenchmarkFailed unless the disk has so much free space."""
        if (free := shutil.disk_usage(self.scratch).free / 1e9) < gigabytes:
            raise BenchmarkFailed(f"it needs {gigabytes:.0f} GB, and the disk has {free:.0f}: name another (DIR=...)")
