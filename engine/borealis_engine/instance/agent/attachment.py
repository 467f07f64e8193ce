"""Attaches an instance to the volume: waits for the volume, chooses a page image, starts a replica and monitors it.

Writer, readers and the materializer each have an `Attachment`, which outlives its replicas.

Invariant: a replica's server is stopped first, and then its directory is deleted. No directory is used again.
"""

import asyncio
import logging
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable
from contextlib import aclosing
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from borealis_engine.contract.names import PROTOCOL
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.contract.upgrade import DataVersion
from borealis_engine.contract.versions import LOG_VERSIONS
from borealis_engine.contract.volume import Epoch, Lsn, Member, format_lsn
from borealis_engine.instance.agent.disk.damage import REPAIR, DamageRepair
from borealis_engine.instance.agent.disk.only_copy import RESTART
from borealis_engine.instance.agent.monitoring.cache_report import CacheReport
from borealis_engine.instance.agent.monitoring.counters import Counters
from borealis_engine.instance.agent.replay.crashes import ReplayCrashes
from borealis_engine.instance.agent.replay.following import Following
from borealis_engine.instance.agent.replay.limits import LimitWatch
from borealis_engine.instance.agent.replay.log_pin import LogPin
from borealis_engine.instance.agent.replay.standstill import STILL_S
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.role_state import RoleState
from borealis_engine.instance.agent.settings.tuning import Tuning
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.directory.data_directory import fits
from borealis_engine.instance.images.image_choice import ImageChoice
from borealis_engine.instance.images.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup, Purpose, ServerConfiguration
from borealis_engine.instance.sql_engine.values import ReplayProgress
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.grid import until_next
from borealis_engine.service.host.confinement import describe_confinement
from borealis_engine.service.host.directories import Trash
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import InstanceError, LimitTooLow, OtherVersion
from borealis_engine.service.host.process import choose_grace
from borealis_engine.service.progress import describe_progress
from borealis_engine.service.rest import is_resting, sleep_or_rest, stir
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.creation import open_image
from borealis_engine.volume.client.errors import BlobUnavailable, VolumeError
from borealis_engine.volume.client.image_demand import demand_image
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.log.committed_end import find_committed_end, knows_more
from borealis_engine.volume.client.log.log_source import NearestLogSource
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.history import describe_version, epoch_of
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.proto.engine_tag import explain_mismatch
from borealis_engine.volume.proto.image import Image
from borealis_engine.volume.transport.tasks import describe_faults, start_task, stop_tasks
from borealis_engine.volume.transport.tls import Tls

log = logging.getLogger(__name__)
WRITER_MIB: Final = 48  # free disk space that a writer needs for the log files that it creates after promotion
UNANSWERED: Final = "waiting for a storage node to answer"
OTHER_VERSION_S: Final = 1.0  # seconds until the history is read again after OtherVersion
OBSERVE_S: Final = 0.2  # polling interval for replay progress
REST_LOOK_S: Final = 0.25  # polling interval for new log while the server is caught up
IDLE_LOOK_S: Final = 1.0  # polling interval for the replay progress of a server that is caught up
REPLAY_REST_S: Final = 5.0  # the same while the agent is idle
BRANCH_LOOK_S: Final = 1.0
LAST_COMMIT_S: Final = 2.0  # timeout for finding the last commit. Without a writer, the log's end may stay undecided
type Launch = Callable[[Replica], Awaitable[None]]  # extracts and starts a new replica in a role-specific way


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceIdentity:
    """The name and zone of an instance, its lease period, and its credentials for the volume."""

    name: str
    zone: str
    lease: float  # seconds
    tls: Tls


