"""The materializer's side of its feedback with the writer: it reports its position, and learns of a full volume."""

import math
import time
from collections.abc import Callable
from contextlib import closing
from typing import Final

from borealis_engine.client.connections import Connections, Volume
from borealis_engine.client.image_feedback import exchange_image_feedback
from borealis_engine.contract.volume import Lsn
from borealis_engine.core.journal import NOWHERE
from borealis_engine.core.messages import ImageFeedback
from borealis_engine.service.grid import sleep_on_grid

LOOK_S: Final = 1.0
STEP: Final = 256 << 10  # bytes of replay that are reported at the next look
REPEAT_S: Final = 4.0  # between other reports
IDLE_S: Final = 30.0  # after the last advance, from which nothing is reported unless the volume is full


class ReplayReport:
    """The reports of one replica."""

    def __init__(self) -> None:
        self.is_full = False  # the writer is read-only for lack of space
        self._replayed = NOWHERE
        self._useful = NOWHERE  # the position that is reported
        self._advanced_at = -math.inf

    def observe(self, replayed: Lsn, *, makes_images: bool) -> None:
        """Note the position of replay. While page images fail, the writer sees no advance, and does not slow down."""
        if replayed > self._replayed:
            self._replayed = replayed
            self._advanced_at = time.monotonic()
        if makes_images:
            self._useful = replayed

    async def run(self, volume: Volume, is_refused: Callable[[], bool]) -> None:
        """Report until cancelled. `is_refused` says whether an image waits for space."""
        told = NOWHERE
        told_at = -math.inf
        with closing(Connections(volume)) as connections:
            while True:
                await sleep_on_grid(LOOK_S)
                now = time.monotonic()
                is_active = self.is_full or is_refused() or now - self._advanced_at < IDLE_S
                if self._useful - told >= STEP or (is_active and now - told_at >= REPEAT_S):
                    told = self._useful
                    told_at = now
                    self.is_full = (await exchange_image_feedback(connections, ImageFeedback(replayed=told))).is_full
