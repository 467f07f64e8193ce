"""Compares the logs of two regions, and decides which log a secondary may copy from its source.

The leader of a secondary's volume is called the relay. Each of its epochs repeats the timeline and the random salt of
the source's epoch that it copies. That pair identifies, across all regions, the writer that originally produced the
bytes. So one log is a prefix of another if both attribute its last byte to the same writer's epoch.

See docs/design/regions.md#regions.
"""

from bisect import bisect_left, bisect_right
from dataclasses import dataclass, replace
from enum import Enum, auto
from operator import attrgetter
from typing import Final

from borealis_engine.contract.regions import Tip
from borealis_engine.contract.volume import Epoch, Lsn, VolumeConfig, format_lsn
from borealis_engine.volume.core.history import after_last_gap, backtracks
from borealis_engine.volume.core.messages import EpochStart, History

_START: Final = attrgetter("start")


class LeaderKind(Enum):
    """The kinds of leader, by the source of the log that they append."""

    WRITE = auto()  # log of its own server
    RELAY = auto()  # log of another region, or nothing
    FENCE = auto()  # nothing, whatever the volume's role


@dataclass(frozen=True, slots=True, kw_only=True)
class Office:
    """The purpose of a leadership: to write log, to copy another region's log, or only to fence the old leader."""

    kind: LeaderKind = LeaderKind.WRITE
    copies: EpochStart | None = None  # for a relay: the source's entry whose bytes come next; None if unchanged

    def find_objection(self, config: VolumeConfig) -> str:
        """Return why this leader may not run in this region, such as a writer in a secondary; empty if it may."""
        if self.kind is LeaderKind.WRITE and config.is_secondary:
            return "another region is the primary, or is about to be"
        return "this region is the primary" if self.kind is LeaderKind.RELAY and not config.is_secondary else ""

    def find_floor(self, config: VolumeConfig) -> Epoch:
        """Return the epoch number that this candidate's epoch must exceed.

        A writer's epoch is also its PostgreSQL timeline. Epochs must therefore stay above the timelines copied from
        other regions, and above the epochs from before this region's volume was rebuilt, so that a later writer here
        gets the highest timeline.
        """
        rebuilt_after = config.regions.rebuilt_after if config.regions else 0
        return Epoch(max(rebuilt_after, self.copies.timeline if self.copies else 0))

    def name_origin(self, entry: EpochStart, history: History) -> EpochStart:
        """Return the history `entry` of a new leader's epoch, adjusted if that leader copies another region's log.

        The adjusted entry has the timeline and salt of the source region's epoch, which identify the original writer.
        They are taken from `self.copies`, the source epoch to be copied next, only if the local log ends exactly where
        that epoch begins, because a timeline must begin at the same LSN in all regions. Otherwise they are taken from
        the epoch that wrote the last byte of the local log.
        """
        if self.kind is not LeaderKind.RELAY:
            return entry
        # A key and counter must never encrypt different content, so the salt is copied along with the bytes
        if (given := self.copies) is not None and given.start == entry.start:
            return replace(entry, timeline=given.timeline, salt=given.salt, backtrack=given.backtrack)
        last = find_owner(history, entry.start) or history[0]
        return replace(entry, timeline=last.timeline, salt=last.salt, backtrack=None)


WRITER: Final = Office()


@dataclass(frozen=True, slots=True, kw_only=True)
class Copy:
    """The decision to copy the source region's log of the epoch `entry`, up to the LSN `upto`.

    `upto` is None if that epoch is the source's newest one, and so has no end yet.
    """

    entry: EpochStart
    upto: Lsn | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Undecided:
    """The decision to pause copying, because the source region's next epoch is a backtrack that is not final yet.

    The source's next election may still discard that epoch.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class CannotFollow:
    """The decision that replication cannot proceed, because the source region's log does not extend the local log.

    With `diverged`, the local log may contain commits that the source lacks.
    """

    reason: str
    diverged: bool


def find_owner(history: History, end: Lsn) -> EpochStart | None:
    """Return the epoch that wrote the byte before `end`; None if it was pruned, or the history begins later."""
    index = bisect_left(history, end, key=_START)
    if not index or 0 < history[index - 1].gap_from < end:
        return None
    return history[index - 1]


def find_tip(history: History, end: Lsn) -> Tip:
    """Return the `Tip` (timeline, salt and end LSN) that identifies the log up to `end` across regions."""
    owner = find_owner(history, end)
    return Tip(timeline=owner.timeline, salt=owner.salt, end=end) if owner else Tip()


def is_same_origin(one: EpochStart, other: EpochStart) -> bool:
    """Return whether two epoch entries, possibly of different volumes, originate from the same writer leadership."""
    return Tip(timeline=one.timeline, salt=one.salt).matches(Tip(timeline=other.timeline, salt=other.salt))


def export_history(history: History) -> History:
    """Return the epoch history to send to other regions, without encryption key IDs and without gaps.

    If old epochs were pruned, the result looks like the history of a volume that was created after them. Gateways of
    releases that do not support pruning can therefore read it.
    """
    first, *later = (replace(entry, key_id="") for entry in after_last_gap(history))
    return (replace(first, backtrack=None), *later)


def find_next(source: History, lsn: Lsn) -> Copy:
    """Return the source's epoch that contains `lsn`, and its end. `lsn` must not precede the source's history."""
    index = bisect_right(source, lsn, key=_START)
    return Copy(entry=source[index - 1], upto=source[index].start if index < len(source) else None)


def plan_relay(own: History, end: Lsn, source: History, *, imaged: Lsn) -> Copy | Undecided | CannotFollow:
    """Decide which log a secondary copies next from its source region, given that its own log ends at `end`.

    The history `source` must include all commits that the source had acknowledged when the secondary connected.
    `imaged` is the end LSN of the page image that the secondary is copying. Replay cannot cross a backtrack, so log
    with a backtrack is copied only if the backtrack lies below `imaged`.
    """
    tip = find_tip(source, end)
    if not tip.matches(find_tip(own, end)):
        what = "another history" if tip.end else "only a later history, so nothing shows what it had"
        return CannotFollow(reason=f"the primary has {what} up to {format_lsn(end)}", diverged=True)
    reach = max(end, imaged)
    if any(entry.start >= reach for entry in backtracks(source)):
        return CannotFollow(reason="the primary was backtracked", diverged=False)
    step = find_next(source, end)
    return Undecided() if step.entry.backtrack is not None and step.entry.start >= reach else step
