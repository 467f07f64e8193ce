"""Decides whether a reader has stopped replaying, and says why. Pure.

Invariant: only the reader's own faults count. It is not stalled while the volume's log does not grow (no writer, no
quorum), while replay advances at any pace, or while replay waits for a conflicting query as configured.
"""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.sql_engine.values import Wait

STALL_S: Final = 20.0  # seconds; twice the time after which a server itself connects again
LONGEST_STEP_S: Final = 1.0  # cap on the time counted between two checks: the agent itself may have been frozen
_REMEDY: Final = "see the log of its pod, and delete the pod if that lasts"
UNCONNECTED: Final = f"does not replay: the server does not connect to its agent for log; {_REMEDY}"
STARVED: Final = f"does not replay: the volume's log grows, and the server receives none; {_REMEDY}"
STANDING: Final = f"does not replay: the volume's log grows, and replay stands still; {_REMEDY}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayState:
    """A reader's log positions at one moment, listed in the order in which log flows through them."""

    at: float  # seconds of a monotonic clock
    durable: Lsn
    scanned: Lsn  # end of the log that was scanned for records
    whole: Lsn  # end of the last record in it
    receive: Lsn
    replay: Lsn
    connected: bool  # the server is connected to its feed
    wait: Wait
    error: str = ""  # with which replay has stopped


class Stall:
    """Detects a replica whose replay has stalled for so long that it should no longer serve clients."""

    def __init__(self) -> None:
        self.reason = ""  # why the reader does not replay; empty again as soon as it does
        self._last: ReplayState | None = None
        self._still = self._unconnected = 0.0  # seconds without progress, and of those without a connection

    def observe(self, seen: ReplayState) -> None:
        """Update `reason` from the reader's current state."""
        last = self._last or seen
        self._last = seen
        step = min(seen.at - last.at, LONGEST_STEP_S)
        if seen.error:
            self.reason = f"does not replay: {seen.error}"
            return
        if _is_healthy(last, seen):
            self.reason = ""
            self._still = 0.0
            self._unconnected = 0.0
            return
        self._still += step
        self._unconnected = 0.0 if seen.connected else self._unconnected + step
        if self._unconnected > STALL_S:  # the agent then cannot see whether the durable LSN advances
            self.reason = UNCONNECTED
        elif self._still > STALL_S and seen.durable > last.durable:
            self.reason = STARVED if seen.wait is Wait.LOG else STANDING


def _is_healthy(last: ReplayState, seen: ReplayState) -> bool:
    """Return whether replay has advanced from `last` to `seen`, has no log to replay, or is delayed normally.

    Normal delays are a conflicting query, a long transaction or statement, and a large record that is still arriving.
    """
    if seen.replay > last.replay or seen.wait in (Wait.QUERY, Wait.WORK):
        return True
    if seen.replay < seen.whole:  # a long record takes a while to arrive
        return seen.wait is Wait.LOG and seen.receive > last.receive
    return seen.connected and (seen.scanned > last.scanned or max(seen.scanned, seen.replay) >= seen.durable)
