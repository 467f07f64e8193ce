"""Records this instance's failures as the writer, and infers other instances' failures from epochs.

Invariant: the failure history survives a container restart. It is cleared only when a writer has run for LASTING_S
seconds with all its background tasks, or when a backtrack has rewound the database.

See docs/design/commit-and-failover.md#when-promotions-keep-failing.
"""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from math import inf
from pathlib import Path
from typing import Final

from borealis_engine.contract.failures import SPARING_S, WriterFailure, choose_pause
from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.status import Turn
from borealis_engine.instance.agent.settings.kept_settings import keep_value, read_kept_value
from borealis_engine.instance.agent.writer.optional_tasks import OptionalTasks
from borealis_engine.volume.client.errors import Cause

KEPT: Final = "failures.json"
LASTING_S: Final = 30.0
PROMOTED_S: Final = 2.0  # a leader that is alive this long after its first log has completed its promotion
SUSPENSION_S: Final = 60.0  # how long optional tasks are suspended; doubles with each further failure
LONGEST_SUSPENSION_S: Final = 3600.0
SUSPENDING_FAILURES: Final = 2
SUSPENDING_ENDS: Final = 3  # failures and kills together. A kill may come from the OOM killer or an administrator
RETURN_S: Final = 8.0  # time for a failed writer to come back as a reader
SPARE_S: Final = 30.0  # time for that instance to try again, before a healthy reader is put at risk
STEP_S: Final = 2.0  # delay between the attempts of successive readers
LONGEST: Final = 600  # maximum length of an error text
PLANNED: Final = (Cause.RESIGNED, Cause.STOPPED, Cause.BACKTRACK, Cause.PAUSED)
_TAKEN_AWAY: Final = (Cause.FENCED, Cause.LEASE_LOST)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Record(JsonValue):
    last: WriterFailure | None = None
    kills: int = 0  # leaderships that ended early because the agent or its server was killed
    on_trial: int = 0  # the epoch of a running leadership that has not yet proved stable; else 0


class OwnFailures:
    """Tracks how often this instance has failed during or soon after its promotion to writer."""

    def __init__(self, run: Path) -> None:
        self._file = run / KEPT
        self._record = read_kept_value(self._file, _Record) or _Record()
        if self._record.on_trial:
            self._keep(replace(self._record, kills=self._record.kills + 1, on_trial=0))

    @property
    def last(self) -> WriterFailure | None:
        """Return this instance's last failure as the writer, or None if a writer has run stably since then."""
        return self._record.last

    @property
    def suspension_s(self) -> float:
        """Return the seconds for which a new writer should postpone nonessential tasks, such as collecting statistics.

        The result is 0 unless this instance has repeatedly failed as the writer, which such a task may have caused.
        """
        count = self.last.count if self.last else 0
        excess = max(count - SUSPENDING_FAILURES, count + self._record.kills - SUSPENDING_ENDS)
        return 0.0 if excess < 0 else min(SUSPENSION_S * 2.0 ** min(excess, 16), LONGEST_SUSPENSION_S)

    def note_election(self, epoch: int) -> None:
        """Record that this instance has won the election for `epoch`. Losing the role soon then counts as a failure."""
        self._keep(replace(self._record, on_trial=epoch))

    def note_end(self, error: str, cause: Cause, *, served: bool, crashed: bool = False) -> None:
        """Record that this instance's leadership has ended, which counts as a failure if it was early and unplanned.

        `served` means that the instance had completed its promotion, and `crashed` that the server logged a crash. A
        writer's server that exits without logging a crash is counted separately, as killed.
        """
        epoch = self._record.on_trial
        if not epoch:
            return
        record = replace(self._record, on_trial=0)
        if served and cause is Cause.SERVER_DIED and not crashed:
            record = replace(record, kills=record.kills + 1)
        elif cause not in PLANNED and (served or cause not in _TAKEN_AWAY):
            count = record.last.count + 1 if record.last else 1
            last = WriterFailure(count=count, epoch=epoch, at=time.time(), error=abridge_error(error), served=served)
            record = replace(record, last=last)
        self._keep(record)

    def clear(self) -> None:
        """Forget all failures."""
        self._keep(_Record())

    def _keep(self, record: _Record) -> None:
        if record != self._record:
            self._record = record
            keep_value(self._file, record)


