"""Detects a log record that crashes every server which replays it.

The agent keeps this state when it replaces a crashed server. The module does no I/O.
"""

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.core.history import branch_start
from borealis_engine.volume.core.messages import History


class ReplayCrashes:
    """Tracks crashes during replay. One may be a local fault; a second at the same record is blamed on the log."""

    def __init__(self) -> None:
        self.reason = ""  # of the last crash; empty if there was none since a replica last caught up
        self.reached = Lsn(0)  # how far replay is known to have come before it
        self._repeated = False

    @property
    def error(self) -> str:
        """Return why replay cannot continue; empty unless two servers in a row have crashed for the same reason."""
        return self.reason if self._repeated else ""

    def note_end(self, failure: str, reached: Lsn) -> None:
        """Record that a server has exited after replaying up to the LSN `reached`.

        `failure` describes the log record whose replay crashed the server. It is empty after any other exit.
        """
        if failure:
            self._repeated = failure == self.reason
            self.reason = failure
            self.reached = reached

    def note_history(self, history: History) -> None:
        """Forget a crash whose log record was abandoned by a backtrack or a resynchronization."""
        if self.reached <= branch_start(history):
            self.forget()

    def forget(self) -> None:
        """Forget all crashes."""
        self.reason = ""
        self.reached = Lsn(0)
        self._repeated = False
