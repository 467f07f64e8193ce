"""What all comparisons share: alternating turns, a control of the peer against itself, and the figures from them.

The peer has the first turn and the last, so each turn of Borealis lies between two of the peer. It is compared with
their mean, which cancels a steady drift of the machine's speed. The control compares those two with each other.
"""

import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import pairwise
from typing import TypeAlias, TypeVar

from benchmarks.processes import BenchmarkFailed

Say: TypeAlias = Callable[[str], None]
Results: TypeAlias = Mapping[str, str | float]
Turn: TypeAlias = Mapping[str, float]  # the figures of one turn, by their names
T = TypeVar("T")


def compare(key: str, ours: T, peer: T, take_turn: Callable[[T], Turn], rounds: int, say: Say) -> dict[str, float]:
    """Let both sides take turns, and return `summarise` of each figure of a turn, as `<key>.<figure>`."""

    def take(side: T, name: str) -> Turn:
        turn = take_turn(side)
        say(f"{key}, {name}: {', '.join(f'{what} {figure:.4g}' for what, figure in turn.items())}")
        return turn

    our_turns, their_turns = list[Turn](), [take(peer, "peer")]
    for number in range(rounds):
        our_turns.append(take(ours, f"round {number + 1}/{rounds}"))
        their_turns.append(take(peer, "peer"))
    found: dict[str, float] = {}
    for name in our_turns[0]:
        values, theirs = ([turn[name] for turn in turns] for turns in (our_turns, their_turns))
        means = [(before + after) / 2 for before, after in pairwise(theirs)]
        found |= summarise(f"{key}.{name}".rstrip("."), values, means, pairwise(theirs))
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
        "control": max(_divide(max(pair), min(pair)) for pair in control),
    }
    return {f"{key}.{name}": round(figure, 3) for name, figure in figures.items()}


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


def _divide(a: float, b: float) -> float:
    """Divide two figures, neither of which counts as less than the last digit of the results."""
    return max(a, 0.001) / max(b, 0.001)
