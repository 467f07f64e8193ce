"""Keeps the recent reports of the materializer, the writer and starting instances about page images, in memory."""

import math
import threading
import time
from dataclasses import replace
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.core.journal import NOWHERE
from borealis_engine.volume.core.messages import ImageFeedback, Replayed

LASTS_S: Final = 10.0  # seconds for which a report counts
OFFER_S: Final = 2.0  # the same for an offer and a request, so that no start waits long for a dead materializer


class ImageBoard:
    """Holds the reports about page images that the materializer and instances exchange through this storage node.

    All methods are thread-safe.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._report = ImageFeedback()  # of the materializer that is furthest, if there are two
        self._reported_at = -math.inf
        self._wanted = NOWHERE
        self._wanted_at = -math.inf
        self._full_at = -math.inf
        self._replayed = Replayed()

    @property
    def is_full(self) -> bool:
        """Return whether the writer is read-only for lack of space."""
        return time.monotonic() - self._full_at < LASTS_S

    def note(self, told: ImageFeedback) -> ImageFeedback:
        """Record the materializer's replay progress, or the writer's report that it is read-only for lack of space.

        Return all unexpired reports merged into one, so that each sender learns what the other senders have reported.
        """
        now = time.monotonic()
        with self._lock:
            if told.replayed >= self._recall(now).replayed:
                self._report = told
                self._reported_at = now
            if told.is_full:
                self._full_at = now
            return self._recall(now)

    def note_replayed(self, told: Replayed) -> Replayed:
        """Return the furthest position up to which the log is known to replay. Unlike the rest, it does not expire."""
        with self._lock:
            self._replayed = max(self._replayed, told)
            return self._replayed

    def request(self, end: Lsn) -> ImageFeedback:
        """Record that an instance wants the materializer to make a page image that reaches the LSN `end`.

        Return the unexpired requests and reports, such as the materializer's replay progress, merged into one message.
        """
        now = time.monotonic()
        with self._lock:
            if end >= self._recall(now).wanted:
                self._wanted = end
                self._wanted_at = now
            return self._recall(now)

    def _recall(self, now: float) -> ImageFeedback:
        age = now - self._reported_at
        report = self._report if age < LASTS_S else ImageFeedback()
        return replace(
            report,
            is_full=self.is_full,
            saves_s=report.saves_s if age < OFFER_S else 0.0,
            wanted=self._wanted if now - self._wanted_at < OFFER_S else NOWHERE,
        )
