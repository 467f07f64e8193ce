"""Tests of paths that tell a missing file from one that cannot be examined.

The methods of `Path` return False after any error. A failing disk or a lost privilege would then look like a file that
was never written, and the caller would continue without its content.
"""

import errno
import stat
from pathlib import Path
from typing import Final

_ABSENT: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    """Return whether `path` leads to a file of any type. Like the other tests, raise OSError if that is unknown."""
    return _read_type(path) is not None


def is_dir(path: Path) -> bool:
    """Return whether `path` leads to a directory."""
    return _read_type(path) == stat.S_IFDIR


def is_file(path: Path) -> bool:
    """Return whether `path` leads to a regular file."""
    return _read_type(path) == stat.S_IFREG


def is_symlink(path: Path) -> bool:
    """Return whether `path` itself is a symbolic link."""
    return _read_type(path, follow_symlinks=False) == stat.S_IFLNK


def _read_type(path: Path, *, follow_symlinks: bool = True) -> int | None:
    try:
        return stat.S_IFMT(path.stat(follow_symlinks=follow_symlinks).st_mode)
    except OSError as error:
        if error.errno not in _ABSENT:
            raise
        return None
