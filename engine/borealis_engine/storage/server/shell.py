"""The I/O layer of a storage node, which connects the `Node` state machine to the network and the disk.

Each connection has a thread (`transport.stream`), which passes messages to the state machine and executes the actions
(effects) that it requests, including disk writes and syncs. So an append never changes threads between the socket and
the disk. The event loop handles infrequent work: the status, fetching from other members, and timers.

Invariants: the state machine is accessed only under `lock`. Its actions are executed in order under that lock, except
for writes, syncs and bulk responses, which the calling thread performs afterwards. `Node.persisted` is called only
after the journal's append has returned. Any disk failure takes the node out of service before another response is sent.
"""

import asyncio
import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from typing import Final, assert_never, cast

from borealis_engine.contract.volume import Epoch, Lsn, VolumeConfig
from borealis_engine.storage.disk.disk import DIRECT_FROM
from borealis_engine.storage.disk.member import Store
from borealis_engine.storage.server.bulk_reads import BulkReads
from borealis_engine.storage.server.clock import CALM_BEAT_S, StallFreeClock
from borealis_engine.storage.server.configuration import ConfigAdopter
from borealis_engine.storage.server.damage import DamageReport
from borealis_engine.storage.server.fault_isolation import isolate_connection, isolate_task
from borealis_engine.storage.server.image_uploads import ImageUploads
from borealis_engine.storage.server.journal_writer import JournalWriter
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.storage.server.node_lender import HANG_S, NodeLender
from borealis_engine.storage.server.pages.answers import Pages
from borealis_engine.storage.server.peer_fetch import PeerFetch
from borealis_engine.storage.server.pulse import Pulse
from borealis_engine.storage.server.space import Space
from borealis_engine.storage.server.spill.keeper import SpillKeeper
from borealis_engine.volume import fastpath
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core.journal import DurableState, Logged
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.core.messages import LONG_HOLD_S, LONG_WATCH, WATCH, Ack, Publish, Refused
from borealis_engine.volume.proto.frames import parse_append
from borealis_engine.volume.transport.channel import Endpoint
from borealis_engine.volume.transport.port import Port
from borealis_engine.volume.transport.stream import Stream
from borealis_engine.volume.transport.tasks import Tasks, watch_job
from borealis_engine.volume.transport.tls import Tls
from borealis_engine.volume.transport.wire_stream import WireStream

log = logging.getLogger(__name__)

BACKLOG_HIGH: Final = 32 << 20  # above this backlog in bytes, the node stops reading its connections
BACKLOG_LOW: Final = 8 << 20

# Effects that block on a disk or a peer
type Work = fx.Persist | fx.StoreImage | fx.ServeLog | fx.ServeFeed | fx.ServeImage | fx.AnswerPages | fx.Adopt


