"""The feed: a walsender on a unix socket that serves the volume's log to this instance's PostgreSQL.

PostgreSQL sees an ordinary primary. The log comes from any storage node that answers. Invariants: only bytes that a
`Cutter` has released are sent, and each timeline ends for the receiver exactly where the next one forks off.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.client.errors import FeedBroken, LogGone
from borealis_engine.client.log_source import RETRY_S, LogSource
from borealis_engine.contract.volume import Epoch, Lsn, Member, format_lsn
from borealis_engine.core.history import branch_start, epoch_of
from borealis_engine.core.messages import Feed, History
from borealis_engine.postgres import timelines
from borealis_engine.postgres.cutter import Cutter, RecordPiece
from borealis_engine.postgres.settings import FEED_PORT
from borealis_engine.proto.pgwire import Feedback, StandbyStatus, WireError
from borealis_engine.proto.walsender import AskHistory, CopyEnded, Gone, Identify, SenderPhase, Start, WalSender

READ_SIZE: Final = 1 << 16
IMPATIENCE_S: Final = 0.5  # seconds until the feed leaves a node that lags
# Seconds without growth of D until the feed asks another node for its D, and between two such questions
DOUBT_S: Final = 2.0


@dataclass(frozen=True, slots=True, kw_only=True)
class System:
    """The identity of the PostgreSQL cluster that the feed serves, as IDENTIFY_SYSTEM reports it."""

    identifier: int
    version: str
    segment_size: int


class FeedServer:
    """Serves the walreceiver of this instance. Its public fields hold what it has learnt of the volume meanwhile.

    The fields are never reset: an attachment has a feed of its own.
    """

    def __init__(self, source: LogSource, system: System, *, history: History, durable: Lsn) -> None:
        # The highest (epoch, D) that a storage node has reported, with its history; see `_believe`.
        self.history, self.durable = history, durable
        # End of what was passed on: the end of a record, or of a page within a long record that is whole
        self.passed = Lsn(0)
        self.whole = Lsn(0)  # end of the last record known to be whole at or below D
        self.scanned = Lsn(0)  # end of the log that was scanned for records
        self.applied = Lsn(0)  # end of what PostgreSQL has replayed, as its walreceiver said last
        self.xmin = 0  # the oldest transaction that PostgreSQL's queries need, as its walreceiver said last, or 0
        self.heard_at = time.monotonic()  # when a storage node last sent anything (monotonic clock)
        self.timeline = Epoch(0)  # timeline that the receiver streams, or streamed last; 0 before the first one
        self.goal = Lsn(0)  # E during a promotion, else 0; `promotion` sets and resets it
        self.gone = ""  # why this PostgreSQL can never follow again: its log was given up, or left by a backtrack
        self._source, self._system = source, system
        self._before, self._changed_at = epoch_of(history), float("-inf")  # the previous epoch, and when it ended
        self._asked = 0  # number of second opinions so far; each comes from another node than the one before

    @property
    def named(self) -> History:
        """Return the history entries that PostgreSQL may know as timelines."""
        return timelines.named_entries(self.history, self.durable)

    @asynccontextmanager
    async def serve(self, sockets: Path) -> AsyncIterator[None]:
        """Listen beside PostgreSQL's socket during the block. Any user that can enter `sockets` may connect."""
        path = sockets / f".s.PGSQL.{FEED_PORT}"
        path.unlink(missing_ok=True)
        server = await asyncio.start_unix_server(self._accept, path)
        path.chmod(0o666)
        tasks = self._tasks = set[asyncio.Task[None]]()
        try:
            yield
        finally:
            server.close()
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        try:
            with suppress(WireError, FeedBroken, ConnectionError, asyncio.CancelledError):
                await _FeedConnection(self, reader, writer).run()
        finally:
            self._tasks.discard(task)
            writer.transport.abort()

    async def refresh(self) -> None:
        """Ask a storage node for history and D, unless a stream has reported them within the last second."""
        if time.monotonic() - self.heard_at > 1.0 or not self.timeline:
            self.learn_durable(*await self._source.find_durable(self.durable))

    def learn_durable(self, history: History, durable: Lsn) -> None:
        """Store what a node has reported if its (epoch, D) is the highest so far.

        The epoch counts first: D of an older epoch may lie above E of the newer one.
        """
        self.heard_at = time.monotonic()
        self._believe(history, durable)

    def _believe(self, history: History, durable: Lsn) -> None:
        if history and (epoch_of(history), durable) > self._known:
            if epoch_of(history) != epoch_of(self.history):
                self._before, self._changed_at = epoch_of(self.history), time.monotonic()
                if branch_start(history) > branch_start(self.history):
                    self.gone = "a backtrack has taken the database to another point"
            self.history, self.durable = history, durable

    @property
    def _known(self) -> tuple[Epoch, Lsn]:
        return epoch_of(self.history), self.durable

    def epoch_before(self, seconds: float) -> Epoch:
        """Return the newest epoch as it was `seconds` ago. Only the last two epochs are remembered."""
        return self._before if time.monotonic() - self._changed_at < seconds else epoch_of(self.history)

    async def pieces(self, start: Lsn) -> AsyncGenerator[RecordPiece, None]:
        """Yield the log from `start` on without end, cut at record ends.

        An empty piece says that the storage node is alive. Raise LogGone if no node gives log from there on, and one of
        them says that it was given up.
        """
        cutter = Cutter(passed=start, segment_size=self._system.segment_size, whole=self.whole)
        while True:
            gone: LogGone | None = None
            for member in self._source.order():
                again = True
                while again:
                    try:
                        async with aclosing(self._pieces_of(member, cutter)) as pieces:
                            async for piece in pieces:
                                gone = None
                                yield piece
                    except LogGone as error:
                        gone = error
                    again, cutter = cutter.again, cutter.resume()
                await asyncio.sleep(RETRY_S / 10)
            if gone is not None:
                self.gone = f"the volume has given up log that this instance needs: {gone}"
                raise gone
            await asyncio.sleep(RETRY_S)

    async def _pieces_of(self, member: Member, cutter: Cutter) -> AsyncGenerator[RecordPiece, None]:
        """Yield pieces for as long as one member serves. Raise LogGone if it has given the log up."""
        try:
            async with self._doubting(member), aclosing(self._source.follow_log(member, cutter.start)) as feeds:
                async for piece in self._patiently(feeds, cutter):
                    yield piece
            if not cutter.again:
                self._source.demote(member)
        except LogGone:
            raise
        except FeedBroken:
            pass  # the caller asks the next member

    async def _patiently(self, feeds: AsyncIterator[Feed], cutter: Cutter) -> AsyncGenerator[RecordPiece, None]:
        """Yield pieces until the node sends nothing although its D is below the highest known D.

        Stop also when a long record has become whole whose bytes must be read again.
        """
        clock = asyncio.get_running_loop().time
        progress = clock()
        history: History = ()
        async for sent in feeds:
            history = history if sent.history is None else sent.history
            if history and epoch_of(history) < epoch_of(self.history):
                return  # this node's log may contain part of a record that a later recovery has cut off
            self.learn_durable(history, sent.durable)
            piece = cutter.receive(sent)
            self.passed = max(self.passed, piece.end)
            self.whole, self.scanned = max(self.whole, cutter.whole), max(self.scanned, cutter.scanned)
            if cutter.again:
                return
            if sent.data or sent.durable >= max(self.goal, self.durable):
                progress = clock()
            elif clock() - progress > IMPATIENCE_S:
                return
            yield piece

    @asynccontextmanager
    async def _doubting(self, followed: Member) -> AsyncIterator[None]:
        """Ask other nodes for D while `followed` is read and its D does not grow.

        The writer may have lost touch with it.

        If another node reports a higher D, `followed` counts as lagging, and `_patiently` leaves it. On an idle volume
        all nodes report the same D.
        """
        task = asyncio.create_task(self._doubt(followed), name=f"second opinions on {followed.name}")
        try:
            yield
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    async def _doubt(self, followed: Member) -> None:
        while True:
            known = self._known
            await asyncio.sleep(DOUBT_S)
            others = sorted((m for m in self._source.order() if m.id != followed.id), key=lambda m: m.id)
            if others and self._known == known:
                self._asked += 1
                await self._ask(others[self._asked % len(others)])

    async def _ask(self, member: Member) -> None:
        with suppress(FeedBroken, TimeoutError):
            async with asyncio.timeout(DOUBT_S), aclosing(self._source.follow_log(member, self.durable)) as feeds:
                async for sent in feeds:
                    if sent.history is not None:
                        self._believe(sent.history, sent.durable)
                        return

    @property
    def system(self) -> System:
        """Return the identity of the PostgreSQL cluster."""
        return self._system


