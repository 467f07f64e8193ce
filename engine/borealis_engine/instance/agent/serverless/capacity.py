"""Decides how much CPU and memory a serverless instance requests. This module does no I/O.

The request rises as soon as the instance is busy, and falls only after minutes of lower load.
"""

import math
from typing import Final

from borealis_engine.contract.serverless import STEP, UNIT_BYTES, UNIT_CPUS, CapacityRange

AIM: Final = 0.8  # share of its capacity that an instance should use at most
FALL_S: Final = 180.0  # seconds for which a capacity stays after the load last called for it


class Capacity:
    """Computes the capacity that a serverless instance needs, in units of 2 GiB of memory and 0.25 CPUs.

    Times are seconds of one monotonic clock.
    """

    def __init__(self, bounds: CapacityRange) -> None:
        self.wanted = bounds.least
        self._bounds = bounds
        self._needed: dict[float, float] = {}  # when each capacity was last called for

    def observe(self, now: float, *, cpus: float, memory: int) -> None:
        """Recompute the capacity to request, `self.wanted`, from the CPUs and the bytes of memory now in use."""
        units = max(cpus / UNIT_CPUS, memory / UNIT_BYTES) / AIM
        self._needed[min(max(math.ceil(units / STEP) * STEP, self._bounds.least), self._bounds.most)] = now
        self._needed = {capacity: at for capacity, at in self._needed.items() if now - at < FALL_S}
        self.wanted = max(self._needed)

    def reset(self) -> None:
        """Drop to the minimum capacity, because the instance has paused."""
        self.wanted = self._bounds.least
        self._needed = {}