class Shell:
    """Runs a storage node's state machine, and performs the network and disk I/O that it requests.

    `store`, the node's open data directory, is None if the disk is unusable.
    """

    def __init__(
        self,
        *,
        node: Node,
        store: Store | None,
        tls: Tls,
        clock: StallFreeClock,
        metrics: StorageMetrics,
        idle_s: float = CALM_BEAT_S,
    ) -> None:
        self.node = node
        self.store = store
        self.clock = clock
        self.metrics = metrics
        self.dropped = metrics.dropped
        self.endpoint = Endpoint(tls=tls, identity=node.member, generation=lambda: node.config.generation)
        library = fastpath.library()
        self.lender = NodeLender(self, library) if library is not None else None
        self.lock = self.lender.lock if self.lender else threading.Lock()
        self.changed = threading.Condition(cast(threading.Lock, self.lock))  # see `inputs.NodeLock`
        self.cuts = 0  # truncations so far
        self.disk_thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="disk")  # for the event loop
        self.space = Space(store, node, self)
        self._writer = JournalWriter(store, metrics=metrics, space=self.space, fail=self.fail)
        self._configuration = ConfigAdopter(self)
        self._streams: dict[fx.Conn, Stream] = {}
        self.tasks = Tasks(lambda why: self.fail(Exception(why)))
        self._loop: asyncio.AbstractEventLoop | None = None
        self.failure: Exception | None = None  # what took the node out of service
        self.on_damage: DamageReport = lambda subject, error: self.fail(error)
        self.bulk_reads = BulkReads(self, self.lender.tail if self.lender else None)
        self.peer_fetch = PeerFetch(self)
        self._uploads = ImageUploads(self)
        self.spill: SpillKeeper | None = None
        self.pages: Pages | None = None
        if store is not None:
            self.spill = SpillKeeper(self, store)
            self.pages = Pages(self, store, self.spill)
        self.port = Port(self)
        self._closing = False
        self.pulse = Pulse(self, idle_s)

    def start(self) -> None:
        """Start the node's periodic work. This requires a running event loop."""
        self._loop = asyncio.get_running_loop()
        self.tasks.spawn(self.pulse.run())

    # --- inputs --------------------------------------------------------------------------------------------------

    def opened(self, conn: fx.Conn, stream: Stream) -> None:
        """Register a newly accepted connection."""
        with self.lock:
            self._streams[conn] = stream
        if isinstance(stream, WireStream) and self.lender:
            self.lender.attach(conn, stream)

    def received(self, conn: fx.Conn, stream: Stream, data: bytes) -> None:
        """Pass received data to the state machine, and perform the I/O that it requests, in the connection's thread."""
        if isinstance(stream, WireStream) and self.lender and not data:
            self.lender.finish(conn, stream)
            return
        if stream.between_frames and self._extend(conn, stream, data):
            return
        if not (envelopes := stream.decode(data)):
            return
        if len(envelopes) == 1 and envelopes[0].message in (WATCH, LONG_WATCH):
            self._hold_watch(is_long=envelopes[0].message == LONG_WATCH)

        def receive(now: float) -> None:
            for envelope in envelopes:
                self.node.receive(conn, envelope, now)

        self._work_off(self._step(receive), conn)
        if self.node.backlog > BACKLOG_HIGH:
            self.wait_for_disk(BACKLOG_LOW)

    def _hold_watch(self, *, is_long: bool) -> None:
        """Delay the response to a reader instance that asks whether the writer has failed (long polling).

        The delay makes idle readers ask less often. It ends early if the writer's lease expires, or if this node goes
        out of service. `is_long` means that the reader has asked for a delay of up to LONG_HOLD_S seconds.
        """
        acceptor = self.node.acceptor
        with self.lock:
            until = time.monotonic() + (LONG_HOLD_S if is_long else acceptor.choose_hold(self.clock.now()))
            while not (self.node.unfit or self._closing):
                seconds = min(until - time.monotonic(), acceptor.lease_left(self.clock.now()))
                if seconds <= 0:
                    return
                self.changed.wait(seconds)

    def _extend(self, conn: fx.Conn, stream: Stream, frame: bytes) -> bool:
        """Handle an ordinary append on the fast path: validate, write, sync and acknowledge it in this thread.

        Return False, and do nothing, if the message is anything else.
        """
        node = self.node
        store = self.store
        append = parse_append(frame, node.config.generation, node.member)
        if append is None or store is None:
            return False
        epoch, number, lsn, durable, beat, data = append
        with self._whole():
            after = node.fast_path.extend(conn, epoch, number, lsn, durable, beat, len(data), self.clock.now())
        if after is None:
            return False
        if self._writer.sync(conn, len(data), store.journal.extend, lsn, data, after):
            self.extended(conn, stream, epoch, after.flush, beat)
            self.fill_ahead()
        return True

    def extended(self, conn: fx.Conn, stream: Stream, epoch: Epoch, flush: Lsn, beat: int) -> None:
        """Acknowledge a log append that took the fast path and has now been synced.

        `flush` is the LSN at which the synced log ends, and `beat` is the sequence number of the leader's message. If
        other messages arrived during the sync, the node's state machine decides which responses to send.
        """
        node = self.node
        work: list[Work] = []
        with self._whole():
            steady = node.extended(conn)
            feeding = node.feeding
            if steady:
                stream.send(Ack(epoch, flush, beat, feeding))
            if feeding or not steady:
                work = self._carry_out()
                self.changed.notify_all()
        self._work_off(work, conn)

    def closed(self, conn: fx.Conn) -> None:
        """Release the uploads, log streams and protocol state of a closed connection."""
        self._uploads.closed(conn)
        if self.pages is not None:
            self.pages.closed(conn)
        with self.lock:
            del self._streams[conn]
            self.bulk_reads.closed(conn)
        self.input(lambda now: self.node.closed(conn))

    def input(self, give: Callable[[float], None]) -> None:
        """Pass an input to the node's state machine, and execute the I/O that the state machine then requests.

        `give` delivers the input. It is called with the current time while the lock is held. Disk writes are handed to
        a background thread.
        """
        work = self._step(give)
        if work:
            job = self.disk_thread.submit(isolate_task, partial(self._work_off, work), self.fail)
            watch_job(job, "the work on the disk")

    def _step(self, give: Callable[[float], None]) -> list[Work]:
        """Pass an input to the state machine by calling `give` with the current time.

        Execute the resulting actions that do not block, and return the blocking ones for the caller to run.
        """
        with self._whole():
            give(self.clock.now())
            return self._carry_out()

    @contextmanager
    def _whole(self) -> Iterator[None]:
        """Hold the lock while the block updates the node's state machine.

        An unexpected error takes the node out of service, because the state may have been only partly updated.
        """
        with self.lock:
            try:
                yield
            except Exception as error:
                self._failed(error)
                raise

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Durably adopt `config` if it is a newer one of this cluster. Return the current configuration."""
        kept = self._configuration.adopt(config)
        self.pulse.stir()
        return kept

    def fail(self, error: Exception) -> None:
        """Take the node out of service permanently."""
        with self.lock:
            self._failed(error)

    def _failed(self, error: Exception) -> None:
        self.failure = self.failure or error
        self.node.failed(str(error) or type(error).__name__)
        self._carry_out()

    @property
    def syncing(self) -> bool:
        """Return whether an append is being written to disk."""
        return self._writer.syncing or bool(self.lender and self.lender.lock.syncing_since)

    # --- effects, under the lock ---------------------------------------------------------------------------------

    def _carry_out(self) -> list[Work]:
        """Execute the non-blocking actions that the node's state machine has requested, such as sending replies.

        Return the actions that may block on the disk or on a peer, for the caller to run.
        """
        left: list[Work] = []
        while effects := self.node.effects():
            for effect in effects:
                match effect:
                    case fx.Send(conn=conn, message=message):
                        if isinstance(message, Refused):
                            self.metrics.refused(message.reason)
                        if conn in self._streams:
                            self._streams[conn].send(message)
                    case (
                        fx.Persist()
                        | fx.StoreImage()
                        | fx.ServeLog()
                        | fx.ServeFeed()
                        | fx.ServeImage()
                        | fx.AnswerPages()
                        | fx.Adopt()
                    ):
                        left.append(effect)
                    case _:
                        self._carry_out_rare(effect)
        return left

    def _carry_out_rare(self, effect: fx.NodeEffect) -> None:
        self.pulse.stir()
        match effect:
            case fx.Readable():
                self.changed.notify_all()
            case fx.Close(conn=conn, reason=reason):
                if conn in self._streams:
                    log.warning("closing a connection: %s", reason)
                    self._streams[conn].close(reason)
            case fx.PullImage() | fx.LoadImage() | fx.Pull() | fx.CancelPull():
                if self._loop is not None:
                    self._loop.call_soon_threadsafe(self.peer_fetch.start_transfer, effect)
            case fx.Truncated(end=end):
                self.cuts += 1
                log.info(
                    "truncated the transaction log to match the current leader's",
                    extra={"lsn": end, "epoch": self.node.durable.promised},
                )
                self.bulk_reads.truncated(end)
            case fx.KeepImages(retain=retain):
                if self.pages is not None:
                    self.pages.inventory.follow(retain)
            case fx.OutOfService(reason=reason):
                log.error("storage node is out of service: %s", reason)
                # Feeds close: a reader must not take this node's last durable LSN for the volume's
                self.changed.notify_all()
            case (
                fx.Send()
                | fx.Persist()
                | fx.StoreImage()
                | fx.ServeLog()
                | fx.ServeFeed()
                | fx.ServeImage()
                | fx.Adopt()
                | fx.AnswerPages()
            ):
                raise AssertionError(f"{effect} is carried out elsewhere")
            case _:
                assert_never(effect)

    def stream(self, conn: fx.Conn) -> Stream | None:
        """Return a connection, or None once it is closed. The caller holds the lock."""
        return self._streams.get(conn)

    # --- work, in a thread that may wait -------------------------------------------------------------------------

    def _work_off(self, work: list[Work], conn: fx.Conn | None = None) -> None:
        pending = deque(work)
        while pending:
            match effect := pending.popleft():
                case fx.Persist():
                    pending.extend(self._persist(effect, conn))
                case fx.Adopt(config=config):
                    self.configure(config)  # before this connection's next message is taken
                case fx.StoreImage():
                    self.pulse.stir()
                    self._for_one(effect.conn, partial(self._uploads.store_piece, effect))
                case fx.ServeLog() | fx.ServeFeed() | fx.ServeImage():
                    self._for_one(effect.conn, partial(self.bulk_reads.serve, effect))
                case fx.AnswerPages():
                    if isinstance(effect.request, Publish):
                        self.pulse.stir()
                    if self.pages is not None:  # else the node is out of service
                        self._for_one(effect.conn, partial(self.pages.answer, effect))
                case _:
                    assert_never(effect)

    def _for_one(self, conn: fx.Conn, work: Callable[[], None]) -> None:
        with self.lock:
            stream = self.stream(conn)
        isolate_connection(work, stream, self.metrics.dropped)

    def _persist(self, persist: fx.Persist, conn: fx.Conn | None) -> list[Work]:
        """Write and sync journal records, in the thread of `conn` or a background thread. Return follow-up work."""
        store = self.store
        before = self.node.durable
        self.pulse.stir()
        size = sum(len(record.data) for record in persist.records if isinstance(record, Logged))
        if store is None or not self._writer.sync(conn, size, store.journal.append, persist.records):
            return []
        work = self._step(lambda now: self.node.persisted(persist.token))
        with self.lock:
            self.changed.notify_all()
        _log_decision(before, self.node.durable)
        if size < DIRECT_FROM:  # else more comes, and zeros in the page cache would have to be written out before it
            self.fill_ahead()
        return work

    def wait_for_disk(self, backlog: int) -> None:
        """Block until at most `backlog` bytes of log are queued for writing, or the node is out of service."""
        with self.lock:
            self.changed.wait_for(lambda: self.node.backlog <= backlog or self.node.unfit)

    def fill_ahead(self) -> None:
        """Start preallocating journal space in the background if little is left."""
        self._writer.fill_ahead()

    # --- the event loop ------------------------------------------------------------------------------------------

    def relieve_readers(self) -> None:
        """Start new threads for connections whose threads are blocked on disk I/O. The caller holds the lock."""
        if self.lender:
            self.lender.check()
        if (hanging := self._writer.hanging(HANG_S)) is not None:
            self.port.relieve(*hanging)

    async def aclose(self) -> None:
        """Close the connections and stop the tasks, after waiting for any append in progress."""

        def stop() -> None:
            self.port.stop()
            self.disk_thread.shutdown()
            if self.spill is not None:
                self.spill.stop()
            self._writer.close()

        with self.lock:
            self._closing = True
            self.changed.notify_all()
        self.port.close()
        await self.tasks.aclose()
        if self.pages is not None:
            await self.pages.fetch.aclose()
        await asyncio.to_thread(stop)


def _log_decision(before: DurableState, after: DurableState) -> None:
    """Write a log message if the last sync recorded a vote for a new leader, or the start of a new epoch."""
    if after.promised != before.promised:
        log.info(
            "voted for %s as the leader of a new epoch",
            after.owner,
            extra={"epoch": after.promised, "lsn": after.flush},
        )
    if after.epoch != before.epoch:
        log.info("joined the epoch of a newly elected leader", extra={"epoch": after.epoch, "lsn": after.flush})
