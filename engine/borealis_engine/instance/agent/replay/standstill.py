"""Detects replay that makes no progress although there is log to replay, also if no more log comes. Pure.

`stall` decides whether a reader keeps its clients. This module reports sooner, and changes no readiness.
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
        """Set `reason` if replay has made no progress for a while, and clear it otherwise.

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
