"""The role of an instance as a tagged union. Each variant holds the state that exists only in that role.

    Reading -> Campaigning -> Writing

An instance returns to `Reading` when it loses an election, or its server is discarded. The module `role_state` tracks
the more detailed states that the status reports.
"""

from dataclasses import dataclass, replace

from borealis_engine.contract.status import InstanceStatus, PromotionTimes
from borealis_engine.instance.agent.writer.keepers import Keepers
from borealis_engine.instance.sql_engine.writer import Writer
from borealis_engine.volume.client.log.leadership import Leadership


@dataclass(frozen=True, slots=True)
class Reading:
    """The state of an instance that is starting or running as a reader, and is not trying to become the writer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Campaigning:
    """The instance is a candidate, or it is elected and has not committed yet."""

    leadership: Leadership


@dataclass(frozen=True, slots=True, kw_only=True)
class Writing:
    """The instance is the writer: a write quorum has stored the first commit of its epoch."""

    leadership: Leadership
    writer: Writer
    keepers: Keepers
    promoted: PromotionTimes
    departing: bool = False  # see `InstanceStatus.departing`

    def describe(self, status: InstanceStatus) -> InstanceStatus:
        """Return `status` with the writer's fields filled in, and a reader's replay fields cleared."""
        return replace(
            self.keepers.describe(status),
            promoted=self.promoted,
            departing=self.departing or status.departing,
            analyzing=self.writer.is_analyzing,
            upgrade_notes=self.writer.upgrade_notes,
            receive_lsn=status.durable_lsn,
            replay_lsn=status.durable_lsn,
            lag_seconds=None,
            replay_error="",
            stranded=False,
            replay_stalled="",
            differing=(),
            compared_at=0.0,
        )


type InstanceRole = Reading | Campaigning | Writing
