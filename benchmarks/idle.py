"""CPU time and memory of a cluster without clients.

CPU time is read from the clock of each process, which counts nanoseconds. Memory is the proportional set size, so a
page that several processes share counts once.
"""

import time
from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from benchmarks.local_cluster import MATERIALIZER, LocalCluster
from benchmarks.usage import Process, beneath, group

READERS: Final = 2
REST_S: Final = 28.0  # after the start; a new writer lists its hot pages after 10 and 20 s, which writes log
WATCH_S: Final = 20.0
PODS: Final = ("storage", "agents", "postgres")  # the groups that make up the cluster
_GROUPS: Final = {"storage nodes": "storage", "log writer": "agents", "postgres": "postgres", "walsenders": "postgres"}
_SCHEDULED: Final = 2  # CPUCLOCK_SCHED of Linux's posix-timers.h


def measure(cluster: LocalCluster[Any], whole_at: float) -> dict[str, float]:
    """Return the figures of a cluster that has been whole since `whole_at`, a time of the monotonic clock."""
    supervisor = cluster.supervisor
    time.sleep(max(0.0, whole_at + REST_S - time.monotonic()))
    before, began = add_up_seconds(beneath([supervisor])), time.monotonic()
    time.sleep(WATCH_S)
    processes = beneath([supervisor])
    after, took = add_up_seconds(processes), time.monotonic() - began
    percent = {name: 100 * (seconds - before[name]) / took for name, seconds in after.items()}
    return summarise("cpu_percent", percent, 2) | summarise("mib", add_up_mib(processes), 0)


def summarise(unit: str, figures: Mapping[str, float], digits: int) -> dict[str, float]:
    """Return the figure of each group by its key, and the sum of the pods' groups as the cluster's."""
    found = {f"idle.{name}.{unit}": round(figure, digits) for name, figure in figures.items()}
    return {f"idle.{unit}": round(sum(figures[name] for name in PODS), digits), **found}


def classify(command: str) -> str:
    """Return the group of a process: one of PODS, `operator`, or `local` for what stands in for Kubernetes."""
    if name := group(command.replace(MATERIALIZER, "borealis-agent")):
        return _GROUPS[name]
    return "operator" if "operator" in command.replace("-", " ").replace("_", " ").split() else "local"


def add_up_seconds(processes: Iterable[Process]) -> Mapping[str, float]:
    """Return the CPU seconds of each group, with those of children that have ended."""
    found = Counter[str]()
    for process in processes:
        with suppress(OSError):  # it has ended meanwhile
            own_ns = time.clock_gettime_ns(~process.pid << 3 | _SCHEDULED)  # as clock_getcpuclockid(3) does
            found[classify(process.command)] += own_ns + round(process.reaped_s * 1e9)
    return {name: found[name] / 1e9 for name in (*PODS, "operator", "local")}


def add_up_mib(processes: Iterable[Process]) -> Mapping[str, float]:
    """Return the memory of each group."""
    found = Counter[str]()
    for process in processes:
        with suppress(OSError, IndexError):  # it has ended meanwhile
            kib = Path(f"/proc/{process.pid}/smaps_rollup").read_text().partition("\nPss:")[2].split()[0]
            found[classify(process.command)] += int(kib)
    return {name: kib / 1024 for name, kib in found.items()}
