"""Sends a storage node's large responses: log ranges, log streams and the initial page image.

The node's protocol state machine has already permitted each request. Each response is sent by its connection's own
thread, which reads no further request meanwhile. A log stream that is nearly caught up is sent by the C library
(`transport.log_tail`), which returns to this module for anything but more log of the same epoch history.

Invariant: after each wait, the state machine is asked again whether the data may still be sent. So truncated log is
never sent, a log stream never passes the LSN up to which the node may serve log, and all streams end when the node goes
out of service.
"""

import time
from typing import Final, Protocol, assert_never

from borealis_engine.contract.volume import Lsn
from borealis_engine.storage.disk.errors import DiskCorrupt, Exhausted, ImageUnknown, LogDamaged, LogUnknown, StoreError
from borealis_engine.storage.disk.journal import Journal
from borealis_engine.storage.disk.member import Store
from borealis_engine.storage.server.catchup_throttle import PIECE, CatchupThrottle
from borealis_engine.storage.server.damage import DamageReport
from borealis_engine.storage.server.inputs import NodeLock
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.volume.core.effects import Conn, ServeFeed, ServeImage, ServeLog
from borealis_engine.volume.core.messages import Feed, ImageData, LogData
from borealis_engine.volume.fastpath.layout import TAIL_LOG
from borealis_engine.volume.transport.log_tail import LogTail
from borealis_engine.volume.transport.stream import Stream
from borealis_engine.volume.transport.wire_stream import WireStream

FEED_SILENCE_S: Final = 1.0  # an empty Feed is the node's keepalive
BATCH_S: Final = 0.1  # between two pieces of a batched feed that has caught up
RESTING_S: Final = 0.5  # the same once no log has come for REST_AFTER_S
REST_AFTER_S: Final = 10.0
PACE_S: Final = 0.03  # between two pieces of a paced feed


class ReadsHost(NodeLock, Protocol):
    """The part of a storage node's I/O layer (`Shell`) that is used to send log and the initial page image."""

    store: Store | None
    metrics: StorageMetrics
    on_damage: DamageReport
    cuts: int  # truncations so far

    def stream(self, conn: Conn) -> Stream | None:
        """Return the socket stream of connection `conn`; None once closed. The caller holds the node's lock."""

    def fail(self, error: Exception) -> None:
        """Take the node out of service permanently."""


