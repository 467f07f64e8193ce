"""Counts the CPU time of this process and of all its descendants.

`os.times` includes a child only once it has been waited for, and local mode detaches its pods. An inherited counter of
perf_event_open(2) also includes processes that still run or have lost their parent.
"""

import ctypes
import os
import platform
import struct
import sys
from typing import Final

PERF_EVENT_OPEN: Final = {("linux", "x86_64"): 298, ("linux", "aarch64"): 241}
TYPE_SOFTWARE: Final = 1
TASK_CLOCK: Final = 1
INHERIT: Final = 1 << 1
CLOSE_ON_EXEC: Final = 1 << 3
ATTRIBUTES: Final = struct.Struct("=IIQ24xQ16x")  # type, size, config and flags of the first perf_event_attr


class CpuClock:
    """Covers the calling thread, and the threads and processes that it starts from now on."""

    def __init__(self) -> None:
        self._counter = -1
        if call := PERF_EVENT_OPEN.get((sys.platform, platform.machine())):
            attributes = ATTRIBUTES.pack(TYPE_SOFTWARE, ATTRIBUTES.size, TASK_CLOCK, INHERIT)
            self._counter = ctypes.CDLL(None).syscall(call, attributes, 0, -1, -1, ctypes.c_ulong(CLOSE_ON_EXEC))

    def read(self) -> float | None:
        """Return the seconds so far, or None if the kernel refuses the counter, as it does in most containers."""
        if self._counter < 0:
            return None
        return int.from_bytes(os.read(self._counter, 8), sys.byteorder) / 1e9
