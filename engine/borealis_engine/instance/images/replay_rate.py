"""Estimates how fast a replica replays log, excluding the time that it waits for log or for a CPU. No I/O."""

from collections import Counter
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.engines import DEFAULT_ENGINE, EngineProfile
from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.proto.pages import CHUNK_PAGES, PAGE

MIB: Final = 1 << 20
ASSUMED: Final = 16.0 * MIB  # bytes a second until enough was measured, or a published image says more
# Seconds that an engine's worthwhile log takes at most: one huge record looks like slow replay, and images would
# follow each other
LONGEST_S: Final = 16
ENOUGH: Final = 4 * MIB  # bytes of log that make a measurement
MEMORY: Final = 4  # times the worthwhile log, after which what was measured before counts half
BACKLOG: Final = 1 * MIB  # bytes; with so much log to replay, a replica does not wait for log
STRETCH: Final = 128 << 10  # bytes of log whose reads are counted together
CHUNK_FETCHES: Final = 1.5  # an instance fetches some pages of a chunk alone before it takes whole chunks


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayEffort:
    """The CPU time, CPU wait time and page reads that log replay has accumulated since the server started."""

    running: float  # seconds on a CPU
    queued: float  # seconds of waiting for a CPU
    reads: int = 0  # pages that the log named, and that were not in the server's buffers


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayWork(ReplayEffort):
    """A timestamped sample of log replay: its CPU time and page reads so far, its LSN, and the log still to replay."""

    replayed: Lsn
    backlog: int  # bytes of log that are here and not replayed
    at: float  # seconds of a monotonic clock


class ReplayRate:
    """Estimates the replay rate of one replica over its recent log."""

    def __init__(
        self, assumed: float = ASSUMED, *, enough: float = ENOUGH, engine: EngineProfile = DEFAULT_ENGINE
    ) -> None:
        """Create an estimator that reports `assumed` bytes per second until it has seen `enough` bytes replayed."""
        self.worthwhile_log = engine.worthwhile_log
        self._fetch_s = engine.fetch_s
        self._assumed = assumed
        self._enough = enough
        self._least = engine.worthwhile_log / LONGEST_S
        self._bytes = 0.0
        self._seconds = 0.0
        self._reads = Counter[int]()  # pages that replay has read, by the number of the stretch of log
        self._last: ReplayWork | None = None  # None after `interrupt`

    @property
    def value(self) -> float:
        """Return the estimated replay rate in bytes of log per second."""
        if self._bytes < self._enough or self._seconds <= 0:
            return self._assumed
        return max(self._bytes / self._seconds, self._least)

    def without_pages(self, start: Lsn, end: Lsn, *, database: int) -> float:
        """Estimate the replay rate from `start` to `end` on a new instance, which must fetch each page that it reads.

        No page is fetched twice, so the cost of fetching is capped by `database`, the database's size in bytes. Page
        reads recorded before `start` are discarded, because the last page image already covers that log.
        """
        self._reads = Counter({at: reads for at, reads in self._reads.items() if at > start // STRETCH})
        fetches = min(self._reads.total(), CHUNK_FETCHES * database / (CHUNK_PAGES * PAGE))
        if end <= start or not fetches:
            return self.value
        return (end - start) / ((end - start) / self.value + fetches * self._fetch_s)

    def interrupt(self) -> None:
        """Do not count the time until the next `observe`: replay is paused."""
        self._last = None

    def observe(self, work: ReplayWork) -> None:
        """Update the replay rate with the progress since the last call.

        While the replica has a backlog, it never waits for log, so elapsed time counts, less any wait for a CPU.
        Without a backlog it is partly idle, so only its CPU time counts.
        """
        last, self._last = self._last, work
        if last is None or work.replayed < last.replayed or work.running < last.running:
            # Another server may replay the same log again
            self._reads = Counter({at: reads for at, reads in self._reads.items() if at <= work.replayed // STRETCH})
            return
        busy = min(last.backlog, work.backlog) >= BACKLOG
        waited = work.queued - last.queued
        self._bytes += work.replayed - last.replayed
        self._seconds += work.at - last.at - waited if busy else work.running - last.running
        self._reads[work.replayed // STRETCH] += max(0, work.reads - last.reads)
        if self._bytes > MEMORY * self.worthwhile_log:
            self._bytes /= 2
            self._seconds /= 2
