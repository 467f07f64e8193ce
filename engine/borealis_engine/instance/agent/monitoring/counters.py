"""The counters of an agent process. They are plain numbers, which the metrics endpoint reads at each scrape."""

import time
from collections import Counter, deque
from contextlib import suppress
from typing import Final

from borealis_engine.contract.insights import STEPS, WriterChange
from borealis_engine.instance.agent.monitoring.history.load import LoadHistory
from borealis_engine.instance.agent.monitoring.statistics.collected import CollectedStatistics
from borealis_engine.instance.cache.page_cache import PageCache
from borealis_engine.instance.logins.attempts import LoginCounters
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.instance.sql_engine.values import SessionCounts
from borealis_engine.service.accept_limiter import Drop
from borealis_engine.service.host.errors import ServerDied, StatementFailed
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.client.errors import Cause
from borealis_engine.volume.client.log.latency import Latency

SESSIONS_S: Final = 5.0  # seconds between two counts of sessions


class ImageCounters:
    """A materializer's counters of page images. They are never reset."""

    def __init__(self) -> None:
        self.made = 0  # images that it has published
        self.failed = 0  # attempts that ended without an image
        self.bytes = 0  # of the blobs that came with the images
        self.paused_s = 0.0  # seconds for which replay was paused
        self.published_s = 0.0  # seconds that publishing took
        self.compared = 0  # images that were compared with the directory
        self.differences = 0  # files that differed; each is an alarm


class Counters:
    """The counters from which one agent process reports its metrics.

    They are not reset when the agent restarts its database server, except where a field's comment says otherwise.
    """

    def __init__(self) -> None:
        self.attachments = 0  # starts of a server on a new directory
        self.damaged_pages = 0  # found on the disk with a wrong checksum
        self._cache: PageCache | None = None  # of the present data directory
        self._evicted_before = 0  # pages of earlier ones
        self.promotions = 0  # leaderships in which this instance became the writer
        self.writer_changes = deque[WriterChange](maxlen=STEPS)  # until the performance history has them
        self.leaderships_ended: Counter[Cause] = Counter()
        self.latency = Latency()
        self.throttled_s = 0.0  # total time for which sessions were throttled
        self.write_limit: float | None = None  # the present one, in bytes of log a second
        self.images = ImageCounters()
        self.logins = LoginCounters()
        self.sessions = SessionCounts()  # of the running server, as counted last; empty while there is none
        self.load = LoadHistory()  # of the last minutes
        self.statistics = CollectedStatistics()
        self.dropped: Counter[Drop] = Counter()  # connections to the agent's ports that were dropped

    @property
    def evicted_pages(self) -> int:
        """Return how many pages have been evicted from the disk cache."""
        return self._evicted_before + (self._cache.usage.evicted_pages if self._cache else 0)

    @property
    def failed_evictions(self) -> int:
        """Return how many rounds of eviction have failed in the present data directory."""
        return self._cache.usage.failed_evictions if self._cache else 0

    def follow_cache(self, cache: PageCache | None) -> None:
        """Switch to the cache of a new data directory, keeping the eviction total."""
        self._evicted_before = self.evicted_pages
        self._cache = cache

    def note_new_writer(self, epoch: int, *, is_resume: bool) -> None:
        """Record a promotion in the performance history, unless the instance is only resuming from a pause."""
        if not is_resume:
            self.writer_changes.append(WriterChange(time=time.time(), epoch=epoch))

    def drop(self, reason: Drop) -> None:
        """Count a dropped connection to the agent's ports."""
        self.dropped[reason] += 1

    async def follow_sessions(self, server: Server) -> None:
        """Count a server's sessions until cancelled, so that a scrape of the metrics needs no query."""
        try:
            while True:
                with suppress(ServerDied, StatementFailed):
                    self.sessions = await server.count_sessions()
                await sleep_or_rest(SESSIONS_S)
        finally:
            self.sessions = SessionCounts()
