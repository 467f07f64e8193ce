"""Reports a storage node's progress in fetching the log and the blobs that it lacks."""

from borealis_engine.contract.progress import Progress, Work
from borealis_engine.contract.volume import Lsn
from borealis_engine.service.progress import Meter


class RepairProgress:
    """Tracks the progress of the current repair, which ends when the node lacks no log and no blobs."""

    def __init__(self) -> None:
        self._meter: Meter | None = None
        self._fetched = 0  # blobs of this repair
        self._missing = 0  # at the last observation

    def observe(self, *, missing: int, is_behind: bool, flush: Lsn) -> Progress | None:
        """Return the node's progress in fetching the blobs and log that it lacks, or None if it lacks nothing.

        `missing` is the number of missing blobs, `is_behind` means that log is missing, and `flush` is the end of the
        node's log.
        """
        self._fetched += max(0, self._missing - missing)
        self._missing = missing
        if not missing and not is_behind:
            self._meter = None
            self._fetched = 0
            return None
        self._meter = self._meter or Meter(Work.REPAIR)
        if missing:
            self._meter.note_progress("fetching pages", self._fetched, self._fetched + missing)
        else:
            self._meter.note_progress("fetching the transaction log", flush)
        return self._meter.describe()
