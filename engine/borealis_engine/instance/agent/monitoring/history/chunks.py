"""Keeps the last hour of an instance's performance history in memory, in chunks that each cover a span of time.

The caller supplies the time. Invariant: the number and size of the chunks are bounded, regardless of the database's
workload and of jumps of the clock.
"""

import secrets
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import Final

from borealis_engine.contract.insights import (
    CHUNK_S,
    RANKINGS,
    STEP_S,
    STEPS,
    ChunkName,
    Figure,
    HistoryChunk,
    Series,
    WriterChange,
)
from borealis_engine.contract.load import OTHER, Load, rank

NAMES: Final = 25  # in each ranking of a chunk, beside OTHER
FINISHED: Final = 4  # chunks that stay in memory


class RecentChunks:
    """The chunk of performance history that is being recorded, and the last few finished ones."""

    def __init__(self, pod: str) -> None:
        self.finished: dict[ChunkName, bytes] = {}  # packed, the oldest first
        self.open_name: ChunkName | None = None  # None before the first step, and after `finish`
        self._pod = pod
        # `finish` resets these three
        self._figures = defaultdict[str, Series](lambda: [None] * STEPS)
        self._loads: dict[int, Load] = {}  # by step
        self._promotions: list[WriterChange] = []

    def add_step(
        self, at: float, figures: Mapping[Figure, float], load: Load | None, promotions: Sequence[WriterChange] = ()
    ) -> None:
        """Record the metrics and the load of the sampling interval that contains the time `at`."""
        start = int(at // CHUNK_S * CHUNK_S)
        if self.open_name and self.open_name.start != start:
            self.finish()
        name = self.open_name or ChunkName(start, secrets.randbits(48), 0)
        self.open_name = name._replace(version=name.version + 1)
        step = int(at - start) // STEP_S
        for figure, value in figures.items():
            self._figures[figure][step] = _shorten(value)
        if load is not None:
            self._figures[Figure.LOAD][step] = load.total
            self._loads[step] = load
        self._promotions = [*self._promotions, *promotions][-STEPS:]

    def finish(self) -> None:
        """Finish the chunk of performance history that is being recorded, if there is one."""
        self.finished = dict(list((self.finished | self.pack_open()).items())[-FINISHED:])
        self.open_name = None
        self._figures.clear()
        self._loads.clear()
        self._promotions.clear()

    def pack_open(self) -> dict[ChunkName, bytes]:
        """Serialize the chunk of performance history being recorded. Return {name: bytes}, or {} if there is none."""
        if self.open_name is None:
            return {}
        chunk = HistoryChunk(
            pod=self._pod,
            start=self.open_name.start,
            figures=self._figures,
            rankings={kind: self._tabulate(kind) for kind in RANKINGS},
            promotions=tuple(self._promotions),
        )
        return {self.open_name: chunk.pack()}

    def _tabulate(self, kind: str) -> dict[str, Series]:
        totals = Counter[str]()
        for load in self._loads.values():
            totals.update(getattr(load, kind))
        kept = rank(totals, NAMES)
        table = defaultdict[str, Series](lambda: [0] * STEPS)
        for step, load in self._loads.items():
            for name, part in getattr(load, kind).items():
                series = table[name if name in kept else OTHER]
                series[step] = round(series[step] + part, 3)
        return table


def _shorten(value: float) -> float:
    """Round a metric's value to four significant digits, so that the stored history compresses better."""
    short = float(f"{value:.4g}")
    return int(short) if short.is_integer() else short
