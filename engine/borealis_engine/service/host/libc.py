"""The C library, for the system calls that Python does not offer."""

import ctypes
import os
from typing import Final

LIBC: Final = ctypes.CDLL(None, use_errno=True)


def require_success(result: int, path: str | None = None) -> int:
    """Return the result of the call that this thread has just made. Raise OSError with its errno if it is negative."""
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code), path)
    return result
