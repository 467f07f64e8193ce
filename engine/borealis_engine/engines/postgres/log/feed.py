"""The feed: an emulated walsender on a Unix socket that serves the volume's WAL to this instance's PostgreSQL.

PostgreSQL sees an ordinary primary. Invariants: only WAL of complete, durable records (from `RecordStream`) is sent,
and each timeline ends for the receiver exactly where the next one forks off. While commits keep coming, the C fast path
sends their WAL (`client.log.feed_lender`).
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import aclosing, asynccontextmanager, suppress
from pathlib import Path
from typing import Final, SupportsIndex, cast

from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.engines.postgres.formats import timelines
from borealis_engine.engines.postgres.formats.pgwire import Feedback, StandbyStatus, WireError
from borealis_engine.engines.postgres.formats.walsender import (
    AskHistory,
    CopyEnded,
    Gone,
    Identify,
    SenderPhase,
    Start,
    WalSender,
)
from borealis_engine.engines.postgres.settings import FEED_PORT
from borealis_engine.service.rest import is_resting
from borealis_engine.volume.client.errors import FeedBroken
from borealis_engine.volume.client.log.cutter import RecordPiece
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.history import after_last_gap, find_cut
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

READ_SIZE: Final = 1 << 16
KEEPALIVE_S: Final = 3.5  # seconds between two keepalives while idle; the receiver asks for one after 5 s
FRESH_S: Final = 1.0  # maximum age in seconds of the cached history with which IDENTIFY_SYSTEM is answered


class FeedServer:
    """An emulated walsender that streams the volume's WAL to this instance's PostgreSQL.

    `applied`, `xmin` and `timeline` hold the walreceiver's last reported state, even after it has disconnected.
    """

    def __init__(self, records: RecordStream, *, identifier: int, version: str) -> None:
        """Create an emulated primary that serves the WAL from `records` to the local PostgreSQL.

        It reports `identifier` as its system identifier, and `version` as its server version.
        """
        self.records = records
        self.identifier = identifier
        self.version = version
        self.applied = Lsn(0)  # end of what PostgreSQL has replayed
        self.xmin = 0  # the oldest transaction that PostgreSQL's queries need, or 0
        self.timeline = Epoch(0)  # timeline that the receiver streams, or streamed last; 0 before the first one
        # Called in a thread with the oldest timeline of a truncated history, whenever the receiver fetches a new one
        self.on_cut: Callable[[Epoch], None] = lambda timeline: None
        self._tasks = set[asyncio.Task[None]]()  # one for each connection

    @property
    def connected(self) -> bool:
        """Return whether a walreceiver is connected."""
        return bool(self._tasks)

    @asynccontextmanager
    async def serve(self, sockets: Path) -> AsyncIterator[None]:
        """Listen in the directory `sockets` while the context is active. Any user with access to it may connect."""
        path = sockets / f".s.PGSQL.{FEED_PORT}"
        path.unlink(missing_ok=True)
        server = await asyncio.get_running_loop().create_unix_server(self._make_protocol, path)
        path.chmod(0o666)
        try:
            yield
        finally:
            server.close()
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)

    def _make_protocol(self) -> asyncio.StreamReaderProtocol:
        reader = _CountingReader()
        return asyncio.StreamReaderProtocol(reader, lambda _, writer: self._accept(reader, writer))

    async def _accept(self, reader: _CountingReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        try:
            with suppress(WireError, FeedBroken, ConnectionError, asyncio.CancelledError):
                await _FeedConnection(self, reader, writer).run()
        finally:
            self._tasks.discard(task)
            writer.transport.abort()


class _CountingReader(asyncio.StreamReader):
    """A stream reader that counts received bytes which have not been processed yet.

    The socket may be handed to the native (C) fast path only while that count is 0.
    """

    unanswered = 0  # bytes received but not processed; the caller of `read` subtracts them

    def feed_data(self, data: Iterable[SupportsIndex]) -> None:
        """Buffer bytes received from the socket, and add them to the count of unprocessed bytes."""
        data = bytes(data)
        self.unanswered += len(data)
        super().feed_data(data)


class _FeedConnection:
    """Streams WAL over one connection from the local walreceiver.

    It implements `ReplicaStream`, the interface through which the native fast path takes over the socket.
    """

    def __init__(self, feed: FeedServer, reader: _CountingReader, writer: asyncio.StreamWriter) -> None:
        self._feed = feed
        self._records = feed.records
        self._reader = reader
        self._writer = writer
        self._transport = cast(asyncio.Transport, writer.transport)
        self._transport.set_write_buffer_limits(high=0)  # so the connection can be lent after each `drain`
        self._sender = WalSender(feed.version)
        self._timeline = Epoch(0)  # of the last copy
        self._pump: asyncio.Task[None] | None = None
        # Next timeline and its switchpoint, from the end of the copy until the receiver confirms it
        self._following: tuple[Epoch, Lsn] | None = None

    async def run(self) -> None:
        try:
            while data := await self._reader.read(READ_SIZE):
                for event in self._sender.receive_data(data):
                    match event:
                        case Identify():
                            await self._identify()
                        case AskHistory(timeline=timeline):
                            await self._send_history(timeline)
                        case Start():
                            self._start(event)
                        case CopyEnded():
                            await self._end()
                        case StandbyStatus(apply=applied, reply_requested=asked):
                            self._feed.applied = applied
                            if asked and self._sender.phase is SenderPhase.COPY:
                                self._sender.keepalive(self._records.durable, time.time())
                        case Feedback(xmin=xmin):
                            self._feed.xmin = xmin
                        case Gone():
                            return
                await self._flush()
                self._reader.unanswered -= len(data)
        finally:
            await self._stop_pump()

    @property
    def lendable(self) -> bool:
        """Whether the fast path can take over: the receiver is on the newest timeline, and no message is in flight."""
        reader = self._reader
        transport = self._transport
        if reader.unanswered or reader.at_eof() or not transport.is_reading() or transport.get_write_buffer_size():
            return False
        return self._sender.between_messages and timelines.limit(self._records.history, self._timeline) is None

    @property
    def fileno(self) -> int:
        """The descriptor of the socket."""
        return int(self._transport.get_extra_info("socket").fileno())

    def lend(self) -> None:
        """Stop reading from the socket, so that the native fast path can use it."""
        self._transport.pause_reading()

    def note_applied(self, applied: Lsn) -> None:
        """Record the replay position that the walreceiver has reported to the fast path."""
        self._feed.applied = applied

    def take_back(self, unsent: bytes, rest: bytes) -> None:
        """Resume serving the walreceiver in Python, after the native fast path has returned the socket.

        `unsent` is the remainder of a partly sent message, and `rest` is input that was received but not parsed.
        """
        self._reader.feed_data(rest)
        self._transport.write(unsent)
        self._transport.resume_reading()

    async def _identify(self) -> None:
        records = self._records
        if not self._feed.timeline or time.monotonic() - records.heard_at > FRESH_S:
            await records.refresh()
        self._sender.identify(self._feed.identifier, timelines.newest(records.begun), records.durable)

    async def _send_history(self, timeline: Epoch) -> None:
        named = self._records.begun
        if timeline == timelines.newest(named) and find_cut(named):
            await asyncio.to_thread(self._feed.on_cut, after_last_gap(named)[0].timeline)
        self._sender.history(timeline, timelines.render_history(named, timeline))

    def _start(self, asked: Start) -> None:
        named = self._records.begun
        if asked.lsn < find_cut(named):
            self._records.gone = f"the volume has removed the WAL at {format_lsn(asked.lsn)}, which this instance needs"
            self._sender.refuse(self._records.gone)
            return
        timeline = asked.timeline or timelines.newest(named)
        try:
            following = timelines.following(named, timeline)
        except KeyError:
            self._sender.refuse(f"timeline {timeline} is not one of this volume")
            return
        if following is not None and asked.lsn >= following[1]:
            self._sender.end_of_timeline(following)
            return
        self._feed.timeline = self._timeline = timeline
        self._sender.start_copy()
        self._pump = start_task(self._stream(asked.lsn, timeline), "the log feed to the database server")

    async def _stream(self, start: Lsn, timeline: Epoch) -> None:
        """Stream WAL from `start` until the timeline ends.

        After a failure the connection is closed, and the receiver connects again.
        """
        try:
            with self._records.open_lender(self) as lender:
                async with aclosing(self._records.pieces(start, lender)) as pieces:
                    await self._send(pieces, timeline)
        except FeedBroken, KeyError, ValueError, ConnectionError:
            self._writer.transport.abort()

    async def _send(self, pieces: AsyncIterator[RecordPiece], timeline: Epoch) -> None:
        records = self._records
        sender = self._sender
        keepalive_at = 0.0
        async for piece in pieces:
            following = timelines.following(records.begun, timeline)
            end = timelines.limit(records.history, timeline)
            part = piece if end is None else piece.clipped(end)
            sender.wal(part.lsn, part.data, records.durable, time.time())
            if following is not None and piece.end >= following[1]:
                self._following = following
                sender.end_copy()
                await self._flush()
                return
            if not part.data and time.monotonic() >= keepalive_at:
                keepalive_at = time.monotonic() + (KEEPALIVE_S if is_resting() else 0.0)
                sender.keepalive(records.durable, time.time())
            await self._flush()

    async def _end(self) -> None:
        if self._sender.phase is SenderPhase.COPY_DONE:
            following, self._following = self._following, None
            await self._stop_pump()
            self._sender.end_of_timeline(following)

    async def _stop_pump(self) -> None:
        pump, self._pump = self._pump, None
        if pump is not None:
            await stop_tasks(pump)

    async def _flush(self) -> None:
        if data := self._sender.data_to_send():
            self._writer.write(data)
            await self._writer.drain()