class Attachment:
    """Manages an instance's current replica, with its page image, parameters and background tasks."""

    def __init__(
        self,
        engine: SqlEngine,
        setup: InstanceSetup,
        identity: InstanceIdentity,
        members: Members,
        on_change: Callable[[], None],
        settings: Settings | None = None,
        *,
        purpose: Purpose = Purpose.CLIENTS,
        created: Callable[[], Image | None] = lambda: None,
    ) -> None:
        """Prepare to attach an instance to the volume. No database server is started yet.

        `created` returns the initial page image if this instance created it, which saves fetching it from the volume.
        """
        self._engine = engine
        self._setup = setup
        self._identity = identity
        self._members = members
        self._on_change = on_change
        self._created = created
        self._has_clients = purpose is Purpose.CLIENTS
        self._source = NearestLogSource(members, zone=identity.zone, batched=not self._has_clients)
        self.trash = Trash()
        self._connections = Connections(members)  # to cross-check the durable LSN with other members
        self.state = RoleState(on_change, self._note_ready)
        self.counters = Counters()
        self.counters.statistics.on_change = on_change
        self.cache_report = CacheReport(setup.data, lambda: members.config.spill_limit)
        self.repair = DamageRepair(setup.run, self.counters, on_change)
        self.tuning = Tuning(engine, setup, settings or Settings(), purpose, self.counters.logins, on_change)
        self.counters.load.switch(on=self.tuning.wanted.insights)
        self.images = ImageClient(members, zone=identity.zone)
        # Pins an image until the instance is ready and has all pages
        self.choice = ImageChoice(self.images, self._initial_image, lazily=is_available())
        self._stale_plans = 0
        self.crashes = ReplayCrashes()
        self.limits = LimitWatch(self.images, on_change)
        self.data_version: DataVersion | None = None  # of the image that was chosen last; never reset
        # `detach` resets these five
        self.replica: Replica | None = None
        self.following = Following()
        self.serving = asyncio.Event()  # set once the instance is ready
        self._warm = False  # the hot pages are fetched
        self._companions: list[asyncio.Task[None]] = []

    @property
    def where(self) -> tuple[int, Lsn]:
        """Return the epoch that the replica follows, and the highest known durable LSN. Both are 0 while unknown."""
        records = self.replica and self.replica.records
        return (epoch_of(records.begun), records.durable) if records else (0, Lsn(0))

    @property
    def status(self) -> InstanceStatus:
        """Return the status fields that are common to the writer, readers and the materializer."""
        epoch, durable = self.where
        replica = self.replica
        seen = self.following
        tuning = self.tuning
        faults = replica.faults if replica else None
        certificate = replica.server.certificate if replica else ""
        restarts, held, too_low = self.limits.describe(replica, self.state.role)
        return InstanceStatus(
            name=self._identity.name,
            role=self.state.role,
            ready=self.state.ready,
            epoch=epoch,
            receive_lsn=seen.progress.receive,
            replay_lsn=seen.progress.replay or self.crashes.reached,
            durable_lsn=durable,
            attached_lsn=replica.image.log_start if replica else 0,
            missing_pages=faults.left if faults else 0,
            cache=self.cache_report.status,
            warming=bool(faults and faults.left) and self._has_clients and not self._warm,
            fetch_error=faults.error if faults else "",
            lag_seconds=None if seen.lag_seconds is None else round(seen.lag_seconds, 3),
            replay_error=self.replay_error,
            stranded=self.is_stranded,
            replay_stalled=seen.standstill.reason or self.crashes.reason,
            differing=seen.progress.differing,
            compared_at=seen.progress.compared_at,
            generation=self._members.config.generation,
            revision=self._members.config.revision,
            pg_version=self._engine.version,
            confinement=describe_confinement(),
            settings=tuning.digest,
            refused={**tuning.refused, **too_low},
            pending_restart=(*tuning.pending, *restarts),
            held_limits=held,
            dangers=self.counters.statistics.dangers,
            consumers=replica.server.consumers if replica else None,
            tls=replica is not None and replica.server.tls,
            certificates=(*self._members.certificates, *filter(None, [certificate])),
            logs=self._setup.logs.status if self._setup.logs else None,
            data_version=self.data_version,
            stale_plans=self._stale_plans,
            login_faults=tuning.logins.faults,
            progress=describe_progress(),
            faults=describe_faults() | _list_faults(self),
            protocol=PROTOCOL,
            log_versions=LOG_VERSIONS,
            message=self.state.message,
        )

    @property
    def replay_error(self) -> str:
        """Return the error that has stopped replay; empty if there is none."""
        return self.following.progress.error or self.crashes.error

    @property
    def is_stranded(self) -> bool:
        """Return whether replay has stopped with an error that the log itself probably causes.

        That excludes local causes: a problem with this instance's disk, or a page that could not be fetched.
        """
        return bool(self.replay_error) and not _has_own_fault(self, self.replica)

    @property
    def progress(self) -> object:
        """Return the parts of the status that change without a call of `on_change`, so that they can be polled."""
        seen = self.following
        faults = self.replica.faults if self.replica else None
        pages = (faults.left, faults.error) if faults else None
        stopped = seen.standstill.reason, self.replay_error
        others = self._members.config.version, self.is_disk_full, self.replica and self.replica.server.consumers
        replay = seen.progress.receive, seen.progress.replay, seen.progress.differing, seen.progress.compared_at
        return replay, seen.lag_seconds, stopped, pages, others, self.cache_report.progress, _list_faults(self)

    @property
    def is_disk_full(self) -> bool:
        """Return whether the instance's disk has too little free space for a writer."""
        return DiskSpace.of(self._setup.data).free < WRITER_MIB << 20

    async def tune(self, settings: Settings) -> bool:
        """Apply the user's parameters. Return False if they have to wait for the server's start."""
        self.tuning.want(settings)
        self.counters.load.switch(on=settings.insights)
        if self.replica is None or self.tuning.in_force is None:
            return False
        await self.tuning.apply(self.replica.server)
        self._on_change()
        return True

    async def find_volume(self, *events: asyncio.Event) -> tuple[History, Lsn]:
        """Wait until the volume is initialized, and return its epoch history and durable LSN.

        The history is empty if one of `events` was set first.
        """
        self.state.become(Role.STARTING, self.state.message or UNANSWERED)
        backoff = Backoff(OBSERVE_S)  # each poll opens a connection, and a restore may take hours
        while True:
            history, durable = await self._source.find_durable()
            if history or any(event.is_set() for event in events):
                return history, durable
            if self.state.message == UNANSWERED:
                self.state.become(Role.STARTING, "the volume has no image yet")
            await self.pause(*events, seconds=backoff.next_pause())

    async def attach(self, history: History, durable: Lsn, launch: Launch, *, leads: bool = False) -> Replica:
        """Start a replica in a new directory, which replays the log from the newest image on.

        `launch` starts the replica. It is called again if a page image cannot be read, or a parameter prevents the
        start. `leads` means that this server is being started to become the writer (see `ServerConfiguration`). Raise
        OtherVersion, without starting a server, if the page image belongs to another major version.
        """
        show_wait = partial(self.state.become, Role.ATTACHING, "waiting for a new page image")
        has_waited = self._has_clients and await demand_image(self.images.connections, history, durable, show_wait)
        if has_waited and not leads:  # the image may be of a later epoch
            found = await self._source.find_durable()
            history, durable = max((history, durable), found, key=lambda each: (epoch_of(each[0]), each[1]))
        self.crashes.note_history(history)
        self.state.become(Role.ATTACHING, "choosing an image")
        began = time.monotonic()
        unreadable = set[str]()
        too_low: LimitTooLow | None = None
        image = await self.choice.choose(history, unreadable)
        if image.engine == self._engine.name:
            self.data_version = describe_version(image.major, history)
            if mismatch := explain_mismatch(image, self._engine.name, self._engine.major):
                self.choice.release()
                self.state.become(Role.STARTING, mismatch)
                raise OtherVersion(mismatch)
        if self._has_clients:
            self.following.last_commit = None
            self.accompany(self._find_last_commit(self.following, history, durable))
        while True:
            make = partial(self._start, image, history, durable, launch)
            floor = self.limits.choose_floor(image, leads=leads)
            try:
                replica = await self.tuning.start(make, floor=floor, leads=leads and too_low is None)
                break
            except LimitTooLow as error:
                log.warning(
                    "could not lower max_connections or a similar setting, keeping the previous writer's values: %s",
                    error,
                )
                too_low = error
            except BlobUnavailable as error:
                log.warning("could not read page image %s: %s", image.name[:12], error)
                unreadable.add(image.name)
            image = await self.choice.choose(history, unreadable)
        if too_low is not None:
            self.limits.refuse(replica, too_low)
        self.state.begin_step()
        self.accompany(_watch_for_branch(self, replica), *([self.limits.watch(replica)] if self._has_clients else []))
        self.accompany(self.repair.watch(replica))
        if self._has_clients:  # the materializer's own last image keeps its log
            self.accompany(LogPin(self.images, replica.records, lambda: self._members.config).run())
        self.accompany(self.tuning.logins.watch_roles(replica.server), self._report_stale_plans(replica))
        await self.tuning.apply(replica.server)  # applies settings that arrived during the start
        name = "0" if isinstance(image, InitialImage) else image.name[:12]
        log.info("attached in %.2f s from image %s", time.monotonic() - began, name, extra={"lsn": image.log_start})
        self.counters.attachments += 1
        self.counters.follow_cache(replica.cache)
        if cache := replica.cache:
            self.accompany(self.cache_report.follow(lambda: cache.usage))
        return replica

    async def while_closed(self, reason: str) -> None:
        """Report why the server does not accept connections yet, although it is replaying the log.

        Also let the volume discard the older log that was retained for this server's start. The server no longer needs
        that log, and it may be days before it accepts connections.
        """
        self._release_log()
        if self.state.message != reason:
            self.state.become(Role.ATTACHING, reason)

    async def observe_replay(self, replica: Replica) -> AsyncGenerator[ReplayProgress]:
        """Yield the replica's current replay progress on each iteration, and also record it in `self.following`.

        Raise AttachFailed if the server stops replicating from the volume, and ServerDied if it does not answer.
        """
        records = replica.records
        start = replica.image.log_start
        self.following.begin(records)
        async with aclosing(replica.server.observe_replay()) as reports:
            while True:
                timeout = STILL_S - self.following.rested_s
                silence = asyncio.get_running_loop().call_later(timeout, _note_silence, self.following)
                try:
                    progress = await anext(reports)
                finally:
                    silence.cancel()
                self.following.observe(progress, records, time.monotonic())
                if not self.following.stall.reason:
                    self.state.tell_progress("replaying the log", progress.replay - start, records.durable - start)
                yield progress

    async def _report_stale_plans(self, replica: Replica) -> None:
        """Count in the status how often prepared statements fail because their result type has changed.

        The count is rate-limited. When it rises, the connection proxy discards the prepared statements of its server
        connections.
        """
        while await replica.server.stale_plan.wait():
            replica.server.stale_plan.clear()
            self._stale_plans += 1
            self._on_change()
            await asyncio.sleep(OBSERVE_S)

    def note_warm(self) -> None:
        """Report in the status that the replica has fetched the pages that the writer had in memory."""
        self._warm = True
        self._on_change()

    def accompany(self, *works: Coroutine[Any, Any, None]) -> None:
        """Run background tasks for the current replica, until `detach`."""
        self._companions += [start_task(work, f"task {getattr(work, '__qualname__', work)}") for work in works]

    async def pause(
        self, *events: asyncio.Event, seconds: float = OBSERVE_S, again: Callable[[], bool] = lambda: False
    ) -> None:
        """Sleep for `seconds`, or until one of `events` is set or the database server exits.

        The callback `again` prolongs the sleep: while it returns True, it is polled at a fixed interval, and `seconds`
        is ignored.
        """
        loop = asyncio.get_running_loop()
        over: asyncio.Future[None] = loop.create_future()
        timer: asyncio.TimerHandle

        def poll() -> None:
            nonlocal timer
            if again():
                timer = loop.call_later(until_next(REST_LOOK_S), poll)
            else:
                over.set_result(None)

        timer = loop.call_later(until_next(REST_LOOK_S) if again() else seconds, poll)
        try:
            await _await_first(self.replica, over, events)
        finally:
            timer.cancel()

    async def halt(self, reason: str) -> None:
        """Report the instance as stopped, and shut down its database server.

        A slow server is killed within the duration of a leader lease, so that a deposed writer stops serving in time.
        """
        log.info("stopping the database server: %s", reason)
        self.state.become(Role.STOPPED, reason)
        if self.replica is not None:
            await self.replica.server.stop(choose_grace(self._identity.lease))

    async def stop_companions(self) -> None:
        """Stop the replica's background tasks. Keep its data directory and the pin on its page image."""
        companions, self._companions = self._companions, []
        await stop_tasks(*companions)

    async def detach(self) -> None:
        """Stop the replica and its background tasks, and schedule the deletion of its data directory."""
        self.choice.release()
        await self.stop_companions()
        if self.replica is not None:
            _note_refusal(self, self.replica)
            await self.replica.aclose()
            _note_end(self, self.replica)
            await self.repair.note_end(self.replica)
            await self.trash.put(self.replica.data)
        self._connections.close()
        self.replica = None
        self.following = Following()
        self._warm = False
        self.counters.follow_cache(None)
        self.serving.clear()
        self.tuning.forget()

    async def wait_deleted(self) -> None:
        """Wait until the directory of the last replica is gone."""
        await self.trash.wait_empty()

    async def _start(
        self, image: StartingImage, history: History, durable: Lsn, launch: Launch, configuration: ServerConfiguration
    ) -> Replica:
        """Start a replica, and clean it up if the start fails.

        First wait until the previous replica's data directory is deleted. A reader or writer skips that wait if the
        disk can hold both directories.
        """
        engine = self._engine
        setup = self._setup
        state = self.state
        space = engine.working_space(setup, configuration)
        if not (self._has_clients and isinstance(image, LaterImage) and fits(image, setup.data, space)):
            await self.trash.wait_empty()
        state.begin_step()
        state.become(Role.ATTACHING, f"from image {image.name[:12]} and the log from {format_lsn(image.log_start)} on")
        replica = self.replica = Replica(
            engine,
            setup,
            image,
            self._source,
            history=history,
            durable=durable,
            configuration=replace(
                configuration,
                binlog_retention=lambda: self._members.config.binlog_retention,
                level=lambda: self._members.config.level,
                volume=self._members.config.backup_uid,
            ),
            on_progress=partial(state.tell_progress, f"reading image {image.name[:12]}"),
        )
        replica.records.knows_more = partial(knows_more if self._has_clients else _ask_seldom, self._connections)
        try:
            await launch(replica)
        except InstanceError, VolumeError:
            _note_refusal(self, replica)
            await replica.aclose()
            _note_end(self, replica)
            await replica.stop()
            self.replica = None
            raise
        return replica

    async def _find_last_commit(self, following: Following, history: History, durable: Lsn) -> None:
        """Find the end of the committed log, and make it the new replica's catch-up target.

        The durable LSN of a single storage node is not enough: it may be as old as the last heartbeat.
        """
        # A separate source, so that failures here do not make the replica's feed avoid a node
        asked = NearestLogSource(self._members, zone=self._identity.zone)
        finding = asyncio.create_task(find_committed_end(self._connections, asked, durable))
        serving = asyncio.create_task(self.serving.wait())
        try:
            await asyncio.wait({finding}, timeout=LAST_COMMIT_S)
            following.aim_at(epoch_of(history), durable, is_certain=False)
            if not finding.done():
                await asyncio.wait({finding, serving}, return_when=asyncio.FIRST_COMPLETED)
            if finding.done():
                history, durable = finding.result()
                following.aim_at(epoch_of(history), durable, is_certain=True)
        finally:
            await stop_tasks(finding, serving)

    async def _initial_image(self, digest: str) -> Image:
        made = self._created()
        if made is not None and made.digest == digest:
            return made
        return open_image(await self._source.image(digest), digest)

    def _note_ready(self) -> None:
        self.serving.set()
        self.crashes.forget()
        self.cache_report.ended_by = ""
        self.trash.begin_deleting()
        self._release_log()

    def _release_log(self) -> None:
        directory = self.replica.directory if self.replica else None
        self.choice.release_log(needs_pages=directory is not None and directory.needs_image)


