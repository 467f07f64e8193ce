"""Runs a storage node's periodic checks from a single timer: clock, timeouts, blocked threads, free space, status.

Invariant: the node's clock is updated under the node's lock, which suspends the C fast path. So the fast path never
timestamps a message with an outdated state of the clock.
"""

import asyncio
from collections.abc import Callable
from typing import Final, Protocol

from borealis_engine.service.grid import Nap
from borealis_engine.storage.server.clock import BEAT_S, CALM_BEAT_S, FAST, IDLE_AFTER_S, StallFreeClock
from borealis_engine.storage.server.inputs import Inputs, NodeLock
from borealis_engine.storage.server.node_lender import NodeLender
from borealis_engine.storage.server.space import Space
from borealis_engine.storage.server.spill.keeper import SpillKeeper

REST_AFTER_S: Final = 5.0


class PulseHost(NodeLock, Inputs, Protocol):
    """The part of a storage node's I/O layer (`Shell`) that is used by the timer that runs its periodic checks."""

    clock: StallFreeClock
    space: Space
    spill: SpillKeeper | None
    lender: NodeLender | None

    def relieve_readers(self) -> None:
        """Start new threads for connections whose threads are blocked on disk I/O. The caller holds the lock."""


class Pulse:
    """The node's periodic timer.

    It fires often while the node is busy, and every `idle_s` seconds while the node is idle. After REST_AFTER_S seconds
    without work, that interval doubles.
    """

    def __init__(self, shell: PulseHost, idle_s: float) -> None:
        self.on_beat: Callable[[], None] = lambda: None
        self._shell = shell
        self._idle_s = idle_s
        self._nap = Nap()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._held = shell.node.durable  # at the last beat
        self._stirred_at = shell.clock.now()  # when the node last had work
        self._is_idle = False
        self.is_resting = False  # it has been idle for REST_AFTER_S

    def stir(self) -> None:
        """Record that the node has work, and wake the timer if it is idle. Any thread may call this."""
        self._stirred_at = self._shell.clock.now()
        if self._is_idle and self._loop is not None:
            self._is_idle = False
            self.is_resting = False
            self._loop.call_soon_threadsafe(self._nap.wake)

    async def run(self) -> None:
        """Run the node's periodic work until cancelled."""
        self._loop = asyncio.get_running_loop()
        try:
            while True:
                await self._nap.sleep_on_grid(self._beat())
        finally:
            self._loop = None

    def _beat(self) -> float:
        """Run one round of periodic work, and return the seconds between rounds from now on."""
        shell = self._shell
        with shell.lock:
            due = shell.node.next_deadline()
            pause = self._choose_pause(due)
            shell.clock.beat(pause)
            shell.relieve_readers()
        if due is not None and due <= shell.clock.now():
            shell.input(shell.node.tick)
        if shell.lender:
            shell.lender.fill_ahead()
        shell.space.measure(idle=self._is_idle)
        if shell.spill is not None:
            shell.spill.beat()
        self.on_beat()
        return pause

    def _choose_pause(self, due: float | None) -> float:
        node = self._shell.node
        now = self._shell.clock.now()
        before, self._held = self._held, node.durable
        if self._held is not before or due is not None or node.backlog:
            self._stirred_at = now
        self._is_idle = True  # first, so that no `stir` is missed
        has_spill = self._shell.spill is not None and self._shell.spill.leases.is_used
        self.is_resting = now - self._stirred_at > REST_AFTER_S and not has_spill
        if now - self._stirred_at > IDLE_AFTER_S:
            return 2 * self._idle_s if self.is_resting else self._idle_s
        self._is_idle = False
        return BEAT_S if node.catching_up or self._held.flush - before.flush >= FAST else CALM_BEAT_S
