"""Tracks the progress of long-running tasks, and estimates their remaining time.

The owner of the work runs it within `track_work`. The code that it calls reports by `note_progress`, also from other
tasks and from `asyncio.to_thread`. `describe_progress` puts the result into the status of the process.
"""

import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.progress import Progress, Work

IDLE_S: Final = 600.0  # seconds without progress, after which a task counts as stalled
ESTIMATE_S: Final = 1.0  # seconds of a step, after which its rate gives an estimate


@dataclass(frozen=True, slots=True, kw_only=True)
class _MeasuredStep:
    """The progress of one step of a long-running task, in any unit. `first` is the amount already done at its start."""

    name: str = ""
    began: float = 0.0
    first: int = 0  # was done already when it began, as after a restart
    done: int = 0
    total: int = 0  # 0: unknown


class Meter:
    """Tracks the progress of one attempt at a long-running task. It may be called from any thread."""

    def __init__(self, work: Work, clock: Callable[[], float] = time.monotonic) -> None:
        self._work = work
        self._clock = clock
        self._began = clock()
        self._step = _MeasuredStep()
        self._advanced_at = -math.inf

    def note_progress(self, step: str, done: int = 0, total: int = 0) -> None:
        """Record how much of a step is done. The task counts as advancing when `done` increases."""
        before = self._step
        if step != before.name:
            self._step = _MeasuredStep(name=step, began=self._clock(), first=done, done=done, total=total)
            return
        self._step = replace(before, done=max(done, before.done), total=total)
        if done > before.done:
            self.note_activity()

    def note_activity(self) -> None:
        """Record that the task has advanced by an unknown amount."""
        self._advanced_at = self._clock()

    def describe(self) -> Progress:
        """Return the progress. The estimate assumes the average rate of the step so far."""
        now = self._clock()
        step = self._step
        advancing = now - self._advanced_at < IDLE_S
        remaining_s = None
        if advancing and step.total and step.done > step.first and now - step.began >= ESTIMATE_S:
            remaining_s = round(max(0, step.total - step.done) * (now - step.began) / (step.done - step.first))
        return Progress(
            work=self._work.value,
            step=step.name,
            ratio=min(1.0, round(step.done / step.total, 4)) if step.total else None,
            remaining_s=remaining_s,
            elapsed_s=int(now - self._began),
            advancing=advancing,
        )


_tracked: list[Meter] = []  # of this process
_current: ContextVar[Meter | None] = ContextVar("meter", default=None)


@contextmanager
def track_work(work: Work, step: str = "starting") -> Iterator[Meter]:
    """Track the enclosed block as a long-running task, whose progress appears in the pod's status."""
    meter = Meter(work)
    meter.note_progress(step)
    token = _current.set(meter)
    _tracked.append(meter)
    try:
        yield meter
    finally:
        _tracked.remove(meter)
        _current.reset(token)


def note_progress(step: str, done: int = 0, total: int = 0) -> None:
    """Record progress for the enclosing `track_work` block, if there is one."""
    if meter := _current.get():
        meter.note_progress(step, done, total)


def count_progress(step: str, total: int) -> Callable[[int], None]:
    """Begin a step of the current long-running task, and return a function that adds completed units to it."""
    done = 0

    def add(amount: int) -> None:
        nonlocal done
        done += amount
        note_progress(step, done, total)

    add(0)
    return add


def note_activity() -> None:
    """Record progress of an unknown amount for the enclosing `track_work` block, if there is one."""
    if meter := _current.get():
        meter.note_activity()


def describe_progress() -> tuple[Progress, ...]:
    """Return the progress of all tracked work."""
    return tuple(meter.describe() for meter in _tracked.copy())
