"""What the cache costs where the data fits, as the CPU time of all of a cluster's pods for a read and for a commit.

Two clusters of the last release without the cache are the peer and the control. They work at the same rate and at the
same time as two of this release: one whose disk was never full, and one whose disk was. That one tracks all its files,
although it has all their pages.
"""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract.names import SMALLEST_DISK

from benchmarks import accounts
from benchmarks.cluster import Cluster
from benchmarks.parts import spill
from benchmarks.pgbench import SELECT, TPCB
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Results, summarise
from benchmarks.run import OWN_DISKS, Run
from benchmarks.settling import await_image, have_readers
from benchmarks.usage import Meter
from tests.releases import V0_3, extract, install_whole, runs_release

SCALE: Final = 14  # 210 MB, which the smallest disk holds
SPEC: Final = {**OWN_DISKS, "parameters": {"shared_buffers": "32MB"}}  # the least, so that most queries read a file
EARLIER: Final = ("earlier0", "earlier1")
FITS: Final = "fits"
TRACKED: Final = "tracked"
LOADS: Final = {  # pgbench's options by the name of the figure, and the figure's units in a second
    "read_cpu_us": ((*SELECT, "--rate=2500"), 1e6),
    "commit_cpu_ms": ((*TPCB, "--rate=150"), 1e3),
}


def measure(run: Run) -> Results:
    """Return the costs of both clusters of this release beside the mean of the two earlier ones."""
    tree = extract(V0_3)
    program = install_whole(tree, run.scratch / "release").with_name("borealis")
    with (
        Cluster.local_mode(run.scratch / "earlier", program=program) as earlier,
        Cluster.local_mode(run.scratch / "present") as present,
    ):
        clusters = {name: replace(earlier, name=name).create(SPEC) for name in EARLIER}
        clusters[FITS] = replace(present, name=FITS).create(SPEC)
        clusters[TRACKED] = replace(present, name=TRACKED).create({**SPEC, **spill.describe_disks(SMALLEST_DISK)})
        with ThreadPoolExecutor(len(clusters)) as threads:
            list(threads.map(partial(_prepare, run), clusters.values()))
        if not runs_release(earlier.supervisor, tree):
            raise BenchmarkFailed(f"the peer does not run the programs of {V0_3}")
        found = dict[str, float]()
        for figure, (script, units) in LOADS.items():
            found |= _compare(run, clusters, figure, script, units)
        _check_caches(run, clusters)
        return found


def _prepare(run: Run, cluster: Cluster) -> None:
    have_readers(cluster, 0)
    database = cluster.database
    if cluster.name == TRACKED:
        spill.load(database, SMALLEST_DISK)
        database.ask("DROP TABLE loaded")
    accounts.load(run.bench, database, SCALE)
    await_image(cluster)


def _compare(
    run: Run, clusters: Mapping[str, Cluster], figure: str, script: Sequence[str], units: float
) -> dict[str, float]:
    load = partial(run.bench.measure, clients=4, seconds=run.size.seconds, script=script)
    databases = [cluster.database for cluster in clusters.values()]
    costs: dict[str, list[float]] = {name: [] for name in clusters}
    for number in range(run.size.rounds):
        meter = Meter({pid: name for name, cluster in clusters.items() for pid in cluster.processes().values()})
        with ThreadPoolExecutor(len(databases)) as threads:
            results = list(threads.map(load, databases))
        used = meter.read()
        for name, result in zip(costs, results, strict=True):
            costs[name].append(units * used[name] / result.transactions)
        run.say(f"round {number + 1}, {figure}: {', '.join(f'{name} {each[-1]:.4g}' for name, each in costs.items())}")
    control = list(zip(*(costs[name] for name in EARLIER), strict=True))
    found = dict[str, float]()
    for name in (FITS, TRACKED):
        found |= summarise(f"cache.{name}.{figure}", costs[name], [sum(pair) / 2 for pair in control], control)
    return found


def _check_caches(run: Run, clusters: Mapping[str, Cluster]) -> None:
    """Raise BenchmarkFailed unless the writers were in the states that their names say."""
    fits = spill.read_cache(clusters[FITS])
    tracked = spill.read_cache(clusters[TRACKED])
    run.say(f"{TRACKED}: {tracked.reads} reads of tracked files, of which {tracked.misses} missed")
    if fits.evicted_pages or not tracked.evicted_pages or tracked.misses >= tracked.reads / 20:
        raise BenchmarkFailed(f"the caches are not as intended: {fits}, {tracked}")
