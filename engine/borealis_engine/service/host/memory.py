"""The memory of the container or the machine."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

LIMITS: Final = (Path("/sys/fs/cgroup/memory.max"), Path("/sys/fs/cgroup/memory/memory.limit_in_bytes"))
EVENTS: Final = (Path("/sys/fs/cgroup/memory.events"), Path("/sys/fs/cgroup/memory/memory.oom_control"))
UNLIMITED: Final = 1 << 50  # bytes; cgroups of version 1 report a number above this for "no limit"


def memory_limit() -> int | None:
    """Return the container's memory limit in bytes, or None if there is none or it cannot be read."""
    for path in LIMITS:
        with suppress(OSError, ValueError):
            limit = int(path.read_text())
            return limit if limit < UNLIMITED else None
    return None


def memory() -> int:
    """Return the bytes of memory of this container, or of this machine if it has less or there is no limit."""
    has = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    limit = memory_limit()
    return has if limit is None else min(has, limit)


def count_oom_kills() -> int:
    """Return how many processes of this container the kernel has killed for lack of memory; 0 if that is unknown."""
    for path in EVENTS:
        with suppress(OSError, ValueError):
            words = path.read_text().split()
            return int(words[words.index("oom_kill") + 1])
    return 0
