"""A bound on the memory of one database server, its page cache included: a cgroup of version 1.

The group lies below this process's own, so a limit on the whole run still holds.
"""

import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.processes import STOP_S
from benchmarks.usage import beneath

MEMORY: Final = Path("/sys/fs/cgroup/memory")
POLL_S: Final = 0.05


@dataclass(frozen=True, slots=True, kw_only=True)
class MemoryGroup:
    """The cgroup of one server."""

    path: Path

    def adopt(self, root: int) -> None:
        """Move a process and its descendants here. Only the memory that they touch from now on counts."""
        (self.path / "cgroup.procs").write_text(str(root))  # first, so that no new child is missed
        for process in beneath([root]):
            with suppress(ProcessLookupError):  # it has ended since
                (self.path / "cgroup.procs").write_text(str(process.pid))

    def limit(self, size: int) -> None:
        """Bound the group to so many bytes."""
        (self.path / "memory.limit_in_bytes").write_text(str(size))


def find_own_group() -> Path | None:
    """Return the memory group of this process; None if it cannot make groups there."""
    lines = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    groups = (MEMORY / path.lstrip("/") for _, controllers, path in lines if controllers == "memory")
    return next((group for group in groups if os.access(group, os.W_OK)), None)


@contextmanager
def make_group() -> Iterator[MemoryGroup]:
    """Make a group without a limit for a block, at whose end its processes must be ending."""
    parent = find_own_group()
    assert parent is not None
    path = Path(tempfile.mkdtemp(prefix="borealis-bench-", dir=parent))
    try:
        yield MemoryGroup(path=path)
    finally:
        deadline = time.monotonic() + STOP_S
        while (path / "cgroup.procs").read_text() and time.monotonic() < deadline:
            time.sleep(POLL_S)
        path.rmdir()
