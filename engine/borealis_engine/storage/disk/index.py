"""The index that maps an LSN to its position in the journal (file and offset).

The index is sparse, lives in memory and is rebuilt when the journal is opened.

The journal is append-only, so it also contains log that was later truncated or is below the retention floor. The index
covers only the valid log. A *run* is a stretch of log whose frames follow each other in one file. Invariant: runs are
sorted, contiguous and never overlap, so every LSN of the log has exactly one position. A truncation at an LSN drops
exactly the log at or above it. A retention floor drops exactly the log below it.
"""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from borealis_engine.contract.volume import Lsn
from borealis_engine.storage.disk.errors import DiskCorrupt, LogUnknown
from borealis_engine.storage.disk.frames import FRAME
from borealis_engine.storage.disk.records import PIECE
from borealis_engine.volume.core.journal import DurableState, Entered, Logged, Record, Trimmed

POINT_EVERY = 256 * 1024  # bytes of log between two remembered frames of a run
HINTS = 64  # positions remembered for clients that read the log in sequence


@dataclass(frozen=True, slots=True, kw_only=True)
class ScanRange:
    """The result of looking up an LSN in the journal's index: the part of a journal file to read.

    Read file `file` from byte `offset` on, and stop at LSN `upto`. The index is sparse, so the frame at `offset` may
    begin before the requested LSN.
    """

    run: Lsn  # start of the run, which identifies it
    file: int
    offset: int
    lsn: Lsn  # LSN of the frame at `offset`
    upto: Lsn


class RunPlaces(NamedTuple):
    """A contiguous LSN range [start, end) in one journal file, with the LSNs and offsets of some of its frames."""

    start: Lsn
    end: Lsn
    lsns: Sequence[int]
    offsets: Sequence[int]


class FileLog(NamedTuple):
    """The changes that one journal file makes to the LSN index.

    The file first truncates the log of earlier files at the LSN `cut`, unless that is None. It then adds the contiguous
    LSN ranges in `runs`.
    """

    cut: Lsn | None
    runs: Sequence[RunPlaces]


@dataclass(slots=True)
class _Run:
    """The index entry for a contiguous LSN range [start, end) that is stored in journal file `file`.

    `lsns` and `offsets` are parallel, sorted lists with the position of one frame per POINT_EVERY bytes. Their first
    entry is the range's original start, which lies below `start` if retention has since dropped part of the range.
    """

    file: int
    start: int
    end: int
    lsns: list[int] = field(default_factory=list)
    offsets: list[int] = field(default_factory=list)


