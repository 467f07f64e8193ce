"""Detects leaks by checking that a process's resource usage levels off while the same work is repeated."""

import os
import re
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

type Amounts = Mapping[str, int]  # by quantity, such as "descriptors"
PROCESS_SLACK: Final[Amounts] = {"memory": 4 << 20, "descriptors": 2, "threads": 3, "mappings": 16}


def measure_process(pid: int) -> Amounts:
    """Return a process's anonymous resident memory in bytes, and its numbers of descriptors, threads and mappings."""
    folder = Path("/proc", str(pid))
    status = dict(re.findall(r"(\w+):\s+(\d+)", (folder / "status").read_text()))
    return {
        "memory": int(status["RssAnon"]) << 10,
        "descriptors": len(os.listdir(folder / "fd")),
        "threads": int(status["Threads"]),
        "mappings": (folder / "maps").read_bytes().count(b"\n"),
    }


def measure_folder(folder: Path) -> Amounts:
    """Return the number and total size of the files below a directory, tolerating concurrent changes."""
    sizes = []
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                sizes.append(os.lstat(os.path.join(parent, name)).st_size)
    return {"files": len(sizes), "bytes": sum(sizes)}


class Levels:
    """Time series of resource usage, checked for growth. The first quarter of each is ignored as cache warm-up.

    A quantity counts as growing if its lowest value in the last quarter exceeds its highest value in the second quarter
    by more than its tolerance in `slack`. The tolerance is a fixed amount, so a longer run detects smaller leaks.
    """

    def __init__(self, slack: Amounts) -> None:
        self._slack = slack
        self._series = defaultdict[tuple[str, str], list[int]](list)

    def record(self, subject: str, amounts: Amounts) -> None:
        """Add one sample of each resource in `amounts` to the time series of `subject`, such as a process."""
        for quantity, amount in amounts.items():
            self._series[subject, quantity].append(amount)

    def find_growing(self) -> list[str]:
        """Return "subject: resource" for each measured resource whose usage keeps growing, which suggests a leak."""
        growing = []
        for (subject, quantity), series in self._series.items():
            _, early, _, late = _split(series)
            if min(late) > max(early) + self._slack[quantity]:
                growing.append(f"{subject}: {quantity}")
        return growing

    def render(self) -> str:
        """Return a line for each measured resource, with its minimum and maximum in each quarter of the samples."""
        return "\n".join(
            f"{subject}: {quantity} " + ", ".join(f"{min(part)}-{max(part)}" for part in _split(series))
            for (subject, quantity), series in self._series.items()
        )


def _split(series: list[int]) -> list[list[int]]:
    return [series[len(series) * quarter // 4 : len(series) * (quarter + 1) // 4] for quarter in range(4)]
