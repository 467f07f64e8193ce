"""A member's space limit: the LSN beyond which it refuses ordinary appends because its disk is full.

A disk keeps a reserve that ordinary appends never use. It serves what must continue when the disk is nearly full:
promises, epoch entries, configurations, log that other members already hold (without it a member cannot enter a new
leader's epoch), and the first ALLOWANCE bytes of each epoch, without which no instance could be promoted.

The limit is an LSN, so it remains valid while log is written. If an empty or restarted log begins at a higher LSN, the
limit moves with it. The leader is notified only when the limit has moved by 1/STEP_SHARE of the remaining headroom.
"""

from collections.abc import Callable
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.core.effects import Conn, Send
from borealis_engine.volume.core.member.pipeline import Pipeline
from borealis_engine.volume.core.messages import SpaceLeft

MIB: Final = 1 << 20
RESERVE_SHARE: Final = 32  # the reserve is 1/32 of the disk,
LEAST_RESERVE: Final = 32 * MIB  # in bytes at least this, 1.5 times the log that may be on its way to one member,
MOST_RESERVE: Final = 512 * MIB  # and at most this
LAST: Final = 4 * MIB  # bytes of the reserve that no log may use: they are for promises, entries and configurations
ALLOWANCE: Final = 1 * MIB  # bytes of each epoch's log that may use the reserve: a promotion writes about 100 KiB
STEP_SHARE: Final = 16
LEAST_STEP: Final = 1 * MIB
UNBOUNDED: Final = Lsn(1 << 63)  # the limit of a member that has reported none


def choose_reserve(size: int) -> int:
    """Return how many bytes of a disk of `size` bytes are reserved so that elections still work when it is full."""
    return min(max(size // RESERVE_SHARE, LEAST_RESERVE), MOST_RESERVE)


class SpaceLimit:
    """The LSN up to which one member has disk space for log; unbounded until `measured` is called."""

    __slots__ = ("_announced", "_emit", "_flush", "_last", "_pipe", "_plain", "owner")

    def __init__(self, pipe: Pipeline, emit: Callable[[Send], None]) -> None:
        self._pipe = pipe
        self._emit = emit
        self._flush = Lsn(0)  # end of the log when free space was last measured
        # Bytes available at that time: for ordinary appends, and including the usable part of the reserve
        self._plain = self._last = int(UNBOUNDED)
        self.owner: Conn | None = None  # the leader's latest connection; reset by each promise and by `connection_gone`
        self._announced: tuple[Conn, int, Lsn] | None = None  # the last SpaceLeft: connection, epoch and limit

    def measured(self, free: int, reserve: int) -> None:
        """Record that the disk has `free` bytes left, of which `reserve` are not available to ordinary appends."""
        self._flush = self._pipe.held.flush
        self._plain = free - reserve
        self._last = free - min(LAST, reserve)

    @property
    def upto(self) -> Lsn:
        """The LSN up to which this member has disk space for the current leader's appends."""
        seen = self._pipe.seen
        return self._upto(seen.history[-1].start if seen.history else Lsn(0), seen.start)

    @property
    def left(self) -> int:
        """The bytes of log that this member can still accept from the leader before its disk counts as full."""
        return max(0, self.upto - self._pipe.held.flush)

    def refuses(self, start: Lsn, upto: int, *, first: Lsn) -> bool:
        """Return whether the node lacks the disk space to enter an epoch at LSN `start` and store its log up to `upto`.

        The node need not store log below `first`. Log below `start` may use the disk's emergency reserve, because other
        members already hold that log, and no leader could be elected if this node refused to catch up with them.
        """
        held = self._pipe.seen.flush
        last = max(self._flush, first) + self._last
        return start > max(last, held) or upto > max(self._upto(start, first), held, start)

    def _upto(self, start: Lsn, first: Lsn) -> Lsn:
        """Return the LSN up to which the disk has space for log.

        `start` is the LSN at which the leader's epoch begins, and `first` is the oldest LSN that this member stores.
        """
        base = max(self._flush, first)
        return Lsn(min(max(base + self._plain, min(start + ALLOWANCE, base + self._last), 0), UNBOUNDED))

    def announce_limit(self, *, always: bool = False) -> None:
        """Send the space limit to the leader if it has changed significantly, or if `always` is set."""
        conn = self.owner
        epoch = self._pipe.seen.promised
        upto = self.upto
        if conn is not None and (always or self._is_news(conn, epoch, upto)):
            self._announced = (conn, epoch, upto)
            self._emit(Send(conn=conn, message=SpaceLeft(epoch, upto)))

    def connection_gone(self, conn: Conn) -> None:
        """Forget a closed connection, so that nothing more is sent on it."""
        self.owner = None if self.owner == conn else self.owner

    def _is_news(self, conn: Conn, epoch: int, upto: Lsn) -> bool:
        """Return whether the limit `upto` is new to the leader on `conn`, or has changed enough to be sent again."""
        if self._announced is None or self._announced[:2] != (conn, epoch):
            return upto != UNBOUNDED
        return abs(upto - self._announced[2]) >= max(LEAST_STEP, self.left // STEP_SHARE)
