"""A storage node's fast path for appends, with only the checks that an ordinary append needs.

The fast path applies while the node has entered the leader's epoch, nothing else is in progress, and each append
continues the previous one on the same connection. The general path (`Node.receive`, `effects` and `persisted`) has the
same result at several times the cost, which would add to the latency of every commit.

The I/O layer and the simulator use the fast path whenever it applies. The C library follows the same rules while
appends are handed over to it, and `take_back` then applies its progress to the state machine.
"""

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.core.effects import Conn
from borealis_engine.volume.core.errors import SafetyViolated
from borealis_engine.volume.core.journal import DurableState
from borealis_engine.volume.core.member.lease import Lease
from borealis_engine.volume.core.member.pipeline import Pipeline
from borealis_engine.volume.core.member.watermark import Watermark
from borealis_engine.volume.core.space_limit import UNBOUNDED


class NodeFastPath:
    """Accepts the leader's consecutive log appends on a storage node, with fewer checks than `Node.receive` makes.

    This fast path is enabled for one connection after `Node.receive` has accepted an append on it, and disabled by any
    other message of the log protocol.
    """

    __slots__ = ("_beats", "_holder", "_lease", "_mark", "_pipe", "upto")

    def __init__(self, *, pipe: Pipeline, mark: Watermark, lease: Lease, beats: dict[Conn, int]) -> None:
        self._pipe = pipe
        self._mark = mark
        self._lease = lease
        self._beats = beats
        self._holder: tuple[Conn, Epoch, int] | None = None  # connection, epoch, stream; reset by `revoke`
        self.upto = UNBOUNDED  # the space limit; `Node.receive` refuses appends beyond it

    def grant(self, conn: Conn, epoch: Epoch, stream: int, upto: Lsn) -> None:
        """Enable the fast path for the leader's further appends on `conn`.

        Call this after an append that continued the log, once the node has entered the leader's epoch and knows its
        durable LSN.

        `stream` is the leader's sequence number for the connection. `upto` is the LSN up to which the disk has space.
        """
        self._holder = (conn, epoch, stream)
        self.upto = upto

    @property
    def holder(self) -> tuple[Conn, Epoch, int] | None:
        """The leader's connection whose appends may use the fast path now, or None if there is none.

        The tuple has the local connection ID, the leader's epoch, and the leader's sequence number for the connection.
        """
        return self._holder if self._pipe.idle else None

    @property
    def durable(self) -> Lsn:
        """The highest durable LSN that this node knows. The fast path accepts no append that announces a lower one."""
        return self._mark.lsn

    def revoke(self) -> None:
        """Disable the fast path, because an event other than the next append occurred."""
        self._holder = None

    def extend(
        self, conn: Conn, epoch: Epoch, stream: int, lsn: Lsn, durable: Lsn, beat: int, size: int, now: float
    ) -> DurableState | None:
        """Accept an append of `size` bytes and return the new state, or None if `Node.receive` must handle it.

        `stream` is the leader's sequence number for the connection, and `beat` the message number that the
        acknowledgement echoes to renew the lease. The caller has checked the message's configuration generation and
        recipient. The caller makes the bytes and the returned state durable, and then calls `Node.extended`.
        """
        mark = self._mark
        flush = self._pipe.held.flush
        if (conn, epoch, stream) != self._holder or lsn != flush or not mark.lsn <= durable <= flush + size:
            # (in a batch of appends the durable LSN may lie within these bytes, if four others were faster)
            return None
        if flush + size > self.upto:
            return None
        after = self._pipe.extend(size)
        if after is not None:
            self._lease.heard_at = now
            if durable > mark.lsn:
                mark.rise(durable, now)
            self._beats[conn] = beat
        return after

    def take_back(self, size: int, durable: Lsn, beat: int, heard_at: float) -> DurableState:
        """Account for `size` bytes of appends that the native library has made durable and acknowledged.

        `durable`, `beat` and `heard_at` are the last append's durable LSN, message number and arrival time. Raise
        SafetyViolated if the fast path was disabled or `durable` is out of range.
        """
        if self.holder is None or not self._mark.lsn <= durable <= self._pipe.held.flush + size:
            raise SafetyViolated(f"{size} bytes were accepted on a closed fast path, or with durable LSN {durable}")
        after = self._pipe.advance(size)
        self._lease.heard_at = heard_at
        if durable > self._mark.lsn:
            self._mark.rise(durable, heard_at)
        self._beats[self.holder[0]] = beat
        return after

    def take_heartbeat(self, heard_at: float) -> None:
        """Renew the leader's lease, because the C library acknowledged a heartbeat that arrived at `heard_at`.

        Call this after `take_back`.
        """
        self._lease.heard_at = max(self._lease.heard_at, heard_at)

    def take_announced(self, durable: Lsn, now: float) -> None:
        """Record a durable LSN that the native library received in an empty append. Call this after `take_back`.

        This does not renew the leader's lease, because only messages that the node acknowledges do so. Raise
        SafetyViolated if the fast path was disabled or `durable` lies beyond the log.
        """
        if self.holder is None or durable > self._pipe.held.flush:
            raise SafetyViolated(f"durable LSN {durable} came on a closed fast path, or lies above the log")
        if durable > self._mark.lsn:
            self._mark.rise(durable, now)
