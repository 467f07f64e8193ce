"""The lives of an instance: find the volume, attach, work, end, and start again.

Invariants:
- The status names a role only once the instance has it.
- At the end of a life PostgreSQL is stopped first, and then its directory is deleted. No life uses it again.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, ClassVar, Final

from borealis_engine.client.errors import BlobUnavailable, Cause, VolumeError
from borealis_engine.client.images import ImageClient
from borealis_engine.client.log_source import NearestLogSource
from borealis_engine.client.members import Members
from borealis_engine.contract.names import PROTOCOL
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.contract.volume import Lsn, VolumeConfig, format_lsn
from borealis_engine.core.fault_detection import MemberHealth
from borealis_engine.core.messages import History
from borealis_engine.postgres import directory, timelines
from borealis_engine.postgres.attached import Attached, Site
from borealis_engine.postgres.counters import Counters
from borealis_engine.postgres.disk_room import DiskRoom
from borealis_engine.postgres.errors import PostgresError
from borealis_engine.postgres.following import Following
from borealis_engine.postgres.image import open_image
from borealis_engine.postgres.image_choice import ImageChoice
from borealis_engine.postgres.missing_pages import is_available
from borealis_engine.postgres.process import choose_grace
from borealis_engine.postgres.progress import ProgressText
from borealis_engine.postgres.settings import ServerConfiguration
from borealis_engine.postgres.sql import Session
from borealis_engine.postgres.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.postgres.tuning import Tuning
from borealis_engine.proto.image import Image
from borealis_engine.transport.tls import Tls

log = logging.getLogger(__name__)
server_log = logging.getLogger("postgres")
OBSERVE_S: Final = 0.2  # seconds between two looks at the progress of replay
TELL_S: Final = 0.5  # seconds between two statuses that differ by the progress of an attachment only
CLOSED: Final = "waits for a transaction with more than 64 subtransactions: a standby sees nothing before it has ended"
AGAIN_S: Final = 0.1  # seconds before the next life; doubled after each life in a row that served no client
VAIN: Final = 6  # after so many of those the process ends: a new one may work, and Kubernetes shows its restarts


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceIdentity:
    """The name and place of an instance, and its credentials on the volume."""

    name: str
    zone: str
    lease: float  # seconds
    tls: Tls


class Lives:
    """What writer, readers and materializer have in common.

    `run` lives one life after the other. A subclass says what a life consists of (`_live`), and `_end` resets its
    fields. The comments say which fields `_end` resets.
    """

    HAS_CLIENTS: ClassVar[bool] = False  # whether somebody waits for each commit, and for the next life

    def __init__(
        self, site: Site, identity: InstanceIdentity, members: Members, on_change: Callable[[], None],
        settings: Settings | None = None,
    ) -> None:  # fmt: skip
        self._site, self._identity, self._members, self._on_change = site, identity, members, on_change
        self._source = NearestLogSource(members, zone=identity.zone, batched=not self.HAS_CLIENTS)
        # `_become` sets these three. `_message` says why the instance is in its role.
        self._role, self._ready, self._message = Role.STARTING, False, ""
        # `_served`: this life has served its purpose; reset when the next one begins. `_leaving`: SIGTERM came; never
        # reset.
        self._served = self._leaving = False
        self._following = Following()
        self._tuning = Tuning(site, settings or Settings())  # the user's parameters
        self.counters = Counters()
        self._images = ImageClient(members, zone=identity.zone)
        # Holds an image until the instance is ready, or has all pages
        self._choice = ImageChoice(self._images, self._initial_image, lazily=is_available())
        # How far the present step of attaching has come, and when the status last said so
        self._progress, self._told_at = ProgressText(0.0), 0.0
        # See `_accompany`; `_end` cancels them
        self._companions: list[asyncio.Task[None]] = []
        self._given_up = asyncio.Event()  # set when a commit has stopped waiting for the volume; `_end` clears it
        self._trash = directory.Trash()
        self._serving = asyncio.Event()  # set once the instance is ready; `_end` clears it
        self._disk_at_failure: DiskRoom | None = None  # when the last start failed, before its directory was deleted
        self._attached: Attached | None = None  # this life's PostgreSQL; None before it starts

    @property
    def ready(self) -> bool:
        """Return whether the instance does its work."""
        return self._ready and not self._leaving

    @property
    def where(self) -> tuple[int, Lsn]:
        """Return the epoch that the instance owns or follows, and the highest D that it knows.

        Both are 0 while unknown.
        """
        feed = self._attached and self._attached.feed
        return (timelines.newest(feed.named), feed.durable) if feed else (0, Lsn(0))

    @property
    def status(self) -> InstanceStatus:
        """Return the status for the operator."""
        epoch, durable = self.where
        seen, faults = self._following, self._attached.faults if self._attached else None
        return InstanceStatus(
            name=self._identity.name,
            role=self._role,
            ready=self.ready,
            epoch=epoch,
            receive_lsn=seen.progress.receive,
            replay_lsn=seen.progress.replay,
            durable_lsn=durable,
            attached_lsn=self._attached.image.log_start if self._attached else 0,
            missing_pages=faults.left if faults else 0,
            fetch_error=faults.error if faults else "",
            lag_seconds=None if seen.lag_seconds is None else round(seen.lag_seconds, 3),
            generation=self._members.config.generation,
            revision=self._members.config.revision,
            pg_version=self._site.binaries.version,
            settings=self._tuning.digest,
            refused=self._tuning.refused,
            pending_restart=self._tuning.pending,
            tls=self._attached is not None and self._attached.configuration.tls,
            protocol=PROTOCOL,
            message=self._message,
        )

    @property
    def member_health(self) -> tuple[MemberHealth, ...]:
        """Return the health of the volume's members as the writer sees it. Other instances do not know it."""
        return ()

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Store a volume configuration if it is newer than the present one. Return the newer of both."""
        return self._members.configure(config)

    async def tune(self, settings: Settings) -> bool:
        """Apply the user's parameters. Return False if they have to wait for PostgreSQL to start."""
        self._tuning.wanted = settings
        if self._attached is None or self._tuning.in_force is None:
            return False
        await self._tuning.apply(self._attached)
        self._on_change()
        return True

    # --- one life after the other ---------------------------------------------------------------------------------

    async def run(self, stopping: asyncio.Event) -> bool:
        """Live until `stopping` is set, and return True; or return False if a new process is needed.

        No process and no data stay.
        """
        unserved = 0
        while True:
            expected = await self._live_once(stopping)
            unserved = 0 if self._served else unserved + 1
            if not stopping.is_set() and expected and unserved < VAIN:
                with suppress(TimeoutError):
                    async with asyncio.timeout(AGAIN_S * 2**unserved):
                        await stopping.wait()
            if stopping.is_set() or not expected or unserved >= VAIN:
                await self._trash.wait_empty()
                return stopping.is_set()

    async def _live_once(self, stopping: asyncio.Event) -> bool:
        """Live one life. Return False if an unexpected error ended it."""
        self._served = False
        life, stop = asyncio.create_task(self._live()), asyncio.create_task(stopping.wait())
        try:
            await asyncio.wait({life, stop}, return_when=asyncio.FIRST_COMPLETED)
            if not life.done():
                await self._leave(life)
        finally:
            error = life.exception() if life.done() and not life.cancelled() else None
            expected = error is None or isinstance(error, PostgresError | VolumeError)
            if not expected:
                log.error("unexpected end", exc_info=error)
            life.cancel()
            stop.cancel()
            await asyncio.gather(life, stop, return_exceptions=True)
            cause = getattr(error, "cause", Cause.OTHER) if error else Cause.STOPPED
            await self._end(str(error) if error else "stopping", cause)
        return expected

    async def _live(self) -> None:
        """Work until an error ends this life."""
        raise NotImplementedError

    async def _leave(self, life: asyncio.Task[None]) -> None:
        """Prepare for the end, because SIGTERM came during `life`."""

    async def _give_up(self) -> None:
        """Resign from what the instance owns on the volume. Its PostgreSQL has stopped."""

    async def _end(self, reason: str, cause: Cause) -> None:
        """Stop PostgreSQL, give up what is owned, delete the directory. Reset everything for the next life."""
        log.info("ends: %s", reason)
        self._become(Role.STOPPED, reason)
        if self._attached is not None:
            await self._attached.halt(choose_grace(self._identity.lease))
        await self._give_up()
        await self._detach()

    async def _detach(self) -> None:
        """Stop PostgreSQL and all that runs beside it, and begin to delete the directory."""
        self._choice.release()
        for task in self._companions:
            task.cancel()
        await asyncio.gather(*self._companions, return_exceptions=True)
        if self._attached is not None:
            await self._attached.aclose()
            await self._trash.put(self._attached.data)
        self._attached, self._companions, self._following = None, [], Following()
        self._given_up.clear()
        self._serving.clear()
        self._tuning.forget()

    # --- parts of a life ------------------------------------------------------------------------------------------

    async def _attach(self, history: History, durable: Lsn) -> Attached:
        """Start PostgreSQL on a new directory, as a standby that replays the log from the newest image on."""
        self._become(Role.ATTACHING, "choosing an image")
        began, unreadable = time.monotonic(), set[str]()
        while True:
            image = await self._choice.choose(history, unreadable)

            async def start(configuration: ServerConfiguration, image: StartingImage = image) -> Attached:
                return await self._start(image, history, durable, configuration)

            try:
                attached = await self._tuning.start(start)
                break
            except BlobUnavailable as error:
                log.warning("image %s cannot be read: %s", image.name[:12], error)
                unreadable.add(image.name)
        self._progress = ProgressText(time.monotonic())
        await self._tuning.apply(attached)  # applies settings that arrived during the start
        name = "0" if isinstance(image, InitialImage) else image.name[:12]
        log.info("attached in %.2f s from image %s", time.monotonic() - began, name, extra={"lsn": image.log_start})
        self.counters.attachments += 1
        return attached

    def _accompany(self, work: Coroutine[Any, Any, None]) -> None:
        """Run something beside this life's PostgreSQL."""
        self._companions.append(asyncio.create_task(work))

    async def _initial_image(self, digest: str) -> Image:
        """Return image 0."""
        return open_image(await self._source.image(digest), digest)

    async def _prepare(self, attached: Attached) -> None:
        """Do what has to be done between the writing of the directory and PostgreSQL's start."""

    async def _start(
        self, image: StartingImage, history: History, durable: Lsn, configuration: ServerConfiguration
    ) -> Attached:
        if not (self.HAS_CLIENTS and isinstance(image, LaterImage) and image.fits(self._site.data, configuration)):
            await self._trash.wait_empty()
        self._site.clear_sockets()
        self._progress = ProgressText(time.monotonic())
        self._become(Role.ATTACHING, f"from image {image.name[:12]} and the log from {format_lsn(image.log_start)} on")
        attached = self._attached = Attached(
            self._site, image, self._source, history=history, durable=durable, configuration=configuration,
            on_progress=lambda done, size: self._tell_progress(f"reading image {image.name[:12]}", done, size),
        )  # fmt: skip
        attached.while_closed = partial(self._while_closed, attached)
        loop = asyncio.get_running_loop()

        def pass_on(text: str) -> None:
            """Log a piece of PostgreSQL's log. Another thread calls this."""
            server_log.info("%s", text)
            self._tuning.note(text)

        try:
            await attached.lay_out()
            await self._prepare(attached)
            await attached.start(pass_on, lambda: loop.call_soon_threadsafe(self._given_up.set))
        except (PostgresError, VolumeError):
            self._disk_at_failure = DiskRoom.of(self._site.data)
            await attached.stop()
            self._attached = None
            raise
        return attached

    async def _while_closed(self, attached: Attached) -> None:
        """Say why PostgreSQL admits no session yet, although it follows the log.

        It needs no older log any more. The transaction may go on for days, so the volume must not keep log for it.
        """
        self._choice.release_log()
        if self._message != CLOSED:
            self._become(Role.ATTACHING, CLOSED)

    def _tell_progress(self, what: str, done: int, size: int) -> None:
        """Show in the status how far `what` has come, at most every TELL_S."""
        now = time.monotonic()
        if self._role is Role.ATTACHING and now - self._told_at >= TELL_S:
            self._told_at = now
            self._become(Role.ATTACHING, f"{what}: {self._progress.describe(done, size, now)}")

    async def _find_volume(self, *signs: asyncio.Event) -> tuple[History, Lsn]:
        """Wait for the volume and return (history, D). The history is empty if one of the `signs` came first."""
        self._become(Role.STARTING, self._message or "the volume has no image yet")
        while True:
            history, durable = await self._source.find_durable()
            if history or any(sign.is_set() for sign in signs):
                return history, durable
            await self._pause(*signs)

    async def _observe_replay(self, attached: Attached, connection: Session) -> None:
        """Look at the progress of replay once. Raise AttachFailed if PostgreSQL does not follow the volume."""
        await self._following.observe(connection, attached.feed)
        start = attached.image.log_start
        self._tell_progress(
            "replaying the log", self._following.progress.replay - start, attached.feed.durable - start
        )  # fmt: skip

    async def _pause(self, *signs: asyncio.Event, seconds: float = OBSERVE_S) -> None:
        """Wait for `seconds`, or until one of the `signs` is set or PostgreSQL ends."""
        waiting = [asyncio.create_task(sign.wait()) for sign in signs]
        ends: set[asyncio.Future[Any]] = {*waiting}
        if self._attached is not None:
            ends.add(self._attached.server.died)
        if ends:
            await asyncio.wait(ends, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        else:
            await asyncio.sleep(seconds)
        for task in waiting:
            task.cancel()

    def _become(self, role: Role, message: str, *, ready: bool = False) -> None:
        if role is not self._role:
            log.info("%s", role.value, extra={"role": role.value})
        self._role, self._ready, self._message = role, ready, message
        self._served = self._served or ready
        if ready:
            self._serving.set()
            self._choice.release_log()
        self._on_change()
