"""One side of a comparison of commits, for any engine: a writer with its replicas, and what a turn costs them."""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, Self

from benchmarks import machine
from benchmarks.cluster import MeasuredCluster
from benchmarks.rounds import Turn
from benchmarks.settling import await_idle
from benchmarks.usage import Meter


class LoadResult(Protocol):
    """The result of pgbench or sysbench."""

    @property
    def transactions(self) -> int:
        """The number of commits."""

    @property
    def figures(self) -> Turn:
        """The rate, under the empty name, and what else the program has measured."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Side[D]:
    """A writer with its replicas. `D` is an address with credentials, as the driver of an engine takes them."""

    writer: D
    replicas: Sequence[D]
    pids: Sequence[int]  # the main process of each server, the writer's first
    await_replay: Callable[..., None]  # takes the writer and the replicas
    cluster: MeasuredCluster[D] | None = None

    @classmethod
    def of(cls, cluster: MeasuredCluster[D], await_replay: Callable[..., None]) -> Self:
        """Return the side of Borealis, with the pods that the cluster has now."""
        pods = cluster.processes()
        writer = pods.pop(cluster.writer)
        return cls(
            writer=cluster.database,
            replicas=[cluster.instance(pod) for pod in cluster.readers()],
            pids=[writer, *pods.values()],
            await_replay=await_replay,
            cluster=cluster,
        )

    def catch_up(self) -> float:
        """Wait until all servers have replayed the log, and return the seconds that the replicas took."""
        began = time.monotonic()
        self.await_replay(self.writer, *self.replicas)
        seconds = time.monotonic() - began
        if self.cluster is not None:
            await_idle(self.cluster)
        return seconds

    def take_turn(self, load: Callable[[D], LoadResult], after_load: Callable[[], Mapping[str, float]] = dict) -> Turn:
        """Run a load, and return its figures and the costs of a commit. The costs include catching up afterwards."""
        meter = Meter({**dict.fromkeys(self.pids, "rest"), self.pids[0]: "writer"})
        switches = machine.count_context_switches()
        result = load(self.writer)
        switches = machine.count_context_switches() - switches
        figures = {**result.figures, **after_load(), "behind_s": self.catch_up()}
        cpu_s = meter.read()
        totals = {"writer_cpu_ms": 1000 * cpu_s["writer"], "cpu_ms": 1000 * sum(cpu_s.values()), "switches": switches}
        return figures | {name: total / result.transactions for name, total in totals.items()}
