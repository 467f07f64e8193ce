"""The geometry of charts. All coordinates are percentages, so a chart fits any width. Pure."""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from borealis_engine.contract.load import OTHER, rank

from borealis_manage.operations.status.vitals import Points

COLOURS: Final = 6  # of a stacked chart, the last of which is for OTHER
GAP, GAP_S = 0.06, 15.0  # a line is broken where samples are missing for this share of its time, and these seconds


@dataclass(frozen=True, slots=True, kw_only=True)
class Column:
    """The place of one sample, with the text that hovering shows."""

    left: float
    width: float
    tip: str
    parts: Sequence[tuple[int, float, float]] = ()  # colour, top and height


@dataclass(frozen=True, slots=True, kw_only=True)
class Chart:
    """A line, or stacked columns."""

    title: str
    latest: str  # the last value with its unit; empty without a sample
    ticks: Sequence[str]  # of the values, from the top
    times: Sequence[str]
    columns: Sequence[Column]
    path: str = ""
    legend: Sequence[tuple[int, str]] = ()


def draw_line(
    title: str, points: Points, span: tuple[float, float], spell: Callable[[float], str], least: float
) -> Chart:
    """Return the chart of a series. Its scale reaches `least`, so that noise does not look like load."""
    points = [(at, value) for at, value in points if at >= span[0]]
    top = choose_scale(max((value for _, value in points), default=0.0) / least) * least
    places, path = [place(at, span) for at, _ in points], ""
    for number, (x, (at, value)) in enumerate(zip(places, points, strict=True)):
        is_joined = number and at - points[number - 1][0] < max(GAP * (span[1] - span[0]), GAP_S)
        path += f"{'L' if is_joined else 'M'}{x:.2f} {100 - 100 * value / top:.2f}{'' if is_joined else 'h0'}"
    return Chart(
        title=title,
        latest=spell(points[-1][1]) if points else "",
        ticks=[spell(top * share) for share in (1, 0.5, 0)],
        times=label_times(span),
        columns=[
            Column(left=round(x - 1, 2), width=2, tip=f"{_spell_time(at, span)}\n{spell(value)}")
            for x, (at, value) in zip(places, points, strict=True)
        ],
        path=path,
    )


def draw_stack(
    title: str, steps: Mapping[float, Mapping[str, float]], span: tuple[float, float], step_s: float
) -> Chart:
    """Return the chart of the load. `steps` has the sessions by wait, for the end of each step."""
    totals = {wait: sum(each.get(wait, 0.0) for each in steps.values()) for each in steps.values() for wait in each}
    colours = {wait: COLOURS if wait == OTHER else at for at, wait in enumerate(rank(totals, COLOURS - 1), 1)}
    top = choose_scale(max((sum(each.values()) for each in steps.values()), default=0.0))
    width, columns = 100 * step_s / (span[1] - span[0]), list[Column]()
    for at, waits in steps.items():
        shares = {wait: waits.get(wait, 0.0) for wait in colours if wait != OTHER}
        shares[OTHER], below, parts = sum(waits.values()) - sum(shares.values()), 0.0, []
        for wait, share in ((wait, share) for wait, share in shares.items() if share > 1e-6):
            below += 100 * share / top
            parts.append((colours.get(wait, COLOURS), round(100 - below, 2), round(100 * share / top, 2)))
        lines = [f"{share:.2f}  {wait}" for wait, share in shares.items() if share > 1e-6] or ["no active session"]
        tip = "\n".join([_spell_time(at, span), *lines])
        columns.append(
            Column(left=round(place(at, span) - width, 2), width=round(0.85 * width, 2), tip=tip, parts=parts)
        )
    return Chart(
        title=title,
        latest=f"{sum(steps[max(steps)].values()):.2f} active sessions" if steps else "",
        ticks=[f"{top * share:g}" for share in (1, 0.5, 0)],
        times=label_times(span),
        columns=columns,
        legend=[(colour, wait) for wait, colour in colours.items()],
    )


def choose_scale(peak: float) -> float:
    """Return the round value at the top of a chart, which is at least 1."""
    power = 10.0 ** math.floor(math.log10(max(peak, 1)))
    return next(factor * power for factor in (1, 2, 4, 6, 8, 10) if factor * power >= round(peak, 2))


def place(at: float, span: tuple[float, float]) -> float:
    """Return where a time lies in a span, from 0 to 100."""
    return round(min(100.0, max(0.0, 100 * (at - span[0]) / (span[1] - span[0]))), 2)


def label_times(span: tuple[float, float]) -> list[str]:
    """Return the times at the beginning, the middle and the end of an axis."""
    return [_spell_time(at, span) for at in (span[0], sum(span) / 2, span[1])]


def _spell_time(at: float, span: tuple[float, float]) -> str:
    return datetime.fromtimestamp(at, UTC).strftime("%b %d %H:%M" if span[1] - span[0] > 43200 else "%H:%M:%S")
