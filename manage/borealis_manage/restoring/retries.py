"""Retries for a restore or an undo, which waits only briefly for each lock, since queries would queue behind it."""

import time
from collections.abc import Callable
from typing import Final

from borealis_manage.errors import TimedOut

TIMEOUT_S: Final = 900.0
FIRST_PAUSE_S: Final = 0.25
LONGEST_PAUSE_S: Final = 5.0
LOCKS: Final = "locks that open transactions hold (see `borealis sessions`)"
OTHER_RESTORE: Final = "another restore of this database (see `borealis sessions`)"


def retry_while_blocked(attempt: Callable[[], object], what: str, show: Callable[[str], None]) -> None:
    """Retry `attempt` with backoff until it returns true, showing "waiting for <what>". Raise TimedOut eventually."""
    deadline = time.monotonic() + TIMEOUT_S
    pause = FIRST_PAUSE_S
    while not attempt():
        if time.monotonic() > deadline:
            raise TimedOut(f"the job has waited {TIMEOUT_S:.0f} s for {what}", remedy="run the command again")
        show(f"waiting for {what}")
        time.sleep(pause)
        pause = min(2 * pause, LONGEST_PAUSE_S)
