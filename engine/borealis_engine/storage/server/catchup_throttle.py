"""Throttles the log that a node sends to members that are catching up, but only while commits are arriving.

Invariant: the rate limit is at least twice the rate at which new log is written. A lagging member fetches from three
nodes concurrently (`core.sourcing`), so it eventually catches up however fast the writer is.
"""

import threading
import time
from collections.abc import Callable
from typing import Final

from borealis_engine.contract.volume import Lsn

PIECE: Final = 256 << 10  # bytes per message while commits may be arriving
BULK: Final = 1 << 20  # bytes per message on an idle volume
RATE: Final = 6e6  # bytes per second from each donor while commits come
GAIN: Final = 2  # the rate is at least so many times that of new log
QUIET_S: Final = 0.1  # seconds without new log, after which the volume counts as idle


class CatchupThrottle:
    """Limits the rate at which one node sends log to all members that catch up. Any thread may call it."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        # The time of the last piece, and the end of the log then
        self._at = clock()
        self._flush = Lsn(0)
        self._grown_at = self._at - QUIET_S
        self._idle = False  # until a second piece shows whether the log grows

    @property
    def piece(self) -> int:
        """Return the maximum size in bytes of the next message to a storage node that is catching up.

        Messages are smaller while commits may be arriving, so that sending them does not delay the commits.
        """
        return BULK if self._idle else PIECE

    def pause(self, size: int, *, flush: Lsn, rate: float = RATE) -> float:
        """Return the seconds to sleep after sending `size` bytes to a node that is catching up.

        `flush` is the end of this node's log, whose growth shows whether commits are arriving. The first message of a
        transfer causes no sleep: it is too small to delay commits, and a failover may be waiting for it to find the end
        of the log.
        """
        with self._lock:
            now = self._clock()
            lasted = now - self._at
            grown = flush - self._flush
            if grown > 0 and lasted < QUIET_S:
                self._grown_at = now
            self._at = now
            self._flush = flush
            quiet = now - self._grown_at >= QUIET_S
            self._idle = quiet and not grown
        return 0.0 if quiet or lasted <= 0 else size / max(rate, GAIN * grown / lasted)
