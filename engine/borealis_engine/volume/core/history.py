"""Epoch histories: which epoch owns which bytes of the log, and where two logs diverge.

A byte of the log is addressed by (epoch, LSN). An epoch has one leader, which never writes two different bytes at one
LSN. So two logs are identical as far as their histories agree, and the point of divergence is found without comparing
their contents.

A history has gaps where old epochs were pruned (`history_cut`). The remaining entries are still exact.
"""

from bisect import bisect_right
from collections.abc import Iterator
from operator import attrgetter
from typing import Final

from borealis_engine.contract.upgrade import DataVersion
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.core.messages import EpochStart, History

STRANDED: Final = "stranded:"  # name prefix of a backtrack that abandoned log which cannot be replayed


def held(history: History, flush: Lsn) -> History:
    """Return the epoch `history` without the epochs that start after `flush`, the end LSN of a node's log."""
    if not history or history[-1].start <= flush:
        return history
    return tuple(entry for entry in history if entry.start <= flush)


def extend(history: History, new: EpochStart) -> History:
    """Return `history` with the epoch `new` appended. Earlier epochs with no log below its start LSN are removed."""
    kept = tuple(entry for i, entry in enumerate(history) if i == 0 or entry.start < new.start)
    return (*kept, new)


def split_by_epoch(history: History, lsn: Lsn, data: bytes) -> Iterator[tuple[EpochStart, Lsn, bytes]]:
    """Split the log `data`, which begins at `lsn`, at epoch boundaries. Yield (epoch, start LSN, bytes) per part."""
    at = lsn
    end = lsn + len(data)
    index = max(0, bisect_right(history, lsn, key=attrgetter("start")) - 1)
    while at < end:
        upto = min(end, history[index + 1].start) if index + 1 < len(history) else end
        if upto > at:
            yield history[index], at, data[at - lsn : upto - lsn]
        at = Lsn(upto)
        index = index + 1


def common_point(mine: History, flush: Lsn, theirs: History) -> Lsn | None:
    """Return the LSN below which two logs agree, or None if they have nothing in common.

    One log has the history `mine` and ends at `flush`. The other one has the history `theirs`, whose last epoch may
    have any length. None means that the logs begin with different images, or that one of them is empty.

    Two logs that share an epoch are identical before it, so the newest shared epoch determines the result. If the logs
    diverge in epochs that were pruned from a history, the result is too low. That is harmless, because both the result
    and the true LSN then lie in log that retention has dropped.
    """
    if not mine or not theirs or mine[0] != theirs[0]:
        return None
    own = len(mine) - 1
    other = len(theirs) - 1
    while mine[own] != theirs[other]:
        if not other or (own and mine[own].epoch >= theirs[other].epoch):
            own -= 1
        else:
            other -= 1
    return min(end for end in (flush, find_end(mine, own), find_end(theirs, other)) if end is not None)


def find_end(history: History, index: int) -> Lsn | None:
    """Return where the epoch at `index` ends, or None if it is the last epoch and still open."""
    if history[index].gap_from:
        return history[index].gap_from
    return history[index + 1].start if index + 1 < len(history) else None


def after_last_gap(history: History) -> History:
    """Return the entries that follow the last pruned epochs, or the whole history if no epoch was pruned."""
    for index in range(len(history) - 1, 0, -1):
        if history[index - 1].gap_from:
            return history[index:]
    return history


def find_cut(history: History) -> Lsn:
    """Return the LSN at which the last pruned epochs end, or 0 if none were pruned. All retained log is later."""
    newest = after_last_gap(history)
    return newest[0].start if len(newest) < len(history) else Lsn(0)


def epoch_of(history: History) -> Epoch:
    """Return the last epoch of a history, or 0 if it is empty."""
    return history[-1].epoch if history else Epoch(0)


def timeline_of(history: History) -> Epoch:
    """Return the timeline of the history's last epoch, or 0 if the history is empty."""
    return history[-1].timeline if history else Epoch(0)


def includes(history: History, epoch: Epoch, end: Lsn) -> bool:
    """Return whether the history contains `epoch` and the LSN `end` lies within that epoch, bounds included."""
    for index in reversed(range(len(history))):
        if history[index].epoch == epoch:
            limit = find_end(history, index)
            return history[index].start <= end and (limit is None or end <= limit)
    return False


def backtracks(history: History) -> History:
    """Return the history entries of the epochs that rewound the database to an earlier point (backtracks).

    The last epoch is never included, because it is not final yet: the next election discards a backtrack whose log
    record was not completely written.
    """
    return tuple(entry for entry in history[:-1] if entry.backtrack is not None)


def branch_start(history: History) -> Lsn:
    """Return the start LSN of the last backtrack, or 0 without one.

    Replay from a page image that ends at or below this LSN cannot continue past it.
    """
    return max((entry.start for entry in backtracks(history)), default=Lsn(0))


def find_stranded_end(history: History) -> Lsn:
    """Return the end LSN of the last stretch of log that was abandoned because replicas could not replay it, or 0."""
    left = (entry for entry in backtracks(history) if entry.backtrack and entry.backtrack.name.startswith(STRANDED))
    return max((entry.start for entry in left), default=Lsn(0))


def leads_to_end(history: History, epoch: Epoch, end: Lsn) -> bool:
    """Return whether replay from the LSN `end` in `epoch` can reach the end of the log that has this history.

    It cannot if that position is not in the history, precedes a backtrack, or is in a backtrack that is not final yet.
    """
    undecided = bool(history) and history[-1].backtrack is not None and history[-1].epoch == epoch
    return includes(history, epoch, end) and end > branch_start(history) and not undecided


def describe_version(major: str, history: History) -> DataVersion:
    """Return the database's `major` version for the status, with the last epoch and last backtrack in `history`."""
    last = next(reversed(backtracks(history)), None)
    if last is None or last.backtrack is None:
        return DataVersion(major=major, epoch=epoch_of(history))
    return DataVersion(major=major, epoch=epoch_of(history), left_lsn=last.start, left_at=last.backtrack.at)


def find_logged_epoch(history: History, durable: Lsn) -> Epoch:
    """Return the latest epoch that has durable log, or 0. An election alone writes none."""
    return next((entry.epoch for entry in reversed(history) if entry.start < durable), Epoch(0))


def needs_election(history: History, durable: Lsn) -> bool:
    """Return whether no replica can start before the next election.

    That is so if a branch that abandons unreplayable log has been written, but is not final yet (see `backtracks`).
    """
    mark = history[-1].backtrack if history else None
    return mark is not None and mark.name.startswith(STRANDED) and history[-1].start < durable
