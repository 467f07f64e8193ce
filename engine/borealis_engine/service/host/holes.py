"""Finds out whether a file system frees the space of single pages, as the eviction from a disk cache requires."""

import ctypes
import os
import tempfile
from pathlib import Path
from typing import Final

from borealis_engine.service.host.libc import LIBC, require_success

PAGE: Final = 8 << 10
PROBE: Final = 32 * PAGE  # larger than a record of ZFS
_PUNCH_HOLE: Final = 3  # FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE
_BTRFS: Final = 0x9123683E  # f_type of statfs(2)


def explain_kept_holes(folder: Path) -> str:
    """Return why the folder's file system would not free an evicted page; empty if it would. This blocks.

    Raise OSError if no file can be written there.
    """
    with tempfile.TemporaryFile(dir=folder) as file:
        descriptor = file.fileno()
        if _read_type(descriptor) == _BTRFS:  # it reports the hole, and other writers hide the effect on the free space
            return "btrfs frees an extent only when all of its pages are evicted"
        os.write(descriptor, os.urandom(PROBE))
        os.fdatasync(descriptor)
        try:
            punch_hole(descriptor, PAGE, PAGE)
        except OSError as error:
            return f"its file system cannot punch holes ({error.strerror})"
        if os.lseek(descriptor, 0, os.SEEK_HOLE) != PAGE:
            return f"its file system does not free a hole of {PAGE >> 10} KiB"
    return ""


def punch_hole(descriptor: int, offset: int, size: int) -> None:
    """Deallocate a range of a file."""
    require_success(LIBC.fallocate(descriptor, _PUNCH_HOLE, ctypes.c_int64(offset), ctypes.c_int64(size)))


def _read_type(descriptor: int) -> int:
    result = (ctypes.c_long * 32)()  # struct statfs, which begins with the type
    require_success(LIBC.fstatfs(descriptor, result))
    return int(result[0]) & 0xFFFFFFFF
