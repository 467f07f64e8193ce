"""Records each unplanned end of this instance as the writer, with its cause and the statements that were running.

Invariant: the record is saved while the writer runs, because the OOM killer may end the agent together with its server.
"""

import logging
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from borealis_engine.contract.failures import MOST_LOSSES, LossReason, WriterLoss, is_recent
from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.load import HIDDEN
from borealis_engine.contract.text import escape_line
from borealis_engine.instance.agent.failover.failures import PLANNED, abridge_error
from borealis_engine.instance.agent.settings.kept_settings import keep_value, read_kept_value
from borealis_engine.instance.sql_engine.values import ActiveSession
from borealis_engine.service.host.memory import count_oom_kills
from borealis_engine.volume.client.errors import Cause

log = logging.getLogger(__name__)
KEPT: Final = "losses.json"
NAMED: Final = 3  # statements of one loss
_ANY_BYTES: Final = "latin-1"  # a statement may be in any encoding


@dataclass(frozen=True, slots=True, kw_only=True)
class _LossRecord(JsonValue):
    losses: tuple[WriterLoss, ...] = ()
    epoch: int = 0  # in which the instance is the writer now; else 0
    promoted_at: float = 0.0
    statements: tuple[str, ...] = ()  # the oldest of the last sample, with their literals


class OwnLosses:
    """The recent losses of this instance as the writer. They survive a restart of the container."""

    def __init__(self, run: Path, hide_literals: Callable[[bytes], str]) -> None:
        self._file = run / KEPT
        self._hide_literals = hide_literals
        self._record = read_kept_value(self._file, _LossRecord) or _LossRecord()
        self._samples: dict[bytes, int] = {}  # by running statement: in how many samples in a row it has been
        self._oom_kills = 0  # in the container, before the promotion
        if self._record.epoch:
            self._add(LossReason.AGENT_LOST, "its container has ended")

    @property
    def recent(self) -> tuple[WriterLoss, ...]:
        """The losses that still count, oldest first."""
        return tuple(loss for loss in self._record.losses if is_recent(loss.at, time.time()))

    def publish(self, *, with_statements: bool) -> tuple[WriterLoss, ...]:
        """Return the recent losses for the status."""
        if with_statements:
            return self.recent
        return tuple(replace(loss, statements=(HIDDEN,)) if loss.statements else loss for loss in self.recent)

    def note_promotion(self, epoch: int) -> None:
        """Record that this instance has become the writer."""
        self._samples = {}
        self._oom_kills = count_oom_kills()
        self._keep(_LossRecord(losses=self.recent, epoch=epoch, promoted_at=time.time()))

    def note_sample(self, sessions: Sequence[ActiveSession]) -> None:
        """Remember the users' statements that have run longest, if this instance is the writer."""
        if not self._record.epoch:
            return
        running = (each.statement for each in sessions if each.user and each.statement)
        self._samples = {statement: self._samples.get(statement, 0) + 1 for statement in running}
        oldest = sorted(self._samples, key=lambda statement: -self._samples[statement])[:NAMED]
        self._keep(replace(self._record, statements=tuple(each.decode(_ANY_BYTES) for each in oldest)))

    def note_end(self, error: str, cause: Cause) -> None:
        """Record the end of the writer. Call this before the status shows it, because the operator acts at once."""
        if cause in PLANNED or not self._record.epoch:
            self._keep(_LossRecord(losses=self.recent))
        elif cause is Cause.SERVER_DIED and count_oom_kills() > self._oom_kills:
            self._add(LossReason.OUT_OF_MEMORY, "the kernel killed a process of its server for lack of memory")
        else:
            self._add(cause, error)

    def note_crash(self, epoch: int, report: str) -> None:
        """Add the server's own message to the loss of `epoch`. That message is known once the server has exited."""
        losses = tuple(
            replace(loss, error=abridge_error(f"{loss.error}: {report}")) if loss.epoch == epoch else loss
            for loss in self._record.losses
        )
        self._keep(replace(self._record, losses=losses))

    def _add(self, reason: str, error: str) -> None:
        record = self._record
        shapes = (escape_line(self._hide_literals(each.encode(_ANY_BYTES))) for each in record.statements)
        loss = WriterLoss(
            epoch=record.epoch,
            promoted_at=record.promoted_at,
            at=time.time(),
            reason=reason,
            error=abridge_error(error),
            statements=tuple(dict.fromkeys(shapes)),
        )
        for statement in loss.statements:
            log.warning("the writer of epoch %d was lost while it ran: %s", loss.epoch, statement)
        earlier = (replace(each, statements=()) for each in self.recent)  # they would enlarge every status line
        self._keep(_LossRecord(losses=(*earlier, loss)[-MOST_LOSSES:]))

    def _keep(self, record: _LossRecord) -> None:
        if record != self._record:
            self._record = record
            keep_value(self._file, record)
