"""What materializer and writer have told a storage node lately. It is forgotten with the process."""

import math
import threading
import time
from typing import Final

from borealis_engine.core.journal import NOWHERE
from borealis_engine.core.messages import ImageFeedback

LASTS_S: Final = 10.0  # seconds for which a report counts


class ImageBoard:
    """The feedback that one storage node knows. Any thread may call it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._replayed = NOWHERE  # of the materializer that is furthest, if there are two
        self._replayed_at = -math.inf
        self._full_at = -math.inf

    @property
    def is_full(self) -> bool:
        """Return whether the writer is read-only for lack of space."""
        return time.monotonic() - self._full_at < LASTS_S

    def note(self, told: ImageFeedback) -> ImageFeedback:
        """Store a report, and return all that was reported within LASTS_S."""
        now = time.monotonic()
        with self._lock:
            if now - self._replayed_at >= LASTS_S:
                self._replayed = NOWHERE
            if told.replayed >= self._replayed:
                self._replayed = told.replayed
                self._replayed_at = now
            if told.is_full:
                self._full_at = now
            return ImageFeedback(replayed=self._replayed, is_full=self.is_full)
