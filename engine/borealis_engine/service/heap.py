"""Returns an idle program's freed memory to the kernel.

glibc gives threads their own heaps, and each heap stays at its peak size. A storage node has a thread for each
connection, and each has at some time held a megabyte of a page image. Only the main heap can be trimmed completely, so
all threads are made to share it. Contention is rare, because of the GIL and the per-thread cache of small blocks.

With a C library that lacks `mallopt` and `malloc_trim`, this module does nothing.
"""

import ctypes
import gc
import threading
import time
from typing import Final

from borealis_engine.service.grid import sleep_on_grid

LOOK_S: Final = 5.0  # seconds between checks
IDLE_SHARE: Final = 0.03  # of a CPU; a program that uses more would soon need the memory again
WORK_S: Final = 0.05  # CPU time between checks that counts as work: with less, little was freed
LARGE_BYTES: Final = 1 << 20
SPARE_BYTES: Final = 32 << 20  # that the heap may keep at its end
_M_TRIM_THRESHOLD: Final = -1  # malloc.h
_M_MMAP_THRESHOLD: Final = -3
_M_ARENA_MAX: Final = -8
_LIBC: Final = ctypes.CDLL(None)
_collection_due: Final = threading.Event()


def share_one_heap() -> None:
    """Have all threads allocate from the main heap. Call it before the program has threads."""
    if hasattr(_LIBC, "mallopt"):
        _LIBC.mallopt(_M_ARENA_MAX, 1)


def map_large_blocks() -> None:
    """Keep blocks of LARGE_BYTES or more out of the heap, which a long stream of them would fragment."""
    if hasattr(_LIBC, "mallopt"):
        _LIBC.mallopt(_M_MMAP_THRESHOLD, LARGE_BYTES)
        _LIBC.mallopt(_M_TRIM_THRESHOLD, SPARE_BYTES)  # glibc no longer adapts this one either


def request_collection() -> None:
    """Schedule a Python garbage collection, to free file descriptors, mappings and buffers held by reference cycles.

    Automatic collections are triggered by object counts alone. An agent could otherwise accumulate the resources of a
    dozen database servers that it has already stopped.
    """
    _collection_due.set()


async def trim_heap_when_idle() -> None:
    """Trim the heap whenever the program becomes idle after doing work. Run until cancelled."""
    has_worked = True  # since the last trim
    while hasattr(_LIBC, "malloc_trim"):
        before = time.process_time()
        await sleep_on_grid(LOOK_S)
        if _collection_due.is_set():
            _collection_due.clear()
            gc.collect()
        used = time.process_time() - before
        has_worked = has_worked or used >= WORK_S
        if has_worked and used < IDLE_SHARE * LOOK_S:
            _LIBC.malloc_trim(0)
            has_worked = False