async def rest_between_looks(attachment: Attachment, *events: asyncio.Event) -> None:
    """Sleep until the next replay check of an idle instance. Wake on activity, one of `events`, or the server's exit.

    The sleep counts towards the server's response timeout, so it does not delay the detection of a hung server.
    """
    began = time.monotonic()
    await _await_first(attachment.replica, sleep_or_rest(IDLE_LOOK_S, rest_s=REPLAY_REST_S), events)
    attachment.following.rested_s = max(0.0, min(time.monotonic() - began, REPLAY_REST_S) - IDLE_LOOK_S)


async def _await_first(replica: Replica | None, over: asyncio.Future[None], events: Iterable[asyncio.Event]) -> None:
    waiting = [asyncio.create_task(event.wait()) for event in events]
    ends: set[asyncio.Future[Any]] = {over, *waiting}
    if replica is not None:
        ends.add(replica.server.process.died)
    try:
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in waiting:
            task.cancel()


def _list_faults(attachment: Attachment) -> dict[str, str]:
    replica = attachment.replica
    faults = {REPAIR: attachment.repair.fault, RESTART: replica.only_copy.fault if replica else ""}
    return {name: fault for name, fault in faults.items() if fault}


def _note_silence(following: Following) -> None:
    following.standstill.note_silence()
    stir()