class _FeedConnection:
    """One connection of a walreceiver."""

    def __init__(self, feed: FeedServer, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._feed, self._reader, self._writer = feed, reader, writer
        self._sender = WalSender(feed.system.version)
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
                            self._sender.history(timeline, timelines.render_history(self._feed.named, timeline))
                        case Start():
                            self._start(event)
                        case CopyEnded():
                            await self._end()
                        case StandbyStatus(apply=applied, reply_requested=asked):
                            self._feed.applied = applied
                            if asked and self._sender.phase is SenderPhase.COPY:
                                self._sender.keepalive(self._feed.durable, time.time())
                        case Feedback(xmin=xmin):
                            self._feed.xmin = xmin
                        case Gone():
                            return
                await self._flush()
        finally:
            await self._stop_pump()

    async def _identify(self) -> None:
        await self._feed.refresh()
        feed = self._feed
        self._sender.identify(feed.system.identifier, timelines.newest(feed.named), feed.durable)

    def _start(self, asked: Start) -> None:
        named = self._feed.named
        timeline = asked.timeline or timelines.newest(named)
        try:
            following = timelines.following(named, timeline)
        except KeyError:
            self._sender.refuse(f"timeline {timeline} is not one of this volume")
            return
        if following is not None and asked.lsn >= following[1]:
            self._sender.end_of_timeline(following)
            return
        self._feed.timeline = timeline
        self._sender.start_copy()
        self._pump = asyncio.create_task(self._stream(asked.lsn, timeline), name=f"feed from {format_lsn(asked.lsn)}")

    async def _stream(self, start: Lsn, timeline: Epoch) -> None:
        """Send pieces until the timeline ends.

        After a failure the connection is closed, and the receiver connects again.
        """
        feed, sender = self._feed, self._sender
        try:
            async with aclosing(feed.pieces(start)) as pieces:
                async for piece in pieces:
                    following = timelines.following(feed.named, timeline)
                    end = timelines.limit(feed.history, timeline)
                    part = piece if end is None else piece.clipped(end)
                    sender.wal(part.lsn, part.data, feed.durable, time.time())
                    if following is not None and piece.end >= following[1]:
                        self._following = following
                        sender.end_copy()
                        await self._flush()
                        return
                    if not part.data:
                        sender.keepalive(feed.durable, time.time())
                    await self._flush()
        except (FeedBroken, KeyError, ValueError, ConnectionError):
            self._writer.transport.abort()

    async def _end(self) -> None:
        if self._sender.phase is SenderPhase.COPY_DONE:
            following, self._following = self._following, None
            await self._stop_pump()
            self._sender.end_of_timeline(following)

    async def _stop_pump(self) -> None:
        pump, self._pump = self._pump, None
        if pump is not None:
            pump.cancel()
            await asyncio.gather(pump, return_exceptions=True)

    async def _flush(self) -> None:
        if data := self._sender.data_to_send():
            self._writer.write(data)
            await self._writer.drain()