def abridge_error(error: str) -> str:
    """Return an error text as one line that fits into a status."""
    return " ".join(error.split())[:LONGEST]


async def outlast_failures(failures: OwnFailures, optional: OptionalTasks, on_change: Callable[[], None]) -> None:
    """Return a new writer to normal operation after earlier writers have failed.

    Wait out the suspension of its nonessential background tasks, and start them. If the writer then stays up for
    LASTING_S seconds, clear this instance's failure history.
    """
    await asyncio.sleep(failures.suspension_s)
    optional.resume()
    await asyncio.sleep(LASTING_S)
    failures.clear()
    on_change()


def choose_turn(turn: Turn, *, followed: int, lost: int) -> Turn:
    """Return a reader's turn. From the second loss on, a writer that was lost earlier has the first one.

    That turn is normally free: its owner has become the writer since, or an operator has assigned the same order.
    The epochs `followed` and `lost` are as for `EpochWatch.must_wait`.
    """
    return replace(turn, place=0, last_of_tier=0) if 0 < lost < followed else turn


class EpochWatch:
    """Detects failing promotions and lost writers from the epoch numbers, and delays this reader's candidacy. Pure.

    `now` is in seconds of a monotonic clock.
    """

    def __init__(self) -> None:
        self._newest = 0  # the highest epoch that is known to be promised
        self._newest_at = 0.0
        self._settled = 0  # the value of `_newest` when a promotion last succeeded, or when the watch began
        self._leader = (0, 0.0)  # the epoch of the most recently seen leader, and when it was first seen
        self._changed_at = -inf  # when a leader last followed on another one

    def note_epoch(self, epoch: int, now: float) -> None:
        """Record an epoch that the members have promised to a candidate."""
        self._settled = self._settled or epoch
        if epoch > self._newest:
            self._newest = epoch
            self._newest_at = now

    def note_leader(self, epoch: int, now: float) -> bool:
        """Record a heartbeat from the writer of `epoch`. Return whether it has led long enough to count as stable.

        Call this only for an epoch in which log was written.
        """
        self.note_epoch(epoch, now)
        known, since = self._leader
        if epoch != known:
            since = now
            self._leader = (epoch, now)
            self._changed_at = now if known else -inf
        if now - since >= PROMOTED_S:
            self._settled = self._newest
        return now - since >= LASTING_S

    def must_wait(self, turn: Turn, own: WriterFailure | None, *, followed: int, now: float, lost: int = 0) -> bool:
        """Return whether this reader must still back off before it tries to become the writer.

        `turn` is its place in the failover order, `own` its last failure as the writer, and `followed` the last epoch
        in which log was written. `lost` is the last epoch in which it was recently lost as the writer, or 0.
        """
        is_spared = not lost and own is None and turn.has_successor
        if is_spared and now - self._changed_at < SPARING_S:
            return True
        return now - self._newest_at < self._choose_wait(turn, own, followed, lost)

    def _choose_wait(self, turn: Turn, own: WriterFailure | None, followed: int, lost: int) -> float:
        total = self._newest - min(max(self._settled, lost), followed)
        if own is not None and own.epoch < self._newest:
            own = None  # another instance has tried since
        if own is not None and not (own.yields(total=total) and turn.has_successor):
            return own.pause_s
        if self._newest <= followed and total <= 1:
            return 0.0
        # The order is reversed. So the former writer comes first, which has no sessions to lose
        place = turn.places if own is not None else turn.places - 1 - turn.place
        if total > 1:
            return choose_pause(total) + SPARE_S + STEP_S * place
        # The former writer learns of the failure only once it has attached, so the others allow for that
        return RETURN_S + (SPARE_S / 2 if place else 0.0) + STEP_S * place