async def _ask_seldom(connections: Connections, member: Member, known: tuple[Epoch, Lsn]) -> bool:
    """Return whether a storage node has a newer (epoch, durable LSN) than `known`. If the agent is idle, wait first.

    A newer position shows that the node from which this replica streams has fallen behind. The wait is harmless,
    because this function is used only for servers, such as the materializer's, that have no clients that could read
    stale rows.
    """
    if is_resting():
        await sleep_or_rest(IDLE_LOOK_S)
    return await knows_more(connections, member, known)


async def _watch_for_branch(attachment: Attachment, replica: Replica) -> None:
    """While replay is stopped by an error, poll the volume for a new log branch, such as a backtrack begins.

    A branch is normally noticed while reading the log. But once replay stops and the buffers fill, no more log is read.
    """
    while True:
        await sleep_or_rest(BRANCH_LOOK_S)
        if attachment.replay_error and not replica.server.promotion.begun:
            await replica.records.refresh()


def _has_own_fault(attachment: Attachment, replica: Replica | None) -> bool:
    """Return whether a replay failure may have a local cause: this instance's disk, or a page it could not fetch."""
    lacks_space = attachment.is_disk_full or bool(attachment.cache_report.ended_by)
    return lacks_space or bool(replica and replica.faults and replica.faults.error)


def _note_refusal(attachment: Attachment, replica: Replica) -> None:
    """If the server stopped before it was ready, keep the disk cache's last error for the instance's status.

    The error, if there is one, says why changed pages could not be uploaded (spilled) to the storage nodes to free disk
    space.
    """
    if replica.cache is not None and not attachment.serving.is_set():
        usage = replica.cache.usage
        attachment.cache_report.ended_by = usage.refusal or usage.last_refusal


def _note_end(attachment: Attachment, replica: Replica) -> None:
    """Record what a stopped server has revealed about replay, for the next start.

    That is the values of settings such as max_connections that the log requires, and any crash during replay. A crash
    is not counted if this instance's disk, an unavailable page or too low a setting explains it.
    """
    attachment.limits.note_end(replica)
    if not (_has_own_fault(attachment, replica) or replica.server.read_limits().lacking):
        reached = max(replica.image.end, attachment.following.progress.replay)
        attachment.crashes.note_end(replica.server.replay_failure, reached)