class LogIndex:
    """A sparse index from LSN to journal file and offset. The caller serializes access (`Journal` holds its lock)."""

    def __init__(self) -> None:
        self._runs: list[_Run] = []
        self._starts: list[int] = []
        # True when the next frame has to open a new run. `truncate` sets it, because dead bytes lie between; `add`
        # resets it.
        self._closed = True
        # LSN -> the position where a sequential reader continues. At most HINTS; `truncate` and `forget` clear them.
        self._hints: dict[int, ScanRange] = {}
        # The lowest truncation since the present file began, or None. `finish` resets it.
        self._cut: Lsn | None = None
        self.cuts = 0  # number of truncations; a reader compares it before and after reading without the lock

    def note(self, record: Record, before: DurableState, file: int, offset: int) -> None:
        """Apply a journal record to the index.

        The record is stored at byte `offset` of journal file `file`. `before` is the node's state before the record.
        """
        match record:
            case Logged(lsn=lsn, data=data):
                for at in range(0, len(data), PIECE):
                    length = min(PIECE, len(data) - at)
                    self.add(Lsn(lsn + at), length, file, offset + at + FRAME.size * (at // PIECE))
            case Trimmed(floor=floor):
                self.trim(floor)
            case Entered(history=history, end=end, anew=False) if before.history[:1] == history[:1]:
                self.truncate(end)
            case Entered():
                self.truncate(Lsn(0))

    @property
    def runs(self) -> list[tuple[int, Lsn, Lsn]]:
        """Return (journal file number, start LSN, end LSN) for each contiguous stretch of log, in LSN order.

        The stretches of one file are adjacent in the result.
        """
        return [(run.file, Lsn(run.start), Lsn(run.end)) for run in self._runs]

    @property
    def first_file(self) -> int | None:
        """Return the first journal file that holds log, or None if there is no log."""
        return self._runs[0].file if self._runs else None

    def holds(self, start: Lsn, end: Lsn) -> bool:
        """Return whether the indexed log covers exactly [start, end)."""
        return (self._runs[0].start, self._runs[-1].end) == (start, end) if self._runs else start == end

    def add(self, lsn: Lsn, length: int, file: int, offset: int) -> None:
        """Add a frame of `length` log bytes. Raise DiskCorrupt unless it begins where the log ends."""
        run = self._runs[-1] if self._runs else None
        if run is not None and run.end != lsn:
            raise DiskCorrupt(f"log at {lsn} does not continue the log that ends at {run.end}")
        if run is None or run.file != file or self._closed:
            run = _Run(file, lsn, lsn)
            self._runs.append(run)
            self._starts.append(lsn)
            self._closed = False
        if not run.lsns or lsn - run.lsns[-1] >= POINT_EVERY:
            run.lsns.append(lsn)
            run.offsets.append(offset)
        run.end = lsn + length

    def finish(self, file: int) -> FileLog:
        """Return the LSN ranges and the truncation that journal file `file` contributed to the index.

        Call this after the file's last record. The result goes into the file's summary, which spares a scan at startup.
        """
        runs = [
            RunPlaces(Lsn(run.start), Lsn(run.end), tuple(run.lsns), tuple(run.offsets))
            for run in self._runs
            if run.file == file
        ]
        cut, self._cut = self._cut, None
        return FileLog(cut=cut, runs=runs)

    def adopt(self, file: int, log: FileLog, floor: Lsn) -> None:
        """Add a journal file's LSN ranges to the index from its saved summary, `log`, instead of scanning the file.

        `floor` is the retention floor as of the end of the file. Raise DiskCorrupt if the file's log does not begin
        where the indexed log ends.
        """
        if log.cut is not None:
            self.truncate(log.cut)
        self.trim(floor)
        for run in log.runs:
            if self._runs and self._runs[-1].end != run.start:
                raise DiskCorrupt(f"log at {run.start} does not continue the log that ends at {self._runs[-1].end}")
            self._runs.append(_Run(file, run.start, run.end, list(run.lsns), list(run.offsets)))
            self._starts.append(run.start)
        self._cut = None

    def truncate(self, lsn: Lsn) -> None:
        """Drop all log at and above `lsn`."""
        self.cuts += 1
        self._cut = lsn if self._cut is None else min(self._cut, lsn)
        self._hints.clear()
        self._closed = True  # the next frame is after the dropped bytes
        while self._runs and self._runs[-1].start >= lsn:
            self._runs.pop()
            self._starts.pop()
        if self._runs:
            self._runs[-1].end = min(self._runs[-1].end, lsn)

    def trim(self, floor: Lsn) -> None:
        """Drop all log below `floor`."""
        while self._runs and self._runs[0].end <= floor:
            self._runs.pop(0)
            self._starts.pop(0)
        if self._runs:
            self._runs[0].start = self._starts[0] = max(self._runs[0].start, floor)

    def live(self, file: int, offset: int, lsn: Lsn, upto: Lsn) -> Lsn:
        """Return the end LSN of the part of the stored log [lsn, upto) that no later truncation has invalidated.

        The log is stored in journal file `file` from byte `offset` on. Return `lsn` if none of it is valid any more. If
        only its beginning is below the retention floor, the result is not affected.
        """
        at = max(0, bisect_right(self._starts, lsn) - 1)  # the first run may have begun below its start
        run, behind = (self._runs[at], self._runs[at + 1 : at + 2]) if self._runs else (None, [])
        if run is None or run.file != file or run.offsets[0] > offset or not (lsn < run.end and run.start < upto):
            return lsn
        if behind and behind[0].file == file and behind[0].offsets[0] <= offset:
            return lsn
        return Lsn(min(upto, run.end))

    def forget(self, file: int, offset: int, end: int) -> None:
        """Remove the index entries that point into the repaired byte range [offset, end) of journal file `file`.

        The repair may have moved the frame boundaries within the range. An entry at `offset` itself stays valid.
        """
        self._hints.clear()
        for run in self._runs:
            if run.file == file:
                kept = [n for n, at in enumerate(run.offsets) if not offset < at < end]
                run.lsns = [run.lsns[n] for n in kept]
                run.offsets = [run.offsets[n] for n in kept]

    def hint(self, lsn: Lsn, place: ScanRange) -> None:
        """Cache the file position `place` from which the log at `lsn` can be read.

        This speeds up a client that reads sequentially, and so asks for `lsn` next. The cached position is valid only
        for the contiguous stretch of log to which `place` belongs.
        """
        if len(self._hints) >= HINTS:
            self._hints.pop(next(iter(self._hints)))
        self._hints[lsn] = place

    def find(self, lsn: Lsn) -> ScanRange:
        """Return the file position from which `lsn` can be read.

        Raise LogUnknown if the log does not contain that byte.
        """
        at = bisect_right(self._starts, lsn) - 1
        if at < 0 or lsn >= self._runs[at].end:
            raise LogUnknown(f"log at {lsn} is not held")
        run = self._runs[at]
        hint = self._hints.get(lsn)
        if hint is not None and hint.run == run.start:
            return replace(hint, upto=Lsn(run.end))
        point = bisect_right(run.lsns, lsn) - 1
        return ScanRange(
            run=Lsn(run.start),
            file=run.file,
            offset=run.offsets[point],
            lsn=Lsn(run.lsns[point]),
            upto=Lsn(run.end),
        )
