"""Eviction beside many sessions that are always in a slow file call."""

import ctypes
import errno
import os
import threading
from contextlib import contextmanager

import pytest
from borealis_engine.instance.cache.fetching.missing_pages import MissingPages
from borealis_engine.instance.images.testing import TOY

from .caches import needs_library

pytestmark = needs_library
PROCESSES_AT = 4096  # in the map: a process id and the number of its running call (missing_map.h)
SESSIONS = 500
CALL_S = 0.005


@contextmanager
def calling(entries):
    """Let each session begin its next call as soon as its last one ends."""
    over = threading.Event()

    def advance():
        while not over.wait(CALL_S):
            entries[1::2] = [entries[1] + 1] * SESSIONS

    thread = threading.Thread(target=advance)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


def test_it_waits_only_for_the_calls_that_were_running(tmp_path):
    pages = MissingPages.create(tmp_path, TOY, sockets=tmp_path)
    entries = (ctypes.c_uint64 * (2 * SESSIONS)).from_address(ctypes.addressof(pages.head) + PROCESSES_AT)
    entries[:] = [os.getpid(), 1] * SESSIONS
    with pytest.raises(OSError, match=os.strerror(errno.EBUSY)):
        pages.evict([])
    with calling(entries):
        assert pages.evict([]) == 0
