"""What the sampling of sessions costs, for either engine. One cluster takes turns with it and without it."""

import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from borealis_manage.operations.status.load import Sampling

from benchmarks.local_cluster import LocalCluster
from benchmarks.rounds import Say, compare
from benchmarks.usage import Meter, totals_by_root

ASK_S: Final = 0.2


def measure(
    key: str,
    cluster: LocalCluster[Any],
    load: Callable[[float], float],
    *,
    pairs: int,
    seconds: float,
    idle_s: float,
    say: Say,
) -> dict[str, float]:
    """Return the idle writer's CPU time and the ratio of the rates. `load` takes seconds, and returns a rate."""
    found = {
        f"{key}.idle_{name}_ms": _measure_idle(cluster, on=on, seconds=idle_s)
        for name, on in (("without", False), ("with", True))
    }

    def take_turn(on: bool) -> float:
        _switch(cluster, on=on)
        return load(seconds)

    load(seconds)  # warms the caches
    return found | compare(f"{key}.tps_ratio", (True, False), take_turn, pairs, say)


def _measure_idle(cluster: LocalCluster[Any], *, on: bool, seconds: float) -> float:
    """Return the milliseconds of CPU time that the writer's agent and server take in a second."""
    _switch(cluster, on=on)
    groups = {cluster.main_process(cluster.status()["writer"]): "writer"}
    meter = Meter(groups, partial(totals_by_root, groups))
    time.sleep(seconds)
    return round(1000 * meter.read().get("writer", 0.0) / seconds, 1)


def _switch(cluster: LocalCluster[Any], *, on: bool) -> None:
    """Wait until the instances have a sample, or have forgotten all."""
    cluster.change({"enablePerformanceInsights": on})
    wanted = {Sampling.ON if on else Sampling.OFF}
    cluster.until(lambda: cluster.sampling() == wanted, "sampling is not switched", pause=ASK_S)
