"""An instance that serves clients: it follows as a reader, is promoted, leads, ends, and starts again.

Invariants:
- `writer` in the status follows the first commit that a quorum holds.
- Any error after `pg_promote` ends the life.
- PostgreSQL is stopped before the epoch is given up.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import ClassVar, Final

from borealis_engine.client.borrowing import Borrower
from borealis_engine.client.errors import BlobUnavailable, Cause, ImageNotMade, LeadershipEnded
from borealis_engine.client.hot_pages import recall_hot_pages
from borealis_engine.client.leadership import Leadership
from borealis_engine.client.members import Members
from borealis_engine.client.retention import RetentionKeeper
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import BacktrackRequest, DatabaseSpec, InstanceStatus, Role
from borealis_engine.contract.volume import Lsn, VolumeConfig, format_lsn
from borealis_engine.core.fault_detection import MemberHealth, slow_members
from borealis_engine.core.history import branch_start
from borealis_engine.core.journal import NOBODY
from borealis_engine.core.messages import History
from borealis_engine.postgres import takeover
from borealis_engine.postgres.attached import Attached, Site
from borealis_engine.postgres.backend_stats import keep_backend_stats
from borealis_engine.postgres.backtrack import Backtracker
from borealis_engine.postgres.checkpoint_keeper import CheckpointKeeper
from borealis_engine.postgres.errors import PromotionFailed, StandbyClosed
from borealis_engine.postgres.first_image import make_first_image
from borealis_engine.postgres.hot_pages import keep_hot_pages, parse_hot_pages
from borealis_engine.postgres.image import SEGMENT_MIB, ImageMaker
from borealis_engine.postgres.lives import CLOSED, InstanceIdentity, Lives
from borealis_engine.postgres.logwriter import LogWriter
from borealis_engine.postgres.missing_pages import is_available
from borealis_engine.postgres.origin import OpenOrigin
from borealis_engine.postgres.page_eviction import PageEviction
from borealis_engine.postgres.page_faults import PageFaults
from borealis_engine.postgres.page_filling import fill_pages, stays_sparse
from borealis_engine.postgres.process import choose_grace
from borealis_engine.postgres.promotion import promote_closed, stay_standby
from borealis_engine.postgres.provision import Provision
from borealis_engine.postgres.room import RoomKeeper
from borealis_engine.postgres.settings import MIB
from borealis_engine.postgres.shared_lease import SharedLease
from borealis_engine.postgres.sql import Session, persist
from borealis_engine.postgres.standby_feedback import heed_feedback, tell_feedback
from borealis_engine.postgres.write_notes import LIBRARY
from borealis_engine.proto.image import Image
from borealis_engine.proto.manifest import ManifestMalformed

log = logging.getLogger(__name__)
DRAIN_S: Final = 2.0  # seconds; a reader serves on after SIGTERM until endpoints no longer send clients to it
# Seconds that a stopped writer's pod stays: it refuses connections, while a missing address would not answer at all
LINGER_S: Final = 2.0
RESTORE_S: Final = 5.0  # seconds until the source is read again after an error
POLITE_S: Final = 5.0  # seconds for PostgreSQL to end its sessions after DRAIN_S


class Instance(Lives):
    """A reader that becomes the writer when it is asked to. The comments say which fields `_end` resets."""

    HAS_CLIENTS: ClassVar[bool] = True

    def __init__(
        self, site: Site, identity: InstanceIdentity, members: Members, on_change: Callable[[], None],
        settings: Settings | None = None, open_origin: OpenOrigin | None = None,
    ) -> None:  # fmt: skip
        """`open_origin` leads to what a new volume begins with; None for an empty database."""
        super().__init__(site, identity, members, on_change, settings)
        self._full = ""  # why the database is read-only, or empty; `_end` resets it
        # Set when this instance is to become the writer; cleared once it has, has failed, or has ended
        self._wanted = asyncio.Event()
        self._provision = Provision(on_change)
        self._backtracker = Backtracker(site, identity, members, self._images, on_change)
        self._borrower = Borrower(members, self._images, site.data, on_change)
        self._leadership: Leadership | None = None  # the present candidacy or leadership; None on a reader
        self._retention: RetentionKeeper | None = None  # of the present leadership; None on a reader
        self._lease: SharedLease | None = None  # of this life's PostgreSQL, if the library for it is there
        self._copies = open_origin is not None  # a new volume begins with the content of another one
        self._again = ""  # ends the message of a further attempt to copy it: why the last one has failed
        first = partial(make_first_image, open_origin, site, members, self._images, zone=identity.zone)
        self._image_maker = ImageMaker(
            partial(first, tell=lambda step: self._become(Role.ATTACHING, step + self._again))
        )

    # --- requests ---------------------------------------------------------------------------------------------

    @property
    def where(self) -> tuple[int, Lsn]:
        """Return the epoch that the instance owns or follows, and the highest D that it knows.

        Both are 0 while unknown.
        """
        (epoch, durable), owner = super().where, self._leadership
        return (owner.epoch, max(durable, owner.durable)) if owner else (epoch, durable)

    @property
    def status(self) -> InstanceStatus:
        """Return the status for the operator."""
        status = super().status
        if self._role is Role.WRITER:
            durable = status.durable_lsn
            status = replace(status, receive_lsn=durable, replay_lsn=durable, lag_seconds=None)
        keeper = self._retention
        return replace(
            status,
            image_lsn=keeper.newest.redo if keeper and keeper.newest else 0,
            retained=keeper.plan.held_by if keeper else "",
            database=self._provision.digest,
            access=self._provision.fault,
            extensions=self._provision.extensions,
            slow=slow_members(self.member_health),
            full=self._full,
            fetch_error=status.fetch_error or self._borrower.trouble,
            backtrack=self._backtracker.status,
        )

    @property
    def member_health(self) -> tuple[MemberHealth, ...]:
        """Return the health of the volume's members as the writer sees it. It is empty on a reader."""
        return self._leadership.member_health if self._leadership is not None and self._role is Role.WRITER else ()

    def want_promotion(self) -> bool:
        """Ask for the writer's role. Return False if the instance is about to end."""
        if self._leaving or self._role is Role.STOPPED:
            return False
        if self._role is not Role.WRITER:
            self._wanted.set()
        return True

    def want_resignation(self) -> None:
        """Make a writer end, or a candidate become a reader again."""
        self._wanted.clear()
        if self._leadership is not None:
            self._leadership.end("asked to resign", Cause.RESIGNED)

    def want_backtrack(self, request: BacktrackRequest) -> bool:
        """Ask for a backtrack, of which the status tells. Return False if this is not the writer."""
        if self._role is not Role.WRITER or self._leadership is None or self._leadership.ended.done():
            return False
        self._backtracker.request(request, self._leadership)
        return True

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Store a volume configuration if it is newer than the present one. Return the newer of both."""
        kept = super().configure(config)
        if self._leadership is not None:
            self._leadership.configure(kept)
        return kept

    async def apply(self, spec: DatabaseSpec) -> bool:
        """Apply the operator's specification of roles and databases. Return False if this is not the writer."""
        leadership = self._leadership
        return await self._provision.apply(
            self._site.sql_address, spec, lambda: self._role is Role.WRITER and self._leadership is leadership
        )

    # --- one life ---------------------------------------------------------------------------------------------

    async def _live(self) -> None:
        if self._backtracker.is_prepared:
            self._become(Role.PROMOTING, "writing a backtrack into the log")
            await self._backtracker.switch()
            await self._become_writer()
            await self._backtracker.abandon()
        while self._role is not Role.WRITER:
            if self._attached is None:
                # Without a history, the volume is to be created here
                history, durable = await self._find_volume(self._wanted)
                if history:
                    with suppress(StandbyClosed):  # once elected, the instance can promote it all the same
                        await self._attach(history, durable)
                elif self._copies:
                    await self._restore()
            if self._wanted.is_set() and await self._become_writer():
                break
            if self._attached is not None:
                await self._serve_as_reader(self._attached)
        assert self._leadership is not None
        await asyncio.wait({self._leadership.ended})  # whoever cancels this leaves it to say why the leadership ends
        self._leadership.ended.result()

    async def _attach(self, history: History, durable: Lsn) -> Attached:
        attached = await super()._attach(history, durable)
        self._accompany(keep_backend_stats(self._site.sql_address, self.counters))
        self._accompany(tell_feedback(attached, self._members, self._identity.name))
        if attached.faults is not None:
            if attached.faults.evicts:
                eviction = PageEviction(attached, attached.faults, self.counters)
                self._accompany(eviction.run())
            self._accompany(self._fetch_pages(attached, attached.faults))
        return attached

    async def _fetch_pages(self, attached: Attached, faults: PageFaults) -> None:
        """Fetch the hot pages, and then all that are missing, unless the disk is small or a clone copies on write."""
        await self._serving.wait()  # until then, replay needs the processor and the storage nodes
        with suppress(BlobUnavailable, ManifestMalformed, OSError):  # PostgreSQL asks for them if it needs them
            await faults.fetch_hot(parse_hot_pages(await recall_hot_pages(self._members)))
        if not stays_sparse(faults, self._members.config):
            await fill_pages(attached, faults, self._choice)

    async def _prepare(self, attached: Attached) -> None:
        """Have PostgreSQL answer only while it has the lease, if it is the writer."""
        if is_available():
            self._lease = SharedLease(self._site.run)
            attached.variables = self._lease.environment

    async def _initial_image(self, digest: str) -> Image:
        made = self._leadership.creation.image if self._leadership else None
        return made if made is not None and made.digest == digest else await super()._initial_image(digest)

    async def _while_closed(self, attached: Attached) -> None:
        """Promote PostgreSQL without a session if this instance is elected: its writer is dead, so nothing else helps.

        Raise StandbyClosed if it has to be elected first.
        """
        leadership = self._leadership
        if leadership is None and self._wanted.is_set():
            raise StandbyClosed(CLOSED)
        if leadership is None:
            await super()._while_closed(attached)
            return
        if leadership.ended.done():
            leadership.ended.result()
        if not attached.promoted:
            elected, grace = leadership.elected.result(), choose_grace(self._identity.lease)
            leadership.ended.add_done_callback(lambda ended: attached.server.shoot(grace))
            await promote_closed(attached, elected.epoch, elected.end)

    async def _serve_as_reader(self, attached: Attached) -> None:
        """Serve until a promotion is wanted. Raise ServerDied or AttachFailed if PostgreSQL ends or does not follow."""

        async def observe(connection: Session) -> None:
            while not self._wanted.is_set():
                await self._observe_replay(attached, connection)
                if not self._ready and (self._role is Role.READER or self._following.caught_up):
                    self._become(Role.READER, self._message if self._role is Role.READER else "", ready=True)
                await self._pause(self._wanted)
                attached.require_following()

        self._following.begin(attached.feed)
        await persist(self._site.sql_address, observe)

    async def _leave(self, life: asyncio.Task[None]) -> None:
        """Serve until no new clients come, then end the sessions.

        A writer stops at once: its successor waits for that.
        """
        if self._role is Role.READER and self._attached is not None:
            self._leaving = True
            log.info("draining")
            self._on_change()
            await asyncio.wait({life}, timeout=DRAIN_S)
            if not life.done() and self._role is Role.READER:
                await self._attached.leave(POLITE_S)

    async def _give_up(self) -> None:
        if self._leadership is not None:
            await self._leadership.aclose(resign=True)

    async def _end(self, reason: str, cause: Cause) -> None:
        wrote = self._role is Role.WRITER
        if wrote:
            self.counters.leaderships_ended[cause] += 1
        await super()._end(reason, cause)
        if cause is not Cause.BACKTRACK:
            await self._backtracker.abandon()
        self._leadership, self._retention, self._full = None, None, ""
        self._provision.end()
        self._wanted.clear()
        self.counters.latency.forget()
        if wrote and cause is Cause.STOPPED:
            await asyncio.sleep(LINGER_S)

    # --- promotion --------------------------------------------------------------------------------------------

    def _share_lease(self, leadership: Leadership) -> asyncio.Event:
        """Let PostgreSQL answer while the leadership's lease lasts.

        Return the event that is set when a commit may have become visible before the volume had it. With the preloaded
        library there is no such commit: PostgreSQL goes on waiting, whatever it says in its log.
        """
        if self._lease is None or not self._lease.heeded:
            log.warning("PostgreSQL has not loaded %s: a cancelled commit may end the leadership", LIBRARY)
            return self._given_up
        self._lease.extend(leadership.lease_until)
        self._accompany(self._lease.follow(lambda: leadership.lease_until))
        return asyncio.Event()

    async def _become_writer(self) -> bool:
        """Campaign and take over.

        Return False if another candidate won or the candidacy failed; the instance keeps its old role.
        """
        began, leadership = time.monotonic(), self._new_leadership()
        self._become(Role.PROMOTING, "asking the storage nodes")
        try:
            elected = await takeover.campaign(leadership, lease=self._identity.lease)
            where = {"epoch": elected.epoch, "lsn": format_lsn(elected.end)}
            log.info("elected", extra=where)
            if self._attached is not None and self._attached.image.end <= branch_start(elected.history):
                await self._detach()  # this election has found a backtrack
            attached = self._attached or await self._attach(elected.history, elected.end)
            self._become(Role.PROMOTING, f"elected for epoch {elected.epoch}, replaying")
            await takeover.prepare(attached, leadership, elected)
        except (LeadershipEnded, PromotionFailed) as error:
            await self._stand_back(leadership, error)
            return False
        latency, lease, given_up = self.counters.latency, self._identity.lease, self._share_lease(leadership)
        writer = await takeover.take_over(
            attached, leadership, elected, lease=lease, latency=latency, given_up=given_up
        )  # fmt: skip
        log.info("writer after %.2f s", time.monotonic() - began, extra=where)
        self._wanted.clear()
        self._start_keepers(attached, leadership, writer)
        self.counters.promotions += 1
        self._become(Role.WRITER, "", ready=True)
        return True

    def _start_keepers(self, attached: Attached, leadership: Leadership, writer: LogWriter) -> None:
        """Start all that a writer does beside its commits."""
        elected = leadership.elected.result()

        async def hold_writing(full: str) -> None:
            """Make the database read-only for the reason `full`, or writable if that is empty."""
            if self._tuning.in_force is not None:
                await self._tuning.restrict(attached, bool(full))
                self._full = full
                self._on_change()

        keeper = RoomKeeper(self._site.sql_address, leadership, elected.end, hold_writing)
        self._accompany(keeper.run())
        self._accompany(keep_hot_pages(self._site.sql_address, self._members))
        self._accompany(heed_feedback(writer, attached, self._members))
        self._accompany(self._borrower.run())
        self._retention = RetentionKeeper(
            leadership, self._images, lambda: self._members.config, history=elected.history,
            segment_size=attached.image.segment_size, on_change=self._on_change,
        )  # fmt: skip
        leadership.tasks.spawn(self._retention.run())
        checkpoints = CheckpointKeeper(
            attached, leadership, self._retention, lambda: self._members.config, self._tuning.limit_log
        )  # fmt: skip
        leadership.tasks.spawn(checkpoints.run())

    async def _restore(self) -> None:
        """Make the first image from another volume. The operator asks no other instance while this one attaches."""
        self._become(Role.ATTACHING, "reading the source" + self._again)
        try:
            await self._image_maker.make()
        except ImageNotMade as error:
            log.warning("%s", error)
            self._wanted.clear()
            self._again = f" again, for the last attempt has failed: {error}"
            self._become(Role.STARTING, str(error))
            await self._pause(seconds=RESTORE_S)

    def _new_leadership(self) -> Leadership:
        attached = self._attached
        self._leadership = Leadership(
            config=self._members.config,
            tls=self._identity.tls,
            lease=self._identity.lease,
            segment_size=attached.image.segment_size if attached else SEGMENT_MIB * MIB,
            make_image=self._image_maker.make,
            # The request for this candidacy may be older than an election of the last seconds. It is aimed at the owner
            # before that.
            known=attached.feed.epoch_before(self._identity.lease) if attached else NOBODY,
        )
        return self._leadership

    async def _stand_back(self, leadership: Leadership, error: LeadershipEnded | PromotionFailed) -> None:
        log.info("not promoted: %s", error)
        self._wanted.clear()
        self._leadership = None
        await leadership.aclose(resign=True)
        if self._attached is not None:
            if self._attached.promoted or not self._attached.server.alive:
                raise error
            await stay_standby(self._attached)
        self._become(Role.READER if self._attached else Role.STARTING, str(error))
