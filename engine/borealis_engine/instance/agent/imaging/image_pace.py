"""Decides when the next page image is due: by estimated replay time, by cost, or on request. Pure."""

from collections.abc import Callable
from typing import Final

from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.instance.images.pace import QUIET, READ_RATE, ImageDebt, Rest, most_log
from borealis_engine.instance.images.replay_rate import ReplayRate
from borealis_engine.volume.core.journal import NOWHERE

# After a capture, ignore the cost of page fetches for this multiple of its duration, or replay could fall behind
RESPITE: Final = 8


class ImagePace:
    """Schedules the page images of one data directory. `redo` arguments are the redo LSN of the newest image."""

    def __init__(
        self, rate: ReplayRate, config: Callable[[], VolumeConfig], *, database: int, alignment: int, buffers: int
    ) -> None:
        """Create the schedule for one data directory's page images.

        `database` is the size of the page image from which the directory was built, and `buffers` the size of the
        database server's buffer pool, both in bytes. `alignment` is the size of the segments in which the volume frees
        log.
        """
        self.rests = False  # whether the log has (almost) stopped growing
        self.wanted = NOWHERE  # a starting instance waits for an image that reaches this LSN; 0 if none does
        self.written = 0  # bytes of pages that the server has written since the last capture
        self._rate = rate
        self._config = config
        self._database = database
        self._alignment = alignment
        self._buffers = buffers
        self._rest = Rest()
        self._quiet = Rest(QUIET)
        self._is_quiet = False
        self._replayed = NOWHERE
        self._advances = False  # between the last two calls of `observe`
        self._now = 0.0
        self._captured_at = 0.0
        self._respite_until = 0.0

    def observe(self, now: float, replayed: Lsn) -> None:
        """Record the replay position at the monotonic time `now`."""
        self.rests = self._rest.observe(now, replayed)
        self._is_quiet = self._quiet.observe(now, replayed)
        self._advances = replayed > self._replayed
        self._replayed = replayed
        self._now = now

    def note_capture(self, now: float, *, paused_s: float, database: int) -> None:
        """Record that a page image was captured at `now`, and start counting changes for the next one.

        `paused_s` is how long the capture has paused replay, and `database` is the database's size in bytes.
        """
        self.written = 0
        self._database = database
        self._captured_at = now
        self._respite_until = now + RESPITE * paused_s

    def find_cold_rate(self, redo: Lsn, end: Lsn) -> float:
        """Estimate the replay rate from `redo` to `end` on a new instance, which has to fetch every page."""
        return self._rate.without_pages(redo, end, database=self._database)

    def measure_saving(self, redo: Lsn) -> float:
        """Return how many seconds of replay a new page image would save an instance that is starting.

        Return 0 if the instance would start sooner by replaying the log than by waiting for the image.
        """
        debt = self._find_debt(redo, self.find_cold_rate(redo, self._replayed))
        return debt.replay_s if debt.is_worth_waiting else 0.0

    def is_demanded(self, redo: Lsn, imaged: Lsn) -> bool:
        """Return whether a starting instance is waiting for a new page image, and replay is far enough to make it.

        Replay from the newest existing page image starts at the LSN `redo`, and reaches consistency at `imaged`.
        """
        is_reached = self._replayed >= self.wanted or not self._advances  # the position may lie inside a record
        return self.wanted > imaged and is_reached and self.measure_saving(redo) > 0

    def is_due(self, redo: Lsn, *, least_replay_s: float) -> bool:
        """Return whether enough log has accumulated for a page image. The threshold is lower once writes have stopped.

        The volume frees log in whole segments, so an image made less than one segment after the previous one frees
        nothing. Such an image is due only if it saves a starting instance at least `least_replay_s` seconds of replay.
        """
        config = self._config()
        rate = self._rate.value if self._now < self._respite_until else self.find_cold_rate(redo, self._replayed)
        debt = self._find_debt(redo, rate)
        most = most_log(config, rate)
        if self.rests:
            most = min(most, self._rate.worthwhile_log)
        if debt.logged <= max(most, min(self._alignment, rate * least_replay_s)):
            return False
        is_after_load = self._is_quiet or (self.rests and debt.logged > self._rate.worthwhile_log)
        return not config.paced_by_cost or is_after_load or debt.is_worth_image(config)

    def _find_debt(self, redo: Lsn, rate: float) -> ImageDebt:
        logged = max(0, self._replayed - redo)
        return ImageDebt(
            logged=logged,
            changed=min(self.written + self._buffers, self._database + logged),
            database=self._database + logged,
            replay_s=logged / min(rate, READ_RATE),
            age_s=self._now - self._captured_at,
        )
