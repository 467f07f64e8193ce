"""What all comparisons share: rounds in which the configurations take turns, and the figures made from them."""

import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, TypeVar

from benchmarks.processes import BenchmarkFailed

Say = Callable[[str], None]
T = TypeVar("T")
BOREALIS: Final = "borealis"


def order(names: Sequence[str], number: int) -> list[str]:
    """Return the order of a round; each round begins with another configuration."""
    turn = number % len(names)
    return [*names[turn:], *names[:turn]]


def ratio(ours: Sequence[float], theirs: Sequence[float]) -> float:
    """Return the median of the ratios by round; above 1 is faster."""
    return statistics.median(a / b for a, b in zip(ours, theirs, strict=True))


def spread(key: str, ours: Sequence[float], theirs: Sequence[float]) -> dict[str, float]:
    """Return the median of the rounds' ratios under `key`, and the smallest and the largest beside it."""
    each = [a / b for a, b in zip(ours, theirs, strict=True)]
    return {
        key: round(ratio(ours, theirs), 3),
        f"{key}.min": round(min(each), 3),
        f"{key}.max": round(max(each), 3),
    }


def compare(key: str, pair: tuple[T, T], measure: Callable[[T], float], pairs: int, say: Say) -> dict[str, float]:
    """Return the median of the pairs' ratios under `key`, with its spread."""
    cases = dict(zip(("with", "without"), pair, strict=True))
    found: dict[str, list[float]] = {case: [] for case in cases}
    for number in range(pairs):
        for case in order(list(cases), number):
            found[case].append(measure(cases[case]))
        say(f"{key}, pair {number + 1}/{pairs}: {found['with'][-1]:.2f} with, {found['without'][-1]:.2f} without")
    return spread(key, found["with"], found["without"])


def percentile(values: Iterable[float], share: float) -> float:
    """Return the value below which `share` of all values lie; BenchmarkFailed if there are none."""
    ordered = sorted(values)
    if not ordered:
        raise BenchmarkFailed("no transaction was logged")
    return ordered[min(len(ordered) - 1, int(len(ordered) * share))]


def sum_processor(key: str, turns: Sequence[Mapping[str, float]], commits: int) -> dict[str, float]:
    """Return the processor seconds for 1,000 commits of each group of processes, and of all, over all turns."""
    groups = dict.fromkeys(group for used in turns for group in used)
    seconds = {group: sum(used.get(group, 0.0) for used in turns) for group in groups}
    seconds["all"] = sum(seconds.values())
    return {f"{key}.{group.replace(' ', '_')}_s": round(1000 * each / commits, 3) for group, each in seconds.items()}
