"""Restores the database as it was at a point of a log, and makes an image of it that needs none of that log.

A PostgreSQL of its own replays from the newest image before the point, is promoted and shut down. Where the origin's
blobs stay readable, it fetches only the pages that replay touches, and the new image names the old blobs for the rest.
So the time depends on the log since that image, and not on the size of the database.
"""

import asyncio
import logging
import shutil
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, asynccontextmanager, nullcontext
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final

import psycopg

from borealis_engine.client.errors import ImageNotMade, VolumeError
from borealis_engine.client.log_until import LogUntil
from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.core.history import branch_start
from borealis_engine.postgres import timelines
from borealis_engine.postgres.account import make_private
from borealis_engine.postgres.attached import Attached, Site
from borealis_engine.postgres.capture import Capture, Captured
from borealis_engine.postgres.disk_room import DiskRoom
from borealis_engine.postgres.errors import PostgresError, ServerDied
from borealis_engine.postgres.feed import FeedServer, System
from borealis_engine.postgres.lazy_files import find_lazy_files
from borealis_engine.postgres.origin import Origin
from borealis_engine.postgres.promotion import promote, promote_closed
from borealis_engine.postgres.replay_rate import ASSUMED
from borealis_engine.postgres.settings import MIB, ServerConfiguration
from borealis_engine.postgres.sql import Session, persist, read_progress, session
from borealis_engine.postgres.starting_image import LaterImage, StartingImage
from borealis_engine.postgres.write_notes import WriteNotes
from borealis_engine.proto.checkpoint import ControlMalformed, find_checkpoint, move_checkpoint
from borealis_engine.proto.commits import CommitScanner
from borealis_engine.proto.manifest import ImagePoint, ManifestMalformed

