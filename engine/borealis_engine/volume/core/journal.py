"""The records of a storage node's journal, and the state that results from applying them.

The journal and the image blobs are all that a node holds durably. Nothing is overwritten. A truncation and the entry of
a new epoch are one record, so a crash leaves both or neither. Only `apply` defines what a record means; node, store and
simulator all use it.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple, assert_never

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.core.errors import SafetyViolated
from borealis_engine.volume.core.history import common_point, epoch_of, find_cut, held
from borealis_engine.volume.core.messages import History

NOBODY: Final = Epoch(0)
NOWHERE: Final = Lsn(0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Promised:
    """A journal record: the node has voted for `owner` as the leader of `epoch`.

    It rejects lower epochs from now on.
    """

    epoch: Epoch
    owner: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Resigned:
    """A journal record: the candidate or leader for which the node voted in `epoch` has resigned."""

    epoch: Epoch


@dataclass(frozen=True, slots=True, kw_only=True)
class Withdrawn:
    """A journal record: the node's vote in `epoch` is cancelled, because its candidate never started that epoch.

    The node's previous vote, which the other fields describe, applies again.
    """

    epoch: Epoch
    promised: Epoch
    owner: str
    resigned: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Entered:
    """A journal record: the node truncates its log at `end`, and adopts a new leader's epoch `history`.

    The last epoch of `history` takes effect once the log reaches its start. If `history` begins with a different
    initial image, the whole log is discarded and `end` is that image's start. With `anew` the whole log is discarded as
    well, and restarts at `end`, the retention floor, because no member serves older log. The durable LSN is then at
    least `end`.
    """

    history: History
    end: Lsn
    anew: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Trimmed:
    """A journal record: the log below the LSN `floor` is dropped, because a page image has made it unnecessary."""

    floor: Lsn


class Logged(NamedTuple):
    """A journal record: the transaction log `data` was appended at `lsn`, the previous end of the node's log."""

    lsn: Lsn
    data: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Committed:
    """A journal record: the leader of `epoch` has announced the durable LSN `lsn`, which may exceed this node's log."""

    epoch: Epoch
    lsn: Lsn


Record = Promised | Resigned | Withdrawn | Entered | Logged | Committed | Trimmed


class DurableState(NamedTuple):
    """A storage node's state after applying its journal records, excluding the log bytes."""

    promised: Epoch = NOBODY
    owner: str = ""
    resigned: bool = False
    history: History = ()  # as entered: its last epochs may lie beyond `flush`, see `held`
    flush: Lsn = NOWHERE  # end of the log
    committed_epoch: Epoch = NOBODY
    committed: Lsn = NOWHERE  # durable LSN as announced; may exceed `flush` (see `Watermark.here`)
    floor: Lsn = NOWHERE  # older log was dropped; 0 while the log begins with image 0
    unknown: str = ""  # fields that a later release stored with the state, as JSON text (contract.formats)

    @property
    def start(self) -> Lsn:
        """The first LSN of the log: the start of the initial page image's log, or the retention floor if it is set."""
        return max(self.floor, self.history[0].start) if self.history else Lsn(0)

    @property
    def held(self) -> History:
        """The epoch history that the node reports, which omits epochs that start beyond the end of its log."""
        return held(self.history, self.flush)

    @property
    def epoch(self) -> Epoch:
        """The newest epoch whose start this node's log has reached, or 0 if there is none."""
        history = self.history
        if history and history[-1].start <= self.flush:
            return history[-1].epoch
        return epoch_of(self.held)

    def agrees(self, other: DurableState) -> bool:
        """Return whether two states are equal, ignoring fields that only a later release understands."""
        return self._replace(unknown=other.unknown) == other

    def extended(self, size: int) -> DurableState:
        """Return a copy of the state whose log is `size` bytes longer.

        This runs for every append, so it avoids the slower `NamedTuple._replace`.
        """
        promised, owner, resigned, history, flush, epoch, committed, floor, unknown = self
        return DurableState(promised, owner, resigned, history, Lsn(flush + size), epoch, committed, floor, unknown)


EMPTY = DurableState()


def apply(state: DurableState, record: Record) -> DurableState:
    """Return the state after `record`. Raise SafetyViolated if the record does not fit: a bug, or a corrupt journal."""
    match record:
        case Logged(lsn=lsn, data=data):
            if lsn != state.flush:
                raise SafetyViolated(f"bytes at {lsn} on a log that ends at {state.flush}")
            return state.extended(len(data))
        case Committed(epoch=epoch, lsn=lsn):
            if (epoch, lsn) < (state.committed_epoch, state.committed):
                raise SafetyViolated(f"D {lsn} of epoch {epoch} after {state.committed} of {state.committed_epoch}")
            return state._replace(committed_epoch=epoch, committed=lsn)
        case Promised() | Resigned() | Withdrawn():
            return _vote(state, record)
        case Trimmed(floor=floor):
            if not state.start <= floor <= state.flush:
                raise SafetyViolated(f"a floor of {floor} under log from {state.start} to {state.flush}")
            return state._replace(floor=floor)
        case Entered(history=history, end=end, anew=anew):
            entered = _enter(state, history, end, anew=anew)
            if entered.start < find_cut(history):
                raise SafetyViolated(f"log from {entered.start} on under a history that is cut at {find_cut(history)}")
            return entered
    assert_never(record)


def _vote(state: DurableState, record: Promised | Resigned | Withdrawn) -> DurableState:
    match record:
        case Promised(epoch=epoch, owner=owner):
            if epoch <= state.promised:
                raise SafetyViolated(f"promise of {epoch} after {state.promised}")
            return state._replace(promised=epoch, owner=owner, resigned=False)
        case Resigned(epoch=epoch):
            return state._replace(resigned=state.resigned or epoch == state.promised)
        case Withdrawn(epoch=epoch, promised=promised, owner=owner, resigned=resigned):
            if epoch != state.promised or promised >= epoch or state.epoch >= epoch:
                raise SafetyViolated(f"promise of {epoch} withdrawn after {state.promised}, log of {state.epoch}")
            return state._replace(promised=promised, owner=owner, resigned=resigned)
    assert_never(record)


def _enter(state: DurableState, history: History, end: Lsn, *, anew: bool) -> DurableState:
    same = bool(state.history) and state.history[0] == history[0]
    if anew:
        common = common_point(state.held, state.flush, history)
        if end <= max(history[0].start, common or NOWHERE):
            raise SafetyViolated(f"the log of {state.start} to {state.flush} given up for one that begins at {end}")
        known = (state.committed_epoch, state.committed) if same else (NOBODY, NOWHERE)
        epoch, durable = max(known, (epoch_of(held(history, Lsn(end - 1))), end))
        return state._replace(history=history, flush=end, floor=end, committed_epoch=epoch, committed=durable)
    if end != history[0].start and not (same and state.start <= end <= state.flush):
        raise SafetyViolated(f"truncation at {end} of a log that ends at {state.flush}")
    # The durable LSN may lie inside a record that recovery truncated. It is kept as announced, because an election must
    # learn of it. `Watermark.here` does not apply it to bytes of a later epoch.
    floor = state.floor if same and state.start <= end else NOWHERE
    return state._replace(history=history, flush=end, committed=state.committed if same else NOWHERE, floor=floor)


def replay(records: Iterable[Record], state: DurableState = EMPTY) -> DurableState:
    """Return the state after all `records`, which follow `state`.

    A journal file may begin with a state; otherwise the state before it is empty.
    """
    for record in records:
        state = apply(state, record)
    return state
