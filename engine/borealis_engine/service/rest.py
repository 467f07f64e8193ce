"""Slows down the periodic tasks of an idle agent until an event occurs.

The process is "resting" while nothing happens that could give those tasks work. Code that observes an event calls
`stir`. One task, `rest_when_idle`, polls for changes that raise no event. The state is global to the process, and
belongs to its main event loop.

Invariants: a process rests only while that task runs. A resting task still runs every REST_S, so its results stay
fresh, and a missed event only causes a delay.

See docs/design/overview.md#idle-pods.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.service.grid import complete_all, next_on_grid

LOOK_S: Final = 1.0
QUIET_LOOKS: Final = 4  # consecutive checks without activity, after which the process rests
REST_S: Final = 15.0


@dataclass(slots=True)
class _RestState:
    quiet_looks: int = 0  # since the last event
    sleepers: list[asyncio.Future[None]] = field(default_factory=list)  # empty unless the process rests


_state: Final = _RestState()


def is_resting() -> bool:
    """Return whether the process is in idle mode, because no event has occurred for a few seconds."""
    return _state.quiet_looks >= QUIET_LOOKS


def stir() -> None:
    """Take the process out of idle mode because it has work, and wake the periodic tasks that idle mode slowed down."""
    _state.quiet_looks = 0
    if _state.sleepers:
        complete_all(_state.sleepers)
        _state.sleepers.clear()


def sleep_or_rest(period: float, *, rest_s: float | None = None) -> asyncio.Future[None]:
    """Sleep between two runs of a periodic task: normally until the next multiple of `period`.

    While the process is in idle mode, sleep longer: up to `rest_s` seconds (by default REST_S), or until an event ends
    idle mode.
    """
    if not is_resting():
        return next_on_grid(period)
    end = next_on_grid(max(period, rest_s or REST_S))
    _state.sleepers.append(end)
    return end


def next_event() -> asyncio.Future[None]:
    """Return a future that completes when the process leaves idle mode. Cancel it if it is abandoned."""
    end: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    if is_resting():
        _state.sleepers.append(end)
    else:
        end.set_result(None)
    return end


async def rest_when_idle(observe: Callable[[], object]) -> None:
    """Put the process into idle mode, which slows its periodic tasks, while the result of `observe` is unchanged.

    `observe` is polled until this coroutine is cancelled. It returns None to indicate that the process is busy.
    """
    before = None
    try:
        while True:
            await next_on_grid(LOOK_S)
            seen = observe()
            if seen is None or seen != before:
                stir()
            else:
                _state.quiet_looks += 1
                _state.sleepers = [end for end in _state.sleepers if not end.done()]
            before = seen
    finally:
        stir()
