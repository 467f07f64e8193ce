"""Makes the files of an export survive a crash of the machine. The servers of Borealis never sync their own."""

import os
from pathlib import Path

from borealis_engine.service.host.libc import LIBC, require_success


def sync_file_system(folder: Path) -> None:
    """Write all changes of the folder's file system to its disk. Raise OSError if any write has failed."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        require_success(LIBC.syncfs(descriptor), str(folder))
    finally:
        os.close(descriptor)


def replace_file(path: Path, content: bytes) -> None:
    """Replace or create a private file atomically and durably."""
    draft = path.with_name(f"{path.name}.partial")
    with open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    draft.replace(path)
    descriptor = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
