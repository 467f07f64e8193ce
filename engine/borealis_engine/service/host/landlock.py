"""Linux's Landlock, with which an unprivileged process restricts its own access to files (landlock(7)).

A restricted process and its descendants also cannot trace any process outside them, or read its memory.
"""

import ctypes
import struct
from enum import IntFlag
from typing import Final

from borealis_engine.service.host.libc import LIBC, require_success

_CREATE_RULESET: Final = 444  # the numbers of the system calls, on all architectures
_ADD_RULE: Final = 445
_RESTRICT_SELF: Final = 446
_ASK_VERSION: Final = 1
_PATH_BENEATH: Final = 1
_PR_SET_NO_NEW_PRIVS: Final = 38


class FileAccess(IntFlag):
    """The access rights of linux/landlock.h that Borealis restricts. Others, such as listing a directory, stay free."""

    WRITE_FILE = 1 << 1
    READ_FILE = 1 << 2
    CHANGE_ENTRIES = 0x1FF << 4  # remove and create files of each type
    REFER = 1 << 13  # rename or link between directories; from ABI 2 on. ABI 1 always denies that
    TRUNCATE = 1 << 14  # from ABI 3 on


# A rule for a file may have no other rights.
OF_FILES: Final = FileAccess.WRITE_FILE | FileAccess.READ_FILE | FileAccess.TRUNCATE


def find_abi() -> int:
    """Return the kernel's version of Landlock. Raise OSError if it is absent, disabled or forbidden."""
    return _call(_CREATE_RULESET, 0, 0, _ASK_VERSION)


def create_ruleset(handled: FileAccess) -> int:
    """Return the descriptor of a ruleset that denies `handled` everywhere."""
    attributes = struct.pack("=Q", handled)
    return _call(_CREATE_RULESET, attributes, len(attributes), 0)


def allow(ruleset: int, place: int, access: FileAccess) -> None:
    """Grant `access` to the file or the whole directory that the descriptor `place` refers to."""
    _call(_ADD_RULE, ruleset, _PATH_BENEATH, struct.pack("=Qi", access, place), 0)


def restrict_self(ruleset: int) -> None:
    """Enforce a ruleset on this thread and its future children. It takes no locks, so it may run after a fork."""
    require_success(LIBC.prctl(_PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0))))
    _call(_RESTRICT_SELF, ruleset, 0)


def _call(*arguments: int | bytes) -> int:
    return require_success(
        LIBC.syscall(*(ctypes.c_long(each) if isinstance(each, int) else each for each in arguments))
    )
