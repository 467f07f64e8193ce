"""The most recently collected database statistics, from which the status and the metrics are built without a query."""

import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, replace
from enum import StrEnum
from typing import Final, NamedTuple

from borealis_engine.contract.dangers import Danger
from borealis_engine.contract.monitoring import MetricQuery
from borealis_engine.contract.statistics import DatabaseSize, ServerFigures, ServerTotals, StatisticsReport
from borealis_engine.instance.sql_engine.statistics import Culprit, SequenceUse

STALE_S: Final = 300.0  # older statistics are not shown; longer than the sampling interval of an idle instance


class CollectionStep(StrEnum):
    """The steps of statistics collection. The values are labels of a metric."""

    FIGURES = "figures"
    DATABASES = "databases"
    SIZES = "sizes"
    SEQUENCES = "sequences"
    QUERIES = "queries"


class QueryResult(NamedTuple):
    """The result of the last run of a user-defined metric query."""

    query: MetricQuery
    series: Mapping[tuple[str, ...], float]  # by the values of its labels
    error: str = ""


class CollectedStatistics:
    """The statistics that one agent has collected. `forget` resets all but the counters."""

    def __init__(self) -> None:
        self.on_change: Callable[[], None] = lambda: None  # is called when `dangers` changes
        self.seconds = defaultdict[CollectionStep, float](float)  # that each step has taken; never reset
        self._totals = ServerTotals()  # never reset
        self.server_totals = ServerTotals()  # the present server's own at the last sample; reset with each server
        self._figures: ServerFigures | None = None
        self._collected_at = 0.0
        self._dangers: dict[CollectionStep, tuple[Danger, ...]] = {}
        self.holders: Sequence[Culprit] = ()
        self.databases: tuple[DatabaseSize, ...] = ()
        self.more_databases = 0
        self.sequences: Sequence[SequenceUse] = ()  # the fullest ones
        self.results: dict[str, QueryResult] = {}  # by the name of the query

    @property
    def report(self) -> StatisticsReport:
        """Return the latest statistics, omitting the server's values if they are stale."""
        return StatisticsReport(
            collected_at=self._collected_at,
            figures=self._figures if time.time() - self._collected_at < STALE_S else None,
            databases=self.databases,
            more_databases=self.more_databases,
        )

    @property
    def dangers(self) -> tuple[Danger, ...]:
        """Return the current warnings about the database, as found by the latest collection of its statistics."""
        return tuple(danger for found in self._dangers.values() for danger in found)

    def note_dangers(self, step: CollectionStep, found: Sequence[Danger]) -> None:
        """Replace the warnings of one collection step."""
        if tuple(found) != self._dangers.get(step, ()):
            self._dangers[step] = tuple(found)
            self.on_change()

    def note_figures(self, figures: ServerFigures) -> None:
        """Store a sample. Ignore any decrease of a server counter, which Prometheus would mistake for a reset."""
        sums = {
            name: (getattr(self._totals, name) or 0) + max(0, value - (getattr(self.server_totals, name) or 0))
            for name, value in asdict(figures.totals).items()
            if value is not None
        }
        self._totals = ServerTotals(**sums)
        self.server_totals = figures.totals
        self._figures = replace(figures, totals=self._totals)
        self._collected_at = time.time()

    @contextmanager
    def timing(self, step: CollectionStep) -> Iterator[None]:
        """Add the duration of the block to the time spent on `step`."""
        began = time.monotonic()
        try:
            yield
        finally:
            self.seconds[step] += time.monotonic() - began

    def forget(self) -> None:
        """Drop all results, because the server has stopped or collection is disabled."""
        self._figures = None
        for step in CollectionStep:
            self.note_dangers(step, ())
        self.holders = ()
        self.databases = ()
        self.more_databases = 0
        self.sequences = ()
        self.results = {}
