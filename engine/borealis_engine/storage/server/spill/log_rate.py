"""Measures the log's recent growth rate, so that spilled pages leave enough space for the next seconds of log."""

from collections import deque
from typing import Final

from borealis_engine.contract.volume import Lsn

STEP_S: Final = 0.5  # seconds over which one rate is measured, at least
MEMORY_S: Final = 30.0  # as long as the writer remembers its fastest rate


class LogRate:
    """The fastest recent growth of the log. Times are seconds of one monotonic clock."""

    def __init__(self) -> None:
        self.fastest = 0.0  # bytes per second
        self._last: tuple[float, Lsn] | None = None  # where the present step began
        self._steps = deque[tuple[float, float]]()  # the end and the rate of those in which the log grew

    def observe(self, now: float, flush: Lsn, *, is_current: bool) -> None:
        """Update the log's growth rate from `flush`, the LSN at which this storage node's log now ends.

        Growth is ignored while the node is catching up (`is_current` is False), since it does not reflect the writer's
        rate.
        """
        if self._last is not None and is_current:
            began, before = self._last
            if now - began < STEP_S:
                return
            if flush > before:
                self._steps.append((now, (flush - before) / (now - began)))
        self._last = (now, flush) if is_current else None
        while self._steps and now - self._steps[0][0] > MEMORY_S:
            self._steps.popleft()
        self.fastest = max((rate for _, rate in self._steps), default=0.0)
