"""Pure functions that aggregate the recorded database load and metrics into chart columns of equal duration.

Load is averaged only over the intervals in which at least one instance took samples. An outage therefore appears as a
gap, and does not lower the averages.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import groupby
from typing import Any, Final, NamedTuple

from borealis_engine.contract.insights import RANKINGS, STEP_S, STEPS, Figure, HistoryChunk
from borealis_engine.contract.load import Load, rank

from borealis_manage.operations.insights.figures import FIGURES
from borealis_manage.operations.times import render_time

type Columns = Sequence[float | None]
ROLES: Final = {"writer": 1, "reader": 0}  # their values of Figure.WRITER


class ChartPeriod(NamedTuple):
    """The time range of a chart, in Unix time.

    Columns are aligned to multiples of `step_s` seconds, so that their boundaries stay the same on a refresh.
    """

    since: float
    until: float
    step_s: int

    @classmethod
    def divide(cls, since: float, until: float, columns: int) -> ChartPeriod:
        """Divide a period into at most `columns` full columns, plus possibly a partial one."""
        return cls(since, until, STEP_S * max(1, math.ceil(round(until - since) / columns / STEP_S)))

    @property
    def starts(self) -> range:
        """The time at which each column begins."""
        return range(int(self.since // self.step_s * self.step_s), math.ceil(self.until), self.step_s)


class NewWriter(NamedTuple):
    """A change of the writer, by a failover, a switchover or a start of the cluster."""

    time: float
    instance: str
    epoch: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PeriodSummary:
    """The database load and the metrics of the selected instances during a period."""

    period: ChartPeriod
    load: Load | None  # None without a sample
    waits: Sequence[Mapping[str, float] | None]  # the load of each column
    figures: Mapping[Figure, Mapping[str, Columns]]  # by instance
    shares: Mapping[str, float]  # of the load, by instance
    writers: Sequence[NewWriter]  # also of the instances that were not chosen
    instances: Sequence[str]  # likewise

    def to_object(self) -> dict[str, Any]:
        """Return the summary's fields for the JSON output of `borealis top --since`."""
        load = self.load or Load()
        return {
            "since": _render(self.period.since),
            "until": _render(self.period.until),
            "seconds": round(self.period.until - self.period.since),
            "load": self.load.total if self.load else None,
            **{kind: _list_parts(getattr(load, kind)) for kind in RANKINGS},
            "instances": _list_parts(self.shares),
            "writerChanges": [each._asdict() | {"time": _render(each.time)} for each in self.writers],
            "history": {
                "start": _render(self.period.starts[0]),
                "stepSeconds": self.period.step_s,
                "waits": self.waits,
                "metrics": {figure.value: columns for figure, columns in self.figures.items()},
            },
        }


def _render(at: float) -> str:
    return render_time(datetime.fromtimestamp(int(at), UTC))


def _list_parts(parts: Mapping[str, float]) -> list[dict[str, object]]:
    return [{"name": name, "load": part} for name, part in parts.items()]


