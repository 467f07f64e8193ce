"""Deploys both sides of a comparison in production's setting. The limits begin after the tables are loaded."""

import shutil
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

from borealis_engine.instance.sql_engine.setup import DEFAULT_BUFFERS

from benchmarks.cluster import MeasuredCluster
from benchmarks.processes import BenchmarkFailed
from benchmarks.production import budget, disks, memory
from benchmarks.production.budget import FULL_BUDGET, Budget
from benchmarks.production.disks import MB, Disk
from benchmarks.production.placement import hold_pods, place_until
from benchmarks.production.zones import Zones, separating
from benchmarks.rounds import Bound, Turn
from benchmarks.run import Run
from benchmarks.sides import LoadResult, Side

MEMORY: Final = 4 * DEFAULT_BUFFERS  # bytes of each database server, for its processes and its page cache
DIRTY: Final = MEMORY // 5  # bytes: Linux's vm.dirty_ratio on a machine with that memory
TOLERANCE: Final = 1.15  # of a disk's budget over a whole turn, because the limits follow the load with a delay


class Setting:
    """The disks, memory groups and zones of one comparison. They end after all servers that were started in it."""

    def __init__(self, run: Run, zones: Zones, stack: ExitStack, most: Budget = FULL_BUDGET) -> None:
        self._most = most
        self.disks: dict[str, Disk] = {}  # by the name of the server
        self._run = run
        self._zones = zones
        self._stack = stack

    @contextmanager
    def cluster[C: MeasuredCluster[Any]](self, kind: type[C]) -> Iterator[C]:
        """Run a cluster without readers during the block."""
        self._run.say("starting Borealis, each pod on a disk of its own")
        root = self._run.scratch / f"production-{kind.engine.name}"
        self._stack.callback(shutil.rmtree, root, ignore_errors=True)  # the mount points outlive the cluster
        with kind.local_mode(root, self._zones.environment) as cluster:
            hold_pods(cluster)
            self.place(cluster.create({}), 0)
            yield cluster

    def place(self, cluster: MeasuredCluster[Any], readers: int, disk_size: int = disks.SIZE) -> None:
        """Start the pods that the cluster needs with so many readers, each on a new disk."""

        def prepare(pod: str, zone: str, path: Path, in_memory: Sequence[Path]) -> None:
            self._prepare(pod, zone, path, disk_size)
            for folder in in_memory:
                self._stack.enter_context(disks.mount_memory(folder))

        cluster.patch({"readers": readers})
        place_until(cluster, prepare, lambda: cluster.healthy(readers) and cluster.materializer()[0])

    def place_stock(self, folder: Path, number: int) -> Mapping[str, str]:
        """Prepare a disk and a zone for a stock server, and return its variables."""
        return self._prepare(folder.name, f"zone{number}", folder, disks.SIZE)

    def bound_servers(self, cluster: MeasuredCluster[Any], peer: Side[Any], size: int = MEMORY) -> None:
        """Bound the memory of the database servers of both sides."""
        pods = cluster.processes()
        instances = (pods[pod] for pod in cluster.pods("instance"))
        self.bound_memory(*peer.pids, *instances, cluster.materializer()[1], size=size)

    def bound_storage(self, cluster: MeasuredCluster[Any], size: int) -> None:
        """Bound the memory of each storage node."""
        pods = cluster.processes()
        self.bound_memory(*(pods[pod] for pod in cluster.pods("storage")), size=size)

    def bound_memory(self, *servers: int, size: int = MEMORY) -> None:
        """Bound the memory of each database server, given by its main process."""
        for server in servers:
            group = self._stack.enter_context(memory.make_group())
            group.adopt(server)
            group.limit(size)

    @contextmanager
    def limited(self, warm: Callable[[], None] = lambda: None) -> Iterator[None]:
        """Limit all disks during the block. It begins with a page cache that has only what `warm` has used."""
        mounted = [disk for disk in self.disks.values() if disk.path.is_mount()]
        for disk in mounted:
            disk.evict()  # a page that another group has cached would not count for its server
            disk.bound_dirty_pages(DIRTY)
        warm()
        with budget.limiting(mounted, self._most):
            yield

    def compare[D](
        self, key: str, sides: tuple[Side[D], Side[D]], take_turn: Callable[[Side[D]], Turn], bound: Bound[Side[D]]
    ) -> dict[str, float]:
        """Compare both sides with limited disks, after one turn each that fills their caches."""
        with self.limited():
            for side in sides:
                take_turn(side)
            return self._run.compare(key, *sides, take_turn, bound=bound)

    def take_turn[D](self, side: Side[D], load: Callable[[D], LoadResult]) -> Turn:
        """Return the figures of `Side.take_turn`, and the operations a second of the busiest disk."""
        busiest = self.watch()
        return side.take_turn(load, lambda: {"iops": busiest()})

    def watch(self) -> Callable[[], float]:
        """Return what gives the operations a second of the busiest disk since now.

        It raises BenchmarkFailed if a disk has exceeded its budget.
        """
        before = {name: disk.count() for name, disk in self.disks.items()}
        began = time.monotonic()

        def read() -> float:
            seconds = time.monotonic() - began
            most = 0.0
            for name, disk in self.disks.items():
                rates = disk.count().rates_since(before[name], seconds)
                operations = rates.reads + rates.writes
                megabytes = (rates.read_bytes + rates.written_bytes) / MB
                if max(operations / self._most.operations, megabytes / self._most.megabytes) > TOLERANCE:
                    raise BenchmarkFailed(
                        f"the disk of {name} did {operations:.0f} operations and {megabytes:.0f} MB a second, which "
                        f"exceeds its budget. Run this in the root group of {disks.BLKIO}, outside any container"
                    )
                most = max(most, operations)
            return most

        return read

    def _prepare(self, server: str, zone: str, path: Path, size: int) -> Mapping[str, str]:
        self.disks[server] = self._stack.enter_context(disks.attach(path, self._run.scratch, size))
        return self._zones.assign(server, zone)


@contextmanager
def production(run: Run, most: Budget = FULL_BUDGET) -> Iterator[Setting]:
    """Provide the setting during the block. Raise BenchmarkFailed if this machine cannot."""
    lack = disks.find_lack()
    if not lack and not memory.find_own_group():
        lack = "the memory controller of cgroups version 1"
    if lack:
        raise BenchmarkFailed(f"production's setting needs {lack}")
    with separating(run.scratch) as zones, ExitStack() as stack:
        yield Setting(run, zones, stack, most)
