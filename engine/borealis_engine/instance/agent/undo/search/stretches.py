"""Chooses the ranges of the transaction log that `borealis history` scans for transactions.

Each range begins at a page image, and does not extend across a backtrack or a gap in the retained log.
"""

import re
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.transactions import TransactionQuery
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.images.starting_image import StartingImage
from borealis_engine.volume.client.log.log_source import LogSource
from borealis_engine.volume.core.history import STRANDED, backtracks
from borealis_engine.volume.core.messages import History

_OF_BACKTRACK: Final = re.compile(f"({STRANDED})?[^:]+/[0-9a-f]+")  # the name of its object, and a digest


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchStart:
    """A point at which a scan of the log can start: a page image in the volume or in the backup."""

    end: Lsn
    made_at: float  # all commits in it are older
    begins_branch: bool
    log: LogSource
    reach: Lsn  # the end of the contiguous log that follows this image in `log`
    open_image: Callable[[], Awaitable[StartingImage]]


@dataclass(frozen=True, slots=True, kw_only=True)
class LogStretch:
    """A contiguous range of the transaction log, which a search for transactions can read in a single scan."""

    starts: Sequence[SearchStart]  # the oldest first. A scan begins at the last one, unless a transaction began earlier
    end: Lsn
    onward: SearchStart | None  # from this image on, the volume has the log

    def list_sources(self, start: SearchStart) -> list[tuple[LogSource, Lsn]]:
        """Return the sources from which a scan reads the log, in order, each with the LSN at which to stop."""
        if self.onward is None:
            return [(start.log, self.end)]
        return [(start.log, self.onward.end), (self.onward.log, self.end)]


def plan_stretches(
    in_volume: Sequence[SearchStart], in_backup: Sequence[SearchStart], query: TransactionQuery
) -> list[LogStretch]:
    """Return the contiguous log ranges that may contain commits from the time period of `query`, in order.

    `in_volume` and `in_backup` list the page images at which a scan can start, oldest first.
    """
    onward = {start.reach: start for start in reversed(in_volume)}
    groups = defaultdict[Lsn, list[SearchStart]](list)
    for start in in_backup:
        if not any(first.end <= start.end <= first.reach for first in onward.values()):
            joined = (first.reach for first in onward.values() if start.end < first.end <= start.reach)
            groups[next(joined, start.reach)].append(start)
    for start in in_volume:
        groups[start.reach].append(start)
    stretches = list[LogStretch]()
    for end, starts in sorted(groups.items()):
        if stretches and query.until is not None and starts[0].begins_branch and starts[0].made_at > query.until:
            break
        early = [number for number, start in enumerate(starts) if start.made_at <= query.since]
        if early:
            stretches.clear()
        stretches.append(LogStretch(starts=starts[: max(early, default=0) + 1], end=end, onward=onward.get(end)))
    return stretches


def list_rewound(history: History) -> tuple[Lsn, ...]:
    """Return the LSNs at which backtracks abandoned log. Upgrades and resynchronizations abandon none."""
    marked = backtracks(history)
    return tuple(entry.start for entry in marked if entry.backtrack and _OF_BACKTRACK.fullmatch(entry.backtrack.name))
