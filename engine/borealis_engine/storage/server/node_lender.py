"""Hands a storage node's append path to the native library (`lend`), and merges the results back (`take_back`).

Invariants: the C library's progress is applied to the state machine (`node_fastpath`) before anything else accesses it.
An append that is still being written at that moment is completed here, as if Python had started it. The library is
disabled while a damaged file is repaired, because the repair writes through the page cache.
"""

import ctypes
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final, Protocol

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.storage.disk.errors import StoreError
from borealis_engine.storage.disk.member import Store
from borealis_engine.storage.disk.records import LOGGED
from borealis_engine.storage.server.clock import StallFreeClock
from borealis_engine.storage.server.inputs import NodeLock
from borealis_engine.storage.server.metrics import SYNC_SECONDS, StorageMetrics
from borealis_engine.volume.core.effects import Conn
from borealis_engine.volume.core.errors import SafetyViolated
from borealis_engine.volume.core.journal import DurableState
from borealis_engine.volume.fastpath import layout
from borealis_engine.volume.transport.lending_lock import LendingLock
from borealis_engine.volume.transport.log_tail import LogTail
from borealis_engine.volume.transport.port import Port
from borealis_engine.volume.transport.stream import Stream
from borealis_engine.volume.transport.wire import identity
from borealis_engine.volume.transport.wire_stream import WireStream

HANG_S: Final = 0.1  # a connection whose thread is blocked on disk I/O for longer gets another thread


@dataclass(frozen=True, slots=True, kw_only=True)
class _Unfinished:
    """Appends from one connection that the C fast path was still writing to disk when Python took over."""

    conn: Conn
    epoch: Epoch
    lsn: Lsn
    beat: int
    after: DurableState  # the node's state once they are durable
    offset: int  # in the journal's file
    file_end: int
    batch: int
    began_at: float  # of time.monotonic


class LenderHost(NodeLock, Protocol):
    """The part of the node's I/O layer (`Shell`) that is needed to hand appends over to the C fast path."""

    store: Store | None
    clock: StallFreeClock
    metrics: StorageMetrics
    port: Port
    failure: Exception | None  # what took the node out of service

    def extended(self, conn: Conn, stream: Stream, epoch: Epoch, flush: Lsn, beat: int) -> None:
        """Acknowledge to the leader a log append that took the fast path and has now been synced to disk.

        `flush` is the LSN up to which the log is synced, and `beat` is the sequence number of the leader's message.
        """

    def fill_ahead(self) -> None:
        """Start preallocating journal space in the background if little is left."""

    def fail(self, error: Exception) -> None:
        """Take the node out of service permanently."""


