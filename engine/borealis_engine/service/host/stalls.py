"""Finds the resource for which the container's processes wait most, from the kernel's pressure stall information."""

import re
from pathlib import Path
from typing import Final

from borealis_engine.service.host.usage import CGROUP, is_own_container

RESOURCES: Final = ("cpu", "io", "memory")
STALLED_PERCENT: Final = 20.0  # of the last minute
_AVERAGE: Final = re.compile(r"some .*avg60=([0-9.]+)")


def find_bottleneck(cgroup: Path = CGROUP) -> str | None:
    """Return one of RESOURCES, or "" if none is short. Return None if the kernel does not tell for this container."""
    if not is_own_container(cgroup):
        return None
    try:
        stalls = {name: float(_AVERAGE.findall((cgroup / f"{name}.pressure").read_text())[0]) for name in RESOURCES}
    except OSError, IndexError:
        return None
    worst = max(stalls, key=stalls.__getitem__)
    return worst if stalls[worst] >= STALLED_PERCENT else ""
