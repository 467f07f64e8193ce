"""The journal: a storage node's append-only record of its votes in elections and of the transaction log.

Nothing is overwritten in place. `append` makes all its records durable with one write and one sync. After a failed
write or sync the journal refuses everything, because the contents of the disk are unknown. `read` returns synced bytes
only. One thread appends, another one preallocates file space, a third one removes old files, and any thread may read.
"""

import secrets
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from borealis_engine.contract.volume import Lsn
from borealis_engine.storage.disk.bulk_load import BulkLoad
from borealis_engine.storage.disk.disk import Buffer, Disk, Unopened
from borealis_engine.storage.disk.errors import DiskFailed, LogDamaged, LogUnknown, StoreError, disk_errors, disk_failed
from borealis_engine.storage.disk.frames import FRAME, WINDOW, FileHeader, render_frame, scan
from borealis_engine.storage.disk.holes import Border, Hole
from borealis_engine.storage.disk.index import LogIndex, ScanRange
from borealis_engine.storage.disk.journal_file import JournalFile, begin_file, create_file, remove_below
from borealis_engine.storage.disk.records import LOGGED, PIECE, Part, parts, render_batch, render_state
from borealis_engine.storage.disk.summaries import FileSummary, Summaries
from borealis_engine.volume.core.journal import DurableState, Logged, Record, apply

NONCE = 4
SLACK = 16 * 1024  # bytes; allows for frame headers and other records between the log's frames


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes:
    """Sizes in bytes: of a journal file, of the space preallocated after its end, and of one preallocation step."""

    file: int = 64 << 20
    ahead: int = 8 << 20
    step: int = 1 << 20
    bulk: int = 96 << 10  # of the batches of a bulk load, at least; PostgreSQL sends 128 KiB at a time


class Tail(NamedTuple):
    """The end of the journal: the number of its last file, and the offset after the last synced write.

    `border` has the sequence number of the next write (batch), and the LSN at which the transaction log ends.
    """

    file: int
    end: int
    border: Border


@dataclass(frozen=True, slots=True, kw_only=True)
class Frontier:
    """The position in the journal at which the C fast path may append the next frame of transaction log.

    `end` is its offset in the file of `descriptor`, and no frame may reach beyond `limit`. `batch` is the number of the
    last batch written.
    """

    descriptor: int
    nonce: bytes
    end: int
    limit: int
    batch: int


