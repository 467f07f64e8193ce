"""Returns the memory that an idle program has freed to the kernel.

glibc gives threads heaps of their own, and each heap stays as large as it once was. A storage node has a thread for
each connection, and each has held a megabyte of an image at some time. Only the main heap can be trimmed as a whole, so
all threads share it. They seldom meet there: Python's lock admits one at a time, and small blocks are cached by thread.

Another C library has neither of the two functions, and is left alone.
"""

import asyncio
import ctypes
import time
from typing import Final

LOOK_S: Final = 5.0  # seconds between two looks
IDLE_SHARE: Final = 0.03  # of a CPU; a program that uses more would soon need the memory again
_M_ARENA_MAX: Final = -8  # malloc.h
_LIBC: Final = ctypes.CDLL(None)


def share_one_heap() -> None:
    """Have all threads allocate from the main heap. Call it before the program has threads."""
    if hasattr(_LIBC, "mallopt"):
        _LIBC.mallopt(_M_ARENA_MAX, 1)


async def trim_heap_when_idle() -> None:
    """Trim the heap after each LOOK_S in which the program was idle, until cancelled."""
    while hasattr(_LIBC, "malloc_trim"):
        before = time.process_time()
        await asyncio.sleep(LOOK_S)
        if time.process_time() - before < IDLE_SHARE * LOOK_S:
            _LIBC.malloc_trim(0)
