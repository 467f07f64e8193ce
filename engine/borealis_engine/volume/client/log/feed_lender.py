"""Hands a reader's log stream to the native library, which forwards log from a storage node to the replica.

The library handles only a continuous flow of log while the epoch history is unchanged. Python takes the connections
back for a new epoch, idle periods, long records and a stalled replica, and continues at the library's position.
Invariant: while the library has the connections, Python neither reads nor writes them.
"""

import asyncio
import ctypes
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final, Protocol

from borealis_engine.contract.volume import Lsn, Member
from borealis_engine.volume import fastpath
from borealis_engine.volume.client.log.cutter import Cutter
from borealis_engine.volume.client.log.log_format import LogFormat
from borealis_engine.volume.client.log.log_source import Feeds, LogSource, NearestLogSource
from borealis_engine.volume.core.messages import EpochStart, Feed
from borealis_engine.volume.fastpath import layout
from borealis_engine.volume.transport.dial import Conversation
from borealis_engine.volume.transport.wire_transport import WireTransport

LOOK_S: Final = 0.1  # seconds between checks of the library's progress; without any, Python takes over
# Receives the positions; returns whether the library may continue
type Report = Callable[[layout.FollowerState], bool]


class ReplicaStream(Protocol):
    """The connection on which the agent streams log to its database server, and which the C library can take over.

    The library speaks the SQL engine's replication protocol through the interface in `fastpath/replica.h`.
    """

    @property
    def lendable(self) -> bool:
        """Whether the C library can take over: the replica is on the newest epoch, and no message is partly handled."""

    @property
    def fileno(self) -> int:
        """The descriptor of the socket."""

    def lend(self) -> None:
        """Hand the socket over to the native library."""

    def note_applied(self, applied: Lsn) -> None:
        """Record the replay LSN that the server reported to the native library."""

    def take_back(self, unsent: bytes, rest: bytes) -> None:
        """Take the socket back from the C library.

        `unsent` is the remainder of a partly sent message, and `rest` is received data that has not been parsed yet.
        """


class FeedLender:
    """Switches the forwarding of log to one replica connection between Python and the C library.

    The same object is used when the log starts to come from a different storage node.
    """

    def __init__(
        self,
        library: ctypes.CDLL,
        follower: int,
        notify_fd: int,
        source: NearestLogSource,
        replica: ReplicaStream,
        log: LogFormat,
    ) -> None:
        self._library = library
        self._follower = follower
        self._notify_fd = notify_fd
        self._source = source
        self._replica = replica
        self._log = log
        self._conversation = Conversation()  # of the latest `follow_log`
        self._state = layout.FollowerState()
        self._lent: WireTransport | None = None
        self._report: Report | None = None  # of `run`, while the library may know more than it has reported
        self._returned = asyncio.Event()  # cleared when the feed is lent

    def follow_log(self, member: Member, start: Lsn) -> Feeds:
        """Stream the log from `member` on a connection that `run` can hand to the native library."""
        return self._source.follow_log(member, start, self._note_conversation)

    def _note_conversation(self, conversation: Conversation) -> None:
        self._conversation = conversation

    async def run(self, cutter: Cutter, last: Feed, entry: EpochStart, durable: Lsn, report: Report) -> None:
        """Let the C library forward log to the replica if possible, and return when Python has to take over.

        `last` is the storage node's latest message, and `entry` the last epoch in that node's history. Both before and
        after the call, the replica has received all log up to the position of `cutter`, which splits the log into
        records. `report` is called with the library's progress, and returns False to make Python take over. A stream
        that the node sends at intervals (batched) stays with the library only while it carries large amounts of log.
        """
        is_bulk = len(last.data) >= layout.BULK
        self._conversation.read_singly(wanted=is_bulk)  # else Python would always have begun the next feed
        if not is_bulk and (self._source.batched or cutter.scanned < last.durable):
            return
        least = layout.BULK if self._source.batched else 1
        await asyncio.sleep(0)  # a transport that has just resumed reads once more
        if not self._lend(cutter, entry, durable):
            return
        state = self._state
        scanned = cutter.scanned
        self._report = report
        try:
            while await self._look() and state.scanned >= scanned + least and report(state):
                scanned = state.scanned
        finally:
            self._report = None
            self._take_back()
        if state.scanned > cutter.scanned:
            cutter.skip(Lsn(state.passed), Lsn(state.first), ctypes.string_at(state.log, state.scanned - state.first))
            report(state)

    def report_now(self) -> None:
        """Report the native library's current positions without waiting for the next periodic check."""
        if self._report is not None:
            self._library.follower_look(self._follower, ctypes.byref(self._state))
            self._report(self._state)

    def _lend(self, cutter: Cutter, entry: EpochStart, durable: Lsn) -> bool:
        transport = self._conversation.idle_transport
        at = cutter.passed
        if not isinstance(transport, WireTransport) or not transport.lendable or not self._replica.lendable:
            return False
        if at < entry.start or cutter.held > layout.FOLLOWER_LOG // 4 or (begun := cutter.begun_record) is None:
            return False
        self._state = layout.FollowerState(
            wire=transport.wire.pointer,
            wire_fd=transport.fileno,
            replica_fd=self._replica.fileno,
            page=self._log.page,
            alignment=self._log.alignment,
            first=at,
            passed=at,
            scanned=cutter.scanned,
            log=ctypes.cast(ctypes.c_char_p(begun), ctypes.c_void_p),
            durable=durable,
        )
        key = self._source.derive_key(entry) if entry.key_id else None
        if not self._library.follower_lend(self._follower, ctypes.byref(self._state), key):
            return False
        self._lent = transport
        self._returned.clear()
        transport.lend(self._take_back)
        self._replica.lend()
        asyncio.get_running_loop().add_reader(self._notify_fd, self._take_back)
        return True

    async def _look(self) -> bool:
        """Wait one polling interval, and read the C library's progress. Return False once Python has taken over."""
        with suppress(TimeoutError):
            async with asyncio.timeout(2 * LOOK_S if self._source.batched else LOOK_S):
                await self._returned.wait()
        if self._lent is None:
            return False
        self._library.follower_look(self._follower, ctypes.byref(self._state))
        self._note_applied()
        return True

    def _take_back(self) -> None:
        transport, self._lent = self._lent, None
        state = self._state
        if transport is None:
            return
        self._library.follower_take_back(self._follower, ctypes.byref(state))
        asyncio.get_running_loop().remove_reader(self._notify_fd)
        self._returned.set()
        self._note_applied()
        transport.take_back(state.result)
        unsent = ctypes.string_at(state.unsent, state.unsent_size)
        rest = ctypes.string_at(state.rest, state.rest_size)
        self._replica.take_back(unsent, rest)

    def _note_applied(self) -> None:
        if self._state.applied:
            self._replica.note_applied(Lsn(self._state.applied))


@contextmanager
def open_lender(source: LogSource, replica: ReplicaStream, log: LogFormat) -> Iterator[FeedLender | None]:
    """Yield a `FeedLender`, which streams log to `replica` through the native library.

    Yield None if the library or a thread for it is unavailable, or if the log does not come from storage nodes.
    """
    library = fastpath.library()
    notify_fd = ctypes.c_int()
    if library is None or not isinstance(source, NearestLogSource):
        yield None
        return
    follower = library.follower_new(ctypes.byref(notify_fd))
    try:
        yield FeedLender(library, follower, notify_fd.value, source, replica, log) if follower else None
    finally:
        if follower:
            library.follower_free(follower)
