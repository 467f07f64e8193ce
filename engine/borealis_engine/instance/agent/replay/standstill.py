"""Detects that replay makes no progress although log is waiting, even if the writer is idle. Does no I/O.

The result appears only in the instance's status, and does not affect readiness. The module `stall` decides, after a
longer time, whether a stalled reader may continue to serve clients.
"""

from typing import Final

from borealis_engine.contract.volume import format_lsn
from borealis_engine.instance.agent.replay.stall import LONGEST_STEP_S, ReplayState
from borealis_engine.instance.sql_engine.values import Wait

STILL_S: Final = 7.0  # seconds without progress after which the status reports it
UNANSWERED: Final = "the server does not answer its agent"


class Standstill:
    """Detects a short lack of replay progress on one replica, for its status."""

    def __init__(self) -> None:
        self.reason = ""  # why replay makes no progress; empty again as soon as it advances
        self._last: ReplayState | None = None
        self._still = 0.0  # seconds without progress

    def observe(self, seen: ReplayState) -> None:
        """Record a replay sample. Set the message in `self.reason` if replay has stalled, and clear it otherwise.

        Replaying a long statement, or waiting for a client's lock, does not count as a lack of progress.
        """
        last = self._last or seen
        self._last = seen
        advances = seen.replay > last.replay or (seen.wait is Wait.LOG and seen.receive > last.receive)
        is_fine = advances or seen.wait in (Wait.WORK, Wait.QUERY) or seen.replay >= seen.whole
        self._still = 0.0 if is_fine else self._still + min(seen.at - last.at, LONGEST_STEP_S)
        self.reason = f"replay makes no progress at {format_lsn(seen.replay)}" if self._still >= STILL_S else ""

    def note_silence(self) -> None:
        """Report replay as stuck because the database server has not responded for STILL_S seconds."""
        self.reason = UNANSWERED
