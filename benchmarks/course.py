"""The course of a run: which parts have which figures, how long each took, and which ones failed.

Invariant: a failure costs only the parts that depend on what failed. The figures are saved after each measurement.
"""

import signal
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from types import FrameType
from typing import Final

from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Results, Say

PATIENCE: Final = 2.5  # times its share of a run's time, after which a group is given up


class Overdue(KeyboardInterrupt):
    """A group has used up its time. Event loops and drivers pass it on, and clean up as after Ctrl-C."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Group:
    """Parts that share their servers and their data."""

    parts: tuple[str, ...]
    measure: Callable[[], None]  # calls `Course.attempt` for each part
    planned_s: float


class Course:
    """One run of some parts. The start of shared servers counts for the next part, and their end for the last one."""

    def __init__(self, parts: Sequence[str], say: Say, save: Callable[[Course], None]) -> None:
        self.figures: dict[str, Results] = {}  # by part
        self.seconds: dict[str, float] = {}
        self.failures: dict[str, str] = {}
        self._pending = list(parts)  # neither complete nor failed
        self._say = say
        self._save = save
        self._since = time.monotonic()  # when time was last counted
        self._last = ""  # the part for which it was counted

    @property
    def incomplete(self) -> list[str]:
        """The parts that have failed or have not ended."""
        return [*self.failures, *self._pending]

    def wants(self, *parts: str) -> bool:
        """Return whether one of the parts is still to be measured."""
        return any(part in self._pending for part in parts)

    def attempt(self, part: str, measure: Callable[[], Results]) -> None:
        """Measure a part, if it is wanted."""
        if not self.wants(part):
            return
        self._last = part
        try:
            self.figures[part] = measure()
        except Exception as error:  # noqa: BLE001 (the run ends with status 1)
            self._fail([part], _explain(error))
        self._count_time()
        if self.wants(part):
            self._pending.remove(part)
            self._say(f"part {part} took {self.seconds[part]:.0f} s")
        self._save(self)

    def follow(self, groups: Sequence[Group], *, seconds: float | None = None) -> None:
        """Measure the groups in their order. With `seconds`, give up those that endanger or pass that limit."""
        wanted = [group for group in groups if self.wants(*group.parts)]
        began = time.monotonic()
        planned = sum(group.planned_s for group in wanted)
        for group in wanted:
            if seconds is None:
                self._follow_group(group, None)
            elif (left := began + seconds - time.monotonic()) > 0:
                self._follow_group(group, min(left, PATIENCE * seconds * group.planned_s / planned))
            else:
                self._fail(list(filter(self.wants, group.parts)), "the run has no time left")

    def _follow_group(self, group: Group, limit_s: float | None) -> None:
        self._since = time.monotonic()
        self._last = next(filter(self.wants, group.parts))
        try:
            with _limited(limit_s):
                group.measure()
        except (Exception, Overdue) as error:  # noqa: BLE001 (the run ends with status 1)
            self._fail(list(filter(self.wants, group.parts)) or [self._last], _explain(error))
        self._count_time()
        self._save(self)

    def _fail(self, parts: Sequence[str], reason: str) -> None:
        self.failures |= dict.fromkeys(parts, reason)
        self._pending = [part for part in self._pending if part not in parts]
        self._say(f"FAILED: {', '.join(parts)}: {reason}")

    def _count_time(self) -> None:
        now = time.monotonic()
        self.seconds[self._last] = self.seconds.get(self._last, 0.0) + now - self._since
        self._since = now


def _explain(error: BaseException) -> str:
    return str(error) if isinstance(error, BenchmarkFailed | Overdue) else "".join(traceback.format_exception(error))


@contextmanager
def _limited(seconds: float | None) -> Iterator[None]:
    """Raise Overdue in the block after so many seconds; None is no limit."""
    if seconds is None:
        yield
        return

    def give_up(signum: int, frame: FrameType | None) -> None:
        raise Overdue(f"given up after {seconds:.0f} s")

    before = signal.signal(signal.SIGALRM, give_up)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)