class NodeLender:
    """Hands a storage node's log appends over to the C fast path, and takes them back when Python needs the node.

    The node's I/O layer (`Shell`) uses this object's `lock` to guard the node's state.
    """

    def __init__(self, shell: LenderHost, library: ctypes.CDLL) -> None:
        self._shell = shell
        self._unfinished: _Unfinished | None = None  # set when the node is taken back, reset by `finish`
        self._relieved = False  # another thread reads the connection of what is unfinished
        self._progressed = False  # the library took appends since `fill_ahead` ran last
        self._withheld = False
        self._member = identity(shell.node.member)
        self.tail = LogTail(library, shell.node)
        self.lock = LendingLock(library, self, SYNC_SECONDS)

    def attach(self, conn: Conn, stream: WireStream) -> None:
        """Allow the native C library to handle the log appends that arrive on this connection, bypassing Python."""
        stream.attach(self.lock, conn)

    # --- transport.lending_lock.Lender, under the lock -------------------------------------------------------------

    def lend(self, terms: layout.NodeTerms) -> bool:
        """Prepare to hand log appends over to the C fast path. Return False if Python has to keep handling them.

        `terms` is filled with the state that the C code needs, such as the leader's connection and epoch, and the
        journal position at which to write.
        """
        node = self._shell.node
        store = self._shell.store
        holder = self._shell.node.fast_path.holder
        if holder is None or store is None or node.unfit or self._withheld:
            return False
        frontier = store.journal.frontier()
        if frontier is None:
            return False
        flush = node.durable.flush
        remaining = max(0, node.space_limit.upto - node.durable.flush)
        terms.conn, terms.epoch, terms.stream = holder
        terms.flush = flush
        terms.durable = node.fast_path.durable
        terms.generation = node.config.generation
        terms.fd = frontier.descriptor
        terms.kind = LOGGED
        terms.nonce = layout.Nonce.from_buffer_copy(frontier.nonce)
        terms.file_end = frontier.end
        terms.file_limit = min(frontier.limit, frontier.end + remaining)
        terms.batch = frontier.batch
        terms.clock_read, terms.clock_base, terms.clock_most = self._shell.clock.read
        terms.member = self._member
        terms.feeding = node.feeding
        terms.tail = self.tail.pointer if self.tail.feeds else None
        return True

    def publish(self) -> None:
        """Tell the C code that streams log to replicas up to which LSN this node's log is now readable."""
        self.tail.publish()

    def take_back(self, progress: layout.NodeProgress) -> None:
        """Update the node's state machine, journal and metrics with the appends that the C fast path has handled."""
        node = self._shell.node
        store = self._shell.store
        if store is None:
            return
        try:
            if progress.appends:
                self._progressed = True
                durable = Lsn(progress.durable)
                after = node.fast_path.take_back(progress.bytes, durable, progress.beat, progress.heard_at)
                points = range(progress.points)
                frames = [(Lsn(progress.point_lsns[at]), progress.point_offsets[at]) for at in points]
                store.journal.advance(frames, after, end=progress.file_end, batch=progress.batch)
                self._shell.metrics.syncs(progress.sync_counts, progress.bytes, progress.sync_seconds)
            if progress.announced:
                node.fast_path.take_announced(Lsn(progress.announced), self._shell.clock.now())
            if progress.heartbeat_at:
                node.fast_path.take_heartbeat(progress.heartbeat_at)
            if progress.unfinished:
                self._unfinished = self._take_unfinished(progress)
                self._relieved = False
        except (SafetyViolated, StoreError) as error:
            self._shell.failure = self._shell.failure or error
            node.failed(f"the fast path: {error}")

    def _take_unfinished(self, progress: layout.NodeProgress) -> _Unfinished:
        """Inform the node's state machine of a log append that the C fast path is still writing to disk.

        Return the details that `finish` needs to complete the append in Python.
        """
        conn = Conn(progress.unfinished_conn)
        epoch = Epoch(progress.unfinished_epoch)
        beat = progress.unfinished_beat
        lsn = Lsn(progress.unfinished_lsn)
        size = progress.unfinished_size
        durable = Lsn(progress.unfinished_durable)
        stream = progress.unfinished_stream
        heard_at = progress.unfinished_heard_at
        after = self._shell.node.fast_path.extend(conn, epoch, stream, lsn, durable, beat, size, heard_at)
        if after is None:
            raise SafetyViolated(f"an append of {size} bytes at {lsn} is being written although the core refuses it")
        return _Unfinished(
            conn=conn,
            epoch=epoch,
            lsn=lsn,
            beat=beat,
            after=after,
            offset=progress.unfinished_offset,
            file_end=progress.unfinished_file_end,
            batch=progress.unfinished_batch,
            began_at=progress.unfinished_began_at,
        )

    # --- from the shell -------------------------------------------------------------------------------------------

    def finish(self, conn: Conn, stream: WireStream) -> None:
        """Complete an append that the C fast path was still writing to disk when Python took over.

        Call this once the write has returned. If it failed, `stream.error` has the error.
        """
        try:
            self._finish(conn, stream)
        except Exception as error:
            self._shell.fail(error)
            raise

    def _finish(self, conn: Conn, stream: WireStream) -> None:
        shell = self._shell
        error = stream.error
        with self.lock:
            done, self._unfinished = self._unfinished, None
            store = shell.store
            shell.changed.notify_all()
            if done is None or store is None:
                return  # the node is out of service
            if not error:
                store.journal.advance([(done.lsn, done.offset)], done.after, end=done.file_end, batch=done.batch)
                shell.metrics.synced(done.after.flush - done.lsn, time.monotonic() - done.began_at)
        if error:
            shell.fail(store.journal.fail(OSError(error, os.strerror(error))))
        else:
            shell.extended(conn, stream, done.epoch, done.after.flush, done.beat)

    def check(self) -> None:
        """If a journal write of the C fast path hangs, start another thread to keep reading the leader's connection.

        The caller holds the node's lock.
        """
        if self._unfinished is not None and not self._relieved:
            since = self.lock.syncing_since
            if since and time.monotonic() - since > HANG_S:
                self._relieved = True  # once: two readers of one connection would tear its frames apart
                self._shell.port.relieve(self._unfinished.conn, None)

    def fill_ahead(self) -> None:
        """Preallocate journal space if the native library has appended since the last call."""
        if self._progressed:
            self._progressed = False
            self._shell.fill_ahead()

    @contextmanager
    def withheld(self) -> Iterator[None]:
        """Disable the native fast path for the duration of the block, after waiting for any append in flight."""
        with self.lock:
            self._withheld = True
            self._shell.changed.wait_for(lambda: self._unfinished is None or self._shell.node.unfit)
        try:
            yield
        finally:
            with self.lock:
                self._withheld = False
