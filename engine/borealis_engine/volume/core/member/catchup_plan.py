"""Plans the steps by which a storage node catches up until it can enter a leader's epoch.

`next_step` is a pure function that returns one step. The node performs that step and calls it again. The order is:
fetch the initial page image; truncate the log and adopt the new epoch history, in one journal record; append the log
embedded in that image; fetch older log from another member; append padding; fetch log of the new epoch itself.

If the node's log ends below the retention floor, the log restarts at the floor instead, because page images on other
nodes replace the missing part. Log of epochs that were pruned from the new history is dropped first.
"""

from dataclasses import dataclass

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.core.effects import ImageExtent
from borealis_engine.volume.core.history import common_point, epoch_of, find_cut, held
from borealis_engine.volume.core.journal import NOWHERE, Committed, DurableState, Entered, Logged, Trimmed
from borealis_engine.volume.core.messages import BeginEpoch, Position


@dataclass(frozen=True, slots=True, kw_only=True)
class WantImage:
    """A catch-up step: the node must fetch the volume's initial page image."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WantImageLog:
    """A catch-up step: the node must append the log [start, upto), which is embedded in the initial page image."""

    start: Lsn
    upto: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class WantLog:
    """A catch-up step: the node must fetch the log [start, upto) from another storage node."""

    start: Lsn
    upto: Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class Complete:
    """The catch-up is complete, and the node may answer `BeginEpoch`."""


type Step = Committed | Trimmed | Entered | Logged | WantImage | WantImageLog | WantLog | Complete


def claim(state: DurableState, *, known: tuple[Epoch, Lsn], image_here: bool) -> Position:
    """Return the log position that a storage node reports to candidates in an election.

    The node reports an empty log until its journal has all log that is embedded in the initial page image. The embedded
    log is epoch 1, so it is complete once the node's log has reached the next epoch. The image itself is not consulted,
    because its file may be damaged. `image_here` says whether the node can read that file, and is only passed on.
    `known` is the highest durable LSN that the node knows, as (epoch, LSN).
    """
    epoch, durable = known
    history = state.held
    start = state.start
    flush = state.flush
    if len(history) < 2:
        history = ()
        start = NOWHERE
        flush = NOWHERE
    return Position(
        history=history, start=start, flush=flush, durable_epoch=epoch, durable=durable, image_here=image_here
    )


def objection(begin: BeginEpoch, state: DurableState, durable: Lsn) -> str:
    """Return why a storage node must refuse a leader's request to enter its epoch; empty if the node may enter.

    `durable` is the LSN up to which the node knows its log to be committed.
    """
    if len(begin.history) < 2 or begin.history[-1].epoch != begin.epoch:
        return "a history that does not end with its own leadership"
    if (cut := find_cut(begin.history)) and begin.floor <= cut:
        return "a history that is not cut below the retention floor"
    if durable and state.history[:1] != begin.history[:1]:
        return f"epoch {begin.epoch} has another image and would void log that was acknowledged here up to {durable}"
    return ""


def next_step(begin: BeginEpoch, state: DurableState, extent: ImageExtent | None) -> Step:
    """Return the next catch-up step that a node in `state` needs before it can enter the epoch of `begin`.

    `extent` is the LSN range of the log embedded in the initial page image, or None if the node lacks that image.
    """
    if extent is None:
        return WantImage()
    first = begin.history[0].start
    common = common_point(state.held, state.flush, begin.history)
    if begin.floor > max(first, common or NOWHERE):
        return Entered(history=begin.history, end=begin.floor, anew=True)
    if state.history != begin.history:
        if (cut := find_cut(begin.history)) and state.start <= cut:
            return _follow_floor(begin, state)
        return Entered(history=begin.history, end=first if common is None else common)
    return _next_log(begin, state.flush, extent)


def _follow_floor(begin: BeginEpoch, state: DurableState) -> Committed | Trimmed:
    """Return the next journal record that a node must write to drop its log below the leader's retention floor.

    If the node's recorded durable LSN is below the floor, a `Committed` record first raises it to the floor. A
    `Trimmed` record then drops the log.
    """
    epoch = epoch_of(held(begin.history, Lsn(begin.floor - 1)))
    if (state.committed_epoch, state.committed) < (epoch, begin.floor):
        return Committed(epoch=epoch, lsn=begin.floor)
    return Trimmed(floor=begin.floor)


def _next_log(begin: BeginEpoch, flush: Lsn, extent: ImageExtent) -> Step:
    start = begin.history[-1].start
    if flush < min(extent.end, start):
        return WantImageLog(start=flush, upto=min(extent.end, start))
    if flush < start - begin.zeros:
        return WantLog(start=flush, upto=Lsn(start - begin.zeros))
    if flush < start:
        return Logged(lsn=flush, data=bytes(start - flush))
    if flush < begin.upto:
        return WantLog(start=flush, upto=Lsn(begin.upto))
    return Complete()
