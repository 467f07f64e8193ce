"""Continuously copies a volume's transaction log into its backup.

One object is uploaded at a time, so that a crash leaves no gap. The next one collects all log that arrives meanwhile.
So objects grow with the load and the store's latency, and the parts of a large object are uploaded concurrently.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from typing import Final

from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.offsite.backup.store.contents import Contents, Mark
from borealis_engine.volume.client.errors import LogGone
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.history import epoch_of, find_cut, find_stranded_end
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.backup import LogSpan, render_log

PART: Final = 8 << 20  # bytes of log after which an object is written
LARGE_PART: Final = 32 << 20  # bytes of log after which reading waits for the upload
WAIT_S: Final = 2.0  # seconds for which log is buffered before it is uploaded
MANY: Final = 64  # small objects that are merged into one
ASK_S: Final = 2.0  # seconds between queries for the end of the committed log
SKEW_S: Final = 1.0  # by which the clocks of this process and of the writer may differ
LOOK_S: Final = 0.1
MARK_S: Final = 20.0  # seconds between two marks


class LogCopier:
    """Uploads the transaction log to a backup. The log from LSN `start` to `end` is stored without a gap."""

    def __init__(
        self,
        contents: Contents,
        records: RecordStream,
        start: Lsn,
        keys: KeyRing | None = None,
        *,
        replayed: Callable[[], Lsn],
    ) -> None:
        """Set up the upload of the transaction log, from LSN `start` on, into the backup `contents`.

        `records` yields unencrypted log. With `keys`, each object is encrypted.

        `replayed` returns the LSN up to which the materializer has replayed the log.
        """
        self.end = start
        self._replayed = replayed
        self._contents = contents
        self._records = records
        self._keys = keys
        self._goal: tuple[History, Lsn, float] | None = None  # see `look_ahead`
        self._complete_at = 0.0  # all commits from before this time, in seconds since 1970, have been read and replayed
        self._stored_at = 0.0  # all commits from before this time are in the store, which records that
        self._copied_at = 0.0  # when the last part was written
        self._marked_at = time.monotonic()  # when the last mark was written
        self._upload: asyncio.Task[None] | None = None
        # The log and the spans of the small objects that are not merged yet
        self._recent = bytearray()
        self._parts = list[LogSpan]()

    @property
    def is_working(self) -> bool:
        """Whether this copier has written to the backup: either log, or a marker of the latest restorable time."""
        return bool(self._parts or self._stored_at)

    async def look_ahead(self, find_end: Callable[[], Awaitable[tuple[History, Lsn]]]) -> None:
        """Poll the volume for the end of the committed log, to determine the latest restorable time.

        The time of a poll becomes restorable once the log has been read and replayed up to the LSN that the poll
        returned. It is not enough that the storage node being read has no more log: that node, or this process, may be
        partitioned from the writer.
        """
        while True:
            if self._goal is None or epoch_of(self._goal[0]) < epoch_of(self._records.history):
                asked_at = time.time()
                self._goal = (*await find_end(), asked_at - SKEW_S)
            await asyncio.sleep(ASK_S)

    async def run(self, on_copied: Callable[[float], None]) -> None:
        """Copy log until cancelled. `on_copied` is called with the time before which all commits are in the store."""
        try:
            await self._read_log(lambda: on_copied(self._stored_at))
        finally:
            if self._upload is not None:
                self._upload.cancel()
                await asyncio.gather(self._upload, return_exceptions=True)

    async def _read_log(self, report: Callable[[], None]) -> None:
        waiting = bytearray()
        since = 0.0
        read = self.end
        async with aclosing(self._records.pieces(read)) as pieces:
            async for piece in pieces:  # a piece, possibly empty, arrives every second
                since = since if waiting else time.monotonic()
                waiting += piece.data
                read = Lsn(read + len(piece.data))
                self._check_goal(read)
                if self._upload is not None:
                    if piece.data and len(waiting) < LARGE_PART and not self._upload.done():
                        continue
                    await self._upload
                    self._upload = None
                if len(waiting) >= PART or (waiting and time.monotonic() - since >= WAIT_S):
                    self._upload = asyncio.create_task(self._copy(waiting, self._complete_at, report))
                    waiting = bytearray()
                elif not waiting:
                    await self._mark()
                report()

    def _check_goal(self, read: Lsn) -> None:
        if self._goal is None:
            return
        _, committed_end, polled_at = self._goal
        if min(read, self._replayed()) >= committed_end:
            if committed_end > find_stranded_end(self._records.history):
                self._complete_at = polled_at
            self._goal = None

    async def conclude(self, history: History, end: Lsn, at: float) -> None:
        """Finish the final backup: wait until the log is uploaded up to `end`, and mark the time `at` as restorable.

        The epoch history is uploaded too, even though its last epoch has written no log. If the database was just
        backtracked, that epoch may be what makes the backtrack take effect.
        """
        self._records.learn_durable(history, end)
        while self.end < end:  # noqa: ASYNC110 - only at a stop or a deletion
            await asyncio.sleep(LOOK_S)
        await self._contents.put_history(history)
        await self._contents.put_mark(Mark(end=self.end, at=max(self._stored_at, at)))
        self._stored_at = max(self._stored_at, at)

    async def _mark(self) -> None:
        """Advance an idle cluster's latest restorable time by writing a progress marker to the backup, if one is due.

        A marker is due once after the last upload of log, and then periodically.
        """
        news = self._stored_at < self._copied_at <= self._complete_at
        if news or abs(self._complete_at - self._stored_at) > MARK_S:  # the clock may have been set back
            await self._put_mark(self._complete_at)

    async def _put_mark(self, complete_at: float) -> None:
        await self._contents.put_mark(Mark(end=self.end, at=complete_at))
        self._stored_at = complete_at
        self._marked_at = time.monotonic()

    async def _copy(self, data: bytearray, complete_at: float, report: Callable[[], None]) -> None:
        """Upload a part of the log, preceded by the epoch history. Raise LogGone if the history no longer covers it."""
        if self.end < find_cut(self._records.history):
            raise LogGone(f"the volume's history no longer has the epoch at {format_lsn(self.end)}")
        if epoch_of(self._records.history) not in self._contents.epochs:
            await self._contents.put_history(self._records.history)
        if len(data) >= PART:
            await self._merge()
        self._copied_at = time.time()
        span = await self._put(self.end, data, complete_at)
        self.end = span.end
        self._stored_at = complete_at
        if len(data) < PART:
            self._recent += data
            self._parts.append(span)
        report()
        if time.monotonic() - self._marked_at > MARK_S:  # only a mark reveals that the last objects have been lost
            await self._put_mark(complete_at)
        if len(self._recent) >= PART or len(self._parts) >= MANY:
            await self._merge()

    async def _merge(self) -> None:
        """Replace the recent small objects with one."""
        if len(self._parts) > 1:
            await self._put(self._parts[0].start, self._recent, self._stored_at)
            await self._contents.log.delete(self._parts)
        self._recent = bytearray()
        self._parts = []

    async def _put(self, start: Lsn, data: bytearray, complete_at: float) -> LogSpan:
        span = LogSpan(start=start, end=Lsn(start + len(data)))
        part = await asyncio.to_thread(render_log, start, data, complete_at=complete_at, keys=self._keys)
        await self._contents.put_log(span, part)
        return span
