"""Decides when a new page image is due. This module does no I/O.

An image is due before replaying the log since the last image would take too long, provided that the time saved
justifies the cost of writing the image.
"""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.instance.images.replay_rate import MIB
from borealis_engine.volume.core.messages import History

READ_RATE: Final = 100 * MIB  # bytes a second: an instance gets log no faster, however fast it replays
CLAIM_SHARE: Final = 1 / 8  # the fraction of the smallest PVC that log may fill before an image is due
REST_S: Final = 10.0  # after this long with hardly any log, writes count as stopped
TRICKLE: Final = MIB  # less log than this in REST_S counts as hardly any
EPOCHS: Final = 12  # this many epochs since the last image make a new one due, however little log they have
CROWDED: Final = 64  # epochs in one segment, after which the rest of it is padded
QUIET: Final = 64 << 10  # with less log than this in REST_S, an image competes with no workload
LONGEST_REPLAY_S: Final = 30.0  # the longest replay that is accepted to avoid a costly image
CHEAP: Final = 2  # bytes of pages for each byte of log, up to which an image costs less than its log did
LARGE: Final = 128 * MIB  # of changed pages; with more, a start would wait long for an image on demand
SMALL_DATABASE: Final = 512 * MIB  # its changes soon repeat the same pages, so a later image is hardly larger
COPY_RATE: Final = 128 * MIB  # approximate speed of a capture, in bytes of changed pages per second
COPY_SHARE: Final = 1 / 16  # the fraction of the time that large images may take
DEMAND_S: Final = 3.5  # the fixed cost of waiting for an on-demand image: its publication, and the log since


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageDebt:
    """The log and the changed pages that have accumulated since the last page image."""

    logged: int  # bytes
    changed: int  # bytes of pages, at most
    database: int  # bytes
    replay_s: float  # the time that a starting instance needs to replay that log
    age_s: float

    def is_worth_image(self, config: VolumeConfig) -> bool:
        """Return whether, under write load, the replay time that a new page image would save justifies its cost."""
        is_cheap = self.changed <= CHEAP * self.logged
        is_large = self.database > SMALL_DATABASE and LARGE <= self.changed <= COPY_SHARE * COPY_RATE * self.age_s
        return is_cheap or is_large or self.replay_s > LONGEST_REPLAY_S or self.logged > _find_log_space(config)

    @property
    def is_worth_waiting(self) -> bool:
        """Whether an instance starts faster by waiting for a new page image than by replaying the log."""
        return self.replay_s > DEMAND_S + self.changed / COPY_RATE


def has_many_epochs(history: History, redo: Lsn) -> bool:
    """Return whether a new page image is due because many epochs, each of which slows replay, began after `redo`.

    `redo` is the LSN at which replay from the last page image starts.
    """
    return sum(entry.start > redo for entry in history[2:]) >= EPOCHS  # the first two are the creation's


def measure_padding(history: History, end: Lsn, alignment: int) -> int:
    """Return how many bytes of padding would complete the log's last segment, or 0 unless it spans many epochs.

    Old epochs are forgotten only when their whole log segment is dropped. Each resume of a paused cluster adds an epoch
    but little log, so without padding thousands of epochs could accumulate in one segment.
    """
    used = end % alignment
    is_crowded = len(history) >= CROWDED and history[-CROWDED].start >= end - used
    return alignment - used if is_crowded else 0


def most_log(config: VolumeConfig, replay_rate: float) -> float:
    """Return after how many bytes of log an image is due.

    That is as much log as an instance can read and replay within the configured target time, at `replay_rate` bytes per
    second. It is less if the storage nodes' PVCs are small, because the log has to fit beside the pages.
    """
    return min(config.replay_target * min(replay_rate, READ_RATE), _find_log_space(config))


def _find_log_space(config: VolumeConfig) -> float:
    return CLAIM_SHARE * (min(member.weight for member in config.members) << 30)  # weights are GiB


class Rest:
    """Detects that hardly any log is written. Times are seconds of one monotonic clock."""

    def __init__(self, trickle: int | None = None) -> None:
        self._trickle = trickle or TRICKLE
        self._end = Lsn(0)  # the end of the log when it last grew by more than `trickle`
        self._since = 0.0  # when that was

    def observe(self, now: float, end: Lsn) -> bool:
        """Record the end of the log, and return whether hardly any log has been written for REST_S."""
        if end - self._end > self._trickle:
            self._end = end
            self._since = now
        return now - self._since >= REST_S
