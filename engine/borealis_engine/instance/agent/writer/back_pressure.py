"""Throttles the writer's sessions when the materializer falls behind, and reports a full volume to the materializer."""

import logging
import math
import time
from collections.abc import Callable
from contextlib import closing
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.monitoring.counters import Counters
from borealis_engine.instance.agent.writer.write_limit import WATCHED_SHARE, WriteLimit, choose_allowed_backlog
from borealis_engine.instance.images.replay_rate import ASSUMED
from borealis_engine.service.host.shared_pressure import SharedPressure
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.image_feedback import exchange_image_feedback
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.journal import NOWHERE
from borealis_engine.volume.core.messages import HeldImage, ImageFeedback
from borealis_engine.volume.core.space_limit import MIB

log = logging.getLogger(__name__)
LOOK_S: Final = 1.0
ASKED_EVERY: Final = 4 * MIB  # bytes of log between polls of the materializer's position, while it keeps up
SHOWN_S: Final = 15.0  # how long the status reports throttling, so that the condition does not flap


class BackPressure:
    """Limits one writer's log rate so that the materializer can keep up."""

    def __init__(
        self, shared: SharedPressure | None, members: Members, counters: Counters, on_change: Callable[[], None]
    ) -> None:
        """Create the write throttle of one writer.

        `shared` is the shared memory through which the rate limit reaches the server. It is None for a server without
        the preloaded library, which cannot be throttled.
        """
        self.is_throttled = False  # sessions have paused within SHOWN_S
        self.replayed = NOWHERE  # the materializer's last reported replay position; 0 if it has not reported
        self._shared = shared
        self._members = members
        self._counters = counters
        self._on_change = on_change
        self._waited_s = 0.0
        self._waited_at = -math.inf

    async def run(
        self,
        durable: Callable[[], Lsn],
        newest: Callable[[], HeldImage | None],
        is_full: Callable[[], bool],
        *,
        worthwhile_log: int,
    ) -> None:
        """Keep adjusting the writer's log rate limit to the materializer's lag, until cancelled.

        The materializer's position is read from the storage nodes. An idle writer does not poll them.

        `newest` returns the newest page image, and `is_full` whether the volume is out of space. `worthwhile_log` is
        the number of bytes of log that justify a new page image, and is used to compute the permitted lag.
        """
        limit = WriteLimit()
        asked = durable()
        feedback = ImageFeedback()
        try:
            with closing(Connections(self._members)) as connections:
                while True:
                    await sleep_or_rest(LOOK_S)
                    image = newest()
                    replay_rate = image.replay_rate if image else ASSUMED
                    allowed = choose_allowed_backlog(self._members.config, replay_rate, worthwhile_log=worthwhile_log)
                    is_behind = self.replayed and durable() - self.replayed >= WATCHED_SHARE * allowed
                    if is_behind or is_full() or durable() - asked >= ASKED_EVERY:
                        asked = durable()
                        feedback = await exchange_image_feedback(connections, ImageFeedback(is_full=is_full()))
                        self.replayed = feedback.replayed
                    rate = limit.observe(
                        time.monotonic(),
                        replayed=self.replayed,
                        durable=asked,
                        allowed=allowed,
                        is_capturing=feedback.is_capturing,
                    )
                    self._apply(rate if self._members.config.back_pressure else None)
        finally:
            self._apply(None)

    def _apply(self, rate: float | None) -> None:
        if self._shared is None:
            return
        self._shared.limit_log(rate)
        self._counters.write_limit = rate
        if (waited_s := self._shared.waited_s) > self._waited_s:
            self._counters.throttled_s += waited_s - self._waited_s
            self._waited_s = waited_s
            self._waited_at = time.monotonic()
        is_throttled = time.monotonic() - self._waited_at < SHOWN_S
        if is_throttled != self.is_throttled:
            if is_throttled:
                log.info("writes are throttled so that the materializer can keep up with the log")
            else:
                log.info("writes are no longer throttled")
            self.is_throttled = is_throttled
            self._on_change()