class _PeriodSums:
    """Running totals of the database load and metrics recorded in a period. Chart columns are keyed by start time."""

    def __init__(self, period: ChartPeriod) -> None:
        self._period = period
        self._sampled = defaultdict[int, set[int]](set)  # the times of the steps with a sample, by column
        self._waits = defaultdict[int, dict[str, float]](lambda: defaultdict(float))
        self._rankings = {kind: defaultdict[str, float](float) for kind in RANKINGS}
        self._shares = defaultdict[str, float](float)
        # The sum, the number and the highest of the values, by figure, instance and column
        self._figures = defaultdict[tuple[Figure, str], dict[int, tuple[float, int, float]]](dict)

    def add_steps(self, chunk: HistoryChunk, instance: str, steps: Sequence[int]) -> None:
        """Add an instance's samples to the totals. `chunk` holds 15 minutes of them; `steps` indexes those to add."""
        for kind, totals in self._rankings.items():
            for name, series in chunk.rankings.get(kind, {}).items():
                totals[name] += sum(map(series.__getitem__, steps))
        length = self._period.step_s
        for column, some in groupby(steps, lambda step: (chunk.start + step * STEP_S) // length * length):
            self._add_column(chunk, instance, list(some), column)

    def _add_column(self, chunk: HistoryChunk, instance: str, steps: Sequence[int], column: int) -> None:
        loads = chunk.figures.get(Figure.LOAD)
        for step in steps:
            if loads and loads[step] is not None:
                self._sampled[column].add(chunk.start + step * STEP_S)
                self._shares[instance] += loads[step]
        for wait, series in chunk.rankings.get("waits", {}).items():
            self._waits[column][wait] += sum(map(series.__getitem__, steps))
        for figure in FIGURES:
            recorded = chunk.figures.get(figure)
            if recorded and (values := [recorded[step] for step in steps if recorded[step] is not None]):
                columns = self._figures[figure, instance]
                total, count, peak = columns.get(column, (0.0, 0, 0.0))
                columns[column] = total + sum(values), count + len(values), max(peak, *values)

    def conclude(self, writers: Sequence[NewWriter], instances: Sequence[str]) -> PeriodSummary:
        """Compute the averages from the accumulated samples, and return the period's performance summary."""
        starts = self._period.starts
        load = None
        if steps := sum(map(len, self._sampled.values())):
            rankings = {kind: _average(totals, steps) for kind, totals in self._rankings.items()}
            load = Load(total=round(sum(self._shares.values()) / steps, 5), **rankings)
        figures = dict[Figure, dict[str, Columns]]()
        for figure in FIGURES:
            for instance in instances:
                if columns := self._figures.get((figure, instance)):
                    figures.setdefault(figure, {})[instance] = [_condense(figure, columns.get(at)) for at in starts]
        return PeriodSummary(
            period=self._period,
            load=load,
            waits=[_average(self._waits[at], len(self._sampled[at])) if at in self._sampled else None for at in starts],
            figures=figures,
            shares={name: round(self._shares[name] / steps, 5) for name in instances if name in self._shares},
            writers=writers,
            instances=instances,
        )


def _average(totals: Mapping[str, float], steps: int) -> dict[str, float]:
    return {name: round(total / steps, 5) for name, total in rank(totals).items() if total}


def _condense(figure: Figure, sums: tuple[float, int, float] | None) -> float | None:
    if sums is None:
        return None
    total, count, peak = sums
    return round(total / count, 6) if FIGURES[figure].is_averaged else peak


def summarize(chunks: Iterable[HistoryChunk], period: ChartPeriod, chosen: str = "") -> PeriodSummary:
    """Aggregate the performance samples of a period into chart columns.

    `chosen` filters the samples by instance name, pod name, or the instance's role at the time; "" selects all.
    """
    sums = _PeriodSums(period)
    writers = list[NewWriter]()
    instances = set[str]()
    for chunk in chunks:
        instance = chunk.pod.rpartition("-")[0]
        instances.add(instance)
        writers += [NewWriter(each.time, instance, each.epoch) for each in chunk.promotions]
        steps = [step for step in range(STEPS) if period.since - STEP_S < chunk.start + step * STEP_S < period.until]
        if chosen in ROLES:
            roles = chunk.figures.get(Figure.WRITER)
            sums.add_steps(chunk, instance, [step for step in steps if roles and roles[step] == ROLES[chosen]])
        elif chosen in ("", instance, chunk.pod):
            sums.add_steps(chunk, instance, steps)
    within = sorted(each for each in writers if period.since <= each.time <= period.until)
    return sums.conclude(within, sorted(instances, key=lambda name: (len(name), name)))


def find_beginning(chunks: Iterable[HistoryChunk]) -> float | None:
    """Return when the performance history begins, or None if it is empty. `chunks` must be sorted oldest first."""
    for start, oldest in groupby(chunks, lambda chunk: chunk.start):
        recorded = (series for chunk in oldest for series in chunk.figures.values())
        steps = (step for series in recorded for step, value in enumerate(series) if value is not None)
        return float(start + STEP_S * min(steps, default=0))
    return None
