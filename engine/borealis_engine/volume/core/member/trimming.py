"""Drops a storage node's old log once page images replace it.

The leader sends the retention floor (`Retain`). The node drops the log below it, but never beyond the durable LSN that
it knows, or the newest image that it knows to be complete. Complete means that two zones had all blobs of the image;
this node's own blobs may still be in transit. That is safe: a node holds only part of an image anyway, and a zone does
not count as holding a copy until it has all blobs. Waiting would gain nothing, and a disk full of log would never have
space for the blobs. Invariant: the log's start never falls, and never passes the durable LSN.
"""

from collections.abc import Callable

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.core.journal import NOWHERE, Trimmed
from borealis_engine.volume.core.member.pipeline import Pipeline
from borealis_engine.volume.core.member.watermark import Watermark


class Trimming:
    """Decides up to which LSN one storage node drops its old log."""

    __slots__ = ("_floor", "_mark", "_pipe", "_readable", "_replaced")

    def __init__(self, *, pipe: Pipeline, mark: Watermark, readable: Callable[[], Lsn]) -> None:
        """Prepare to drop a node's old log, by queuing journal records on `pipe`.

        `mark` tracks the durable LSN that the node knows. `readable` returns the LSN up to which the node's log is
        committed, synced, and not about to be truncated.
        """
        self._pipe = pipe
        self._mark = mark
        self._readable = readable
        self._floor = NOWHERE  # the highest that a leader has named since the node's start
        self._replaced = NOWHERE  # where replay from the newest complete image starts

    def retain(self, floor: Lsn) -> None:
        """Record that the volume needs no log below `floor`, a segment boundary, and drop old log if possible."""
        self._floor = max(self._floor, floor)
        self.trim()

    def image_complete(self, log_start: Lsn) -> None:
        """Record that a complete page image needs only the log from `log_start` on, which is an aligned LSN."""
        self._replaced = max(self._replaced, log_start)
        self.trim()

    def trim(self) -> None:
        """Drop the log that is below both the leader's retention floor and the newest complete page image's log.

        Both of those bounds are segment boundaries, so only whole segments are dropped.
        """
        floor = min(self._floor, self._replaced)
        pipe = self._pipe
        mark = self._mark
        if pipe.seen.start < floor <= self._readable():
            if (record := mark.record(pipe.seen)) is not None:
                pipe.add(record)
            if (pipe.seen.committed_epoch, pipe.seen.committed) == (mark.epoch, mark.lsn):
                pipe.add(Trimmed(floor=floor))  # the journal's durable LSN reaches the floor, even after a restart
