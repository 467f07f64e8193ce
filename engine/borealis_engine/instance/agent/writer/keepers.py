"""The background tasks of a writer. Each leadership starts its own, and they stop when it ends."""

from collections.abc import Callable
from dataclasses import replace

from borealis_engine.contract.engines import ENGINES
from borealis_engine.contract.status import InstanceStatus
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.attachment import Attachment
from borealis_engine.instance.agent.disk.only_copy import LAPSED, keep_protected
from borealis_engine.instance.agent.monitoring.statistics.tasks import list_writer_collection
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.writer.back_pressure import BackPressure
from borealis_engine.instance.agent.writer.free_space import REST_S, SpaceKeeper, choose_image_space, refuses_spill
from borealis_engine.instance.agent.writer.optional_tasks import OptionalTasks
from borealis_engine.instance.agent.writer.recovery_point import RecoveryPoint
from borealis_engine.instance.sql_engine.writer import Writer
from borealis_engine.service.host.shared_pressure import SharedPressure
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.log.retention import RetentionKeeper
from borealis_engine.volume.client.members import Members


class Keepers:
    """Runs one writer's tasks for free space, back-pressure, log retention, checkpoints and the RPO limit."""

    def __init__(
        self,
        attachment: Attachment,
        replica: Replica,
        leadership: Leadership,
        members: Members,
        pressure: SharedPressure | None,
        on_change: Callable[[], None],
    ) -> None:
        self._attachment = attachment
        self._replica = replica
        self._leadership = leadership
        self._members = members
        self._on_change = on_change
        self._full = ""  # why the database is read-only, or empty
        self._pressure = pressure
        self._back_pressure = BackPressure(pressure, members, attachment.counters, on_change)
        self._recovery_point = RecoveryPoint(leadership, members, on_change)
        self._retention = RetentionKeeper(
            leadership,
            attachment.images,
            lambda: members.config,
            history=leadership.elected.result().history,
            alignment=replica.image.alignment,
            on_change=on_change,
        )

    def start(self, writer: Writer, optional: OptionalTasks, *, enforces_lease: bool) -> None:
        """Start the writer's background tasks. `optional` can delay the nonessential ones, such as statistics.

        The leadership ends if the task for log retention, for the recovery point objective or for checkpoints fails.
        `enforces_lease` means that the server itself stops its replies when the lease expires.
        """
        leadership = self._leadership
        members = self._members
        self._attachment.counters.note_new_writer(leadership.epoch, is_resume=self._attachment.state.paused)
        only_copy = self._replica.only_copy
        only_copy.note_promotion(leadership, members, may_persist=enforces_lease)
        self._attachment.accompany(only_copy.watch_replay(self._attachment.images.connections, self._on_change))
        if (cache := self._replica.cache) is not None:
            self._attachment.accompany(keep_protected(cache, leadership.epoch))
        space = SpaceKeeper(
            writer,
            leadership,
            leadership.elected.result().end,
            self._hold_writing,
            self._find_image_space,
            may_discard=only_copy.may_discard,
        )
        throttling = self._back_pressure.run(
            lambda: leadership.durable,
            lambda: self._retention.newest,
            self._is_full,
            worthwhile_log=ENGINES[self._replica.image.engine].worthwhile_log,
        )
        self._attachment.accompany(throttling, self._spare_pages())
        self._attachment.accompany(space.run(), *writer.background_tasks(members))
        self._attachment.accompany(*map(optional.defer, writer.optional_background_tasks(members)))
        collection = list_writer_collection(self._attachment, self._replica, lambda: leadership.durable)
        self._attachment.accompany(*map(optional.defer, collection))
        self._retention.consumed = lambda: writer.pin
        leadership.tasks.spawn(self._retention.run(lambda: leadership.ticker.is_still))
        leadership.tasks.spawn(self._recovery_point.run())
        leadership.tasks.spawn(writer.keep_checkpoints(members, lambda: self._retention.newest))

    @property
    def alignment(self) -> int:
        """The size in bytes of a log segment. The volume deletes old log only in whole segments."""
        return self._replica.image.alignment

    @property
    def image_lsn(self) -> int:
        """The LSN at which replay from the newest complete page image begins; 0 if no such image is known."""
        return self._retention.newest.redo if self._retention.newest else 0

    def describe(self, status: InstanceStatus) -> InstanceStatus:
        """Return `status` with the newest page image's LSN, what retains old log, and any restrictions on writes."""
        status = replace(status, image_lsn=self.image_lsn, retained=self._retention.plan.held_by)
        if status.ready and self._replica.only_copy.has_lapsed:
            status = replace(status, ready=False, message=LAPSED)
        return replace(
            status, full=self._full, held=self._recovery_point.held, throttled=self._back_pressure.is_throttled
        )

    def _is_full(self) -> bool:
        """Return whether this writer or the operator has made the database read-only."""
        return self._replica.server.configuration.read_only

    def _find_image_space(self, end: Lsn) -> int:
        """Estimate the bytes that one storage node needs for a new page image of the database at the LSN `end`.

        Return 0 if no materializer has reported its position.
        """
        if not self._back_pressure.replayed:
            return 0
        newest = self._retention.newest or self._replica.image
        return choose_image_space(self._members.config, max(0, end - newest.end))

    async def _spare_pages(self) -> None:
        """Publish in the server's throttling state whether the storage nodes are too full to accept spilled pages.

        This is repeated until cancelled.
        """
        while self._pressure is not None and (faults := self._replica.faults) is not None:
            if faults.evicts and (horizon := self._leadership.horizon) is not None:
                left = horizon - self._leadership.durable
                self._pressure.spare_pages(is_short=refuses_spill(self._members.config, left))
            await sleep_or_rest(REST_S)

    async def _hold_writing(self, full: str) -> None:
        """Make the database read-only for the reason `full`, or writable if that is empty."""
        tuning = self._attachment.tuning
        if tuning.in_force is not None:
            await tuning.restrict(self._replica.server, bool(full))
            self._full = full
            self._on_change()
