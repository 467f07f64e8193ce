"""Point-in-time recovery: restores the database to a point of a log, and makes a self-contained page image of it.

A separate server replays from the newest image before the point, and is then promoted and shut down. If the new image
may share blobs with the source volume or backup, the server fetches only the pages that replay touches, and the new
image references the old blobs for the rest. So the time depends on the log since that image, and not on the size of the
database.
"""

import asyncio
import logging
import shutil
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import aclosing, asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.contract.status import Leniency
from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.travel.origin import Origin
from borealis_engine.instance.agent.travel.reaching import SOURCE_S, STEP, await_replay
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.cache.page_cache import PageCache
from borealis_engine.instance.directory.capture import Capture, Captured
from borealis_engine.instance.directory.data_directory import KeptDirectory, fits
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.replay_rate import ASSUMED
from borealis_engine.instance.images.spool import SendBlob, discard_blob
from borealis_engine.instance.images.starting_image import LaterImage, StartingImage
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import MIB, InstanceSetup, Purpose, ServerConfiguration
from borealis_engine.service.host.account import make_private
from borealis_engine.service.host.errors import (
    CommandFailed,
    InstanceError,
    PromotionFailed,
    ServerDied,
    StatementFailed,
)
from borealis_engine.service.progress import note_activity, note_progress
from borealis_engine.volume.client.blob_stream import BlobStream
from borealis_engine.volume.client.errors import ImageNotMade, OtherMajor, VolumeError
from borealis_engine.volume.client.log.log_format import LogFormat
from borealis_engine.volume.client.log.log_until import LogUntil
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.history import branch_start, epoch_of, timeline_of
from borealis_engine.volume.encryption.errors import EncryptionError
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.engine_tag import describe_engine
from borealis_engine.volume.proto.manifest import ImagePoint, ManifestMalformed
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
BRIEF_S: Final = 5.0  # seconds for which only the pages that replay needs are fetched from a distant origin
ACTIVITY_S: Final = 5.0  # interval between checks that the server or a capture is making progress
FEW_READS: Final = 1000  # reads that count as progress; an idle server needs minutes for as many
# Why a restoration may fail
FAILURES: Final = (InstanceError, VolumeError, ManifestMalformed, EncryptionError, OSError)
# Worth a second attempt: something may have killed the server, also in a statement, or a program that runs before it
INTERRUPTIONS: Final = (ServerDied, PromotionFailed, StatementFailed, CommandFailed)
Tell = Callable[[str], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Restored:
    """A data directory that was recovered to the target point and shut down cleanly."""

    image: StartingImage  # from which the directory was made
    reached: Lsn  # the point
    lowest: Lsn  # no page has a higher LSN
    engine: SqlEngine  # whose files the directory has; after a major upgrade, another one than the image's
    log: LogFormat  # of the image's volume
    data: Path
    cache: PageCache | None  # of the directory that was made from `image`
    capture: Capture
    stream: BlobStream | None  # gets the blobs that the disk cannot hold; None if no image will be published

    async def make_image(
        self,
        start: Lsn,
        epoch: Epoch,
        *,
        system_identifier: int,
        made_at: float,
        largest_blob: int,
        image_format: int,
        on_full: Callable[[], None] = lambda: None,
        timeout_s: float | None = None,
    ) -> tuple[Captured, bytes]:
        """Make a page image of the recovered data directory, with its log position moved to `start` in `epoch`.

        Return the image, and the log that begins at `start`. Repeated calls are cheap. `on_full` is called whenever a
        storage node has no space for a blob, and `timeout_s` limits the upload of each blob.
        """
        note_progress("making and uploading the page image")
        timeline = epoch or Epoch(1)  # an image of no epoch lies in no history
        relocate = partial(self.engine.relocate, system_identifier=system_identifier, log=self.log, lowest=self.lowest)
        moved = await asyncio.to_thread(relocate, self.data, start, timeline)
        point = ImagePoint(
            system_identifier=system_identifier,
            engine=self.engine.name,
            major=self.engine.major,
            alignment=self.image.alignment,
            epoch=epoch,
            redo=moved.redo,
            end=moved.end,
            size=0,
            made_at=made_at,
            replay_rate=ASSUMED,
        )
        self.capture.copy_whole(*moved.changed)
        send: SendBlob = discard_blob
        if self.stream is not None:
            self.stream.keep_only(self.capture.streamed)  # not those of an attempt that has failed
            send = partial(self.stream.send, on_full=on_full, timeout_s=timeout_s)
        capture = partial(
            self.capture.capture, point, largest_blob=largest_blob, image_format=image_format, tidy=False, send=send
        )
        return await asyncio.to_thread(capture), moved.log


@dataclass(frozen=True, slots=True, kw_only=True)
class Recovered:
    """A server that was recovered to the target point and promoted, and is still running."""

    replica: Replica
    reached: Lsn
    capture: Capture
    environment: Mapping[str, str]  # with which another process may use the files, as this server does

    async def seal(self, engine: SqlEngine, data: Path, lowest: Lsn, stream: BlobStream | None) -> Restored:
        """Return the recovered data directory `data`, ready to be captured as a page image.

        Its server must have shut down, at the LSN `lowest`. The files are listed once, here, for all later captures.
        """
        await asyncio.to_thread(self.capture.freeze)
        image = self.replica.image
        log_format = self.replica.records.log
        return Restored(
            image=image,
            reached=self.reached,
            lowest=lowest,
            engine=engine,
            log=log_format,
            data=data,
            cache=self.replica.cache,
            capture=self.capture,
            stream=stream,
        )


@asynccontextmanager
async def restore_point(
    origin: Origin,
    engine: SqlEngine,
    setup: InstanceSetup,
    *,
    keys: KeyRing | None,
    stream: BlobStream | None,
    tell: Tell,
    check: bool = False,
    leniency: Leniency = Leniency.NONE,
) -> AsyncIterator[Restored]:
    """Run a point-in-time recovery from `origin`, shut the server down, and yield its data directory.

    Raise one of FAILURES if the recovery target cannot be reached. With `check`, all tables and indexes are verified
    before the shutdown. `tell` reports the current step. `leniency` says how to handle a MySQL transaction that cannot
    be applied.

    A page image of the result is encrypted with `keys` and uploaded through `stream`. Without a stream, its blobs are
    discarded.
    """
    async with recover_point(origin, engine, setup, keys=keys, tell=tell, leniency=leniency) as recovered:
        replica = recovered.replica
        if check:
            await replica.server.check_integrity(tell)
        yield await recovered.seal(engine, replica.data, await replica.server.shut_down(), stream)


@asynccontextmanager
async def recover_point(
    origin: Origin,
    engine: SqlEngine,
    setup: InstanceSetup,
    *,
    keys: KeyRing | None,
    tell: Tell,
    leniency: Leniency = Leniency.NONE,
    kept: KeptDirectory | None = None,
) -> AsyncIterator[Recovered]:
    """Run a point-in-time recovery from `origin` in a separate server, and yield that server while it runs.

    Raise one of FAILURES if the recovery fails. `tell` reports the current step. The instance's own server may run
    meanwhile. `keys` are the data keys of the volume that will store a page image of the result. `leniency` says how to
    handle a MySQL transaction that cannot be applied. The data directory is deleted afterwards, unless it is `kept`.
    """
    image, source = await _find(origin, engine, tell)
    beside = setup.beside("source")
    floor = dict[str, int]()
    while True:
        scratch = setup.fresh("restoration")
        replica = Replica(
            engine,
            beside,
            image,
            source,
            history=source.history,
            durable=source.end,
            configuration=ServerConfiguration(purpose=Purpose.RECOVERY, leniency=leniency, floor=floor),
            on_progress=partial(_tell_reading, tell),
            kept=kept,
        )
        watching = start_task(_watch_activity(replica, scratch / "spool"), "the restore progress monitor")
        try:
            for folder in (beside.run, scratch):
                make_private(folder, setup.account)
            capture, environment = await _lay_out(replica, scratch, keys, shares_blobs=origin.shares_blobs)
            try:
                async with _fetching_all(replica) if origin.is_distant else nullcontext():
                    await _reach(replica, environment, source.end, tell)
            except FAILURES:
                if not (limits := replica.server.read_limits()).lacking:
                    raise
                log.info("restarting recovery, because the log needs higher parameter values: %s", limits.lacking)
                floor = dict(limits.highest)
                continue
            for_pages = replica.cache.environment if replica.cache else {}
            yield Recovered(
                replica=replica, reached=source.end, capture=capture, environment={**environment, **for_pages}
            )
            return
        finally:
            watching.cancel()
            await replica.stop()
            await asyncio.to_thread(shutil.rmtree, scratch, ignore_errors=True)


async def _watch_activity(replica: Replica, spool: Path) -> None:
    """Report progress whenever the server reads pages or a capture writes blobs, since one table may take hours."""
    before = (0, 0)
    while True:
        await asyncio.sleep(ACTIVITY_S)
        with suppress(FileNotFoundError):  # the directory is not laid out yet
            reads = replica.cache.usage.reads if replica.cache else 0
            seen = (reads // FEW_READS, (await asyncio.to_thread(spool.stat)).st_mtime_ns)
            if seen != before:
                note_activity()
            before = seen


def _tell_reading(tell: Tell, done: int, size: int) -> None:
    note_progress("reading the page image", done, size)
    tell(f"reading the source: {done // STEP * STEP // MIB} of {size // MIB} MiB")


async def _find(origin: Origin, engine: SqlEngine, tell: Tell) -> tuple[StartingImage, LogUntil]:
    """Return the page image from which recovery starts, and the log that ends exactly at the recovery target."""
    source = without_empty_epoch(await origin.find_log(), engine.log)
    image = await origin.choose_image(source)
    if (image.engine, image.major) != (engine.name, engine.major):
        found = f"it is of {describe_engine(image.engine, image.major)}"
        if image.engine == engine.name:
            raise OtherMajor(f"{found}, and these programs are of {engine.major}", image.major)
        raise ImageNotMade(f"{found}: make a DBCluster with that spec.engine and spec.engineVersion")
    if not branch_start(source.history) < image.end <= source.end:
        raise ImageNotMade("a backtrack lies between the point and its image: name another time")
    if origin.point.time is not None and image.end < source.end:
        tell("looking for the time in the log")
        end = await _locate(origin.point.time, image, source, engine.log.with_alignment(image.alignment))
        source = LogUntil(source, source.history, end)
    return image, source


def without_empty_epoch(log_until: LogUntil, log_format: LogFormat) -> LogUntil:
    """Return the log to recover, without its last epoch if that epoch had only just begun at the recovery target.

    Otherwise the server would wait forever for records of that epoch. No user commit is lost, because a new writer
    makes a commit of its own before it serves clients.
    """
    history = log_until.history
    end = log_until.end
    if len(log_format.begun_epochs(history, end)) == len(history):
        return log_until
    return LogUntil(log_until, history, history[-1].start)


async def _locate(at: datetime, image: StartingImage, source: LogUntil, log_format: LogFormat) -> Lsn:
    """Return the end LSN of the last commit at or before the time `at`, scanning the log from the earlier `image`."""
    records = RecordStream(source, log_format, history=source.history, durable=source.end)
    scanner = records.log.scan_commits(image.end, at)
    clock = asyncio.get_running_loop().time
    try:
        async with asyncio.timeout(SOURCE_S) as timeout, aclosing(records.pieces(image.end)) as pieces:
            async for piece in pieces:
                scanner.receive_data(piece.data)
                note_progress("searching the transaction log", piece.end - image.end, source.end - image.end)
                if scanner.found or (records.scanned >= source.end and piece.end >= records.whole):
                    break
                if piece.data:
                    timeout.reschedule(clock() + SOURCE_S)
                await asyncio.sleep(0)  # a writer in this process has a lease to keep
    except TimeoutError as error:
        raise ImageNotMade(f"the source gives no log beyond {format_lsn(records.scanned)}") from error
    return scanner.end


async def _lay_out(
    replica: Replica, scratch: Path, keys: KeyRing | None, *, shares_blobs: bool
) -> tuple[Capture, Mapping[str, str]]:
    """Create the data directory for a recovery from the replica's starting page image.

    Return the `Capture` that later makes a new image of the directory, and the server's environment variables for
    tracking page writes. With `shares_blobs`, the new image references the starting image's blobs for unchanged pages.
    """
    image = replica.image
    if isinstance(image, LaterImage) and not fits(image, replica.setup.data, replica.server.working_space):
        image.lazily = is_available()  # also if all its pages are to be copied
    files = await replica.lay_out()
    notes = WriteNotes(scratch / "notes")
    capture = await asyncio.to_thread(
        Capture,
        files.path,
        scratch / "spool",
        files.rules,
        base=files.tree if shares_blobs else None,
        notes=notes,
        lazy=files.lazy_files(),
        keys=keys,
    )
    return capture, notes.environment


@asynccontextmanager
async def _fetching_all(replica: Replica) -> AsyncIterator[None]:
    """Start prefetching all pages if the context stays active for long, so that replay need not fetch them singly."""

    async def fetch() -> None:
        await asyncio.sleep(BRIEF_S)
        if replica.faults is not None and not replica.faults.evicts:
            await replica.faults.fetch_all()

    fetching = start_task(fetch(), "the fetching of pages for a restore")
    try:
        yield
    finally:
        await stop_tasks(fetching)


async def _reach(replica: Replica, environment: Mapping[str, str], end: Lsn, tell: Tell) -> None:
    """Start the server, replay the log to its end, and promote there."""
    records = replica.records
    server = replica.server
    epoch = Epoch(max(epoch_of(records.begun), timeline_of(records.begun)) + 1)

    async def while_closed(reason: str) -> None:
        """Promote a server that does not accept connections yet, once it has replayed all the log.

        Waiting for it to accept connections would be futile, because that would take more log.
        """
        if records.scanned >= end:
            await server.promotion.begin_without_session(epoch, records.whole)

    try:
        await replica.start(lambda text: log.info("%s", text), environment=environment, while_closed=while_closed)
        async with aclosing(server.observe_replay()) as reports:
            reached = records.whole if server.promotion.begun else await await_replay(replica, reports, end, tell)
    except InstanceError as error:
        if records.gone:
            raise ImageNotMade(f"{records.gone}; name a Snapshot or another time") from error
        if replica.faults and replica.faults.error:
            raise ImageNotMade(replica.faults.error) from error
        if server.replay_failure:
            raise ImageNotMade(f"{server.replay_failure}; name another point") from error
        raise
    await server.promotion.end_recovery(epoch, reached)
