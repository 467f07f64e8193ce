"""The timer that drives a candidate's or leader's timeouts. While the volume is idle, it fires only for heartbeats.

Invariant: as soon as an input creates work for the state machine, the timer returns to its normal schedule, so idle
mode never delays that work.
"""

import time
from collections.abc import Callable
from typing import Final

from borealis_engine.service.rest import stir
from borealis_engine.volume.client.log.alarm import Alarm
from borealis_engine.volume.core.leading.proposer import Proposer

STILL_S: Final = 2.0
OWING_TICKS: Final = 8  # this many ticks with an unanswered message wake the idle agent, before a member counts as slow


class Ticker:
    """Calls `tick` whenever a timeout of the leader's state machine is due. `tick` must end by calling `schedule`."""

    def __init__(self, core: Proposer, tick: Callable[[], None]) -> None:
        self.on_tick: Callable[[], None] = lambda: None  # called after each tick, and when idle mode begins
        self._core = core
        self._alarm = Alarm(tick)
        self._end = core.end  # of the log at the last tick
        self._grew_at = time.monotonic()  # the last tick at which it had grown
        self._is_idle = False  # the log has not grown since the tick before the last one
        self._owing_ticks = 0  # in a row, after which a member owed an answer
        self._resting = False  # the alarm is later than the core's deadline

    @property
    def is_still(self) -> bool:
        """Whether the volume is idle, that is, no log has been written for STILL_S seconds."""
        return self._core.end == self._end and time.monotonic() - self._grew_at > STILL_S

    def schedule(self) -> None:
        """Set the timer for the next tick, skipping unnecessary ticks if the volume is idle.

        While the log grows, no tick is skipped, because each tick samples how far the members lag.
        """
        core = self._core
        self._is_idle = core.end == self._end
        due = core.next_deadline()
        rest = core.rests_until if core.end == self._end else None
        self._grew_at = self._grew_at if core.end == self._end else time.monotonic()
        self._end = core.end
        self._resting = rest is not None and rest > due
        self._alarm.set(rest if self._resting else due)
        self._owing_ticks = self._owing_ticks + 1 if rest is None else 0
        if self._owing_ticks >= OWING_TICKS:
            stir()
        self.on_tick()

    def review(self) -> None:
        """Adjust the timer after the leader's state machine has handled an event.

        Regular ticks resume if there is new work. On an idle volume, the timer is reduced to heartbeats once all
        members have answered one.
        """
        core = self._core
        if core.end != self._end:
            self._is_idle = False
            stir()
        if self._resting and core.rests_until is None:
            self._resting = False
            self._alarm.set(core.next_deadline())
        elif self._is_idle and not self._resting and core.rests_until is not None:
            self.schedule()

    def close(self) -> None:
        """Switch the timer off permanently."""
        self._alarm.close()
