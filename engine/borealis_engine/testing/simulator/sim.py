"""The simulator's command line, which runs many simulations on all cores, or a single one with a trace.

If a run fails, the command searches for a run with fewer faults that fails in the same way, and prints its trace. See
`python -m borealis_engine.testing.simulator.sim --help`.
"""

import argparse
import os
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from functools import reduce
from operator import add

from borealis_engine.testing.simulator.attempt import Outcome, attempt, shrink
from borealis_engine.testing.simulator.schedules.plan import FAULTS_S, Plan, list_plans, numbers
from borealis_engine.testing.simulator.world import Totals

SHOWN = ("elections", "truncations", "crashes", "replaced", "dropped", "acked_bytes")
SHOWN_GLOBAL = ("switchovers", "switched", "failovers", "diverged")


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command. Exit with 0 if no run broke an invariant, and the runs covered all required kinds of events."""
    options = _parse(argv)
    if options.seed is None:
        return _many(range(options.first, options.first + options.seeds), options.regions, options.jobs)
    plan = Plan(seed=options.seed, without=options.without, until=options.until, regions=options.regions or 1)
    plan = replace(plan, development=options.development)
    outcome = attempt(plan)
    if outcome.failure and not plan.without and plan.until == FAULTS_S:
        outcome = shrink(outcome)
    return _show(outcome)


def _many(seeds: range, regions: int | None, jobs: int) -> int:
    began = time.monotonic()
    plans = list_plans(seeds) if regions is None else [Plan(seed=seed, regions=regions) for seed in seeds]
    several = sum(plan.regions > 1 for plan in plans)
    outcomes = list(spread(attempt, plans, jobs, 10))
    spent = time.monotonic() - began
    totals = reduce(add, (o.totals for o in outcomes), Totals())
    failures = [o for o in outcomes if o.failure]
    for failed in failures[:20]:
        print(f"{failed.plan}: {failed.failure}", file=sys.stderr)  # noqa: T201
    if failures:
        _show(shrink(failures[0]))
    shown = " ".join(f"{name}={getattr(totals, name)}" for name in (*SHOWN, "cuts", *SHOWN_GLOBAL))
    print(  # noqa: T201
        f"sim: {len(plans)} schedules, {several} with several regions, in {spent:.0f} s: {shown} "
        f"fed_bytes={totals.fed_bytes} committed={totals.committed} failures={len(failures)}"
    )
    idle = [name for name in SHOWN if not getattr(totals, name) and several < len(plans)]
    idle += ["switchovers"] if totals.switched * 2 < several else []
    if idle:
        print(f"sim: nothing was tried: {', '.join(idle)}", file=sys.stderr)  # noqa: T201
    return 1 if failures or idle or totals.committed * 2 < len(plans) - several else 0


def spread[T, R](work: Callable[[T], R], items: Iterable[T], jobs: int, chunk: int = 1) -> Iterator[R]:
    """Yield the results of `work` on each item, in order. The work is done in `jobs` processes."""
    if jobs == 1:
        yield from map(work, items)
    else:
        with ProcessPoolExecutor(jobs) as pool:
            yield from pool.map(work, items, chunksize=chunk)


def _show(outcome: Outcome) -> int:
    """Repeat a simulation run, printing its trace. Return the exit code, which is 0 if no invariant was violated."""
    attempt(outcome.plan, trace=True)
    if not outcome.failure:
        print(outcome.totals)  # noqa: T201
        return 0
    print(outcome.failure)  # noqa: T201
    print(f"sim: {len(outcome.faults)} faults; again with: make sim {outcome.plan}", flush=True)  # noqa: T201
    return 1


def parser(prog: str, description: str, *, seeds: int) -> argparse.ArgumentParser:
    """Return an argument parser with the options shared by all commands that run many simulations.

    `seeds` is the default number of simulations.
    """
    options = argparse.ArgumentParser(prog=prog, description=description)
    options.add_argument("--seeds", type=int, default=seeds, help="how many schedules (default %(default)s)")
    options.add_argument("--first", type=int, default=0, help="number of the first one (default %(default)s)")
    options.add_argument("--jobs", type=int, default=os.cpu_count(), help="processes (default %(default)s)")
    return options


def _parse(argv: Sequence[str] | None) -> argparse.Namespace:
    about = "Seeded simulation of the log protocol: elections, recovery, faults, and the oracle over them."
    options = parser("sim", about, seeds=2000)
    options.add_argument("--seed", type=int, help="run only this one, with a trace; if it fails, a smaller one")
    options.add_argument("--regions", type=int, choices=(1, 2, 3), help="only schedules with so many volumes")
    options.add_argument("--development", action="store_true", help="that one begins with a single member")
    options.add_argument("--without", type=numbers, default=frozenset(), help="faults of it to leave out, as 3-5,9")
    options.add_argument("--until", type=float, default=FAULTS_S, help="seconds of faults (default %(default)s)")
    return options.parse_args(argv)


if __name__ == "__main__":
    sys.exit(main())
