"""Runs one simulation, and reduces a failing run to fewer faults that cause the same failure (delta debugging)."""

import traceback
from collections.abc import Iterator
from dataclasses import dataclass, replace

from borealis_engine.testing.simulator.global_world import GlobalWorld
from borealis_engine.testing.simulator.schedules.plan import Plan
from borealis_engine.testing.simulator.world import Totals, World


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The result of one simulation run."""

    plan: Plan
    totals: Totals  # all 0 if a rule was broken
    failure: str = ""  # what went wrong, and where it was found; empty if nothing went wrong
    rule: str = ""  # the rule that was broken, or empty
    at: float = 0.0  # the simulation time at the end
    faults: tuple[int, ...] = ()  # numbers of the faults that happened


def attempt(plan: Plan, *, trace: bool = False) -> Outcome:
    """Run one simulation until it ends or an invariant is violated, and return the result."""
    world = (World if plan.regions == 1 else GlobalWorld)(plan, trace=trace)
    totals = Totals()
    failure = ""
    rule = ""
    try:
        totals = world.run()
    except Exception as error:  # noqa: BLE001 - whatever a schedule raises is its finding
        place = traceback.extract_tb(error.__traceback__)[-1]
        rule = f"{type(error).__name__}: {str(error).split(':', 1)[0]}"
        failure = f"{type(error).__name__}: {error} ({place.name}:{place.lineno})"
    faults = tuple(world.faults.happened)
    at = world.clockwork.now
    return Outcome(plan=plan, totals=totals, failure=failure, rule=rule, at=at, faults=faults)


def shrink(failed: Outcome) -> Outcome:
    """Minimize a failed run: return one with the same seed that violates the same invariant with fewer faults.

    The returned run fails no later than the original. Omitting a fault changes all subsequent events, so the result may
    not be minimal, but it is deterministic.
    """
    smaller: Outcome | None = failed
    while smaller is not None:
        failed = smaller
        trials = (attempt(plan) for plan in _smaller(failed))
        smaller = next((o for o in trials if o.rule == failed.rule and _size(o) < _size(failed)), None)
    return failed


def _smaller(failed: Outcome) -> Iterator[Plan]:
    """Yield simpler variants of a failed simulation run, to find a smaller one that still fails.

    The first variants omit all faults, then each half of them, each quarter, and so on. The remaining variants stop
    injecting faults earlier.
    """
    plan = failed.plan
    size = len(failed.faults)
    while size > 0:
        for start in range(0, len(failed.faults), size):
            yield replace(plan, without=plan.without | set(failed.faults[start : start + size]))
        size //= 2
    for share in (0.25, 0.5, 0.75, 0.9):
        yield replace(plan, until=round(plan.until * share, 2))


def _size(outcome: Outcome) -> tuple[int, float, float]:
    return len(outcome.faults), round(outcome.at, 4), outcome.plan.until
