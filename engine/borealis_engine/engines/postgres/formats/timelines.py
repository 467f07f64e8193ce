"""Maps the volume's epochs to PostgreSQL timelines: which ones are visible to PostgreSQL, and where each ends.

Each history entry has a timeline. A writer's timeline equals its epoch, and consecutive entries may share a timeline.
An epoch that wrote nothing never became a timeline, and its number is skipped ("burnt").

Invariant: the newest timeline is visible to PostgreSQL only once its first record, END_OF_RECOVERY, is durable. A
reader promoted on a timeline without that record could panic. Older epochs consist of complete records.
"""

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.volume.core.messages import EpochStart, History

# bytes: END_OF_RECOVERY has at most 56, aligned, and a page header may come before or within it
FIRST_RECORD: Final = 96


def named_entries(history: History, durable: Lsn) -> tuple[EpochStart, ...]:
    """Return the history entries that may be exposed to PostgreSQL as timelines, oldest first.

    The newest entry is left out until the first WAL record of its timeline is durable. If the newest entry is a
    backtrack (a rewind of the database), it is left out until a later epoch has begun. Older entries need no check: the
    history contains no epochs that wrote nothing, and the WAL of epoch 1 is part of the initial page image.
    """
    last = history[-1]
    if len(history) == 1 or last.timeline == history[-2].timeline:  # a relay continues the same timeline
        return history
    return history if durable >= last.start + FIRST_RECORD and last.backtrack is None else history[:-1]


def limit(history: History, timeline: Epoch) -> Lsn | None:
    """Return the LSN at which `timeline` ends, or None if it is the newest timeline.

    A timeline ends where the next one begins, even if that one is not exposed to PostgreSQL yet. The history is
    searched from its end, because it may have thousands of entries and this is called for each chunk of WAL.
    """
    end = None
    for entry in reversed(history):
        if entry.timeline <= timeline:
            break
        end = entry.start
    return end


def newest(named: tuple[EpochStart, ...]) -> Epoch:
    """Return the newest timeline in `named`, the epochs that are exposed to PostgreSQL. A standby follows it."""
    return named[-1].timeline


def following(named: tuple[EpochStart, ...], timeline: Epoch) -> tuple[Epoch, Lsn] | None:
    """Return (next timeline, its switchpoint), or None if `timeline` is the newest.

    Raise KeyError if it does not exist.
    """
    after = None
    for entry in reversed(named):
        if entry.timeline == timeline:
            return after
        after = (entry.timeline, entry.start)
    raise KeyError(timeline)


def render_history(named: tuple[EpochStart, ...], timeline: Epoch) -> bytes:
    """Return the history file of `timeline`, which lists its ancestors and their ends (access/timeline.c).

    The file is empty for a skipped timeline number.
    """
    starts = dict[Epoch, Lsn]()
    for entry in named:
        if entry.timeline <= timeline:
            starts.setdefault(entry.timeline, entry.start)
    if timeline not in starts:
        return b""
    return b"".join(
        f"{ancestor}\t{format_lsn(starts[child])}\tepoch {ancestor} ended\n".encode()
        for ancestor, child in pairwise(starts)
    )


def standby_files(named: tuple[EpochStart, ...], start: Lsn) -> Iterator[tuple[str, bytes]]:
    """Yield (name, content) of the timeline history files for a new standby whose WAL begins at `start`.

    Only the newest timeline's file has content. PostgreSQL finds the newest timeline by counting up from its
    checkpoint's timeline until a history file is missing, and reads only the last file that exists (findNewestTimeLine,
    readTimeLineHistory in access/timeline.c).
    """
    last = newest(named)
    first = next((entry for entry in reversed(named) if entry.start <= start), named[0]).timeline
    yield from burnt_files(Epoch(max(1, first - 1)), last)
    if last > 1:
        yield f"{last:08X}.history", render_history(named, last)


def burnt_files(timeline: Epoch, below: Epoch) -> Iterator[tuple[str, bytes]]:
    """Yield (name, content) of the empty history files between `timeline` and `below`.

    At promotion, PostgreSQL picks the first timeline number above its own that has no history file. These files occupy
    the numbers in between, so that it picks `below`.
    """
    for number in range(timeline + 1, below):
        yield f"{number:08X}.history", b""


def parse_switchpoint(content: str) -> tuple[int, Lsn]:
    """Return (parent timeline, switchpoint) from the last line of a history file that PostgreSQL has written."""
    lines = (line for line in reversed(content.splitlines()) if line.strip() and not line.startswith("#"))
    parent, switchpoint = next(lines).split("\t")[:2]
    high, low = switchpoint.split("/")
    return int(parent), Lsn((int(high, 16) << 32) | int(low, 16))