class BulkReads:
    """Serves log reads, log streams and downloads of the initial page image."""

    def __init__(self, shell: ReadsHost, tail: LogTail | None) -> None:
        self._shell = shell
        self._tail = tail
        self._fed: dict[Conn, Lsn] = {}  # up to where each feed was sent
        self._lent = {} if tail is None else tail.feeds  # the same, of what the library sends
        self._throttle = CatchupThrottle()
        self.salvaged: Journal | None = None  # the journal of a damaged disk, whose intact parts are still served

    def closed(self, conn: Conn) -> None:
        """Discard the log streaming state of a closed connection. The caller holds the storage node's lock."""
        self._fed.pop(conn, None)
        self._lent.pop(conn, None)

    def truncated(self, end: Lsn) -> None:
        """After a truncation of the log at `end`, close the log streams that were sent bytes beyond that LSN.

        Their readers then reconnect, and continue from their last complete record. The caller holds the node's lock.
        """
        if self._tail is not None:
            self._tail.discard()
        for conn, fed in (*self._fed.items(), *((conn, feed.sent) for conn, feed in self._lent.items())):
            stream = self._shell.stream(conn)
            if fed > end and stream is not None:
                stream.close(f"the log was truncated at {end}")

    def serve(self, effect: ServeLog | ServeFeed | ServeImage) -> None:
        """Send the complete response to a request for log or for the initial page image."""
        with self._shell.lock:
            stream = self._shell.stream(effect.conn)
        if stream is None:
            return
        try:
            match effect:
                case ServeLog():
                    self._log(effect, stream)
                case ServeFeed():
                    self._feed(effect, stream)
                case ServeImage():
                    self._image(effect, stream)
                case _:
                    assert_never(effect)
        except (LogUnknown, ImageUnknown, Exhausted) as error:
            stream.close(str(error))
        except DiskCorrupt as error:
            stream.close(str(error))
            self._damaged(effect, error)
        except StoreError as error:
            stream.close(str(error))
            self._shell.fail(error)

    def _damaged(self, effect: ServeLog | ServeFeed | ServeImage, error: DiskCorrupt) -> None:
        self._shell.metrics.corrupt.inc()
        if isinstance(effect, ServeImage):
            self._shell.on_damage(effect.image, error)
        elif isinstance(error, LogDamaged):
            self._shell.on_damage(error.file, error)
        else:
            self._shell.fail(error)

    def _read(self, start: Lsn, upto: Lsn, limit: int) -> bytes:
        if (store := self._shell.store) is not None:
            return store.journal.read(start, upto, limit=limit)
        if self.salvaged is None:
            raise LogUnknown("no disk")
        try:
            return self.salvaged.read(start, upto, limit=limit)
        except DiskCorrupt as error:
            raise LogUnknown(f"not here either: {error}") from error

    def _log(self, effect: ServeLog, stream: Stream) -> None:
        at = effect.start
        upto = effect.upto
        node = self._shell.node
        while stream.open:
            data = self._read(at, upto, self._throttle.piece)
            with self._shell.lock:
                served = node.serves(effect.epoch)
                flush = node.durable.flush
            if not served:
                stream.close("the log of this epoch is not served any more")
                return
            last = at + len(data) >= upto
            stream.send_bulk(LogData(lsn=at, data=data, last=last))
            time.sleep(self._throttle.pause(len(data), flush=flush))
            at = Lsn(at + len(data))
            if last:
                return

    def _feed(self, effect: ServeFeed, stream: Stream) -> None:
        shell = self._shell
        node = self._shell.node
        sent = effect.start
        told = None
        grew_at = time.monotonic()
        if effect.batched:
            pause = BATCH_S
        elif effect.paced:
            pause = PACE_S
        else:
            pause = 0.0
        while stream.open:
            with shell.lock:
                cuts = shell.cuts
                at = node.serving.resume(sent)
                upto = node.readable
            if at is None:  # the reader learns why when it asks again
                stream.close(f"the log from {sent} was dropped before it was sent")
                return
            sent = at
            data = self._read(at, upto, PIECE)
            with shell.lock:
                history = node.feed_history
                if node.unfit:
                    stream.close(f"out of service: {node.unfit}")
                    return
                if shell.cuts != cuts or sent + len(data) > max(sent, node.readable):
                    continue  # truncated while it was read
                self._fed[effect.conn] = Lsn(sent + len(data))
            stream.send_bulk(Feed(lsn=sent, durable=upto, data=data, history=history if history != told else None))
            told = history
            sent = Lsn(sent + len(data))
            grew_at = time.monotonic() if data else grew_at
            if self._tail is not None and isinstance(stream, WireStream) and upto - sent < TAIL_LOG:
                sent = self._lend_feed(effect.conn, stream, sent, upto, told, pause)
            elif sent >= upto:
                is_resting = effect.batched and time.monotonic() - grew_at > REST_AFTER_S
                self._await_news(stream, upto, told, RESTING_S if is_resting else pause)

    def _lend_feed(self, conn: Conn, stream: WireStream, sent: Lsn, upto: Lsn, told: object, pause: float) -> Lsn:
        """Hand a client's log stream to the C fast path, and return the LSN up to which the log has then been sent.

        The call blocks until something occurs that only Python handles, such as a change of the epoch history.

        `sent` is the end of the log sent so far. `upto` and `told` are the durable LSN and the epoch history that the
        client last received. `pause` is the delay between sends in seconds.
        """
        assert self._tail is not None
        node = self._shell.node
        with self._shell.lock:
            if node.unfit or node.feed_history != told:
                return sent
            feed = self._tail.add_feed(conn, sent, upto, pause)
        stream.follow(self._tail, feed, FEED_SILENCE_S)
        return Lsn(feed.sent)

    def _await_news(self, stream: Stream, upto: Lsn, told: object, pause: float) -> None:
        """Wait until there is new log or a new epoch history to send, or until the next keepalive is due.

        `upto` and `told` are the durable LSN and the history that the client last received. `pause` is the polling
        interval in seconds; if it is 0, wait for a notification instead.
        """
        node = self._shell.node

        def has_news() -> bool:
            return node.readable != upto or node.feed_history != told or bool(node.unfit) or not stream.open

        if not pause:
            with self._shell.lock:
                self._shell.changed.wait_for(has_news, FEED_SILENCE_S)
            return
        until = time.monotonic() + FEED_SILENCE_S
        while time.monotonic() < until:
            time.sleep(pause)
            with self._shell.lock:
                if has_news():
                    return

    def _image(self, effect: ServeImage, stream: Stream) -> None:
        store = self._shell.store
        if store is None:
            raise ImageUnknown("no disk")
        size = store.images.size(effect.image)
        for offset, data in store.images.pieces(effect.image):
            if not stream.open:
                return
            stream.send_bulk(ImageData(image=effect.image, size=size, offset=offset, data=data))
