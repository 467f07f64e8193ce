"""When an image is due: before replay since the last one would take too long, and once the log rests. Pure."""

from typing import Final

from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.core.messages import History
from borealis_engine.images.replay_rate import MIB

READ_RATE: Final = 100 * MIB  # bytes a second: an instance gets log no faster, however fast it replays
CLAIM_SHARE: Final = 1 / 8  # of the smallest claim: so much log may wait for an image, however fast replay is
REST_S: Final = 10.0  # seconds with hardly any log, after which the log rests
TRICKLE: Final = MIB  # bytes of log: with less than this in REST_S, the log rests
EPOCHS: Final = 12  # since the last image that make a new one due, however little log they have
CROWDED: Final = 64  # epochs in one segment, after which the rest of it is padded


def has_many_epochs(history: History, redo: Lsn) -> bool:
    """Return whether an image is due, because an instance that starts from `redo` needs time for each epoch."""
    return sum(entry.start > redo for entry in history[2:]) >= EPOCHS  # the first two are the creation's


def measure_padding(history: History, end: Lsn, alignment: int) -> int:
    """Return the bytes that fill the log's last segment if that has many epochs; otherwise 0.

    Log is dropped by whole segments, and epochs with it. A cluster that only wakes would gather thousands in one.
    """
    used = end % alignment
    is_crowded = len(history) >= CROWDED and history[-CROWDED].start >= end - used
    return alignment - used if is_crowded else 0


def most_log(config: VolumeConfig, replay_rate: float) -> float:
    """Return after how many bytes of log an image is due.

    That is what an instance reads and replays within the replay target, at `replay_rate` bytes a second. On small
    claims it is less, because the log has to fit beside the pages.
    """
    smallest = min(member.weight for member in config.members) << 30  # weights are GiB
    return min(config.replay_target * min(replay_rate, READ_RATE), CLAIM_SHARE * smallest)


class Rest:
    """Detects that hardly any log is written. Times are seconds of one monotonic clock."""

    def __init__(self) -> None:
        self._end, self._since = Lsn(0), 0.0  # the end of the log when it last grew by more than a trickle, and when

    def observe(self, now: float, end: Lsn) -> bool:
        """Note the end of the log, and return whether hardly any log has come for REST_S."""
        if end - self._end > TRICKLE:
            self._end, self._since = end, now
        return now - self._since >= REST_S
