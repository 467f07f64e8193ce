"""Both sides on this machine's disk, in alternating turns.

Invariant: a turn begins only when the other side has replayed its log, made its image and written its dirty pages.
The processor time of that work counts for the turn that caused it.
"""

import time
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from typing import Final

from benchmarks import processes, settings
from benchmarks.peer import accounts, turns
from benchmarks.peer.sides import REPLICAS, STOCK, BorealisSide, Side, await_replay, streaming
from benchmarks.peer.turns import Turn
from benchmarks.plan.run import Run
from benchmarks.rounds import BOREALIS, order
from benchmarks.settling import have_readers

PART: Final = "standbys"
CLIENTS: Final = (1, 16)


def measure(run: Run) -> dict[str, float]:
    """Load both sides, and let them take turns."""
    size, bench = run.size, run.bench
    run.say("Borealis with two readers, beside a primary with two standbys")
    with ExitStack() as stack:
        cluster = stack.enter_context(run.running("readers", readers=0, parameters={}))
        ours = BorealisSide(cluster=cluster, database=cluster.database)
        run.say(f"loading scale {size.standbys_scale} into {BOREALIS}")
        accounts.load(bench, ours.database, size.standbys_scale)
        primary = stack.enter_context(run.stock(PART, settings.ask(ours.database), checkpoints={}))
        accounts.load(bench, primary.database, size.standbys_scale)
        theirs = stack.enter_context(streaming(primary, [primary.root / str(each) for each in range(REPLICAS)]))
        run.say("adding the readers")
        ours.await_background()
        have_readers(cluster, REPLICAS)
        found = _alternate(run, {BOREALIS: ours, STOCK: theirs})
    return {f"{PART}.scale": size.standbys_scale, **turns.summarise(PART, found)}


def _alternate(run: Run, sides: Mapping[str, Side]) -> turns.Turns:
    found: dict[int, dict[str, list[Turn]]] = {clients: {name: [] for name in sides} for clients in CLIENTS}
    for name in sides:
        run.say(f"warming {name}: {turns.describe(_take_turn(run, sides, name, max(CLIENTS)))}")
    for number in range(rounds := run.size.standbys_rounds):
        for clients, row in found.items():
            for name in order(list(sides), number):
                row[name].append(turn := _take_turn(run, sides, name, clients))
                run.say(f"round {number + 1}/{rounds}, c{clients}, {name}: {turns.describe(turn)}")
    return found


def _take_turn(run: Run, sides: Mapping[str, Side], name: str, clients: int) -> Turn:
    side, seconds = sides[name], run.size.standbys_s
    (other,) = (each for each in sides.values() if each is not side)
    meter, resting, began = turns.start_meter(side), turns.start_meter(other), time.monotonic()
    turn = turns.commit(run.bench, side, clients=clients, seconds=seconds)
    ended = time.monotonic()
    await_replay(side)
    more = {"catch_up_s": time.monotonic() - ended}
    more["other_percent"] = 100 * sum(resting.read().values()) / (time.monotonic() - began)
    side.await_background()
    used = meter.read()
    processes.run(["sync", "--file-system", "."], cwd=run.scratch)
    return replace(turn, used=used, more=more)
