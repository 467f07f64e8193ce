"""The log writer: PostgreSQL's only synchronous standby. It appends WAL to the volume and acknowledges what is durable.

Invariant: it acknowledges nothing beyond the durable LSN, so only a quorum of storage nodes releases a COMMIT. It
reports whenever that LSN advances, and also every STATUS_S seconds. The latter is for a walsender that starts streaming
after the last advance, and would otherwise release no commit (walsender.c). While idle, one report per REST_S suffices.

The commits of many clients share an append (`group_commit`), because a few large appends cost the volume less than many
small ones.

WAL arrives by two paths. The walsender sends all of it, and the `mailbox` delivers the WAL of commits sooner. The first
copy of each byte is used. Reports to the walsender never exceed what it has sent, because its slot must keep the rest.
"""

import asyncio
import logging
import time
from pathlib import Path
from typing import Final, Protocol, cast

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres.formats.pgwire import WireError
from borealis_engine.engines.postgres.formats.walreceiver import ReceiverPhase, WalReceiver
from borealis_engine.engines.postgres.log.mailbox import Mailbox
from borealis_engine.engines.postgres.settings import STANDBY_NAME
from borealis_engine.engines.postgres.sql.session import SqlAddress
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.volume.client.log.cpu_pressure import CpuPressure
from borealis_engine.volume.client.log.group_commit import ENOUGH, GroupCommit
from borealis_engine.volume.client.log.latency import Latency
from borealis_engine.volume.fastpath import layout

log = logging.getLogger(__name__)
STATUS_S: Final = 0.1  # seconds
REPEATS: Final = 10  # reports of an unchanged durable LSN, after which the interval grows to REST_S
REST_S: Final = 2.0  # seconds


class Sink(Protocol):
    """The interface through which the log writer appends WAL to the volume. `Leadership` implements it."""

    @property
    def capacity(self) -> int:
        """Return how many bytes `append_wal` accepts now."""

    def append_wal(self, lsn: Lsn, data: bytes) -> None:
        """Append the next bytes of WAL, which begin at `lsn`."""

    def take_back(self) -> None:
        """Return control from the native fast path to Python.

        If the fast path was serving the log writer, this calls `LogWriter.take_back`.
        """


