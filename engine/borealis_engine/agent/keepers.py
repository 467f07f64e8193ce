"""All that a writer does beside its commits. Each leadership has its own, and they end with it."""

from collections.abc import Callable
from dataclasses import replace

from borealis_engine.agent.attachment import Attachment
from borealis_engine.agent.free_space import SpaceKeeper
from borealis_engine.agent.optional_tasks import OptionalTasks
from borealis_engine.agent.recovery_point import RecoveryPoint
from borealis_engine.agent.replica import Replica
from borealis_engine.client.log.leadership import Leadership
from borealis_engine.client.log.retention import RetentionKeeper
from borealis_engine.client.members import Members
from borealis_engine.contract.status import InstanceStatus
from borealis_engine.sql_engine.writer import Writer


class Keepers:
    """Keeps free space, retention, checkpoints and the recovery point of one elected leadership."""

    def __init__(
        self,
        attachment: Attachment,
        replica: Replica,
        leadership: Leadership,
        members: Members,
        on_change: Callable[[], None],
    ) -> None:
        self._attachment, self._replica, self._leadership = attachment, replica, leadership
        self._members, self._on_change = members, on_change
        self._full = ""  # why the database is read-only, or empty
        self._recovery_point = RecoveryPoint(leadership, members, on_change)
        self._retention = RetentionKeeper(
            leadership,
            attachment.images,
            lambda: members.config,
            history=leadership.elected.result().history,
            alignment=replica.image.alignment,
            on_change=on_change,
        )

    def start(self, writer: Writer, optional: OptionalTasks) -> None:
        """Start the tasks. Those of the leadership end it if they fail."""
        leadership, members = self._leadership, self._members
        space = SpaceKeeper(writer, leadership, leadership.elected.result().end, self._hold_writing)
        self._attachment.accompany(space.run(), *writer.chores(members))
        self._attachment.accompany(*map(optional.defer, writer.optional_chores(members)))
        self._retention.consumed = lambda: writer.pin
        leadership.tasks.spawn(self._retention.run(lambda: leadership.ticker.is_still))
        leadership.tasks.spawn(self._recovery_point.run())
        leadership.tasks.spawn(writer.keep_checkpoints(members, lambda: self._retention.newest))

    @property
    def alignment(self) -> int:
        """The bytes of a segment, which is the unit in which log is dropped."""
        return self._replica.image.alignment

    @property
    def image_lsn(self) -> int:
        """Where the newest complete image begins; 0 if there is none, or it is not known yet."""
        return self._retention.newest.redo if self._retention.newest else 0

    def describe(self, status: InstanceStatus) -> InstanceStatus:
        """Return the status with what these tasks have found."""
        status = replace(status, image_lsn=self.image_lsn, retained=self._retention.plan.held_by)
        return replace(status, full=self._full, held=self._recovery_point.held)

    async def _hold_writing(self, full: str) -> None:
        """Make the database read-only for the reason `full`, or writable if that is empty."""
        tuning = self._attachment.tuning
        if tuning.in_force is not None:
            await tuning.restrict(self._replica.server, bool(full))
            self._full = full
            self._on_change()