log = logging.getLogger(__name__)
SHUT_DOWN_S: Final = 600.0  # seconds for the last checkpoint
REPLAY_S: Final = 60.0  # seconds without progress of PostgreSQL, which has log to replay
SOURCE_S: Final = 600.0  # seconds for which the source may be away
BRIEF_S: Final = 5.0  # seconds of replay for which a distant origin is asked only for the pages that it needs
LOOK_S: Final = 0.05
CONTROL: Final = "global/pg_control"
STEP: Final = 16 * MIB  # of log between two messages: each one wakes the operator
BUFFERS: Final = 32 * MIB  # it may run beside a writer, within that one's memory
# Without the last one, a promotion would delete the times of commits that the source has kept
QUIET: Final = {"autovacuum": "off", "max_logical_replication_workers": "0", "track_commit_timestamp": "on"}
# Why a restoration may fail
FAILURES: Final = (PostgresError, VolumeError, ManifestMalformed, ControlMalformed, OSError, psycopg.Error)
Tell = Callable[[str], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Restored:
    """A data directory that was shut down at the point."""

    image: StartingImage  # that it was made from
    reached: Lsn  # the point
    lowest: Lsn  # its log may go on here or later: no page has a higher LSN
    control: Path
    capture: Capture

    async def make_image(
        self, start: Lsn, epoch: Epoch, *, system_identifier: int, made_at: float, largest_blob: int
    ) -> tuple[Captured, bytes]:
        """Return an image whose log begins at `start` in `epoch`, and that log. Another call costs little."""
        if start < self.lowest:
            raise ImageNotMade(f"pages of up to {format_lsn(self.lowest)} cannot go on at {format_lsn(start)}")
        major, size = self.image.major, self.image.segment_size
        moved = move_checkpoint(
            self.control.read_bytes(), start, epoch, system_identifier=system_identifier, major=major, segment_size=size
        )
        self.control.write_bytes(moved.control)
        point = ImagePoint(
            system_identifier=system_identifier, major=major, segment_size=size, epoch=epoch, redo=moved.redo,
            end=moved.end, size=0, made_at=made_at, replay_rate=ASSUMED,
        )  # fmt: skip
        self.capture.copy_whole(CONTROL)
        return await asyncio.to_thread(self.capture.capture, point, largest_blob=largest_blob, tidy=False), moved.log


@asynccontextmanager
async def restore_point(
    origin: Origin, site: Site, *, tell: Tell, inspect: Callable[[Site], Awaitable[None]] | None = None
) -> AsyncIterator[Restored]:
    """Restore the origin's point for the time of the block. Raise one of FAILURES if it cannot be reached.

    `tell` is called with the present step. The instance may have another PostgreSQL at its `site` meanwhile.
    `inspect` is called while PostgreSQL runs at the point.
    """
    image, source = await _find(origin, site, tell)
    run, scratch = site.run / "source", site.fresh("restoration")
    place = replace(site.place, addresses=(), sockets=str(run), shared_buffers=BUFFERS)
    attached = Attached(
        replace(site, run=run, server_tls=None, place=place), image, source, history=source.history,
        durable=source.end, configuration=ServerConfiguration(place=place, parameters=QUIET),
        on_progress=lambda done, size: tell(f"reading the source: {done // STEP * STEP // MIB} of {size // MIB} MiB"),
    )  # fmt: skip
    try:
        for folder in (run, scratch):
            make_private(folder, site.account)
        attached.site.clear_sockets()
        capture = await _lay_out(attached, scratch, shares_blobs=origin.shares_blobs)
        async with _fetching_all(attached) if origin.is_distant else nullcontext():
            await _reach(attached, source.end, tell)
        if inspect is not None:
            await inspect(attached.site)
        await _shut_down(attached)
        control = attached.data / CONTROL
        lowest = find_checkpoint(control.read_bytes())
        yield Restored(image=image, reached=source.end, lowest=lowest, control=control, capture=capture)
    finally:
        await attached.stop()
        await asyncio.to_thread(shutil.rmtree, scratch, ignore_errors=True)


async def _find(origin: Origin, site: Site, tell: Tell) -> tuple[StartingImage, LogUntil]:
    """Return the image to begin with, and the log that ends exactly at the point."""
    source = without_empty_timeline(await origin.find_log())
    image = await origin.choose_image(source)
    if image.major != site.binaries.major:
        raise ImageNotMade(f"it is of PostgreSQL {image.major}: make a DBCluster with that spec.engineVersion")
    if not branch_start(source.history) < image.end <= source.end:
        raise ImageNotMade("a backtrack lies between the point and its image: name another time")
    if origin.point.time is not None and image.end < source.end:
        tell("looking for the time in the log")
        source = LogUntil(source, source.history, await _locate(origin.point.time, image, source))
    return image, source


def without_empty_timeline(log_until: LogUntil) -> LogUntil:
    """Return the log without a timeline that has only just begun, for which PostgreSQL would wait for ever.

    There is no user's commit in so little log: a new writer commits once before it serves.
    """
    history, end = log_until.history, log_until.end
    if len(timelines.named_entries(history, end)) == len(history):
        return log_until
    return LogUntil(log_until, history, history[-1].start)


async def _locate(at: datetime, image: StartingImage, source: LogUntil) -> Lsn:
    """Return the end of the last commit at or before a time. The image is from before the time."""
    system = System(identifier=image.system_identifier, version="", segment_size=image.segment_size)
    feed = FeedServer(source, system, history=source.history, durable=source.end)
    scanner, clock = CommitScanner(image.end, image.segment_size, until=at), asyncio.get_running_loop().time
    try:
        async with asyncio.timeout(SOURCE_S) as patience, aclosing(feed.pieces(image.end)) as pieces:
            async for piece in pieces:
                scanner.receive_data(piece.data)
                if scanner.found or (feed.scanned >= source.end and piece.end >= feed.whole):
                    break
                if piece.data:
                    patience.reschedule(clock() + SOURCE_S)
                await asyncio.sleep(0)  # a writer in this process has a lease to keep
    except TimeoutError as error:
        raise ImageNotMade(f"the source gives no log beyond {format_lsn(feed.scanned)}") from error
    return scanner.end


async def _lay_out(attached: Attached, scratch: Path, *, shares_blobs: bool) -> Capture:
    """Create the directory, and return what makes images of it."""
    image = attached.image
    if not shares_blobs or not isinstance(image, LaterImage):
        await attached.lay_out()
        return Capture(attached.data, scratch / "spool")
    image.stays_sparse = True
    await attached.lay_out()
    notes = WriteNotes(scratch / "notes")
    attached.variables = notes.environment
    lazy = find_lazy_files(attached)
    return await asyncio.to_thread(Capture, attached.data, scratch / "spool", base=image.tree, notes=notes, lazy=lazy)


@asynccontextmanager
async def _fetching_all(attached: Attached) -> AsyncIterator[None]:
    """Fetch all pages during a block that takes long. So a long replay does not ask for each page alone."""

    async def fetch() -> None:
        await asyncio.sleep(BRIEF_S)
        while attached.faults is None:  # noqa: ASYNC110 - PostgreSQL has not been started yet
            await asyncio.sleep(BRIEF_S)
        if not attached.faults.evicts:
            await attached.faults.fetch_all()

    fetching = asyncio.create_task(fetch())
    try:
        yield
    finally:
        fetching.cancel()
        await asyncio.wait([fetching])


async def _reach(attached: Attached, end: Lsn, tell: Tell) -> None:
    """Replay the log to its end, and promote there."""
    feed = attached.feed
    epoch = Epoch(timelines.newest(feed.named) + 1)

    async def end_recovery() -> None:
        """Promote at the log's end. Nobody can connect, for a transaction with many subtransactions goes on."""
        if feed.scanned >= end:
            await promote_closed(attached, epoch, feed.whole)

    attached.while_closed = end_recovery
    try:
        await attached.start(lambda text: log.info("%s", text))
        reached = await persist(attached.site.sql_address, partial(_replay, attached, end, tell))
    except PostgresError as error:
        if feed.gone:
            raise ImageNotMade(f"{feed.gone}; name a Snapshot or another time") from error
        if attached.faults and attached.faults.error:
            raise ImageNotMade(attached.faults.error) from error
        raise
    await promote(attached, epoch, reached)


async def _replay(attached: Attached, end: Lsn, tell: Tell, connection: Session) -> Lsn:
    """Wait until replay has reached the last record at or below `end`, and return where that ends."""
    feed, seen, since = attached.feed, Lsn(0), time.monotonic()
    while not attached.promoted:
        reached = (await read_progress(connection)).replay
        if feed.scanned >= end and reached >= feed.whole:
            return reached
        attached.require_following()
        if reached != seen:
            seen, since = reached, time.monotonic()
        elif time.monotonic() - since > (SOURCE_S if reached >= feed.whole else REPLAY_S):
            raise ServerDied(
                f"replay stands at {format_lsn(reached)}: the source has given log up to {format_lsn(feed.whole)},"
                f" and the disk has {DiskRoom.of(attached.data).free >> 20} MiB left"
                + ("; replay may wait for pages of the source" if attached.faults and attached.faults.left else "")
            )
        left = ((end - reached) // STEP + 1) * STEP
        tell(f"replaying the log: less than {left // MIB} MiB are left")
        await asyncio.sleep(LOOK_S)
    return feed.whole


async def _shut_down(attached: Attached) -> None:
    """End a PostgreSQL that was promoted, so that its files are complete without log."""
    async with session(attached.site.sql_address) as connection:
        # Their publishers have gone on, and would leave out what they have sent since the point
        await connection.execute(
            "set synchronous_commit = off; set allow_system_table_mods = on; set lock_timeout = '5s'"
        )
        await connection.execute("update pg_subscription set subenabled = false")
    await attached.server.leave(SHUT_DOWN_S)
    if attached.server.alive or attached.server.died.result():
        raise ServerDied("PostgreSQL did not shut down cleanly at the point")
