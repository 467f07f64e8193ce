"""The agent's side of the gate: appends the writer's binlog to the volume, and releases commits once they are durable.

Invariant: a binlog sync is acknowledged only when the durable LSN covers every complete transaction that the file
contained at the time of the call. Any failure ends the leadership, and with it the server.

A large write sends *early* requests before its sync, which are acknowledged once the file is read that far. They
release no commit. This keeps the unread part of the binlog small, and everything before it can be evicted from disk.

mysqld collects the next commit group while one waits here, so the agent needs no group commit of its own. Small groups
use the native fast path (mysql/fastpath/source_mysql.c). Each method takes control back from the fast path before it
reads or changes a position.
"""

import asyncio
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, cast

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.formats.records import Framer, Kind
from borealis_engine.engines.mysql.log.binlog_tail import BinlogTail
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.volume.client.errors import Cause
from borealis_engine.volume.client.log.latency import Latency
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.fastpath import layout

REQUEST: Final = struct.Struct("=QQ")  # number and size of the binlog's file (preload/gate.c)
EARLY: Final = 1 << 63  # flag in the file number that marks an early request
AHEAD: Final = 2 << 20  # bytes in flight beyond the durable LSN; more would only wait in six connections' buffers
AGAIN_S: Final = 0.05  # delay before retrying an append that did not fit, unless the durable LSN advances first
LONGEST_DELAY_S: Final = 1.0  # maximum delay of one commit group while the writer is throttled


