"""Samples of the active sessions in the last minutes, summed in steps of a few seconds. The caller supplies the time.

Invariant: memory, and the work for a sample's statements, are bounded whatever the sessions do.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.load import NONE, RECENT_STEPS, STEP_S, STEPS, Load, LoadReport, hide_statements, rank
from borealis_engine.contract.text import escape_line
from borealis_engine.instance.sql_engine.values import ActiveSession

NAMES: Final = 16  # the most wait events, users, databases or statements that one sample adds
# Bytes of statements that one sample lexes, on average. That takes milliseconds of the event loop, which commits need
LEXED: Final = 2000
UNRECORDED: Final = 60  # samples that wait for the performance history, at most


@dataclass(slots=True)
class _Sums:
    """Session counts by wait event, statement, user and database, summed over `samples` samples."""

    samples: int = 0
    waits: Counter[str] = field(default_factory=Counter)
    statements: Counter[str] = field(default_factory=Counter)
    users: Counter[str] = field(default_factory=Counter)
    databases: Counter[str] = field(default_factory=Counter)


class LoadHistory:
    """Recent samples of one instance's active sessions. They survive restarts of the database server."""

    def __init__(self) -> None:
        self.enabled = True
        self.is_public: Callable[[], bool] = lambda: False  # whether every client may read the statements
        self.on_sample: Callable[[Sequence[ActiveSession]], None] = lambda _: None
        self._unrecorded = _Sums()
        self._steps: dict[int, _Sums] = {}  # by their number on the caller's clock; each has a sample

    def switch(self, *, on: bool) -> None:
        """Enable or disable sampling. Disabling it discards all samples."""
        self.enabled = on
        if not on:
            self.on_sample(())
            self._steps.clear()
            self._unrecorded = _Sums()

    def add(self, sessions: Sequence[ActiveSession], hide_literals: Callable[[bytes], str], now: float) -> None:
        """Count the sessions that are active at `now`, unless sampling was switched off meanwhile."""
        if not self.enabled:
            return
        self.on_sample(sessions)
        number = int(now // STEP_S)
        if number not in self._steps:
            self._steps = {each: step for each, step in self._steps.items() if each > number - STEPS}
            self._steps[number] = _Sums()
        if self._unrecorded.samples >= UNRECORDED:
            self._unrecorded = _Sums()
        both = (self._steps[number], self._unrecorded)
        for sums in both:
            sums.samples += 1
        if not sessions:
            return
        waits = _count(each.wait for each in sessions)
        users = _count(each.user for each in sessions)
        databases = _count(each.database for each in sessions)
        statements = _count_shapes([each.statement for each in sessions], hide_literals)
        for sums in both:
            sums.waits.update(waits)
            sums.users.update(users)
            sums.databases.update(databases)
            sums.statements.update(statements)

    def recent(self, now: float) -> Load | None:
        """Return the load of the last minute; None if that has no sample."""
        return _summarize([step for step in self._list_steps(now, RECENT_STEPS) if step])

    def publish(self, now: float) -> Load | None:
        """Return the last minute's database load for unauthenticated clients.

        Statement texts are hidden, unless the settings allow every client to read them (`is_public`).
        """
        return self.recent(now) if self.is_public() else hide_statements(self.recent(now))

    def take_unrecorded(self) -> Load | None:
        """Return the database load since the previous call, or None if no sample was taken since then."""
        load = _summarize([self._unrecorded])
        self._unrecorded = _Sums()
        return load

    def report(self, now: float) -> LoadReport:
        """Return the last minute's database load, and a time series of the load by wait event."""
        steps = self._list_steps(now, STEPS)
        history = tuple(_average([step.waits], step.samples) if step else None for step in steps)
        return LoadReport(enabled=self.enabled, recent=self.recent(now), history=history)

    def _list_steps(self, now: float, count: int) -> list[_Sums | None]:
        """Return the session counts of the last `count` intervals of STEP_S seconds; None for one without samples.

        The current interval is left out until it has a sample.
        """
        number = int(now // STEP_S)
        end = number + (number in self._steps)
        return [self._steps.get(each) for each in range(end - count, end)]


def _summarize(steps: Sequence[_Sums]) -> Load | None:
    if not (samples := sum(step.samples for step in steps)):
        return None
    return Load(
        total=round(sum(step.waits.total() for step in steps) / samples, 3),
        waits=_average((step.waits for step in steps), samples),
        statements=_average((step.statements for step in steps), samples),
        users=_average((step.users for step in steps), samples),
        databases=_average((step.databases for step in steps), samples),
    )


def _count(names: Iterable[str]) -> Mapping[str, float]:
    return {escape_line(name) or NONE: count for name, count in rank(Counter(names), NAMES).items()}


def _count_shapes(statements: Sequence[bytes], hide_literals: Callable[[bytes], str]) -> Mapping[str, float]:
    """Count statements by normalized text. If they are too many or too long, extrapolate from a random sample."""
    texts = Counter(statements)
    weight = 1.0
    shapes = dict[str, float]()
    if len(texts) > NAMES or sum(map(len, texts)) > LEXED:
        few = max(1, min(NAMES, LEXED * len(statements) // sum(map(len, statements))))
        texts = Counter(random.sample(statements, few))
        weight = len(statements) / few
    for text, count in texts.items():
        shape = escape_line(hide_literals(text)) or NONE
        shapes[shape] = shapes.get(shape, 0.0) + count * weight
    return shapes


def _average(counts: Iterable[Counter[str]], samples: int) -> dict[str, float]:
    total = Counter[str]()
    for each in counts:
        total.update(each)
    return {name: round(count / samples, 3) for name, count in rank(total).items()}