class LogWriter(asyncio.Protocol):
    """A replication connection to the promoted PostgreSQL. `ended` completes with ServerDied when the connection ends.

    `_offered` is the LSN up to which WAL was appended to the volume, and is never below the durable LSN. `_waiting`
    buffers the WAL after it, so PostgreSQL has sent the log up to `_offered + len(_waiting)`.
    """

    source = "source_postgres"

    def __init__(
        self,
        sink: Sink,
        *,
        start: Lsn,
        timeline: Epoch,
        options: str = "",
        latency: Latency | None = None,
        held: bool = False,
        mailbox: Mailbox | None = None,
    ) -> None:
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._ready: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._receiver = WalReceiver(
            user=SUPERUSER,
            name=STANDBY_NAME,
            slot=STANDBY_NAME,
            start=start,
            timeline=timeline,
            options=options,
            held=held,
        )
        self._sink = sink
        self._timeline = timeline
        self._unopened = mailbox  # until the walsender streams
        self._mailbox: Mailbox | None = None  # from then until the end
        self._is_lent = False
        self._latency = latency or Latency()
        self._offered = start
        self._waiting = bytearray()
        self._group_commit = GroupCommit(CpuPressure())
        # Sends the waiting WAL if no further commits arrive; `_set_held` sets and cancels it
        self._held: asyncio.TimerHandle | None = None
        self._paused = False
        self._durable = start
        self._reported = start  # to the walsender
        self._transport: asyncio.Transport | None = None
        self._socket = -1  # descriptor of the connection, for the native library; -1 if there is none
        self._broken = False  # the native library has read the end of the connection; never lent again
        self._timer: asyncio.TimerHandle | None = None
        self._repeated = (start, 0)  # the durable LSN at the last tick, and how many consecutive ticks reported it
        # The oldest transaction that readers need, or 0; see standby_feedback.py. PostgreSQL is told when it changes
        self._xmin = self._told_xmin = 0

    @property
    def backend(self) -> int:
        """Return the process id of the walsender, or 0 while it is unknown."""
        return self._receiver.backend

    async def connected(self) -> bool:
        """Wait until PostgreSQL has accepted the connection, which gives it a walsender slot.

        Return False if it was refused.
        """
        await asyncio.wait({self._ready, self.ended}, return_when=asyncio.FIRST_COMPLETED)
        return not self.ended.done()

    def hold_back(self, xmin: int) -> None:
        """Keep vacuum from removing rows that transaction `xmin` can see. 0 lifts the restriction."""
        before, self._xmin = self._xmin, xmin
        if xmin != before and self._timer is not None and not self.ended.done():
            self._timer.cancel()
            self._tick()

    def release(self) -> None:
        """Start streaming WAL from PostgreSQL, if the log writer was created with `held` to postpone that."""
        self._receiver.release()
        self._flush()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start sending periodic status updates with the durable LSN."""
        self._transport = cast(asyncio.Transport, transport)
        if (sock := transport.get_extra_info("socket")) is not None:
            self._socket = sock.fileno()
        self._tick()

    def data_received(self, data: bytes) -> None:
        """Append received WAL to the volume, as far as it has capacity.

        The remaining WAL is buffered. While the buffer is full, the socket is not read, which blocks the walsender.
        """
        try:
            wal = self._receiver.receive_data(data)
        except WireError as error:
            self._end(ServerDied(f"the log writer's stream broke: {error}"))
            return
        if self._receiver.phase is not ReceiverPhase.STARTING and not self._ready.done():
            self._ready.set_result(None)
        if self._unopened is not None and self._receiver.phase is ReceiverPhase.STREAMING:
            try:
                self._unopened.open(self._timeline, self.backend)
                self._mailbox = self._unopened
            except OSError as error:
                log.warning("could not open the shared-memory commit path, so commits will be slower: %s", error)
            self._unopened = None
        self._report(again=self._receiver.reply_requested)
        if (new := self._receiver.position - self._offered - len(self._waiting)) > 0:
            self._waiting += wal[-new:]
            self._group_commit.came()
        self._pass_on()
        self._flush()

    def connection_lost(self, exc: Exception | None) -> None:
        """End the log writer, because PostgreSQL or `close` has ended the connection."""
        self._end(ServerDied(f"PostgreSQL ended the log writer's stream: {exc or 'closed'}"))

    def note_durable(self, lsn: Lsn) -> None:
        """Report a new durable LSN to PostgreSQL, which releases commits, and append buffered WAL if it now fits."""
        self._durable = max(self._durable, lsn)
        now = time.monotonic()
        self._group_commit.landed(lsn, now)
        self._latency.durable(lsn, now)
        if self._mailbox is not None:
            self._mailbox.release(self._durable)
        self._report()
        if self._waiting:
            self._pass_on()

    def close(self) -> None:
        """Abort the connection without sending a Terminate message."""
        self._sink.take_back()
        if self._transport is not None:
            self._transport.abort()

    # --- lent to the native library (client.leader_lender) ---------------------------------------------------------

    @property
    def lendable(self) -> bool:
        """Return whether the native library can take over: PostgreSQL streams, and no message to it is unsent."""
        transport = self._transport
        open = transport is not None and not transport.is_closing() and not transport.get_write_buffer_size()
        return open and self._socket >= 0 and not self._broken and self._receiver.phase is ReceiverPhase.STREAMING

    def describe(self, state: layout.LeaderState) -> tuple[bytes, bytes]:
        """Copy the log writer's positions and socket into `state`, so that the native fast path can take over.

        Return the buffered WAL that is not appended to the volume yet, and the received part of an incomplete message.
        """
        state.end = self._offered + len(self._waiting)
        state.reported = self._reported
        state.reply_wanted = 0
        state.streamed = self._receiver.position
        state.mailbox = None if self._mailbox is None else self._mailbox.address
        state.source_fd = self._socket
        state.source_result = 0
        self._latency.describe(state)
        self._group_commit.describe(state)
        return bytes(self._waiting), self._receiver.surrender()

    def keep(self, rest: bytes) -> None:
        """Continue in Python, because the native fast path has declined to take over.

        `rest` is the received part of an incomplete message.
        """
        self._receiver.go_on(self._receiver.position, rest)

    def lend(self) -> None:
        """Stop reading the replication connection in Python, because the native fast path now serves it.

        `describe` has already copied the log writer's state to the native code.
        """
        self._set_held(None)
        self._waiting.clear()
        self._is_lent = True
        self._adjust_reading()

    def take_back(self, state: layout.LeaderState, waiting: bytes, rest: bytes) -> None:
        """Resume streaming WAL in Python, from the `state` at which the native fast path has stopped.

        `waiting` is WAL that is not appended to the volume yet, and `rest` is input that was received but not parsed.
        """
        self._offered = Lsn(state.offered)
        self._waiting = bytearray(waiting)
        self._durable = max(self._durable, Lsn(state.durable))
        self._broken = state.source_result == layout.SOURCE_BROKEN
        self._receiver.go_on(Lsn(state.streamed), rest)
        self._reported = Lsn(state.reported)
        self._is_lent = False
        self._group_commit.take_back(state)
        self._latency.take_back(state)
        self._adjust_reading()
        asyncio.get_running_loop().call_soon(self._resume, state.source_result == layout.SOURCE_OTHER)

    def _resume(self, look: bool) -> None:
        if self._transport is None or self._transport.is_closing():
            return
        if look:
            self.data_received(b"")
        else:
            self._pass_on()

    def _collect(self) -> None:
        assert self._mailbox is not None
        wal, pieces = self._mailbox.collect(Lsn(self._offered + len(self._waiting)), ENOUGH)
        if wal:
            self._waiting += wal
            self._group_commit.came(pieces)
        self._pass_on()

    def _pass_on(self) -> None:
        """Append the buffered WAL, unless the volume has no capacity or group commit delays it.

        While the buffer is full, stop reading more WAL from PostgreSQL.
        """
        now = time.monotonic()
        waiting = len(self._waiting)
        hold = 0.0 if waiting >= ENOUGH else self._group_commit.hold(now)
        if waiting and hold:
            self._set_held(hold)
        elif waiting and hold is not None and (capacity := self._sink.capacity) > 0:
            self._set_held(None)
            self._offer(bytes(memoryview(self._waiting)[:capacity]), now)
        self._adjust_reading()

    def _offer(self, data: bytes, now: float) -> None:
        del self._waiting[: len(data)]
        lsn, self._offered = self._offered, Lsn(self._offered + len(data))
        self._latency.offered(self._offered, len(data), now)
        self._group_commit.left(self._offered, now)
        self._sink.append_wal(lsn, data)

    def _set_held(self, seconds: float | None) -> None:
        def expire() -> None:
            self._held = None
            self._pass_on()

        if self._held is not None and seconds is None:
            self._held.cancel()
            self._held = None
        elif self._held is None and seconds is not None:
            self._held = asyncio.get_running_loop().call_later(seconds, expire)

    def _adjust_reading(self) -> None:
        """Pause or resume reading WAL from PostgreSQL, depending on whether the buffer is full.

        The walsender's socket is also read while its stream is behind the durable LSN, which happens when the same WAL
        has arrived earlier through shared memory.
        """
        takes_wal = not self._is_lent and len(self._waiting) < ENOUGH
        if self._mailbox is not None:
            if takes_wal:
                self._mailbox.listen(self._collect)
            else:
                self._mailbox.stop_listening()
        wanted = takes_wal or (not self._is_lent and self._receiver.position < self._durable)
        if self._paused == wanted and self._transport is not None and not self._transport.is_closing():
            self._transport.resume_reading() if wanted else self._transport.pause_reading()
            self._paused = not wanted

    def _report(self, *, again: bool = False) -> None:
        reportable = min(self._durable, self._receiver.position)
        if again or reportable > self._reported:
            self._reported = reportable
            self._receiver.status(reportable, time.time())
            self._flush()

    def _tick(self) -> None:
        durable, times = self._repeated
        if not self._is_lent or durable == self._durable or self._xmin != self._told_xmin:  # else the library reports
            self._sink.take_back()
            if self._xmin != self._told_xmin and self._receiver.feedback(self._xmin, time.time()):
                self._told_xmin = self._xmin
            self._report(again=True)
        times = times + 1 if durable == self._durable and self._receiver.phase is ReceiverPhase.STREAMING else 0
        self._repeated = self._durable, times
        self._timer = asyncio.get_running_loop().call_later(STATUS_S if times < REPEATS else REST_S, self._tick)

    def _flush(self) -> None:
        if self._transport is None or self._transport.is_closing():
            return  # PostgreSQL has exited, but the durable LSN still advances
        if data := self._receiver.data_to_send():
            self._transport.write(data)

    def _end(self, error: ServerDied) -> None:
        self._sink.take_back()
        if self._mailbox is not None:
            self._mailbox.close()
            self._mailbox = None
        for timer in (self._timer, self._held):
            if timer is not None:
                timer.cancel()
        if self._transport is not None:
            self._transport.abort()
        if not self.ended.done():
            self.ended.set_exception(error)
            self.ended.exception()  # marks the error as seen, since nobody may wait for this future


async def connect_log_writer(
    sql_address: SqlAddress,
    sink: Sink,
    *,
    start: Lsn,
    timeline: Epoch,
    latency: Latency | None = None,
    held: bool = False,
    mailbox: Mailbox | None = None,
) -> LogWriter:
    """Open the replication connection through which PostgreSQL's WAL is appended to `sink`, from `start` on.

    With `held`, streaming does not begin until `LogWriter.release` is called. Raise ServerDied if PostgreSQL is not
    listening.
    """
    loop = asyncio.get_running_loop()
    path = str(Path(sql_address.sockets, f".s.PGSQL.{sql_address.port}"))

    def make() -> LogWriter:
        options = f"{sql_address.options} -c wal_sender_timeout=0"  # the agent itself notices a broken connection
        return LogWriter(
            sink, start=start, timeline=timeline, options=options, latency=latency, held=held, mailbox=mailbox
        )

    try:
        _, writer = await loop.create_unix_connection(make, path)
    except OSError as error:
        raise ServerDied(f"the log writer cannot connect: {error}") from error
    return writer