class Gate(asyncio.Protocol):
    """Holds back one mysqld's commits at the binlog sync, until their transactions are durable on the volume.

    Invariant: the durable LSN (`_durable`) is at most the end of the log passed to the volume (`_offered`), which is at
    most the end of the log built from the binlog (`end`).
    """

    source = "source_mysql"

    def __init__(self, leadership: Leadership, tail: BinlogTail, start: Lsn, latency: Latency) -> None:
        self.rate: float | None = None  # bytes per second to which commits are throttled; None means no limit
        self._tail = tail
        self._answered = start
        self._leadership = leadership
        self._latency = latency
        self._loop = asyncio.get_running_loop()
        self._framer = Framer(start)
        self._offered = self._durable = start
        self._transport: asyncio.Transport | None = None
        self._request = b""  # the part of the next request received so far
        self._reading = False  # a sync waits, and not all of its transactions are framed
        self._is_early = False  # that request is an early one
        self._awaited: Lsn | None = None  # the LSN that must become durable for the waiting sync, if there is one
        self._notes: list[tuple[Kind, bytes]] = []  # records of the agent that wait for the end of a transaction
        self._paused = False
        self._timer: asyncio.Handle | None = None  # the scheduled call of `_pass_on`
        self._slowed_until = 0.0

    @property
    def end(self) -> Lsn:
        """Return the end LSN of the log records built from the binlog so far."""
        self._leadership.take_back()
        return self._framer.end

    @property
    def tail(self) -> BinlogTail:
        """Return the binlog reader. Its state is valid only until the caller's next await."""
        self._leadership.take_back()
        return self._tail

    @property
    def answered(self) -> Lsn:
        """Return the end LSN of the most recently acknowledged binlog sync."""
        self._leadership.take_back()
        return self._answered

    @property
    def durable(self) -> Lsn:
        """Return the durable LSN."""
        self._leadership.take_back()
        return self._durable

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Accept mysqld's only connection. A second connection ends the leadership."""
        if self._transport is None:
            self._transport = cast(asyncio.Transport, transport)
        else:
            self._leadership.end("a second process has connected to the gate", Cause.UNACKNOWLEDGED)

    def data_received(self, data: bytes) -> None:
        """Parse a sync request from mysqld, and start appending its transactions to the volume."""
        self._parse(data)
        self._pass_on()

    def connection_lost(self, exc: Exception | None) -> None:
        """End the leadership, because mysqld has exited."""
        self._leadership.end("MySQL has closed its log connection, as it does when it exits", Cause.SERVER_DIED)

    def note_durable(self, lsn: Lsn) -> None:
        """Advance the durable LSN, release the commits that it covers, and resume appending."""
        self._durable = max(self._durable, lsn)
        self._latency.durable(lsn, time.monotonic())
        self._answer()
        if self._framer.out or self._reading:
            self._go_on(0)

    def add_note(self, kind: Kind, body: bytes) -> None:
        """Append a record that is not a transaction, such as table checksums or padding, to the volume's log.

        If a transaction has been only partly copied from the binlog, the record follows that transaction.
        """
        self._notes.append((kind, body))
        self._pass_on()

    @contextmanager
    def paused(self) -> Iterator[bool]:
        """Stop reading the binlog while the context is active. Yield whether the log ends at a record boundary."""
        self._paused = True
        self._leadership.take_back()
        try:
            yield not self._framer.left
        finally:
            self._paused = False
            self._go_on(0)

    def close(self) -> None:
        """Close the binlog and the connection, after the leadership has ended."""
        self._reading = False
        self.tail.close()
        if self._transport is not None:
            self._transport.abort()

    # --- client.log.log_stream.LogStream

    @property
    def lendable(self) -> bool:
        """Return whether the fast path can take over: no log is pending, and commits are not paused or throttled."""
        transport = self._transport
        framer = self._framer
        if transport is None or transport.is_closing() or transport.get_write_buffer_size() or not self._tail.lendable:
            return False
        return not (framer.out or framer.left or self._reading or self._notes or self._paused or self.rate)

    def describe(self, state: layout.LeaderState) -> tuple[bytes, bytes]:
        """Copy the commit path's state into `state`, so that the native fast path can take over.

        Return the log that is waiting to be appended, which is always empty, and any partly received sync request.
        """
        assert self._transport is not None
        self._tail.describe(state.binlog)
        state.end = self._offered
        state.reported = self._answered
        state.reply_wanted = self._awaited is not None
        state.source_fd = self._transport.get_extra_info("socket").fileno()
        state.source_result = 0
        state.groups = state.pieces_waiting = state.last_group = 0
        self._latency.describe(state)
        return b"", self._request

    def keep(self, rest: bytes) -> None:
        """Continue handling commits in Python, because the native fast path has declined to take over.

        No action is needed: the fast path was offered only a copy of the state, including mysqld's unparsed input
        `rest`.
        """

    def lend(self) -> None:
        """Stop reading from mysqld's connection, so that the native fast path can read it."""
        assert self._transport is not None
        self._transport.pause_reading()

    def take_back(self, state: layout.LeaderState, waiting: bytes, rest: bytes) -> None:
        """Resume handling commits in Python, from the `state` at which the native fast path has stopped.

        `waiting` is log that is not appended to the volume yet, and `rest` is unparsed input from mysqld.
        """
        assert self._transport is not None
        self._tail.take_back(state.binlog)
        self._latency.take_back(state)
        self._framer.out += waiting
        self._framer.end = Lsn(state.end)
        self._offered = Lsn(state.offered)
        self._durable = Lsn(state.durable)
        self._answered = Lsn(state.reported)
        self._awaited = Lsn(state.end) if state.reply_wanted else None
        self._transport.resume_reading()
        self._request = b""
        self._parse(rest)
        self._go_on(0)

    def _parse(self, data: bytes) -> None:
        self._request += data
        if len(self._request) >= REQUEST.size:
            number, size = REQUEST.unpack(self._request)
            self._is_early = number >= EARLY
            self._tail.extend(number % EARLY, size, is_early=self._is_early)
            self._request = b""
            self._reading = True

    def _pass_on(self) -> None:
        """Convert the next chunk of binlog into log records, and append as much as the volume can accept."""
        framer = self._framer
        leadership = self._leadership
        leadership.take_back()
        if leadership.ended.done():
            return
        while self._notes and not framer.left:
            framer.add_record(*self._notes.pop(0))
        if self._reading and not self._paused and not framer.out:
            try:
                self._reading = not self._tail.read(framer)
            except ServerDied as error:
                leadership.end(str(error), Cause.SERVER_DIED)
                return
            if not self._reading and self._is_early:
                self._release()
            elif not self._reading:
                self._awaited = framer.whole
        if framer.out and (capacity := min(leadership.capacity, AHEAD - (self._offered - self._durable))) > 0:
            self._offer(bytes(memoryview(framer.out)[:capacity]))
        self._answer()
        if framer.out:
            self._go_on(AGAIN_S)
        elif (self._reading and not self._paused) or (self._notes and not framer.left):
            self._go_on(0)

    def _offer(self, data: bytes) -> None:
        del self._framer.out[: len(data)]
        lsn, self._offered = self._offered, Lsn(self._offered + len(data))
        self._latency.offered(self._offered, len(data), time.monotonic())
        self._leadership.append_wal(lsn, data)

    def _go_on(self, seconds: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(seconds, self._pass_on) if seconds else self._loop.call_soon(self._pass_on)

    def _answer(self) -> None:
        if self._awaited is None or self._durable < self._awaited:
            return
        size = self._awaited - self._answered
        self._answered, self._awaited = self._awaited, None
        if self.rate is None:
            self._release()
            return
        now = self._loop.time()
        self._slowed_until = max(now, self._slowed_until + min(size / self.rate, LONGEST_DELAY_S))
        self._loop.call_later(self._slowed_until - now, self._release)

    def _release(self) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(b"\1")
