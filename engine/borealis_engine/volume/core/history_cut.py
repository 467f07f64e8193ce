"""Prunes epochs whose log was dropped, so that the epoch history does not grow without bound.

Invariant: an epoch stays while any of its log is kept, and so does the epoch before that log. The first entry always
stays, because it identifies the volume.

See docs/design/log-protocol.md#history-trimming.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from dataclasses import dataclass, replace
from itertools import pairwise
from operator import attrgetter
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.core.history import after_last_gap
from borealis_engine.volume.core.messages import EpochStart, History

_START: Final = attrgetter("start")


@dataclass(frozen=True, slots=True, kw_only=True)
class Spared:
    """The minimum numbers of recent epochs and of recent backtracks that pruning leaves in the epoch history.

    These entries are kept even if their log was dropped. At least one entry of each kind is always kept.
    """

    # A backtrack counts the writers since its request, and a reconnecting region looks up its last epoch
    epochs: int = 32
    backtracks: int = 1000  # a request whose name is among them is not carried out again


SPARED: Final = Spared()


def cut_history(
    history: History, floor: Lsn, older: Iterable[tuple[Lsn, Lsn]] = (), spared: Spared = SPARED
) -> History:
    """Return the epoch history without the epochs whose log is no longer retained.

    The retained log is that from `floor` on, and the (start, end) LSN ranges in `older`. `spared` says how many recent
    epochs and backtracks are kept regardless.
    """
    count = len(history)
    kept = {0, *range(_find_before(history, floor), count), *range(count)[-spared.epochs :]}
    for start, end in older:
        kept.update(range(_find_before(history, start), bisect_right(history, end, key=_START)))
    marked = [index for index in range(count - 1) if history[index].backtrack is not None]
    kept.update(marked[-spared.backtracks :])
    entries = list[EpochStart]()
    for index, following in pairwise(sorted(kept)):
        entry = history[index]
        if following > index + 1 and not entry.gap_from:
            entry = replace(entry, gap_from=history[index + 1].start)
        entries.append(entry)
    return (*entries, history[-1])


def join_histories(older: History, newer: History) -> History:
    """Return `newer` with its pruned entries restored from `older`, an earlier history of the same volume.

    If the two histories do not overlap, the epochs between them remain unknown, and the result wrongly attributes their
    LSNs to the last epoch of `older`. The caller must therefore hold no log of those epochs.
    """
    newest = after_last_gap(newer)
    if not older or len(newest) == len(newer):
        return newer
    return (*older[: bisect_left(older, newest[0].start, key=_START)], *newest)


def _find_before(history: History, lsn: Lsn) -> int:
    """Return the index of the epoch that wrote the byte before `lsn`, or 0 if the history begins later."""
    return max(0, bisect_left(history, lsn, key=_START) - 1)
