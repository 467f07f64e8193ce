"""Transactions that wait for each other's row locks, in production's setting.

Borealis runs with `synchronous_commit = local`, and the peer with `on`: neither can lose an acknowledged commit.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

from benchmarks import stock
from benchmarks.parts.production import HOT_ROW, deploy
from benchmarks.pgbench import TPCB
from benchmarks.pinning import pinned
from benchmarks.production.setting import production
from benchmarks.rounds import Results
from benchmarks.run import Run

CLIENTS: Final = 16


def measure(run: Run) -> Results:
    """Deploy both sides, and compare each load on new tables."""
    loads: dict[str, tuple[int, Sequence[str]]] = {  # the scale and the script
        "contended.local": (1, run.bench.write_script("hot-row", HOT_ROW)),
        "contended.local.scale1": (1, TPCB),
        "contended.local.scale10": (10, TPCB),
    }
    found = dict[str, float]()
    with production(run) as setting, deploy(run, setting, lambda database: None) as sides, pinned(*sides):
        sides[0].writer.ask("ALTER ROLE CURRENT_USER SET synchronous_commit = local")
        for key, (scale, script) in loads.items():
            for side in sides:
                run.bench.load(side.writer, scale)
                side.catch_up()
            load = partial(run.bench.measure, clients=CLIENTS, seconds=run.size.seconds, script=script)
            found |= setting.compare(key, sides, partial(setting.take_turn, load=load), stock.without_durability)
    return found
