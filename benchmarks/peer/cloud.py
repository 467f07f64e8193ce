"""Both sides as in a cloud: each server on a limited disk of its own, with a database that exceeds its memory.

One side runs after the other, and its turns follow each other without a pause. So no side works off its checkpoints,
dirty pages or replay in time that is not measured. The limits begin after the tables are loaded.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from borealis_engine.sql_engine.setup import DEFAULT_BUFFERS

from benchmarks import bulk, settings
from benchmarks.peer import accounts, disks, memory, turns
from benchmarks.peer.disks import Disk
from benchmarks.peer.memory import MemoryGroup
from benchmarks.peer.placed_cluster import PlacedCluster
from benchmarks.peer.sides import REPLICAS, STOCK, BorealisSide, Side, await_replay, count_behind, streaming
from benchmarks.peer.turns import Turn
from benchmarks.plan.run import Run
from benchmarks.rounds import BOREALIS
from benchmarks.settling import await_idle

PART: Final = "cloud"
CLIENTS: Final = (16, 64, 64, 16)  # of the turns: a drift during a side's time affects both numbers alike
MEMORY: Final = 4 * DEFAULT_BUFFERS  # bytes of each server: Borealis gives a quarter of a pod's memory to its buffers
DIRTY: Final = MEMORY // 5  # bytes: Linux's vm.dirty_ratio on a machine with that memory


@dataclass(frozen=True, slots=True, kw_only=True)
class Deployment:
    """A loaded side, and what it runs on."""

    side: Side
    writer: Disk
    servers: Sequence[Disk]  # of all database servers, the writer's included
    storage: Sequence[Disk] = ()
    groups: Sequence[MemoryGroup]


def measure(run: Run) -> dict[str, float]:
    """Measure both sides; without the means for the disks, say so and return no figures."""
    if lack := disks.find_lack() or ("" if memory.find_own_group() else "the memory controller of cgroups version 1"):
        run.say(f"part {PART} is left out: it needs {lack}")
        return {}
    with disks.attach(run.scratch / "probe", run.scratch) as disk:
        disk.limit(dirty_bytes=DIRTY)
        probed = disks.probe(disk)
    run.say("a limited disk: " + ", ".join(f"{key} {rate:.0f}" for key, rate in probed.items()))
    disks.require_limits(probed)
    with _deploy_borealis(run) as deployment:
        ours = settings.ask(deployment.side.database)
        taken = {BOREALIS: _take_turns(run, BOREALIS, deployment)}
    with _deploy_stock(run, ours) as deployment:
        taken[STOCK] = _take_turns(run, STOCK, deployment)
    found = {clients: {name: rows[clients] for name, rows in taken.items()} for clients in CLIENTS}
    figures = {f"{PART}.probe.{key}": round(rate) for key, rate in probed.items()}
    return {f"{PART}.scale": run.size.cloud_scale, **figures, **turns.summarise(PART, found)}


@contextmanager
def _deploy_borealis(run: Run) -> Iterator[Deployment]:
    run.say("starting Borealis, each pod on a disk of its own")
    cluster, mounted, groups = PlacedCluster(root=run.scratch / "placed"), dict[str, Disk](), dict[str, MemoryGroup]()
    with cluster.created() as stack:

        def mount(pod: str, path: Path) -> None:
            mounted[pod] = stack.enter_context(disks.attach(path, run.scratch))

        def start(readers: int) -> None:
            cluster.have_placed(readers, mount, materializer=True)
            for pod in {*cluster.instances(), cluster.materializer()[0]} - set(groups):
                groups[pod] = stack.enter_context(memory.make_group())
                groups[pod].adopt(cluster.main_process(pod))

        cluster.have_placed(0, mount, materializer=False)
        bulk.load(cluster.database, 1.1 * cluster.engine.worthwhile_log / bulk.MB)  # that calls for a materializer
        start(0)
        side = BorealisSide(cluster=cluster, database=cluster.database)
        run.say(f"loading scale {run.size.cloud_scale}")
        accounts.load(run.bench, side.database, run.size.cloud_scale)
        side.await_background()
        run.say("adding the readers")
        start(REPLICAS)
        cluster.until(lambda: not cluster.missing_pages(), "the readers do not get all pages", pause=0.5)
        await_idle(cluster, 1)
        yield Deployment(
            side=side,
            writer=mounted[cluster.status()["writer"]],
            servers=[mounted[pod] for pod in groups],
            storage=[mounted[member.name] for member in cluster.members()],
            groups=list(groups.values()),
        )


@contextmanager
def _deploy_stock(run: Run, ours: dict[str, str]) -> Iterator[Deployment]:
    with ExitStack() as stack:
        paths = [run.scratch / PART, *(run.scratch / f"standby{number}" for number in range(REPLICAS))]
        mounted = [stack.enter_context(disks.attach(path, run.scratch)) for path in paths]
        groups = [stack.enter_context(memory.make_group()) for _ in paths]
        primary = stack.enter_context(run.stock(PART, ours, checkpoints={}))
        groups[0].adopt(*primary.roots)
        accounts.load(run.bench, primary.database, run.size.cloud_scale)
        side = stack.enter_context(streaming(primary, paths[1:]))
        for group, standby in zip(groups[1:], side.standbys, strict=True):
            group.adopt(standby)
        yield Deployment(side=side, writer=mounted[0], servers=mounted, groups=groups)


def _take_turns(run: Run, name: str, deployment: Deployment) -> Mapping[int, Sequence[Turn]]:
    await_replay(deployment.side)
    for disk in deployment.servers:
        disk.evict()  # a page that another group has cached would not count for its server
    for disk in (every := (*deployment.servers, *deployment.storage)):
        disk.sync()
        disk.limit(dirty_bytes=DIRTY)
    for group in deployment.groups:
        group.limit(MEMORY)
    run.say(f"warming {name}")
    turns.commit(run.bench, deployment.side, clients=CLIENTS[0], seconds=run.size.cloud_s * 3 / 4)
    found: dict[int, list[Turn]] = {clients: [] for clients in CLIENTS}
    for clients in CLIENTS:
        found[clients].append(turn := _take_turn(run, deployment, clients))
        more = ", ".join(f"{key} {figure:.1f}" for key, figure in turn.more.items())
        run.say(f"c{clients}, {name}: {turns.describe(turn)}; {more}")
    for disk in every:
        disk.release()
    return found


def _take_turn(run: Run, deployment: Deployment, clients: int) -> Turn:
    side, seconds = deployment.side, run.size.cloud_s
    watched = {"disk": deployment.writer} | ({"storage_disk": deployment.storage[0]} if deployment.storage else {})
    meter, began = turns.start_meter(side), time.monotonic()
    before = {name: disk.count() for name, disk in watched.items()}
    turn = turns.commit(run.bench, side, clients=clients, seconds=seconds)
    took = time.monotonic() - began
    more = {
        f"{name}.{key}_s": (count - before[name][key]) / took
        for name, disk in watched.items()
        for key, count in disk.count().items()
    }
    more["behind_s"] = seconds * count_behind(side) / turn.log_bytes
    used = meter.read()
    return replace(turn, used=used, more={**more, "cpu_percent": 100 * sum(used.values()) / took})
