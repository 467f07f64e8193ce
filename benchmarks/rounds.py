"""What all comparisons share: alternating turns, a control of the peer against itself, and the figures from them.

The peer has the first turn and the last, so each turn of Borealis lies between two of the peer. It is compared with
their mean, which cancels a steady drift of the machine's speed. The control compares those two with each other.

A round whose control is too large is repeated. Which rounds count depends on the peer's turns alone.
"""

import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Final

from benchmarks.processes import BenchmarkFailed

type Say = Callable[[str], None]
type Results = Mapping[str, str | float]
type Turn = Mapping[str, float]  # the figures of one turn, by their names
type Bound[T] = Callable[[T], AbstractContextManager[None]]  # turns the peer into the bound during a block
MOST_CONTROL: Final = 1.15  # of a conclusive comparison


@dataclass(frozen=True, slots=True, kw_only=True)
class ComparedRound:
    """A turn of Borealis, perhaps one of the bound, and the peer's turns before and after them."""

    before: Turn
    ours: Turn
    bound: Turn
    after: Turn

    @property
    def control(self) -> float:
        """The factor between the peer's two turns, in their first figure."""
        name = next(iter(self.before))
        return find_factor(self.before[name], self.after[name])


def compare[T](
    key: str,
    ours: T,
    peer: T,
    take_turn: Callable[[T], Turn],
    rounds: int,
    say: Say,
    *,
    repeats: int = 0,
    bound: Bound[T] | None = None,
) -> dict[str, float]:
    """Let both sides take turns, and return `summarise` of each figure of a turn, as `<key>.<figure>`.

    At most `repeats` rounds are repeated. The bound's first figure is summarised as `<key>.<figure>.bound`.
    """

    def take(side: T, name: str) -> Turn:
        turn = take_turn(side)
        say(f"{key}, {name}: {', '.join(f'{what} {figure:.4g}' for what, figure in turn.items())}")
        return turn

    def take_bound() -> Turn:
        if bound is None:
            return {}
        with bound(peer):
            return take(peer, "bound")

    taken = list[ComparedRound]()
    before = take(peer, "peer")
    for _ in range(rounds + repeats):
        conclusive = sum(each.control <= MOST_CONTROL for each in taken)
        if conclusive == rounds:
            break
        our_turn = take(ours, f"round {conclusive + 1}/{rounds}")
        taken.append(ComparedRound(before=before, ours=our_turn, bound=take_bound(), after=take(peer, "peer")))
        before = taken[-1].after
    return _summarise_rounds(key, sorted(taken, key=lambda each: each.control)[:rounds])


def _summarise_rounds(key: str, rounds: Sequence[ComparedRound]) -> dict[str, float]:
    found: dict[str, float] = {}
    for number, name in enumerate(rounds[0].ours):
        figure = f"{key}.{name}".rstrip(".")
        control = [(each.before[name], each.after[name]) for each in rounds]
        means = [statistics.mean(pair) for pair in control]
        found |= summarise(figure, [each.ours[name] for each in rounds], means, control)
        if number == 0 and rounds[0].bound:
            found |= summarise(f"{figure}.bound", [each.bound[name] for each in rounds], means, control)
    return found


def summarise(
    key: str, ours: Sequence[float], theirs: Sequence[float], control: Iterable[tuple[float, float]]
) -> dict[str, float]:
    """Return both sides' medians, the median and the range of the rounds' ratios, and the control.

    `control` has pairs of measurements of the peer. Its figure is the largest factor by which such a pair differs.
    """
    ratios = [_divide(a, b) for a, b in zip(ours, theirs, strict=True)]
    figures = {
        "ours": statistics.median(ours),
        "peer": statistics.median(theirs),
        "ratio": statistics.median(ratios),
        "ratio.min": min(ratios),
        "ratio.max": max(ratios),
        "control": max(find_factor(*pair) for pair in control),
    }
    return {f"{key}.{name}": round(figure, 3) for name, figure in figures.items()}


def is_inconclusive(results: Results, key: str) -> bool:
    """Return whether the peer differed too much from itself for a ratio to be published."""
    return float(results[f"{key}.control"]) > MOST_CONTROL


def is_far_outside_control(results: Results, key: str) -> bool:
    """Return whether one side would win every round, even if both sides' figures were off by the whole control."""
    margin = float(results[f"{key}.control"]) ** 2
    return float(results[f"{key}.ratio.min"]) > margin or float(results[f"{key}.ratio.max"]) < 1 / margin


def is_noise(results: Results, key: str) -> bool:
    """Return whether a ratio lies within the spread of its control, or its rounds disagree on which side is ahead."""
    ratio, least, most, control = (
        float(results[f"{key}.{end}"]) for end in ("ratio", "ratio.min", "ratio.max", "control")
    )
    return 1 / control <= ratio <= control or least <= 1 <= most


def percentile(values: Iterable[float], share: float) -> float:
    """Return the value below which `share` of all values lie; BenchmarkFailed if there are none."""
    ordered = sorted(values)
    if not ordered:
        raise BenchmarkFailed("no transaction was logged")
    return ordered[min(len(ordered) - 1, int(len(ordered) * share))]


def find_factor(a: float, b: float) -> float:
    """Return the factor by which two figures differ, which is at least 1."""
    return _divide(max(a, b), min(a, b))


def _divide(a: float, b: float) -> float:
    """Divide two figures, neither of which counts as less than the last digit of the results."""
    return max(a, 0.001) / max(b, 0.001)
