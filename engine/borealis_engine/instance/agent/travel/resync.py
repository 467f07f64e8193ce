"""Resynchronizes all replicas from the writer's own files, if their replay has stopped or diverged.

The writer shuts its server down, and its data directory begins a new branch of the log, as in a backtrack.

Invariant: after the shutdown this directory is the only complete copy. It is kept, and the agent retries starting the
branch, until that succeeds or another instance has served as the writer. An agent that is killed meanwhile resumes
after its restart. If pages of the directory are lost, the agent reports that, and leaves the next step to the user.

See docs/design/instances.md#resynchronization.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Container
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.status import InstanceStatus, ResyncStatus, Role
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.agent.attachment import Attachment
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.roles import Writing
from borealis_engine.instance.agent.travel.branching import Branching, Overtaken
from borealis_engine.instance.agent.travel.restoration import FAILURES, Restored
from borealis_engine.instance.agent.writer.free_space import FULL
from borealis_engine.instance.cache.cache_keeper import NO_SPACE
from borealis_engine.instance.cache.page_cache import LOST
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.changed_files import ChangedFiles
from borealis_engine.instance.images.image_choice import newest_usable
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.host.directories import discard, keep, list_kept, release
from borealis_engine.service.host.errors import DirectoryDamaged
from borealis_engine.volume.client.blob_names import read_names
from borealis_engine.volume.client.blob_stream import BlobStream
from borealis_engine.volume.client.errors import BlobAbsent, BlobsLost, FeedBroken, SpillUnreachable
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.core.history import STRANDED, backtracks, branch_start
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.core.space_limit import MIB
from borealis_engine.volume.proto.manifest import parse_manifest
from borealis_engine.volume.transport.tasks import await_event, describe_error, start_task, stop_tasks

log = logging.getLogger(__name__)
NAME: Final = f"{STRANDED}resync"
# An application may repeat the cause. So a writer serves for this long after a resynchronization, twice as long after
# each further one within RECENT_S, and at most for LONGEST_REST_S
REST_S: Final = 20.0
LONGEST_REST_S: Final = 600.0
RECENT_S: Final = 3600.0
AGAIN_S: Final = 2.0  # seconds between two attempts
SHUTDOWN: Final = "shutdown.json"
IMAGING: Final = "the writer's changed pages become the next page image"
type OpenChanges = Callable[[], Awaitable[ChangedFiles]]
SALVAGE: Final = "repair that or drop the affected table, or else dump all data that can be read"


@dataclass(frozen=True, slots=True, kw_only=True)
class Shutdown(JsonValue):
    """The epoch and LSNs at which the writer shut down for a resynchronization, saved beside its data directory."""

    epoch: Epoch
    durable: Lsn
    lowest: Lsn  # see `Restored.lowest`


def find_rest(history: History, now: float) -> float:
    """Return how many seconds a new writer must serve before it may stop to resynchronize the replicas.

    The delay doubles with each recent resynchronization, and is 0 if there was none.
    """
    marks = (entry.backtrack for entry in backtracks(history))
    recent = [mark.at for mark in marks if mark and mark.name == NAME and now - mark.at < RECENT_S]
    return min(REST_S * 2.0 ** min(len(recent) - 1, 16), LONGEST_REST_S) if recent else 0.0


def find_resync_blocker(status: InstanceStatus, is_backtracking: bool) -> str:
    """Return why the replicas cannot be resynchronized from this writer now, or an empty string.

    A running backtrack prevents it. So do blocked commits, for which the writer's shutdown would wait, and a full
    volume, which could not store the new page image.
    """
    return "a backtrack is under way" if is_backtracking else status.full or status.held


class Resync:
    """Rebuilds all replicas from this instance's data directory, while it is the writer."""

    def __init__(
        self,
        engine: SqlEngine,
        setup: InstanceSetup,
        attachment: Attachment,
        branching: Branching,
        on_change: Callable[[], None],
    ) -> None:
        self._engine = engine
        self._setup = setup
        self.status: ResyncStatus | None = None  # `forget` resets it
        self._attachment = attachment
        self._branching = branching
        self._on_change = on_change
        self._wanted = asyncio.Event()
        self._is_abandoned = False  # `forget` resets it
        self._is_hurried = False  # the agent is about to exit
        if list_kept(setup.data):  # the operator must never see this pod without its claim to the only copy
            self.status = ResyncStatus(running=True, message=IMAGING)

    @property
    def is_running(self) -> bool:
        """Return whether the writer has stopped serving for a resynchronization."""
        return self.status is not None and self.status.running

    def request(self, lsn: Lsn, history: History) -> None:
        """Request that all replicas be rebuilt from the writer's files, because one has stopped replaying at `lsn`.

        The request is ignored if a backtrack or an earlier resynchronization has started a new log branch since `lsn`.
        """
        if lsn > branch_start(history) and not self._wanted.is_set():
            self._wanted.set()
            assert self._attachment.replica is not None
            self._attachment.replica.only_copy.note_resync_request()
            self._tell("it is about to begin")

    def abandon_failed(self) -> None:
        """Discard the files if the resynchronization has failed, because the user recovers in another way."""
        self._is_abandoned = self.status is not None and self.status.failed

    def hurry(self) -> None:
        """Begin a requested resynchronization whatever it waits for. Only stopped files outlast the container."""
        self._is_hurried = True

    def forget(self) -> None:
        """Clear the resynchronization request and its status, because the writer's server has stopped."""
        self._wanted.clear()
        self._is_abandoned = False
        self._report(None)

    async def serve(self, writing: Writing, explain_wait: Callable[[], str]) -> bool:
        """Wait for a request, resynchronize the replicas, and return True. Return False if the leadership ends first.

        `explain_wait` returns why the resynchronization cannot begin yet, or an empty string if it can.
        """
        leadership = writing.leadership
        replica = self._attachment.replica
        began = time.monotonic()
        assert replica is not None
        assert replica.changes is not None
        history = leadership.elected.result().history
        await await_event(self._wanted, leadership.ended)
        rest = find_rest(history, time.time())
        while not leadership.ended.done():
            left = began + rest - time.monotonic()
            blocker = explain_wait() or _find_defect(replica)
            if self._is_hurried or (left <= 0 and not blocker):
                await self._run(writing, replica, replica.changes)
                return True
            if left > 0:
                self._tell(f"it begins {rest:.0f} s after the last one, so that clients can work in between")
            else:
                self._tell(f"it cannot begin: {blocker}")
            await asyncio.wait({leadership.ended}, timeout=AGAIN_S)
        return False

    async def resume(self) -> bool:
        """Complete a resynchronization that a restart of the agent interrupted. Return False if there was none."""
        if not (kept := list_kept(self._setup.data)):
            return False
        log.warning("resuming the resynchronization of the replicas that an agent restart interrupted")
        data, scratch = kept
        try:
            async with AsyncExitStack() as stack:
                ended = Shutdown.from_json((scratch / SHUTDOWN).read_bytes())
                await self._branch(ended, partial(self._reopen, stack, *kept))
        finally:
            release(self._setup.data)
            for folder in (scratch, data):
                await asyncio.to_thread(discard, folder)
        return True

    async def _reopen(self, stack: AsyncExitStack, data: Path, scratch: Path) -> ChangedFiles:
        images = self._attachment.images
        changes = await ChangedFiles.reopen(
            data, scratch, self._engine.files, images.read, images.keys, self._setup.open_spill
        )
        if (cache := changes.directory.cache) is not None:
            stack.push_async_callback(cache.aclose)
            if cache.image is not None:
                self._attachment.choice.hold_pages(cache.image)
        return changes

    async def _run(self, writing: Writing, replica: Replica, changes: ChangedFiles) -> None:
        log.warning("resynchronizing the replicas from this writer's data files")
        self._step("the writer shuts down")
        if replica.cache is not None:
            replica.cache.faults.guard.begin_shutdown(self._step)
        reporting = start_task(self._report_full_log(writing.leadership), "the check of the space for the shutdown")
        try:
            lowest = await replica.server.shut_down(is_current=True)
        finally:
            await stop_tasks(reporting)
        await self._attachment.stop_companions()
        if replica.cache is not None:
            await replica.cache.freeze()
            await replica.cache.protect(writing.leadership.epoch)
        ended = Shutdown(epoch=writing.leadership.epoch, durable=writing.leadership.durable, lowest=lowest)
        await asyncio.to_thread(_keep_files, changes, ended)
        await writing.leadership.aclose(resign=True)

        async def open_changes() -> ChangedFiles:
            return changes

        await self._branch(ended, open_changes)

    async def _report_full_log(self, leadership: Leadership) -> None:
        """Report whenever the shutdown waits for space for its log, until cancelled."""
        while True:
            await asyncio.sleep(AGAIN_S)
            if (horizon := leadership.horizon) is not None and horizon - leadership.durable < MIB:
                self._step(FULL)

    async def _branch(self, ended: Shutdown, open_changes: OpenChanges) -> None:
        """Start a new log branch from the stopped writer's files. Return once those are no longer needed."""
        self._step(IMAGING)
        try:
            async with aclosing(self._attachment.images.open_stream()) as stream:
                failure = await self._repeat_attempts(ended, open_changes, stream)
            if failure:
                await self._await_recovery(ended, failure)
        except Overtaken as error:
            log.warning("stopped resynchronizing the replicas: %s", error)
        finally:
            release(self._setup.data)

    async def _repeat_attempts(self, ended: Shutdown, open_changes: OpenChanges, stream: BlobStream) -> str:
        """Try to start the branch. Return an empty string after a success, or the reason why none is possible."""
        changes: ChangedFiles | None = None
        restored: Restored | None = None
        lost = set[str]()  # blobs that a capture has been renewed to do without
        while True:
            try:
                history = await self._branching.find_history(after=ended.epoch)
                changes = changes or await open_changes()
                restored = restored or await self._describe(changes, ended, history, stream)
                await self._branching.switch(restored, NAME, after=ended.epoch, on_full=partial(self._step, NO_SPACE))
                return ""
            except Overtaken:
                raise
            except Exception as error:  # even a bug must not end the incarnation, which would discard the files
                if _is_final(error, lost):
                    return str(error)
                is_expected = isinstance(error, FAILURES)
                log.warning("the replicas' resynchronization is interrupted: %s", error, exc_info=not is_expected)
                self._step(f"it is repeated after an error: {error if is_expected else describe_error(error)}")
                if restored is not None and isinstance(error, BlobsLost):
                    restored = replace(restored, capture=await asyncio.to_thread(restored.capture.renew))
                    lost.add(error.blob)
            await asyncio.sleep(AGAIN_S)

    async def _await_recovery(self, ended: Shutdown, failure: str) -> None:
        """Report a final failure until the user gives up the files. Raise Overtaken if the log continues."""
        log.error("the replicas cannot be resynchronized from this writer's data files: %s", failure)
        self._report(ResyncStatus(running=True, failed=True, message=failure))
        self._attachment.state.become(Role.PROMOTING, f"the resynchronization has failed: {failure}")
        while not (self._is_abandoned or self._is_hurried):
            await asyncio.sleep(AGAIN_S)
            with suppress(FeedBroken):  # the status already has the more important error
                await self._branching.find_history(after=ended.epoch)

    async def _describe(self, changes: ChangedFiles, ended: Shutdown, history: History, stream: BlobStream) -> Restored:
        directory = changes.directory
        return Restored(
            image=directory.image,
            reached=ended.durable,
            lowest=ended.lowest,
            engine=self._engine,
            log=self._engine.log.with_alignment(directory.image.alignment),
            data=directory.path,
            cache=directory.cache,
            capture=await self._begin_capture(changes, history),
            stream=stream,
        )

    async def _begin_capture(self, changes: ChangedFiles, history: History) -> Capture:
        """Prepare to make a page image of the writer's files, reusing only blobs that the volume still retains."""
        directory = changes.directory
        capture = await asyncio.to_thread(changes.begin_capture, directory.lazy_files(), self._attachment.images.keys)
        if directory.tree is not None and not directory.needs_image:  # no pin holds its image any more
            try:
                await asyncio.to_thread(capture.manifests.spool_shards)
            except BlobAbsent as error:
                log.warning("could not read this instance's base page image, uploading all pages: %s", error)
                return await asyncio.to_thread(capture.renew)
            capture.keep_only(await self._list_kept_blobs(history))
        return capture

    async def _list_kept_blobs(self, history: History) -> frozenset[str]:
        images = self._attachment.images
        try:
            newest = newest_usable((await images.list_images()).values(), history)
            if newest is None:
                return frozenset()
            return frozenset(await read_names(parse_manifest(await images.read_blob(newest.manifest)), images.read))
        except FAILURES as error:
            log.warning("could not read the newest page image, uploading all pages: %s", error)
            return frozenset()

    def _tell(self, message: str) -> None:
        self._report(ResyncStatus(running=False, message=message))

    def _step(self, message: str) -> None:
        status = ResyncStatus(running=True, message=message)
        if status != self.status or self._attachment.state.role is not Role.PROMOTING:
            self._report(status)
            self._attachment.state.become(Role.PROMOTING, message)

    def _report(self, status: ResyncStatus | None) -> None:
        if status != self.status:
            self.status = status
            self._on_change()


def _find_defect(replica: Replica) -> str:
    """Return why the writer's files cannot become a page image, or an empty string.

    The server must then keep running, because it is the only way to read the rest of the data.
    """
    problem = replica.only_copy.problem
    if replica.cache is not None and not replica.cache.spilled.store.is_whole:
        problem = LOST
    return f"{problem}; {SALVAGE}" if problem else ""


def _is_final(error: Exception, lost: Container[str]) -> bool:
    """Return whether no attempt can succeed after `error`. Earlier attempts have found the blobs in `lost` missing."""
    if isinstance(error, BlobsLost):
        return error.blob in lost
    return isinstance(error, BlobAbsent | DirectoryDamaged) and not isinstance(error, SpillUnreachable)


def _keep_files(changes: ChangedFiles, ended: Shutdown) -> None:
    """Mark the files of a cleanly stopped writer so that they survive a restart of the agent."""
    try:
        changes.save()
        (changes.scratch / SHUTDOWN).write_text(ended.to_json())
        keep(changes.directory.path, changes.scratch)
    except OSError as error:
        log.warning("could not save the resynchronization's state, so it would not survive a restart: %s", error)
    else:
        log.info("the writer has shut down, and its files are kept for the resynchronization of the replicas")
