"""Tracks how far the materializer has replayed the log. Only that part of a backup is known to be restorable."""

import asyncio
import time
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.attachment import Attachment

REPLAY_S: Final = 30.0  # seconds that a final backup waits for replay which makes no progress
LOOK_S: Final = 0.05


class ReplayProof:
    """Tracks how far the materializer has replayed the log, across restarts of its database server.

    A backup is known to be restorable only up to that position.
    """

    def __init__(self) -> None:
        self.attachment: Attachment | None = None  # None until the materializer runs

    def find_end(self) -> Lsn:
        """Return the LSN up to which the materializer has applied all commits, by replay or from its page image."""
        return self.attachment.following.proven if self.attachment else Lsn(0)

    async def reaches(self, end: Lsn) -> bool:
        """Wait until the log up to `end` is replayed. Return False if replay has stopped, or does not advance."""
        reached = self.find_end()
        since = time.monotonic()
        while (replayed := self.find_end()) < end:
            if replayed > reached:
                reached = replayed
                since = time.monotonic()
            if (self.attachment and self.attachment.replay_error) or time.monotonic() - since > REPLAY_S:
                return False
            await asyncio.sleep(LOOK_S)
        return True
