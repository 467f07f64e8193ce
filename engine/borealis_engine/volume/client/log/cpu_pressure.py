"""Detects CPU pressure: more runnable threads than the machine's CPUs can serve.

Group commit uses this signal. When threads are queuing for the CPUs anyway, delaying a commit to batch it with others
adds little latency, and the larger batch saves CPU time. If the number of runnable threads cannot be read, no pressure
is reported.
"""

import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

QUEUED: Final = 2  # runnable threads for each processor, above which there is pressure
SHARE: Final = 0.2  # weight of the latest sample in the moving mean
EVERY_S: Final = 0.05  # seconds between two samples


class CpuPressure:
    """Samples the number of runnable threads from /proc/loadavg (proc(5))."""

    def __init__(self, path: Path = Path("/proc/loadavg"), clock: Callable[[], float] = time.monotonic) -> None:
        self._path = path
        self._clock = clock
        self._looked = clock()
        self._mean = 0.0  # moving mean of runnable threads
        self._limit = QUEUED * (os.cpu_count() or 1)

    def __call__(self) -> bool:
        """Return whether the machine is under CPU pressure.

        A call takes a new sample every EVERY_S, which costs some microseconds.
        """
        now = self._clock()
        if now - self._looked >= EVERY_S:
            self._looked = now
            self._mean += SHARE * (self._running() - self._mean)
        return self._mean > self._limit

    def _running(self) -> int:
        try:
            return int(self._path.read_text().split()[3].partition("/")[0])
        except OSError, ValueError, IndexError:
            return 0
