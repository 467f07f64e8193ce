"""Exchanges feedback between the materializer and the instances, through the storage nodes.

The materializer reports its replay position and how much replay time a new page image would save. The materializer
learns whether the volume is full, and whether a starting instance is waiting for an image.
"""

import asyncio
import math
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.service.rest import sleep_or_rest, stir
from borealis_engine.volume.client.connections import Connections, Volume
from borealis_engine.volume.client.image_feedback import exchange_image_feedback, tell_member
from borealis_engine.volume.core.journal import NOWHERE
from borealis_engine.volume.core.messages import ImageFeedback

LOOK_S: Final = 1.0
OFFER_LOOK_S: Final = 0.5  # while it offers an image
WANTED_LOOK_S: Final = 0.125  # while a starting instance waits for that image
STEP: Final = 256 << 10  # bytes of replay progress that trigger a report
REPEAT_S: Final = 4.0  # interval of reports to all members; other reports go to one, since instances query them all
IDLE_S: Final = 30.0  # reports stop this long after replay last advanced, unless the volume is full


class ReplayReport:
    """Periodically sends the materializer's replay position to the storage nodes, and reads their feedback."""

    def __init__(self) -> None:
        self.is_full = False  # the writer is read-only for lack of space
        self.wanted = NOWHERE  # a starting instance waits for an image that reaches this LSN; 0 if none does
        self.requested = asyncio.Event()  # set whenever such a request arrives; the materializer clears it
        self._replayed = NOWHERE
        self._useful = NOWHERE  # the position that is reported
        self._advanced_at = -math.inf
        self._sent_all_at = -math.inf
        self._member = 0  # see `tell_member`

    def observe(self, replayed: Lsn, *, makes_images: bool) -> None:
        """Record the materializer's replay position, to be reported to the writer.

        While page images cannot be made, the reported position stays unchanged. The writer throttles itself only for a
        materializer that advances, so it is not slowed down needlessly.
        """
        if replayed > self._replayed:
            self._replayed = replayed
            self._advanced_at = time.monotonic()
        if makes_images:
            self._useful = replayed

    async def run(self, volume: Volume, is_refused: Callable[[], bool], describe: Callable[[], ImageFeedback]) -> None:
        """Send the materializer's state, from `describe`, to the storage nodes and read their replies, until cancelled.

        `is_refused` returns whether the last page image was rejected for lack of space.
        """
        sent = ImageFeedback()
        with closing(Connections(volume)) as connections:
            while True:
                await sleep_or_rest(self._choose_pause(sent))
                now = time.monotonic()
                is_busy = self.is_full or self.wanted or sent.is_capturing or is_refused()
                if not is_busy and now - self._advanced_at >= IDLE_S:
                    sent = replace(sent, saves_s=0.0)
                    continue
                report = replace(describe(), replayed=self._useful)
                if is_busy or report.saves_s:
                    stir()
                is_news = report.replayed - sent.replayed >= STEP or report.is_capturing != sent.is_capturing
                if is_news or report.saves_s or sent.saves_s or now - self._sent_all_at >= REPEAT_S:
                    sent = report
                    await self._send(connections, sent, now)

    def _choose_pause(self, sent: ImageFeedback) -> float:
        if self.wanted:
            return WANTED_LOOK_S
        return OFFER_LOOK_S if sent.saves_s else LOOK_S

    async def _send(self, connections: Connections, sent: ImageFeedback, now: float) -> None:
        reply: ImageFeedback | None
        if now - self._sent_all_at >= REPEAT_S and not self.wanted:  # a silent member would let the offer lapse
            self._sent_all_at = now
            reply = await exchange_image_feedback(connections, sent)
        elif (reply := await tell_member(connections, self._member, sent)) is None:
            self._member += 1
            return
        self.is_full = reply.is_full
        self.wanted = reply.wanted if sent.saves_s else NOWHERE
        if self.wanted:
            self.requested.set()
