"""The agent's side of the gate: it takes a writer's binlog to the volume, and lets commits pass once they are durable.

Invariant: a sync of the binlog gets its answer only when D covers every whole transaction that the file had at that
call. No other answer is ever sent: whatever fails, the leadership ends and the server with it.

mysqld gathers the next group of commits while one waits here, so there is no group commit of the agent's own.
"""

import asyncio
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, cast

from borealis_engine.client.errors import Cause
from borealis_engine.client.log.latency import Latency
from borealis_engine.client.log.leadership import Leadership
from borealis_engine.contract.volume import Lsn
from borealis_engine.host.errors import ServerDied
from borealis_engine.mysql.formats.records import Framer, Kind
from borealis_engine.mysql.log.binlog_tail import BinlogTail

REQUEST: Final = struct.Struct("=QQ")  # number and size of the binlog's file (preload/gate.c)
AHEAD: Final = 2 << 20  # bytes above D; more would only wait in the buffers of six connections
AGAIN_S: Final = 0.05  # until the volume is asked again for room, unless D moves
LONGEST_DELAY_S: Final = 1.0  # of one group of commits, while the writer is slowed


class Gate(asyncio.Protocol):
    """The connection of one mysqld. Positions obey `_durable <= _offered <= end`."""

    def __init__(self, leadership: Leadership, tail: BinlogTail, start: Lsn, latency: Latency) -> None:
        self.tail = tail
        self.answered = start  # the end of the log that the last sync has waited for
        self.rate: float | None = None  # bytes a second to which commits are slowed; None: they are not
        self._leadership, self._latency, self._loop = leadership, latency, asyncio.get_running_loop()
        self._framer = Framer(start)
        self._offered = self._durable = start
        self._transport: asyncio.Transport | None = None
        self._request = b""  # as far as it has come
        self._reading = False  # a sync waits, and not all of its transactions are framed
        self._awaited: Lsn | None = None  # their end once they are; None while no sync waits for D
        self._notes: list[tuple[Kind, bytes]] = []  # records of the agent that wait for the end of a transaction
        self._paused = False
        self._timer: asyncio.Handle | None = None  # goes on with `_pass_on`
        self._slowed_until = 0.0

    @property
    def end(self) -> Lsn:
        """Return the end of the log that was framed."""
        return self._framer.end

    @property
    def durable(self) -> Lsn:
        """Return the durable LSN."""
        return self._durable

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Take mysqld's connection. It makes only one."""
        if self._transport is None:
            self._transport = cast(asyncio.Transport, transport)
        else:
            self._leadership.end("a second process has connected to the gate", Cause.UNACKNOWLEDGED)

    def data_received(self, data: bytes) -> None:
        """Begin to take a sync's transactions to the volume."""
        self._request += data
        if len(self._request) >= REQUEST.size:
            self.tail.extend(*REQUEST.unpack(self._request))
            self._request, self._reading = b"", True
            self._pass_on()

    def connection_lost(self, exc: Exception | None) -> None:
        """End the leadership, because mysqld has ended."""
        self._leadership.end("MySQL has left the gate", Cause.SERVER_DIED)

    def note_durable(self, lsn: Lsn) -> None:
        """Take a new D, which may let commits pass, and makes room for more log."""
        self._durable = max(self._durable, lsn)
        self._latency.durable(lsn, time.monotonic())
        self._answer()
        if self._framer.out or self._reading:
            self._go_on(0)

    def add_note(self, kind: Kind, body: bytes) -> None:
        """Add a record of the agent to the log: at once, or behind the transaction that is being framed."""
        self._notes.append((kind, body))
        self._pass_on()

    @contextmanager
    def paused(self) -> Iterator[bool]:
        """Take no further transaction from the binlog during the block. It gets whether the last one is whole."""
        self._paused = True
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

    def _pass_on(self) -> None:
        """Frame one step of the binlog, and append as much as the volume has room for."""
        framer, leadership = self._framer, self._leadership
        if leadership.ended.done():
            return
        while self._notes and not framer.left:
            framer.add_record(*self._notes.pop(0))
        if self._reading and not self._paused and not framer.out:
            try:
                self._reading = not self.tail.read(framer)
            except ServerDied as error:
                leadership.end(str(error), Cause.SERVER_DIED)
                return
            self._awaited = None if self._reading else framer.end
        if framer.out and (room := min(leadership.room, AHEAD - (self._offered - self._durable))) > 0:
            self._offer(bytes(memoryview(framer.out)[:room]))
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
        size, self.answered, self._awaited = self._awaited - self.answered, self._awaited, None
        if self.rate is None:
            self._release()
            return
        now = self._loop.time()
        self._slowed_until = max(now, self._slowed_until + min(size / self.rate, LONGEST_DELAY_S))
        self._loop.call_later(self._slowed_until - now, self._release)

    def _release(self) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(b"\1")
