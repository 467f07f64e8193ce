"""One turn of TPC-B on one side, and the figures made from the turns of both."""

import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from benchmarks.peer.sides import AGENT, SERVER, STOCK, Side, flushed
from benchmarks.pgbench import TPCB, PgBench
from benchmarks.rounds import BOREALIS, percentile, spread
from benchmarks.usage import Meter, totals_by_root

SCRIPT: Final = (*TPCB, "--protocol=prepared")


@dataclass(frozen=True, slots=True, kw_only=True)
class Turn:
    """The result of one turn."""

    tps: float
    commits: int
    p99_ms: float
    log_bytes: int
    used: Mapping[str, float] = field(default_factory=dict)  # processor seconds by group
    more: Mapping[str, float] = field(default_factory=dict)  # figures of one part, by the ends of their keys


Turns = Mapping[int, Mapping[str, Sequence[Turn]]]  # clients -> side -> one turn a round


def commit(bench: PgBench, side: Side, *, clients: int, seconds: float) -> Turn:
    """Run TPC-B, and return its turn without the processor time."""
    before = flushed(side)
    measured = bench.measure(side.database, clients=clients, seconds=seconds, script=SCRIPT)
    return Turn(
        tps=measured.tps,
        commits=measured.transactions,
        p99_ms=percentile(measured.latencies, 0.99),
        log_bytes=flushed(side) - before,
    )


def start_meter(side: Side) -> Meter:
    """Begin to measure the processor time of a side's groups."""
    groups = side.groups()
    return Meter(groups, partial(totals_by_root, groups))


def describe(turn: Turn) -> str:
    """Return a turn for a line of progress."""
    used = ", ".join(f"{group} {1000 * seconds / turn.commits:.2f}" for group, seconds in turn.used.items())
    return f"{turn.tps:.0f} tps, {turn.log_bytes / turn.commits:.0f} bytes of log; CPU ms: {used}"


def summarise(part: str, found: Turns) -> dict[str, float]:
    """Return the ratios by round, and each side's figures over all its turns."""
    summary: dict[str, float] = {}
    for clients, sides in found.items():
        key = f"{part}.c{clients}"
        summary |= spread(f"{key}.ratio", *([turn.tps for turn in sides[name]] for name in (BOREALIS, STOCK)))
        for name, turns in sides.items():
            summary |= {f"{key}.{name}.{what}": figure for what, figure in _summarise_side(turns).items()}
    return summary


def _summarise_side(turns: Sequence[Turn]) -> dict[str, float]:
    commits = sum(turn.commits for turn in turns)
    groups = dict.fromkeys(group for turn in turns for group in turn.used)
    used = {group: sum(turn.used.get(group, 0.0) for turn in turns) for group in groups}
    used |= {"writer": used.get(SERVER, 0.0) + used.get(AGENT, 0.0), "all": sum(used.values())}
    return {
        "tps": round(statistics.median(turn.tps for turn in turns), 1),
        "p99_ms": round(statistics.median(turn.p99_ms for turn in turns), 1),
        "wal_bytes": round(sum(turn.log_bytes for turn in turns) / commits),
        **{f"cpu.{group}_ms": round(1000 * seconds / commits, 3) for group, seconds in used.items()},
        **{what: round(statistics.mean(turn.more[what] for turn in turns), 1) for what in turns[0].more},
    }