class Journal:
    """An open journal. `recovery.open_journal` creates it."""

    def __init__(
        self,
        disk: Disk,
        *,
        member: str,
        sizes: Sizes,
        files: dict[int, JournalFile],
        state: DurableState,
        index: LogIndex,
        batch: int,
        summaries: Summaries,
    ) -> None:
        self._disk = disk
        self._member = member
        self._sizes = sizes
        self._files = files
        self._state = state
        self._index = index
        self._batch = batch  # number of the last batch written
        self._lock = threading.Lock()  # guards index and state: the appender changes them while others read
        # Why the journal refuses everything; empty while it works. Never reset: the disk has to be opened again.
        self._failed = ""
        self.strained = ""  # why the last file grows beyond its size; empty otherwise; the next new file resets it
        self._last = files[max(files)]  # the file that is appended to
        self._bulk_load = BulkLoad(sizes.bulk)
        self.summaries = summaries

    @property
    def state(self) -> DurableState:
        """Return the node's state as recorded in the journal, such as its promised epoch and the end of its log."""
        return self._state

    @property
    def failed(self) -> str:
        """Return the failure that has made the journal unusable, or an empty string while it works."""
        return self._failed

    @property
    def bytes_used(self) -> int:
        """Return the length of all journal files in bytes, including preallocated space."""
        # A copy, since the appender may add a file meanwhile
        return sum(file.length for file in list(self._files.values()))

    @property
    def ahead(self) -> int:
        """Return the preallocated bytes: space that is already taken, but holds no log yet."""
        last = self._last
        return max(0, last.length - last.end)

    @property
    def wants_fill(self) -> bool:
        """Return whether `fill` has work: preallocating space, or saving the index of a completed journal file."""
        last = self._last
        filled = self._last.filled
        short = filled - last.end < self._sizes.ahead and filled < self._sizes.file
        return (short or self.summaries.pending) and not self._failed

    @property
    def files(self) -> dict[int, JournalFile]:
        """Return the journal files by number."""
        return dict(self._files)

    def tail(self) -> Tail:
        """Return the journal's last file and end offset, the sequence number of its next write, and its end LSN.

        The values are not read atomically. During a concurrent append, the sequence number and LSN (`border`) may be
        older than the offset (`end`). A repair must therefore not use them to compute how much log a damaged range at
        the end of the file contained.
        """
        batch = self._batch
        flush = self._state.flush
        last = self._last
        return Tail(file=last.header.number, end=last.end, border=Border(batch + 1, flush))

    def live(self, hole: Hole) -> Lsn:
        """Return the LSN up to which the log in the damaged journal range `hole` has to be recovered.

        Any log in the range above that LSN was later discarded by a truncation, and is no longer needed.
        """
        with self._lock:
            return self._index.live(hole.file, hole.offset, hole.lsn, hole.upto)

    def recut(self, hole: Hole) -> None:
        """Drop the indexed frame positions in a repaired range, whose frame boundaries may have changed."""
        with self._lock:
            self._index.forget(hole.file, hole.offset, hole.end)

    def append(self, records: Sequence[Record]) -> None:
        """Make the records durable together. After a failure this and every later call raise DiskFailed."""
        if not records:
            return
        state = self._state
        frames = list[Part]()
        notes = list[tuple[Record, DurableState, int]]()
        size = 0
        for record in records:
            notes.append((record, state, size))
            for frame in parts(record):
                frames.append(frame)
                size += FRAME.size + len(frame[2])
            state = apply(state, record)
        number, offset = self._write(frames, size)
        with self._lock:
            for record, before, at in notes:
                self._index.note(record, before, number, offset + at)
            self._state = state

    def extend(self, lsn: Lsn, data: Buffer, state: DurableState) -> None:
        """Durably append `data` to the transaction log. This is a faster form of `append` for a single write.

        `state` is the node's state after the write. Data that does not fit into one frame is passed on to `append`.
        """
        last = self._last
        size = FRAME.size + len(data)
        if self._failed or last.end + size > self._sizes.file or len(data) > PIECE:
            self.append((Logged(lsn=lsn, data=bytes(data)),))
            return
        head, _ = render_frame(last.header.nonce, kind=LOGGED, last=True, batch=self._batch + 1, lsn=lsn, payload=data)
        try:
            offset = last.append((head + data,), size)
        except BaseException as error:
            self._fail(error)
            raise
        self._batch += 1
        self._bulk_load.note(size)
        with self._lock:
            self._index.add(lsn, len(data), last.header.number, offset)
            self._state = state

    def frontier(self) -> Frontier | None:
        """Return the file position for the next append, so that the C fast path can write to the file directly.

        Return None if the journal has failed, or if the file has no descriptor, as on the fake disk of tests.
        """
        last = self._last
        descriptor = self._last.fileno()
        if self._failed or descriptor < 0:
            return None
        limit = min(last.filled, self._sizes.file)
        return Frontier(descriptor=descriptor, nonce=last.header.nonce, end=last.end, limit=limit, batch=self._batch)

    def advance(self, frames: Sequence[tuple[Lsn, int]], state: DurableState, *, end: int, batch: int) -> None:
        """Update the journal's index and state with log that the C fast path has written and synced directly.

        The log was written at the position that `frontier` returned, and ends at `state.flush`.

        `frames` holds (LSN, offset) of the first frame and of some later ones. `end` is the offset after the last
        frame, `batch` its number.
        """
        last = self._last
        ends = [*(lsn for lsn, _ in frames[1:]), state.flush]
        self._bulk_load.note(end - last.end, batch - self._batch)
        last.end = end
        self._batch = batch
        with self._lock:
            for (lsn, offset), upto in zip(frames, ends, strict=True):
                self._index.add(lsn, upto - lsn, last.header.number, offset)
            self._state = state

    def fail(self, error: OSError) -> StoreError:
        """Mark the journal as unusable because a write by the C fast path has failed. Return the error to raise."""
        failed = disk_failed("append to the journal", error)
        self._failed = str(failed)
        return failed

    def read(self, start: Lsn, upto: Lsn, *, limit: int = PIECE) -> bytes:
        """Return verified log from `start` on: up to `upto`, at least one byte and at most `limit` bytes.

        Raise LogUnknown if the log at `start` is not held or was truncated during the read, and DiskCorrupt if it is
        damaged. An empty range returns no bytes.
        """
        if upto <= start:
            return b""
        with self._lock:
            place = self._index.find(start)
            cuts = self._index.cuts
            file = self._files[place.file]
        end = Lsn(min(upto, start + limit, place.upto))
        try:
            pieces, behind = _collect(file, place, start, end)
        except DiskFailed as error:
            raise LogDamaged(start, place.file) from error
        with self._lock:
            if self._index.cuts != cuts:
                raise LogUnknown(f"log at {start} was truncated while it was read")
            self._index.hint(end, behind)
        return b"".join(pieces)

    def fill(self) -> bool:
        """Do one step of background work: save the index of a completed journal file, or else preallocate space.

        Return False if disk space or file descriptors have run out, so that the caller retries later. Any other failure
        raises DiskFailed, and makes the journal permanently unusable.
        """
        last = self._last
        try:
            if self.summaries.pending:
                return self.summaries.write()
            size = min(self._sizes.step, max(0, self._sizes.file - last.filled))
            return last.fill(size, bulk=self._bulk_load.is_running)
        except OSError as error:
            failed = disk_failed("filling the journal ahead", error)
            self._failed = str(failed)
            raise failed from error

    def trim(self) -> int:
        """Delete the journal files whose log lies below the retention floor, and return their size in bytes.

        After a crash, any of the deleted files may reappear. The next startup ignores and deletes them.
        """
        with self._lock:
            # The last file may hold log that the index does not know yet
            first = self._index.first_file or self._last.header.number
            gone = [self._files.pop(number) for number in sorted(self._files) if number < first]
        if gone:
            with disk_errors("removing old journal files"):
                remove_below(self._disk, first)
                self.summaries.remove_below(first)
        return sum(file.filled for file in gone)

    def close(self) -> None:
        """Close all files. Every later append fails."""
        self._failed = self._failed or "closed"
        for file in self._files.values():
            file.close()

    def _write(self, frames: Sequence[Part], size: int) -> tuple[int, int]:
        """Write and sync one batch. Return the number of its file and its offset there."""
        if self._failed:
            raise DiskFailed(self._failed)
        last = self._trying(lambda: self._file_for(size))
        buffers = render_batch(last.header.nonce, self._batch + 1, frames)
        offset = self._trying(lambda: last.append(buffers, size))
        self._batch += 1
        self._bulk_load.note(size)
        if not self._bulk_load.is_running:
            last.unfill()  # happens within a second of the first commits, when the durable LSN is journaled
        return last.header.number, offset

    def _trying[T](self, work: Callable[[], T]) -> T:
        """Call `work` and return its result. If it raises, mark the journal as permanently unusable."""
        try:
            return work()
        except BaseException as error:
            self._fail(error)
            raise

    def _fail(self, error: BaseException) -> None:
        """Mark the journal as permanently unusable, and raise DiskFailed if `error` came from the disk."""
        self._failed = str(error) or type(error).__name__
        if isinstance(error, OSError):
            failed = disk_failed("append to the journal", error)
            self._failed = str(failed)
            raise failed from error

    def _file_for(self, size: int) -> JournalFile:
        """Return the journal file for the next `size` bytes, starting a new file if the current one is full.

        If the process has run out of file descriptors, the current file grows beyond its normal size instead.
        """
        old = self._last
        if old.end + size <= self._sizes.file or self._batch == old.header.first_batch:
            return old
        header = FileHeader(
            member=self._member,
            number=old.header.number + 1,
            first_batch=self._batch + 1,
            nonce=secrets.token_bytes(NONCE),
        )
        first = render_state(header.nonce, header.first_batch, self._state)
        try:
            bare = begin_file(self._disk, header)
        except Unopened as error:
            self.strained = f"no descriptor for the next journal file ({error.strerror}): the last one grows"
            return old
        self._files[header.number] = self._last = create_file(self._disk, bare, header, first)
        self.strained = ""
        self._batch += 1
        old.seal()
        with self._lock:
            self.summaries.add(summary_of(old, header.first_batch - 1, self._state, self._index))
        return self._last


