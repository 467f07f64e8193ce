"""Aliases for paths that are too long, or contain special characters where no quoting is possible.

Drivers split a socket's path at commas, ld.so splits LD_PRELOAD at spaces and colons and expands `$`, a server writes
its socket directory on one line of a file, and the path of a unix socket has at most 107 bytes. Such a path is opened,
and referred to as `/proc/self/fd/N`.

Invariant: the descriptors stay open, and child processes inherit them. So an alias means the same in all of them.
"""

import os
from pathlib import Path
from typing import Final

from borealis_engine.service.host.errors import PlaceUnusable
from borealis_engine.service.paths import exists

# Bytes of a folder for sockets: 107 of sun_path, less a restoration's subfolder and the socket's own name
LONGEST_FOLDER: Final = 80
_opened: dict[Path, int] = {}


def name_socket_folder(folder: Path) -> Path:
    """Return a path to `folder` that is valid for unix sockets. If an alias is needed, the folder is created.

    Raise PlaceUnusable if that fails.
    """
    text = str(folder)
    if text.isprintable() and "," not in text and len(os.fsencode(text)) <= LONGEST_FOLDER:
        return folder
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        return _alias(folder)
    except OSError as error:
        raise PlaceUnusable(f"the folder for unix sockets cannot be opened: {error}") from error


def name_library(library: Path) -> str:
    """Return a path to a shared library that is valid in LD_PRELOAD, using a `/proc/self/fd` alias if needed.

    If the library does not exist, its path is returned unchanged, and the dynamic linker ignores it.
    """
    return str(_alias(library) if set(str(library)) & set(" :$") and exists(library) else library)


def alias_descriptors() -> tuple[int, ...]:
    """Return the file descriptors behind the `/proc/self/fd/N` path aliases, which child processes must inherit."""
    return tuple(_opened.values())


def _alias(path: Path) -> Path:
    if path not in _opened:
        _opened[path] = os.open(path, os.O_PATH)
    return Path(f"/proc/self/fd/{_opened[path]}")
