"""Supplies what early releases take for granted, and what conda-forge's Python 3.15 lacks.

They also load MySQL's time zones from the first folder in `zoneinfo.TZPATH`, so that has to be the system's.
"""

import ctypes
import os
import threading
import zoneinfo

_SYS_PIDFD_OPEN = 434
_RWF_DSYNC = 2
_pwritev = os.pwritev
_init_condition = threading.Condition.__init__


def pidfd_open(pid, flags=0):
    libc = ctypes.CDLL(None, use_errno=True)
    if (descriptor := libc.syscall(*map(ctypes.c_long, (_SYS_PIDFD_OPEN, pid, flags)))) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor


def pwritev(descriptor, buffers, offset, flags=0):
    written = _pwritev(descriptor, buffers, offset)
    if flags == _RWF_DSYNC:
        os.fdatasync(descriptor)
    return written


def init_condition(condition, lock=None):
    """Accept a lock without the method `locked`, which a Condition copies but never calls."""
    if lock is not None and not hasattr(lock, "locked"):
        type(lock).locked = None
    _init_condition(condition, lock)


threading.Condition.__init__ = init_condition
zoneinfo.reset_tzpath(["/usr/share/zoneinfo"])
if not hasattr(os, "pidfd_open"):
    os.pidfd_open = pidfd_open
if not hasattr(os, "RWF_DSYNC"):
    os.RWF_DSYNC = _RWF_DSYNC
    os.pwritev = pwritev