def summary_of(file: JournalFile, batch: int, state: DurableState, index: LogIndex) -> FileSummary:
    """Return the index and final state of a completed, synced journal file, which let startup skip scanning it.

    `batch`, `state` and `index` are the batch number, node state and LSN index after the file's last record.
    """
    return FileSummary(header=file.header, end=file.end, batch=batch, state=state, log=index.finish(file.header.number))


def _collect(file: JournalFile, place: ScanRange, start: Lsn, end: Lsn) -> tuple[list[memoryview], ScanRange]:
    """Read and verify the LSN range [start, end) from a journal file, scanning from the position `place`.

    Return the log's bytes, and the position from which to scan for the log that follows.
    """
    pieces = list[memoryview]()
    at = int(start)
    window = min(end - place.lsn + SLACK, WINDOW)
    for frame in scan(file.read, file.header.nonce, place.offset, file.end, window=window):
        if frame.kind != LOGGED or frame.lsn + len(frame.payload) <= at:
            continue
        if frame.lsn > at:
            break
        piece = frame.payload[at - frame.lsn : end - frame.lsn]
        pieces.append(piece)
        at += len(piece)
        if at >= end:
            whole = frame.lsn + len(frame.payload) == end
            offset, lsn = (frame.end, end) if whole else (frame.offset, frame.lsn)
            return pieces, replace(place, offset=offset, lsn=lsn)
    raise LogDamaged(at, file.header.number)
